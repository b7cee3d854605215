"""Tells ZooKeeper of the deletions that an absent replica has missed, since that replica may be the next leader.

While all replicas follow, nothing is written.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Iterable

from odradek.broker.replication.partition import Partition
from odradek.controller.zk.session import ZkError
from odradek.controller.zk.znodes.access import ZnodeAccess
from odradek.controller.zk.znodes.log_starts import LogStart, write_starts
from odradek.log.partition.start.events import DeletionChecked
from odradek.log.partition.start.machine import Effect
from odradek.log.topic_partition import TopicPartition
from odradek.timer.executor import Executor

logger = logging.getLogger("broker.replication.leader.missed_starts")


class MissedStarts:
    """Writes the log starts that absent replicas have missed to ZooKeeper.

    Thread-safe. It takes no lock of a partition, since a disk may hang.
    """

    def __init__(self, zk: ZnodeAccess, executor: Executor, on_written: Callable[[TopicPartition], object]) -> None:
        self._on_written = on_written
        self._zk = zk
        self._executor = executor
        self._lock = threading.Lock()
        self._due: dict[TopicPartition, LogStart] = {}
        self._is_writing = False

    def look_at(self, partitions: Iterable[Partition]) -> None:
        """Has their missed starts written soon, and those that could not be written before. Does not block."""
        self._note(partitions)
        with self._lock:
            if self._is_writing or not self._due:
                return
            self._is_writing = True
        self._executor.submit(self._write_in_background)

    def share(self, partition: Partition, offset: int) -> None:
        """Has a deletion below `offset` written soon if any replica lacks it, whatever earlier leaders have done."""
        if (log := partition.leader_log()) is None or log.topic_id is None:
            return
        start = LogStart(log.topic_id, partition.leader_epoch, log.deleted_below)
        wanted = min(offset, start.offset)
        if any(max(each.log_start_offset, 0) < wanted for each in list(partition.remote_replicas.values())):
            with self._lock:
                self._due[partition.topic_partition] = start
            self.look_at([partition])

    def is_due(self, tp: TopicPartition) -> bool:
        """Whether a start has yet to reach ZooKeeper."""
        with self._lock:
            return tp in self._due

    def write(self, partitions: Iterable[Partition]) -> None:
        """Write these partitions' missed starts, and all that are due, and wait for ZooKeeper. Raises `ZkError`."""
        self._note(partitions)
        tried: dict[TopicPartition, LogStart] = {}
        while True:
            with self._lock:
                if not (starts := {tp: start for tp, start in self._due.items() if tried.get(tp) != start}):
                    self._is_writing = False
                    return
            refused = set(write_starts(self._zk, starts))
            tried |= starts
            with self._lock:
                self._due = {tp: start for tp, start in self._due.items() if tp in refused or starts.get(tp) != start}
            for tp in starts:
                self._on_written(tp)

    def shutdown(self) -> None:
        self._executor.shutdown(0)

    def _note(self, partitions: Iterable[Partition]) -> None:
        found = {each.topic_partition: start for each in partitions if (start := _newly_missed(each)) is not None}
        with self._lock:
            self._due |= found

    def _write_in_background(self) -> None:
        try:
            self.write(())
        except ZkError as error:
            logger.warning("cannot record log start offsets in ZooKeeper, will retry: %s", error)
            with self._lock:
                self._is_writing = False


def _newly_missed(partition: Partition) -> LogStart | None:
    log, isr = partition.leader_log(), partition.isr_state.isr
    if log is None or log.topic_id is None or (start := log.deleted_below) <= log.start.shared:
        return None
    following, absent = list[int](), list[int]()
    # Lock-free: `list` copies a dictionary's items in one step.
    for broker, each in list(partition.remote_replicas.items()):
        is_following = broker in isr and partition.environment.is_alive(broker)
        (following if is_following else absent).append(each.log_start_offset)
    is_missed = Effect.TELL_ZOOKEEPER in log.start_owner.take(DeletionChecked(start, tuple(following), tuple(absent)))
    return LogStart(log.topic_id, partition.leader_epoch, start) if is_missed else None
