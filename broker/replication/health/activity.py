"""What this broker tells the controller when it is asked: which partitions are busy, or which logs it has."""

from __future__ import annotations

from collections.abc import Container, Mapping
from dataclasses import dataclass
from heapq import nsmallest
from typing import Final

from odradek.broker.replication.partitions import Partitions
from odradek.log.management.manager import LogManager
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.replica_tags import Activity, LogSize, WrittenTopic

_MOST: Final = 2_000
"""A broker names at most so many partitions."""


@dataclass(slots=True)
class Membership:
    """How far this broker has joined the cluster."""

    roles_epoch: int = -1
    """The broker epoch of the last LeaderAndIsr request that it has applied."""
    is_leaving: bool = False
    """Its controlled shutdown has begun, so it begins to fetch only partitions whose ISR it is in."""


def activity_of(
    membership: Membership,
    partitions: Partitions,
    written_ns: dict[TopicPartition, int],
    answered_ns: Mapping[int, int],
    now_ns: int,
) -> Activity:
    """List how long ago this broker's partitions were last written, for the controller.

    `answered_ns` has each leader's last response. Nothing has come from a dead one since, however busy it was.
    """
    ages_ms = [
        (max(0, answered_ns.get(partition.leader_id, now_ns) - time_ns) // 1_000_000, tp)
        for tp, time_ns in written_ns.copy().items()
        if (partition := partitions.get(tp)) is not None and partition.leader_id is not None
    ]
    topics: dict[str, WrittenTopic] = {}
    for age_ms, (name, number) in nsmallest(_MOST, ages_ms):
        topic = topics.get(name) or topics.setdefault(name, WrittenTopic(topic=name))
        topic.partitions.append(number)
        topic.ages_ms.append(age_ms)
    return Activity(roles_epoch=membership.roles_epoch, topics=list(topics.values()))


def listed_logs(logs: LogManager, topics: Container[str]) -> Activity:
    """Lists this broker's logs of these topics, whether they are assigned to it or not."""
    found = (log for log in logs.all_logs() if log.topic_partition.topic in topics and not log.is_future)
    sizes = {log.topic_partition: log.size for log in found}
    listed = [LogSize(topic=topic, partition=number, size=size) for (topic, number), size in sizes.items()]
    return Activity(
        lists_logs=not (logs.offline_log_dirs or logs.loading.waiting() or logs.incomplete.held), logs=listed
    )
