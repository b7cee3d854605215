"""The lag of a consumer group, as the console and `odradek groups describe` show it."""

from __future__ import annotations

from collections.abc import Iterable

from odradek.client.groups.view import GroupView
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_metadata import ClusterMetadata


def topics_read(group: GroupView, committed: Iterable[TopicPartition]) -> set[str]:
    """The topics with a commit or an assigned partition. All their partitions count for the lag."""
    return {tp.topic for tp in (*committed, *(tp for member in group.members for tp in member.partitions))}


def partitions_of(metadata: ClusterMetadata, topics: set[str]) -> list[TopicPartition]:
    known = metadata.topics
    return [TopicPartition(name, number) for name in topics & known.keys() for number in known[name].partitions]


def unread(committed: int | None, first: int | None, end: int | None) -> int | None:
    """A partition's unread records: all without a commit, and none that are deleted. None if a bound is unknown."""
    return None if first is None or end is None else max(0, end - max(first, committed or 0))


def deleted_unread(committed: int | None, first: int | None) -> int | None:
    """The offsets that were deleted before the group had read them. None if there are none, or that is unknown."""
    return None if committed is None or first is None or first <= committed else first - committed
