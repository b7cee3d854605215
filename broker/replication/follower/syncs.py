"""A follower syncs what it has fetched, since its next fetch tells the leader that it has those records."""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping
from functools import partial

from odradek.broker.replication.partition import Partition
from odradek.log.directory.admission import CHECK_MS, GO, HUNG_MS, Use
from odradek.log.directory.watch import DiskWatch
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.topic_partition import TopicPartition
from odradek.timer.clock import Clock


class FollowerSyncs:
    """The syncs of one fetcher, whose thread alone calls the methods."""

    def __init__(
        self, disks: DiskWatch, clock: Clock, wake: Callable[[], None], is_stopping: Callable[[], bool]
    ) -> None:
        """`wake` is called when a sync ends that the fetcher has stopped waiting for."""
        self.unsynced: dict[PartitionLog, Partition] = {}
        """The logs that the next fetch must not vouch for yet."""
        self._disks = disks
        self._clock = clock
        self._wake = wake
        self._is_stopping = is_stopping
        self._ended = threading.Condition()
        self._running: set[PartitionLog] = set()
        self._awaited: set[PartitionLog] = set()

    def sync(self) -> list[TopicPartition]:
        """Sync those logs together. Returns the partitions that are still not durable, and must be left out.

        The wait is short for a directory that is stalled, or that hangs while the broker has others. A sync that has
        outlasted its wait is not awaited again.
        """
        logs, self.unsynced = self.unsynced, {}
        with self._ended:
            new = {log: each for log, each in logs.items() if log not in self._running and not log.access.has_failed}
            self._running.update(new)
            self._awaited.update(new)
        self._request(new)
        with self._ended:
            while self._awaited and not self._is_stopping():
                self._clock.wait(self._ended, CHECK_MS)
                self._awaited = set(filter(_responds, self._awaited))
            self._awaited.clear()
        return [log.topic_partition for log in logs if log.local.synced[0] < log.local.end[0]]

    def _request(self, logs: Mapping[PartitionLog, Partition]) -> None:
        rounds = {}
        for log, partition in logs.items():
            directory = log.local.log_dir
            rounds[directory] = partition.environment.log_manager.sync_rounds[directory]
            rounds[directory].add(log, partial(self._on_synced, log))
        for each in rounds.values():
            if self._disks.has_several:  # a disk that hangs must not stop the partitions of the others
                each.start()
            else:
                each.run_here()

    def _on_synced(self, log: PartitionLog) -> None:
        with self._ended:
            self._running.discard(log)
            is_late = log not in self._awaited
            self._awaited.discard(log)
            if not self._awaited:
                self._ended.notify()
        if is_late:
            self._wake()


def _responds(log: PartitionLog) -> bool:
    directory = log.local.log_dir
    holds_others_up = log.env.disks.has_several and directory.state.waited_ms >= HUNG_MS
    return directory.admit(Use.FOLLOW) is GO and not holds_others_up
