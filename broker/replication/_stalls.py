"""What the replicas of a log directory do while it does not respond: `log._stalls` says when that is."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final, cast

from odradek.broker.cluster.metadata_cache import MetadataCache
from odradek.broker.replication._reports import Reporter
from odradek.broker.replication.partitions import Partitions
from odradek.broker.replication.waiting.purgatories import DelayedOperations
from odradek.log._stalls import DiskWatch
from odradek.log.topic_partition import TopicPartition
from odradek.timer.clock import Clock
from odradek.timer.plurals import counted
from odradek.timer.scheduler import Scheduler

logger = logging.getLogger("broker.replication.replica_manager")

_REPEAT_MS: Final = 1_000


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
        self._seen: tuple[frozenset[str], int] = frozenset(), 0
        self._next_ms = 0
        self._has_logged = False

    def on_check(self) -> None:
        disks = self._partitions._disks
        seen, self._seen = self._seen, (disks.held, disks.late_count)
        if seen != self._seen:
            self._scheduler.schedule_once("check-waiting-requests", self._check_waiting)
        if not disks.stalled:
            self._has_logged = False
        elif (now := self._clock.monotonic_ms()) >= self._next_ms and (reporter := self._reporter()) is not None:
            self._next_ms = now + _REPEAT_MS
            self._step_aside(disks, reporter)

    def _check_waiting(self) -> None:
        """A stuck thread may have owed checks to other partitions, and a directory that is back has news."""
        for partition in self._partitions.online():
            if self._delayed.is_watched(partition.topic_partition):
                self._delayed.fetch.check_and_complete(partition.topic_partition)
                if self._partitions._held_in(partition.topic_partition) is None:
                    self._delayed.check_all(partition.topic_partition)

    def _step_aside(self, disks: DiskWatch, reporter: Reporter) -> None:
        stalled = disks.stalled
        found = {
            each.topic_partition
            for each in self._partitions.online()
            if (log := each.log) is not None and log.parent_dir in stalled
        }
        for directory in stalled:
            found.update(cast("list[TopicPartition]", disks.late_keys(directory)))
        leaving = sorted(filter(self._can_leave, found))
        if leaving:
            self._partitions._resign(leaving)
            if not self._has_logged:
                logger.warning("leaving the ISR of %s in a stalled log directory", counted(len(leaving), "partition"))
            self._has_logged = True
            reporter.resign(leaving)

    def _can_leave(self, tp: TopicPartition) -> bool:
        """Whether this broker is in the ISR beside another live one. The controller checks that again."""
        metadata = self._metadata
        known, me = metadata.partition_state(*tp), metadata.broker_id
        return known is not None and me in known.isr and any(metadata.is_alive(id_) for id_ in known.isr if id_ != me)
