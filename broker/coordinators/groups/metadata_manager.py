"""The groups that this broker coordinates, by the partition of `__consumer_offsets` that keeps them.

A partition is loaded when this broker becomes its leader and dropped when it stops being so.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from odradek.broker.coordinators.coordinator_log import Batch, CoordinatorLog
from odradek.broker.coordinators.groups.config import GroupConfig
from odradek.broker.coordinators.groups.group import G, Group, GroupBase
from odradek.broker.coordinators.groups.records.writer import GroupWriter
from odradek.broker.coordinators.ownership import Ownership
from odradek.broker.internal_topic_names import partition_for
from odradek.controller.topic_names import OFFSETS_TOPIC
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.reporting.metrics import NULL_METRICS, Metrics
from odradek.timer.clock import Clock

logger = logging.getLogger("broker.coordinators.groups.metadata_manager")

_GROUP, _TYPE = "kafka.server", "group-coordinator-metrics"

Groups = dict[str, Group]


class GroupMeters:
    """Meters by event; the load time of a partition is in ms."""

    def __init__(self, metrics: Metrics = NULL_METRICS) -> None:
        self.offset_commits = metrics.meter(_GROUP, _TYPE, "offset-commit")
        self.offset_expirations = metrics.meter(_GROUP, _TYPE, "offset-expiration")
        self.offset_deletions = metrics.meter(_GROUP, _TYPE, "offset-deletion")
        self.completed_rebalances = metrics.meter(_GROUP, _TYPE, "group-completed-rebalance")
        self.share_rebalances = metrics.meter(_GROUP, _TYPE, "share-group-rebalance")
        self.partition_load_time = metrics.histogram(_GROUP, _TYPE, "partition-load-time")


@dataclass(slots=True)
class LoadedGroups:
    """What a partition holds: all its groups, and how many records were read."""

    groups: dict[str, Group] = field(default_factory=dict)
    records: int = 0


class GroupMetadataManager:
    """Loads, keeps and finds the groups that this broker coordinates.

    Thread-safe: the ownership's lock guards the maps (see `broker/server/lock_order.py`).

    `is_active` from the coordinator's start to its shutdown.
    """

    def __init__(
        self,
        log: CoordinatorLog,
        partitions: int,
        clock: Clock,
        config: GroupConfig,
        writer: GroupWriter,
        meters: GroupMeters,
        load: Callable[[Iterable[Batch]], LoadedGroups],
    ) -> None:
        self.partitions = partitions
        self.is_active = False
        self._log = log
        self._clock = clock
        self._config = config
        self._writer = writer
        self._meters = meters
        self._load = load
        self.ownership: Ownership[Groups] = Ownership(reloads=False)

    def set_partitions(self, count: int) -> None:
        """Use the partition count of an offsets topic that was created after the start."""
        self.partitions = self._writer.partitions = count

    # --- whether the group is ours ---

    def partition_of(self, group_id: str) -> int:
        """The partition of `__consumer_offsets` that keeps the group."""
        return partition_for(group_id, self.partitions)

    def ownership_error(self, group_id: str) -> ErrorCode:
        """COORDINATOR_LOAD_IN_PROGRESS, NOT_COORDINATOR or NONE."""
        return self.ownership.error(self.partition_of(group_id))

    def status_error(self, group_id: str | None, *, allow_empty_id: bool = False) -> ErrorCode:
        """The error for an invalid group id, or for a group that this broker does not serve now; otherwise NONE."""
        if group_id is None or (not group_id and not allow_empty_id):
            return ErrorCode.INVALID_GROUP_ID
        if not self.is_active:
            return ErrorCode.COORDINATOR_NOT_AVAILABLE
        return self.ownership_error(group_id)

    def require_status(self, group_id: str) -> None:
        """Raises ApiError where `status_error` has an error."""
        error = self.status_error(group_id)
        if error is not ErrorCode.NONE:
            raise ApiError(error)

    @property
    def is_loading(self) -> bool:
        """Whether any partition is being loaded."""
        return self.ownership.is_loading

    # --- look-up ---

    def find(self, group_id: str) -> Group | None:
        """The group, of whichever protocol."""
        with self.ownership.lock:
            return self._groups_beside(group_id).get(group_id)

    def served(self, partition: int, group_id: str) -> Group | None:
        """The group, if the partition has it and it has no `status_error`. One look-up needs no lock."""
        owned = self.ownership.get(partition)
        return owned[1].get(group_id) if owned is not None and self.is_active else None

    def find_as(self, group_id: str, kind: type[G]) -> G | None:
        """The group if it is one of this protocol.

        Waits for a change of protocol that is under way, because its response may have been sent already.
        """
        group = self.find(group_id)
        if group is not None and group.type in kind.successor_types:
            with group.lock:
                if group.is_replaced:
                    group = self.find(group_id)
        return group if isinstance(group, kind) else None

    def all_groups(self) -> list[Group]:
        """Every group of every partition."""
        with self.ownership.lock:
            return [group for owned in self.ownership.all() for group in owned.loaded.values()]

    def groups_with_offsets(self) -> list[GroupBase]:
        """Every group of a type that has committed offsets."""
        return [group for group in self.all_groups() if isinstance(group, GroupBase)]

    def groups_in(self, partition: int) -> list[Group]:
        """The groups of one partition of the offsets topic; none if this broker does not own it."""
        with self.ownership.lock:
            owned = self.ownership.get(partition)
            return [] if owned is None else list(owned.loaded.values())

    def _groups_beside(self, group_id: str) -> Groups:
        owned = self.ownership.get(self.partition_of(group_id))
        return {} if owned is None else owned.loaded

    # --- making, replacing, forgetting ---

    def ensure(self, group_id: str, kind: type[Group]) -> Group | None:
        """The group, of whichever protocol, made if none is there; None if its partition is not owned (any more)."""
        with self.ownership.lock:
            owned = self.ownership.get(self.partition_of(group_id))
            if owned is None:
                return None
            group = owned.loaded.get(group_id)
            if group is None:
                group = owned.loaded[group_id] = kind.make(group_id, self._clock)
            return group

    def ensure_as(self, group_id: str, kind: type[G]) -> G | None:
        """The group as one of this protocol, in the place of an empty one of another type if need be.

        None if its partition is not owned (any more), or if it is of another type and has members or may not change.
        """
        group = self.ensure(group_id, kind)
        if group is None or isinstance(group, kind):
            return group
        with group.lock:
            if not group.is_empty or kind.type not in group.successor_types:
                return None
            successor = kind.make(group_id, self._clock, group)
            return successor if self._give_way(group, successor) else None

    def replace(self, group: Group, successor: Group) -> bool:
        """Put a group in the place of another, unless that is not there any more; called under the group's lock."""
        with self.ownership.lock:
            groups = self._groups_beside(group.group_id)
            if groups.get(group.group_id) is not group:
                return False
            groups[group.group_id] = successor
            return True

    def _give_way(self, group: Group, successor: Group) -> bool:
        if not self.replace(group, successor):
            return False
        gone = group.record_keys() if group.is_deleted_when_replaced else []
        group.is_replaced = True
        group.die()
        if gone:
            self._writer.write_tombstones(group.group_id, gone)
        return True

    def forget(self, group: Group) -> bool:
        """Take a dead group out; False if it is not there any more."""
        with self.ownership.lock:
            groups = self._groups_beside(group.group_id)
            if groups.get(group.group_id) is not group:
                return False
            del groups[group.group_id]
            return True

    # --- loading and unloading ---

    def has_failed_at(self, partition: int, epoch: int) -> bool:
        """Whether the load at this epoch failed, and is still wanted."""
        return self.ownership.has_failed_at(partition, epoch)

    def load(
        self, partition: int, epoch: int, review: Callable[[Iterable[Group]], None] = lambda _: None
    ) -> Iterable[Group]:
        """Read the partition and own it, unless it is owned or a later epoch was seen; returns what was loaded.

        Requests see COORDINATOR_LOAD_IN_PROGRESS meanwhile. If the log cannot be read, that is logged and the
        partition is not owned: its groups would start over. `review` gets the groups before any request does.
        """
        if not self.ownership.begin_load(partition, epoch):
            logger.debug("%s-%d is not loaded at epoch %d: owned, or an older epoch", OFFSETS_TOPIC, partition, epoch)
            return ()
        started = self._clock.monotonic_ms()
        try:
            loaded = self._load(self._log.read(partition, self._config.load_buffer_bytes))
        except Exception:
            logger.exception("%s-%d could not be loaded, so its groups have no coordinator", OFFSETS_TOPIC, partition)
            self.ownership.abandon_load(partition, epoch)
            return ()
        try:
            review(loaded.groups.values())
        except Exception:
            logger.exception("the topic ids in %s-%d could not be checked", OFFSETS_TOPIC, partition)
        if not self._log.is_committed(partition):
            for group in loaded.groups.values():
                group.is_unsettled = True
        if not self.ownership.finish_load(partition, epoch, loaded.groups):
            return ()
        spent_ms = self._clock.monotonic_ms() - started
        self._meters.partition_load_time.update(spent_ms)
        logger.log(
            logging.INFO if loaded.records else logging.DEBUG,
            "loaded %d groups from %d records of %s-%d at epoch %d in %d ms",
            len(loaded.groups),
            loaded.records,
            OFFSETS_TOPIC,
            partition,
            epoch,
            spent_ms,
        )
        return list(loaded.groups.values())

    def unload(self, partition: int, epoch: int | None) -> Iterable[Group]:
        """Drop the partition's groups and return them; None as epoch means that the replica was deleted.

        A lower epoch than was seen is ignored.
        """
        groups = self.ownership.unload(partition, epoch)
        if not groups:
            return ()
        logger.info("unloaded %d groups of %s-%d", len(groups), OFFSETS_TOPIC, partition)
        return list(groups.values())
