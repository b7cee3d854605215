"""The logs that a log manager holds, by partition: the current ones, copies for a move, and strays set aside."""

from __future__ import annotations

import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

from odradek.log.errors import LogError
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.topic_partition import TopicPartition
from odradek.platform.traced_lock import TracedLock


class LogTable:
    """The current, future and stray logs of a broker, by partition.

    Changes happen under `lock`; a single look-up needs no lock.

    A future log is never in its current log's directory, so within one directory a partition is found once.
    """

    def __init__(self) -> None:
        self.lock = TracedLock()
        self.current: dict[TopicPartition, PartitionLog] = {}
        self.future: dict[TopicPartition, PartitionLog] = {}
        self.strays: dict[TopicPartition, PartitionLog] = {}
        # Of current and future logs, by log directory: each new log asks for it.
        self._counts: Counter[str] = Counter()
        # The partitions that have a current or future log, by topic: the config of every topic is applied at startup.
        # A dict takes less memory than a set.
        self._by_topic: dict[str, dict[TopicPartition, None]] = {}

    def get(self, tp: TopicPartition, is_future: bool = False) -> PartitionLog | None:
        return (self.future if is_future else self.current).get(tp)

    def holds(self, log: PartitionLog) -> bool:
        """Whether it is a current or future log still."""
        return self.future.get(log.topic_partition) is log or self.current.get(log.topic_partition) is log

    def add(self, log: PartitionLog) -> None:
        """Register a log as its partition's current or future log. Raises `LogError` if it is there twice."""
        tp = log.topic_partition
        with self.lock:
            logs = self.future if log.is_future else self.current
            other = logs.get(tp)
            if other is not None:
                raise LogError(
                    f"partition {tp} is in both {log.directory} and {other.directory}; move one of them out of log.dirs"
                )
            logs[tp] = log
            self._by_topic.setdefault(tp.topic, {})[tp] = None
            self._counts[log.parent_dir] += 1

    def pop(self, tp: TopicPartition, is_future: bool) -> PartitionLog | None:
        with self.lock:
            log = (self.future if is_future else self.current).pop(tp, None)
            if log is not None:
                self._counts[log.parent_dir] -= 1
                self._unindex(tp)
            return log

    def _unindex(self, tp: TopicPartition) -> None:
        if tp not in self.current and tp not in self.future:
            partitions = self._by_topic.get(tp.topic, {})
            partitions.pop(tp, None)
            if not partitions:
                self._by_topic.pop(tp.topic, None)

    def replace_current(self, tp: TopicPartition) -> None:
        """The future log takes the place of the current one, if any. Raises `KeyError` without a future log."""
        with self.lock:
            future = self.future[tp]
            source = self.current.get(tp)
            if source is not None:
                self._counts[source.parent_dir] -= 1
            self.current[tp] = future
            del self.future[tp]  # last, for `holds`

    def count_in(self, log_dir: str) -> int:
        """How many current and future logs a log directory holds."""
        return self._counts[log_dir]

    def all(self) -> list[PartitionLog]:
        """Current and future logs."""
        with self.lock:
            return [*self.current.values(), *self.future.values()]

    def has_topic(self, topic: str) -> bool:
        with self.lock:
            return bool(self._by_topic.get(topic))

    def of_topic(self, topic: str) -> list[PartitionLog]:
        """Current and future logs of one topic."""
        with self.lock:
            partitions = sorted(self._by_topic.get(topic, ()))
            return [logs[tp] for logs in (self.current, self.future) for tp in partitions if tp in logs]

    def in_dir(self, log_dir: str) -> list[PartitionLog]:
        """Current and future logs of one log directory."""
        return [log for log in self.all() if log.parent_dir == log_dir]

    def take_dir(self, log_dir: str) -> list[PartitionLog]:
        """Forget everything in a directory that has failed; returns the current and future logs of it."""
        with self.lock:
            gone = self.in_dir(log_dir)
            for logs in (self.current, self.future, self.strays):
                for tp in [tp for tp, log in logs.items() if log.parent_dir == log_dir]:
                    del logs[tp]
                    self._unindex(tp)
            del self._counts[log_dir]
        return gone


class Creations:
    """Logs that are about to be created: where each goes, and that one thread at a time creates it."""

    def __init__(self) -> None:
        self.places: dict[TopicPartition, str] = {}
        """Lock-free: single stores and pops."""
        self._creating: set[TopicPartition] = set()
        self._created = threading.Condition()

    @contextmanager
    def of(self, tp: TopicPartition) -> Iterator[None]:
        """Let only this thread create the partition's log inside the block.

        It does not take the table's lock, which a directory that hangs would keep.
        """
        with self._created:
            self._created.wait_for(lambda: tp not in self._creating)
            self._creating.add(tp)
        try:
            yield
        finally:
            with self._created:
                self._creating.remove(tp)
                self._created.notify_all()
