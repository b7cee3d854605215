"""What `cluster health`, the console and `log scrub` say about damaged replicas."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import NamedTuple

from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_metadata import ClusterMetadata
from odradek.network.protocol.messages.describe_log_dirs import DescribeLogDirsResponse
from odradek.reporting.plurals import counted

_SHOWN = 5


class Damaged(NamedTuple):
    """Offsets of one replica; both bounds are included."""

    partition: TopicPartition
    first_offset: int
    last_offset: int
    broker: int
    reason: str
    is_served: bool
    """The replica leads, so readers get an error for these offsets."""

    def facts(self) -> dict[str, object]:
        return {**self._asdict(), "partition": str(self.partition)}


def damaged(metadata: ClusterMetadata, answers: Mapping[int, DescribeLogDirsResponse]) -> list[Damaged]:
    """Collect the damage in the brokers' answers to a request with `include_damage`. What readers meet comes first."""
    found = []
    for broker, answer in answers.items():
        for each in answer.damage:
            topic = metadata.topics.get(each.topic)
            state = None if topic is None else topic.partitions.get(each.partition)
            tp, leads = TopicPartition(each.topic, each.partition), state is not None and state.leader == broker
            found.append(Damaged(tp, each.first_offset, each.last_offset, broker, each.reason, leads))
    return sorted(found, key=lambda each: (not each.is_served, each))


def unchecked(answers: Mapping[int, DescribeLogDirsResponse], topics: Collection[str] = ()) -> list[str]:
    """A line for each broker whose scrub has failed to check segments, of these topics or of any."""
    lines = []
    for broker, answer in answers.items():
        if found := [each for each in answer.scrub_unchecked if not topics or each.topic in topics]:
            first = f"segment {found[0].base_offset} of {found[0].topic}-{found[0].partition} ({found[0].reason})"
            lines.append(f"broker {broker} could not check {counted(len(found), 'segment')}, first {first}")
    return lines


def damage_lines(found: list[Damaged]) -> list[tuple[bool, str]]:
    """Whether readers are affected, and a text with its command in backticks, for the first few."""
    lines = []
    for each in found[:_SHOWN]:
        text = f"{each.partition} is damaged on broker {each.broker}"
        text += f" at offsets {each.first_offset} to {each.last_offset} ({each.reason})."
        if each.is_served:
            command = f"odradek log give-up {each.partition.topic}:{each.partition.partition}"
            text += f" Readers get an error there. If no copy repairs it, `{command}` lets them continue."
        lines.append((each.is_served, text))
    if rest := found[_SHOWN:]:
        lines.append((rest[0].is_served, f"`odradek cluster health --json` lists {counted(len(rest), 'more range')}."))
    return lines
