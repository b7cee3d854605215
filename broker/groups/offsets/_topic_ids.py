"""Decides whether an offset belongs to the topic that now has its name, or to one that was deleted.

The metadata cache can lack a topic that exists, and can be outdated just after an election. Loaded offsets are
therefore checked against the registry of topics, and the cache only proves a deletion by naming another id.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Container, Iterable, Mapping
from typing import Final, NamedTuple, Protocol

from odradek.broker.groups.base import Group, GroupBase
from odradek.broker.groups.consumer.metadata import TopicsView
from odradek.broker.groups.offsets.group_offsets import OffsetAndMetadata
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.uuids import ZERO_UUID

OffsetTest = Callable[[TopicPartition, OffsetAndMetadata], bool]

_DELETED: Final = b"deleted topic"
"""Replaces the id of a loaded offset whose topic was deleted. No topic has an id of this length."""


class RegisteredTopic(NamedTuple):
    topic_id: bytes
    partitions: Container[int]


class TopicRegistry(Protocol):
    """The authority on which topics exist."""

    def find(self, names: Collection[str], partition: int, leader_epoch: int) -> Mapping[str, RegisteredTopic] | None:
        """The named topics that exist and are not being deleted, or None if the registry does not respond in time.

        The result is no older than the election at `leader_epoch` of this partition of the offsets topic.
        """

    def shutdown(self) -> None: ...


class TopicIds:
    """Thread-safe."""

    def __init__(self, topics: TopicsView, registry: TopicRegistry | None) -> None:
        self._topics = topics
        self._registry = registry
        self._outdated: dict[str, bytes] = {}
        """Ids that the metadata cache had when the registry already had another, by topic name."""

    def stale_test(self) -> OffsetTest:
        """A test for offsets that are known to belong to a deleted topic."""
        ids, outdated = self._topics().topic_ids, self._outdated

        def is_stale(partition: TopicPartition, value: OffsetAndMetadata) -> bool:
            own = value.topic_id
            current = ids.get(partition.topic, own)
            return own == _DELETED or (current != own and own != ZERO_UUID and current != outdated.get(partition.topic))

        return is_stale

    def unknown_test(self) -> OffsetTest:
        """A test for offsets that the metadata cache does not show to belong to an existing partition."""
        cluster = self._topics()
        ids, topics = cluster.topic_ids, cluster.topics
        return lambda partition, value: (
            value.topic_id != ids.get(partition.topic) or partition.partition >= len(topics.get(partition.topic, ()))
        )

    def review(self, groups: Iterable[Group], partition: int, leader_epoch: int) -> None:
        """Check groups that were read from the log and are not served yet. Blocks while the registry is asked.

        Offsets of deleted topics become stale. Others that were stored without an id get that of their topic.
        """
        stores = [group.offsets for group in groups if isinstance(group, GroupBase)]
        names = {each.topic for offsets in stores for each in offsets.partitions()}
        if not names or self._registry is None:
            return
        cached = self._topics().topic_ids
        found = self._registry.find(names, partition, leader_epoch)
        if found is None:
            return
        for name, registered in found.items():
            if name in cached and cached[name] != registered.topic_id:
                self._outdated[name] = cached[name]

        def id_for(where: TopicPartition, stored: bytes) -> bytes:
            topic = found.get(where.topic)
            if topic is None or where.partition not in topic.partitions:
                return _DELETED
            if topic.topic_id == ZERO_UUID:
                return stored
            return topic.topic_id if stored in (topic.topic_id, ZERO_UUID) else _DELETED

        for offsets in stores:
            offsets.set_topic_ids(id_for)

    def shutdown(self) -> None:
        if self._registry is not None:
            self._registry.shutdown()
