"""A checkpoint of a log directory that is rewritten for single logs only if their lines change.

A line that is missing or too low only makes a recovery read more. One that is too high, or that a deleted log has left
to the next log of its name, makes a recovery trust or drop the wrong records.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from odradek.log.files.checkpoint import OffsetCheckpoint
from odradek.log.topic_partition import TopicPartition
from odradek.timer.traced_lock import TracedLock


class StoredOffsets:
    """Remembers what `file` holds. Thread-safe. Methods raise `StorageError`."""

    def __init__(self, file: OffsetCheckpoint) -> None:
        self.file = file
        self.offsets: Mapping[TopicPartition, int] = {}
        """Lock-free: replaced as a whole."""
        self._lock = TracedLock()

    def load(self) -> Mapping[TopicPartition, int]:
        with self._lock:
            self.offsets = self.file.read_intact()
            return self.offsets

    def replace(self, offsets: Iterable[tuple[TopicPartition, int]]) -> None:
        """`offsets` is read under the lock, so a generator cannot bring back what another thread has corrected."""
        with self._lock:
            self._write(dict(offsets))

    def update(self, offsets: Iterable[tuple[TopicPartition, int]]) -> None:
        """As `replace`, but the other lines stay. A missing line counts as 0."""
        with self._lock:
            if changed := {tp: offset for tp, offset in offsets if self.offsets.get(tp, 0) != offset}:
                self._write({**self.offsets, **changed})

    def drop(self, partitions: Iterable[TopicPartition]) -> None:
        with self._lock:
            if gone := {tp for tp in partitions if tp in self.offsets}:
                self._write({tp: offset for tp, offset in self.offsets.items() if tp not in gone})

    def _write(self, offsets: Mapping[TopicPartition, int]) -> None:
        self.file.write(offsets)
        self.offsets = offsets
