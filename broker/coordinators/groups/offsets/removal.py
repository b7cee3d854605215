"""Removing offsets, and groups that are empty of everything: by retention (KIP-211), with their topics, by request."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterable, Mapping

from odradek.broker.config.kafka4 import never
from odradek.broker.coordinators.groups.assignment.metadata import NoTopics
from odradek.broker.coordinators.groups.config import GroupConfig
from odradek.broker.coordinators.groups.group import GroupBase, GroupType
from odradek.broker.coordinators.groups.group_offsets import OffsetAndMetadata
from odradek.broker.coordinators.groups.metadata_manager import GroupMetadataManager, GroupMeters
from odradek.broker.coordinators.groups.offsets.topic_ids import OffsetTest, TopicIds
from odradek.broker.coordinators.groups.records import keys
from odradek.broker.coordinators.groups.records.writer import GroupWriter
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.timer.clock import Clock
from odradek.timer.pacing import paced

logger = logging.getLogger("broker.coordinators.groups.offsets.removal")


class OffsetRemoval:
    """Removes offsets and empty groups, and writes their tombstones. Thread-safe."""

    def __init__(
        self,
        owned: GroupMetadataManager,
        writer: GroupWriter,
        clock: Clock,
        config: GroupConfig,
        meters: GroupMeters,
        topic_ids: TopicIds | None = None,
        has_kafka4: Callable[[], bool] = never,
    ) -> None:
        self._has_kafka4 = has_kafka4
        self._topic_ids = topic_ids or TopicIds(NoTopics, None)
        self._owned = owned
        self._writer = writer
        self._clock = clock
        self._config = config
        self._meters = meters

    def remove(
        self,
        groups: Iterable[GroupBase],
        select: Callable[[GroupBase], Iterable[TopicPartition]],
        keep: GroupType | None = None,
        *,
        keeps_all: bool = False,
    ) -> int:
        """Drop the selected offsets, forget groups that are empty of everything, and write tombstones for both.

        A group whose last offset goes while it is Empty becomes Dead and leaves the cache, unless it is of the type
        `keep` or `keeps_all` is set. Returns how many offsets went.
        """
        removed = 0
        for listed in groups:
            with listed.lock:
                # A successor has the same lock and the same offsets.
                group = self._owned.find(listed.group_id) if listed.is_replaced else listed
                if not isinstance(group, GroupBase) or group.offsets is not listed.offsets:
                    continue
                gone = group.offsets.remove(list(select(group)))
                tombstones = [keys.offset(group.group_id, partition) for partition in gone]
                removed += len(gone)
                if group.is_empty and group.offsets.is_empty and group.type is not keep and not keeps_all:
                    group.die()
                if group.is_dead and self._owned.forget(group):
                    tombstones += group.record_keys()
                if tombstones:
                    self._writer.write_tombstones(group.group_id, tombstones)
        return removed

    def _remove_offsets(
        self, groups: Iterable[GroupBase], select: Callable[[GroupBase], Iterable[TopicPartition]]
    ) -> int:
        """`remove` for the deletion of offsets or topics. A group that it empties stays until `expire`, as in Kafka 4.

        Without `kafka4`, a classic group goes at once, as in Kafka 3.9.
        """
        return self.remove(groups, select, GroupType.CONSUMER, keeps_all=self._has_kafka4())

    def delete_group(self, group: GroupBase) -> None:
        """Delete a group that has no members, with all its offsets. Called under its lock."""
        group.die()
        self.remove([group], lambda gone: gone.offsets.partitions())

    def delete_offsets(self, group: GroupBase, partitions: Collection[TopicPartition]) -> None:
        """Delete the group's offsets of these partitions, for OffsetDelete. Called under the group's lock."""
        self._meters.offset_deletions.mark(self._remove_offsets([group], lambda _: partitions))

    def remove_deleted(self, among: frozenset[TopicPartition], groups: Iterable[GroupBase]) -> None:
        """Remove the offsets of the deleted partitions `among` from these groups.

        Offsets that were committed for a new topic of the same name stay.
        """
        unknown_test = self._topic_ids.unknown_test
        # Each test is made under the group's lock, so its metadata is at least as new as that of the commits.
        if removed := self._remove_offsets(groups, lambda group: group.offsets.matching(unknown_test(), among)):
            logger.info("removed %d offsets of %d deleted partitions", removed, len(among))

    def remove_if_deleted(self, group_id: str, offsets: Mapping[TopicPartition, OffsetAndMetadata]) -> None:
        """Remove those of the offsets just committed whose topics have been deleted.

        Call this after a commit during which the topics may have changed: `remove_deleted` may have run first.
        """
        gone_test = self._topic_ids.gone_test
        is_gone = gone_test()
        gone = {each for each, value in offsets.items() if value.topic_id != ZERO_UUID and is_gone(each, value)}
        if gone and isinstance(group := self._owned.find(group_id), GroupBase):
            self._remove_offsets([group], lambda _: group.offsets.matching(gone_test(), gone))

    def stale_test(self) -> OffsetTest:
        """A test for offsets that are known to belong to a deleted topic, and so must not be served."""
        return self._topic_ids.stale_test()

    def remove_stale(self, groups: Iterable[GroupBase]) -> None:
        """Remove the offsets of topics whose deletion this coordinator did not see."""

        def stale(group: GroupBase) -> list[TopicPartition]:
            with group.lock:
                return group.offsets.matching(self._topic_ids.removable_test())

        if removed := self._remove_offsets(filter(stale, groups), stale):
            logger.info("removed %d offsets of deleted topics", removed)

    def confirm(self, group: GroupBase) -> None:
        """Take the commits that timed out, if they have been replicated since; called under the group's lock."""
        if group.offsets.unconfirmed and self._writer.is_replicated(group.group_id):
            group.offsets.confirm()

    def expire(self) -> None:
        """`expire_in` for every group."""
        self.expire_in(self._owned.groups_with_offsets())

    def expire_in(self, groups: Collection[GroupBase]) -> None:
        """One round of the retention for these groups."""
        self.remove_stale(paced(groups))
        now, retention = self._clock.wall_ms(), self._config.offsets_retention_ms

        def expired(group: GroupBase) -> list[TopicPartition]:
            self.confirm(group)
            return group.expired_offsets(now, retention)

        removed = self.remove(paced(groups), expired)
        if removed:
            self._meters.offset_expirations.mark(removed)
            logger.info("removed %d expired offsets", removed)
