"""Whether the log directory of a replica lets it be used now, and what to do with work that must not wait for it."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable

from odradek.broker.replication._replica import events
from odradek.broker.replication.partition import Partition
from odradek.log._directory import HUNG_MS, Directory
from odradek.log._watch import DiskWatch
from odradek.log.records.validation import AppendOrigin
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.timer.clock import SystemClock


class Availability:
    """Of all replicas of a broker. Thread-safe, and takes no lock of a partition, which a stuck call may have.

    A hot path tests `disks.is_blocking` itself before it asks.
    """

    def __init__(self, partition_of: Callable[[TopicPartition], Partition | None]) -> None:
        self.disks = DiskWatch(SystemClock())
        """Replaced by that of the logs."""
        self.fence = 0
        """Counts the calls of `fence_appends`."""
        self._partition_of = partition_of
        self._lock = threading.Lock()

    def obstacle(self, tp: TopicPartition) -> Directory | None:
        """The directory that keeps requests from a partition: it is blocked, has failed, or owes a change of role."""
        if not self.disks.is_blocking:
            return None
        if (late := self.disks.late_in(tp)) is not None:
            return late
        partition = self._partition_of(tp)
        # A move to another directory writes under the partition's lock.
        for log in () if partition is None else (partition.log, partition.future_log):
            if log is not None and (directory := self.disks[log.parent_dir]).refuses(tp):
                return directory
        return None

    def is_blocked(self, topic: str, number: int) -> bool:
        return self.obstacle(TopicPartition(topic, number)) is not None

    def admit(self, tp: TopicPartition, origin: AppendOrigin | None = None) -> None:
        """Before a request takes the partition's lock; with `origin`, for an append. Raises a retriable `ApiError`.

        A producer's request that got this far just before its directory was blocked may wait.
        """
        if (directory := self.obstacle(tp)) is None:
            return
        partition, message = self._partition_of(tp), f"log directory {directory.path} does not respond"
        if origin is None or tp in directory.late_keys or not (partition and partition.is_leader):
            raise ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER, message)
        if origin is not AppendOrigin.CLIENT or not is_worth_waiting_for(directory):
            raise ApiError(ErrorCode.KAFKA_STORAGE_ERROR, message)

    def fence_appends(self, leaving: Iterable[TopicPartition]) -> None:
        """Their leadership may move while a disk is stuck. Appends that are under way must not be acknowledged."""
        with self._lock:
            for partition in filter(None, map(self._partition_of, leaving)):
                partition.replica.take(events.AppendsFenced(self.fence + 1))
            self.fence += 1

    def is_fenced(self, tp: TopicPartition, partition: Partition | None, since: int) -> bool:
        """`since` is an earlier value of `fence`. A replica that is gone acknowledges nothing either."""
        current = self._partition_of(tp)
        if current is None or partition not in (None, current):  # `fence_appends` no longer reaches it
            return True
        return current.replica.state.fence > since


def is_worth_waiting_for(directory: Directory) -> bool:
    return not (directory.state.is_stalled or directory.state.has_failed)


class Busy(Exception):
    """The partition cannot be read now, because of a call that a disk does not answer."""


def lock_for_read(partition: Partition, *, is_follower: bool) -> None:
    """Take the partition's lock. Raises `Busy` for a follower, whose fetch serves other log directories too."""
    while not partition.lock.acquire(timeout=HUNG_MS / 1000):
        if is_follower and (log := partition.log) is not None and log.env.disks.has_several and log.env.disks.is_slow:
            raise Busy


def is_free(partition: Partition) -> bool:
    """Wait for its locks; False if a call that a disk does not answer keeps one."""
    log = partition.log
    return log is None or log.env.disks.is_free(partition.lock, log.lock)


def can_follow(partition: Partition, *, has_records: bool) -> bool:
    """Whether a fetcher, which serves other partitions too, can apply a response without waiting for a slow call."""
    log = partition.log
    if log is not None and has_records and log.metadata_dirty:  # the first append waits for the sync of the topic id
        disks = log.env.disks
        if disks[log.parent_dir].state.slow_ms or not disks.is_free(log.files_lock):
            disks[log.parent_dir].hurry(log.maybe_flush_metadata_file)
            return False
    return is_free(partition)


def when_free(partition: Partition, work: Callable[[], None]) -> None:
    """For threads that serve all log directories: do `work` here, or in the partition's own queue, in order."""
    log = partition.log
    if log is None:
        work()
    else:
        log.env.disks[log.parent_dir].when_free(work, partition.lock, log.lock)
