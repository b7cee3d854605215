"""What `cluster health` and the console say about partitions whose election waits for replicas."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime
from typing import NamedTuple

from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_metadata import ClusterMetadata, PartitionMetadata
from odradek.network.protocol.replica_tags import Standing
from odradek.reporting.plurals import counted

_SHOWN = 5


class Wait(NamedTuple):
    """Describes one partition's wait for an election. `text` has its command in backticks."""

    partition: TopicPartition
    standing: Standing
    text: str


def waits(metadata: ClusterMetadata) -> list[Wait]:
    """Describe each partition whose election waits for replicas.

    Internal topics come last. Apache Kafka and earlier releases report no waits.
    """
    found = []
    for topic in sorted(metadata.topics.values(), key=lambda topic: (topic.internal, topic.name)):
        for each in topic.partitions.values():
            if each.leader < 0 and each.standing is not None and each.standing.awaited:
                tp, standing = TopicPartition(topic.name, each.partition), each.standing
                text = f"{tp} waits for {_brokers(standing.awaited)}: {_reason(each, standing)}."
                if standing.until_ms >= 0:
                    until = datetime.fromtimestamp(standing.until_ms / 1000, UTC)
                    text += f" The wait ends by itself at {until:%H:%M:%S} UTC."
                found.append(Wait(tp, standing, text + _way_out(tp, standing)))
    return found


def summary(found: Sequence[Wait]) -> list[str]:
    """The texts of the first few."""
    lines = [each.text for each in found[:_SHOWN]]
    if rest := len(found) - len(lines):
        lines.append(f"`odradek cluster health --json` explains {counted(rest, 'more waiting partition')}.")
    return lines


def _reason(partition: PartitionMetadata, standing: Standing) -> str:
    """Why each online replica does not lead."""
    groups: dict[str, list[int]] = {}
    for broker in partition.replicas:
        if broker in partition.offline_replicas:
            continue
        if standing.is_restored:
            reason = "must first be compared with the others, since ZooKeeper has gone back to a backup"
        elif standing.ahead:
            reason = f"may lack records that {_brokers(standing.ahead)} acknowledged alone"
        elif broker in standing.last_known:
            reason = "may have lost records"
        elif broker in standing.awaited:
            reason = "must first report to the controller"
        elif broker in partition.isr or broker in standing.eligible:
            reason = "must first be compared with the other replicas"
        else:
            reason = "fell out of sync and may lack committed records"
        groups.setdefault(reason, []).append(broker)
    return "; ".join(f"{_brokers(brokers)} {reason}" for reason, brokers in groups.items()) or "no replica is online"


def _way_out(tp: TopicPartition, standing: Standing) -> str:
    if standing.fallback < 0:
        return ""
    end = standing.fallback_end_offset
    log, given_up = "is of unknown length" if end < 0 else f"ends at offset {end}", "Later records"
    if end == 0:
        log, given_up = "is empty", "All records"
    elif standing.fallback_missing:
        log, given_up = f"{log} and lacks {counted(standing.fallback_missing, 'earlier offset')}", "Records"
    command = f"odradek elect-leaders --type unclean --topic {tp.topic} --partition {tp.partition}"
    return (
        f" Start the awaited brokers, or end the wait with `{command}`. That elects broker {standing.fallback}, whose "
        f"log {log}. {given_up} that only the awaited brokers have are given up, and set aside in .salvaged files "
        "when those return."
    )


def _brokers(ids: Sequence[int]) -> str:
    return f"{'broker' if len(ids) == 1 else 'brokers'} {', '.join(map(str, sorted(ids)))}"
