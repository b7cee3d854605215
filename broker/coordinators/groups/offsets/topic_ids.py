"""Decides whether an offset belongs to the topic that now has its name, or to one that was deleted.

The metadata cache can lack a topic that exists, and can be outdated just after an election. Loaded offsets are
therefore checked against the registry of topics. If that does not respond, another id in the cache hides an offset,
but does not remove it.

A registry that was restored from a backup lacks the topics and partitions that were created since. So it proves no
deletion for an offset that was committed before the restore. Such an offset stays until it expires.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection, Container, Iterable, Mapping
from typing import Final, NamedTuple, Protocol

from odradek.broker.coordinators.groups.assignment.metadata import TopicsView
from odradek.broker.coordinators.groups.group import Group, GroupBase
from odradek.broker.coordinators.groups.group_offsets import OffsetAndMetadata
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

    def restored_at(self, partition: int, leader_epoch: int) -> int:
        """Where this partition of the offsets topic ended when the registry was last restored; 0 if it never was."""

    def shutdown(self) -> None: ...


class TopicIds:
    """Recognizes the offsets of deleted topics by their topic ids.

    Thread-safe. Reviews take turns, so that none replaces the findings of a later one.

    The tests are lock-free: a review fills `_outdated` before it clears `_unverified`, and they read in reverse order.
    """

    def __init__(self, topics: TopicsView, registry: TopicRegistry | None) -> None:
        self._topics = topics
        self._registry = registry
        self._reviewing = threading.Lock()
        self._outdated: dict[str, bytes] = {}
        """Ids that the metadata cache had when the registry already had another, by topic name."""
        self._unverified: dict[str, bytes] = {}
        """Ids that the metadata cache had when offsets with another were loaded without the registry, by topic name."""
        self._forgotten: set[bytes] = set()
        """Ids of topics that a restored registry lacks. Another topic of the name only hides their offsets."""

    def stale_test(self) -> OffsetTest:
        """A test for offsets that are known to belong to a deleted topic."""
        ids, outdated = self._topics().topic_ids, self._outdated

        def is_stale(partition: TopicPartition, value: OffsetAndMetadata) -> bool:
            own = value.topic_id
            current = ids.get(partition.topic, own)
            return own == _DELETED or (current != own and own != ZERO_UUID and current != outdated.get(partition.topic))

        return is_stale

    def removable_test(self) -> OffsetTest:
        """A test for stale offsets, except those that may be newer than the metadata cache."""
        ids, unverified, is_stale = self._topics().topic_ids, self._unverified, self.stale_test()
        return lambda partition, value: (
            (value.topic_id == _DELETED or ids.get(partition.topic) != unverified.get(partition.topic))
            and value.topic_id not in self._forgotten
            and is_stale(partition, value)
        )

    def gone_test(self) -> OffsetTest:
        """A test for offsets whose partition the metadata cache lacks, or has with another topic id."""
        cluster = self._topics()
        ids, topics = cluster.topic_ids, cluster.topics
        return lambda partition, value: (
            partition.partition not in topics.get(partition.topic, ())
            or value.topic_id != ids.get(partition.topic, value.topic_id)
        )

    def unknown_test(self) -> OffsetTest:
        """Like `gone_test`, but also true for a topic without an id, which may have been created again."""
        ids, is_gone = self._topics().topic_ids, self.gone_test()
        return lambda partition, value: (
            value.topic_id not in self._forgotten and (partition.topic not in ids or is_gone(partition, value))
        )

    def review(self, groups: Iterable[Group], partition: int, leader_epoch: int) -> None:
        """Check groups that were read from the log and are not served yet. Blocks while the registry is asked.

        Offsets of deleted topics become stale. Others that were stored without an id get that of their topic.
        """
        stores = [group.offsets for group in groups if isinstance(group, GroupBase)]
        names = {each.topic for offsets in stores for each in offsets.partitions()}
        if not names or self._registry is None:
            return
        with self._reviewing:
            cached = self._topics().topic_ids
            found = self._registry.find(names, partition, leader_epoch)
            if found is None:
                is_stale = self.stale_test()
                hidden = {each.topic for offsets in stores for each in offsets.matching(is_stale)}
                self._unverified.update((name, cached[name]) for name in hidden & cached.keys())
                return
            for name, registered in found.items():
                if name in cached and cached[name] != registered.topic_id:
                    self._outdated[name] = cached[name]
                self._unverified.pop(name, None)
                self._forgotten.discard(registered.topic_id)
        restored_at = self._registry.restored_at(partition, leader_epoch)

        def id_for(where: TopicPartition, stored: bytes) -> bytes:
            topic = found.get(where.topic)
            if topic is None:
                return _DELETED
            if ZERO_UUID not in (stored, topic.topic_id):
                # The same id is enough: a registry from a backup lacks the partitions that were added since.
                return topic.topic_id if stored == topic.topic_id else _DELETED
            if where.partition not in topic.partitions:
                return _DELETED
            return stored if topic.topic_id == ZERO_UUID else topic.topic_id

        def id_or_stored(where: TopicPartition, stored: bytes, batch_offset: int) -> bytes:
            if (topic_id := id_for(where, stored)) != _DELETED or batch_offset >= restored_at:
                return topic_id
            if stored != ZERO_UUID:
                self._forgotten.add(stored)
            return stored

        for offsets in stores:
            offsets.set_topic_ids(id_or_stored)

    def shutdown(self) -> None:
        if self._registry is not None:
            self._registry.shutdown()
