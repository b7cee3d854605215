"""Whether the log directories of a partition let it be used now, and what to do with work that must not wait."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable

from odradek.broker.replication.partition import Partition
from odradek.broker.replication.replica import events
from odradek.controller.topic_names import INTERNAL_TOPICS
from odradek.log.directory.admission import GO, HUNG_MS, REFUSE, WAIT, Admission, Use
from odradek.log.directory.log_dir import Lane, LogDir
from odradek.log.directory.watch import DiskWatch
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.records.append_types import AppendOrigin
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.timer.clock import SystemClock


class Availability:
    """Admits requests to the replicas. Thread-safe, and takes no partition's lock, which a stuck call may have."""

    def __init__(self, partition_of: Callable[[TopicPartition], Partition | None]) -> None:
        self.disks = DiskWatch(SystemClock())
        """Replaced by that of the logs."""
        self.fence = 0
        """Counts the calls of `fence_appends`."""
        self.without_reserves: set[int] = set()
        """The brokers of another release, which have ignored a `DiskNotice`. Lock-free: it gets single operations."""
        self._partition_of = partition_of
        self._lock = threading.Lock()

    def admit(self, use: Use, tp: TopicPartition) -> Admission:
        """Whether a request may append to the partition or read it now."""
        return GO if (directory := self._obstacle(tp)) is None else directory.admit(use, tp)

    def _obstacle(self, tp: TopicPartition) -> LogDir | None:
        """The directory that keeps requests from a partition. It need not have the partition's log yet."""
        if not self.disks.is_blocking:
            return None
        if (late := self.disks.late_in(tp)) is not None:
            return late
        partition = self._partition_of(tp)
        # A move to another directory writes under the partition's lock.
        for log in () if partition is None else (partition.log, partition.future_log):
            if log is not None and (directory := self.disks[log.parent_dir]).admit(Use.READ, tp) is not GO:
                return directory
        return None

    def admits_changes(self, changed: Iterable[TopicPartition]) -> bool:
        """False if a change of these partitions would have to join a queue that is full."""
        return all(each.admit(Use.CHANGE) is not REFUSE for each in set(map(self.disks.late_in, changed)) if each)

    def keeps_writes_away(self, topic: str, number: int) -> bool:
        """`admit` for a coordinator, which knows only the number of its partition."""
        return self.admit(Use.APPEND, TopicPartition(topic, number)) is not GO

    def require(self, tp: TopicPartition, origin: AppendOrigin | None = None) -> None:
        """Raise a retriable `ApiError` unless a request may take the partition's lock. An append names its `origin`.

        A producer's request that got this far just before its directory was blocked may wait.
        """
        if (directory := self._obstacle(tp)) is None:
            return
        partition, message = self._partition_of(tp), f"log directory {directory.path} does not respond"
        if origin is None or tp in directory.late_keys or not (partition and partition.is_leader):
            raise ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER, message)
        if origin is not AppendOrigin.CLIENT or directory.admit(Use.APPEND, tp) is REFUSE:
            raise ApiError(ErrorCode.KAFKA_STORAGE_ERROR, message)

    def fence_appends(self, leaving: Iterable[TopicPartition]) -> None:
        """Keep the appends under way to these partitions from being acknowledged.

        Their leadership may move while a disk is stuck.
        """
        with self._lock:
            for partition in filter(None, map(self._partition_of, leaving)):
                partition.replica.take(events.AppendsFenced(self.fence + 1))
            self.fence += 1

    def is_fenced(self, tp: TopicPartition, partition: Partition | None, since: int) -> bool:
        """Whether the partition's appends have been fenced after `since`, an earlier value of `fence`.

        A replica that is gone acknowledges nothing either.
        """
        current = self._partition_of(tp)
        if current is None or partition not in (None, current):  # `fence_appends` no longer reaches it
            return True
        return current.replica.state.fence > since


def admit(use: Use, log: PartitionLog) -> Admission:
    """Ask the directory of a log."""
    return log.env.disks.of(log.local.directory).admit(use, log.local.topic_partition)


def has_room(log: PartitionLog) -> bool:
    """Whether a replica's disk takes more of its records. A coordinator's topic may use most of the reserve."""
    return admit(Use.COORDINATE if log.topic_partition.topic in INTERNAL_TOPICS else Use.GROW, log) is GO


def allowed_lag_ms(log: PartitionLog, lag_ms: int) -> int | None:
    """How long a follower may lag: `lag_ms` and the time that the leader's disk has kept it waiting.

    None is no limit.
    """
    directory = log.env.disks[log.parent_dir]
    return None if directory.admit(Use.BACKGROUND) is REFUSE else lag_ms + directory.lost_ms(lag_ms)


def may_fetch(partition: Partition, log: PartitionLog) -> bool:
    """Whether the replica's disk lets it fetch now.

    A stalled replica that has left the ISR must not join it again. One that the controller has kept goes on.
    """
    admission = admit(Use.FOLLOW, log)
    return admission is GO or (admission is WAIT and partition.replica.state.is_in_isr)


class Busy(Exception):
    """The partition cannot be read now, because of a call that a disk does not answer."""


def lock_for_read(partition: Partition, *, is_follower: bool) -> None:
    """Take the partition's lock. Raises `Busy` for a follower, whose fetch serves other log directories too."""
    while not partition.lock.take(HUNG_MS / 1000):
        if (
            is_follower
            and (log := partition.log) is not None
            and log.env.disks.has_several
            and log.env.disks.is_dragging
        ):
            raise Busy


def is_free(partition: Partition) -> bool:
    """Wait for the partition's locks. Returns False if a call that a disk does not answer keeps one."""
    log = partition.log
    return log is None or log.env.disks.is_free(partition.lock, log.lock)


def can_follow(partition: Partition, *, has_records: bool) -> bool:
    """Whether a fetcher, which serves other partitions too, can apply a response and wait for no dragging call."""
    log = partition.log
    # The first append waits for the sync of the topic id.
    if log is not None and has_records and log.metadata_file.is_dirty:
        return admit(Use.BACKGROUND, log) is GO and log.env.disks.is_free(log.files_lock) and is_free(partition)
    return is_free(partition)


def hurry_topic_id(partition: Partition) -> None:
    """Have a topic id that a follower waits for synced apart from the directory's background work."""
    if (log := partition.log) is not None and log.metadata_file.is_dirty:
        log.env.disks[log.parent_dir].submit(Lane.URGENT, log.metadata_file.maybe_flush, [log])


def when_free(partition: Partition, work: Callable[[], None]) -> None:
    """For threads that serve all log directories: do `work` here, or in the partition's own queue, in order."""
    log = partition.log
    if log is None:
        work()
    else:
        log.env.disks.when_free(log.parent_dir, work, partition.lock, log.lock)
