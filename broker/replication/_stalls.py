"""What the replicas of a log directory do while it does not respond: `log._directory` says when that is."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final, cast

from odradek.broker.cluster.metadata_cache import MetadataCache
from odradek.broker.replication._reports import Reporter
from odradek.broker.replication.partitions import Partitions
from odradek.broker.replication.waiting.purgatories import DelayedOperations
from odradek.log._directory import Directory
from odradek.log.topic_partition import TopicPartition
from odradek.timer.clock import Clock
from odradek.timer.plurals import counted
from odradek.timer.scheduler import Scheduler

logger = logging.getLogger("broker.replication.replica_manager")

_REPEAT_MS: Final = 1_000


def hosted_in(partitions: Partitions, directory: Directory) -> list[TopicPartition]:
    """Its online partitions, and those that it has yet to create."""
    logs = (each.log for each in partitions.online())
    found = [log.topic_partition for log in logs if log is not None and log.parent_dir == directory.path]
    return found + cast("list[TopicPartition]", list(directory.late_keys))


def is_counted_on(partitions: Partitions, metadata: MetadataCache) -> bool:
    """Whether the controller still has a replica of a failed log directory as a leader, or in an ISR beside others."""
    me = metadata.broker_id
    for tp in list(partitions.slots):
        if partitions.is_offline(tp) or ((log := partitions.get_log(tp)) is not None and log.has_failed):
            known = metadata.partition_state(*tp)
            is_in_use = known is not None and (known.leader == me or (me in known.isr and len(known.isr) > 1))
            if known is not None and is_in_use and me not in known.offline_replicas:
                return True
    return False


class StalledReplicas:
    """`on_check` listens to the `DiskWatch`. Nothing here takes the lock of a partition, which a stuck call may hold.

    `reporter` gives the way to a controller that takes reports, if there is one.
    """

    def __init__(
        self,
        partitions: Partitions,
        metadata: MetadataCache,
        delayed: DelayedOperations,
        scheduler: Scheduler,
        clock: Clock,
        reporter: Callable[[], Reporter | None],
    ) -> None:
        self._partitions = partitions
        self._metadata = metadata
        self._delayed = delayed
        self._scheduler = scheduler
        self._clock = clock
        self._reporter = reporter
        self._seen: list[tuple[bool, int]] = []
        self._next_ms = 0
        self._has_logged = False

    def on_check(self) -> None:
        directories = self._partitions.availability.disks.directories
        seen, self._seen = self._seen, [(each.state.is_blocked, each.late_attempts) for each in directories]
        if seen != self._seen:
            self._scheduler.schedule_once("check-waiting-requests", self._check_waiting)
        if not (stalled := [each for each in directories if each.state.is_stalled]):
            self._has_logged = False
        elif (now := self._clock.monotonic_ms()) >= self._next_ms and (reporter := self._reporter()) is not None:
            self._next_ms = now + _REPEAT_MS
            self._step_aside(stalled, reporter)

    def _check_waiting(self) -> None:
        """A stuck thread may have owed checks to other partitions, and a directory that is back has news."""
        for partition in self._partitions.online():
            if self._delayed.is_watched(partition.topic_partition):
                self._delayed.fetch.check_and_complete(partition.topic_partition)
                if self._partitions.availability.obstacle(partition.topic_partition) is None:
                    self._delayed.check_all(partition.topic_partition)

    def _step_aside(self, stalled: list[Directory], reporter: Reporter) -> None:
        found = {tp for directory in stalled for tp in hosted_in(self._partitions, directory)}
        leaving = sorted(filter(self._can_leave, found))
        if leaving:
            self._partitions.availability.resign(leaving)
            if not self._has_logged:
                logger.warning(
                    "asking to leave the ISR of %s in a stalled directory", counted(len(leaving), "partition")
                )
            self._has_logged = True
            reporter.resign(leaving)

    def _can_leave(self, tp: TopicPartition) -> bool:
        """Whether this broker is in the ISR beside another live one. The controller checks that again."""
        metadata = self._metadata
        known, me = metadata.partition_state(*tp), metadata.broker_id
        return known is not None and me in known.isr and any(metadata.is_alive(id_) for id_ in known.isr if id_ != me)
