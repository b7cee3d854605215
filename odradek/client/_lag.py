"""The lag of a consumer group, as the console and `odradek groups describe` show it."""

from __future__ import annotations

from collections.abc import Iterable

from odradek.client._bookkeeping import is_bookkeeping
from odradek.client.group_offsets import _commits
from odradek.client.group_view import GroupView
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.cluster_metadata import ClusterMetadata

Offsets = dict[TopicPartition, int]


def offsets_and_positions(client: ClusterClient, group: str) -> tuple[Offsets, Offsets]:
    """All offsets of a group, and those of them that a consumer has reached. Only the latter have a lag."""
    commits = _commits(client, group)
    positions = {tp: each.offset for tp, each in commits.items() if not is_bookkeeping(each.metadata)}
    return {tp: each.offset for tp, each in commits.items()}, positions


def topics_read(group: GroupView, committed: Iterable[TopicPartition]) -> set[str]:
    """The topics with a commit or an assigned partition. All their partitions count for the lag."""
    return {tp.topic for tp in (*committed, *(tp for member in group.members for tp in member.partitions))}


def partitions_of(metadata: ClusterMetadata, topics: set[str]) -> list[TopicPartition]:
    known = metadata.topics
    return [TopicPartition(name, number) for name in topics & known.keys() for number in known[name].partitions]


def unread(committed: int | None, first: int | None, end: int | None) -> int | None:
    """A partition's unread records: all without a commit, and none that are deleted. None if a bound is unknown."""
    return None if first is None or end is None else max(0, end - max(first, committed or 0))
