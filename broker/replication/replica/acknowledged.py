"""Remembers, also across a kill, that a leader has acknowledged records which no other replica may have."""

from __future__ import annotations

import os
from contextlib import suppress
from functools import partial
from pathlib import Path

from odradek.log.files.checkpoint import fsync_directory
from odradek.log.files.handles import unlink_if_exists
from odradek.log.partition.partition_log import PartitionLog
from odradek.platform.disk import watched

MARKER = "unreplicated-records"


class Acknowledged:
    """The records that a leader has acknowledged without waiting for its followers.

    It is used under the partition's lock. Methods that take a log raise `StorageError`.

    Another leader may lack these records. While the ISR is smaller than `min.insync.replicas`, they stay uncommitted
    for as long as that lasts, so an empty file in the partition's directory says that the log has such records. A
    truncation then sets them aside, also after a kill.
    """

    __slots__ = ("_marked_in", "end", "exposed_end")

    def __init__(self) -> None:
        self.end = 0
        """The offset after the last record that it has acknowledged without waiting for the followers."""
        self.exposed_end = 0
        """The same for those that were acknowledged below `min.insync.replicas`."""
        self._marked_in: str | None = None

    def load(self, log: PartitionLog) -> None:
        if watched(os.path.exists, os.path.join(log.directory, MARKER)):
            self.exposed_end, self._marked_in = log.log_end_offset, log.directory

    def mark(self, log: PartitionLog) -> None:
        """Create the file `unreplicated-records`, before an append below `min.insync.replicas`."""
        if self._marked_in != log.directory:
            try:
                watched(Path.touch, Path(log.directory, MARKER))
            except OSError as error:
                raise log.access.access_error(
                    f"marking unreplicated records of {log.topic_partition}", error
                ) from error
            self._marked_in = log.directory
            log.env.schedule_in(log.parent_dir, "sync-marker", partial(_sync, log.directory))

    def note_append(self, log: PartitionLog, *, is_exposed: bool) -> None:
        self.end = log.log_end_offset
        if is_exposed:
            self.exposed_end = self.end

    def note_cut(self, offset: int) -> None:
        self.end, self.exposed_end = min(self.end, offset), min(self.exposed_end, offset)

    @property
    def is_marked(self) -> bool:
        return self._marked_in is not None

    def tidy(self, log: PartitionLog, *, is_below_min_isr: bool) -> None:
        """Have the file exactly while there are such records, also after the ISR has shrunk or the log has moved."""
        if is_below_min_isr:
            self.exposed_end = max(self.exposed_end, self.end)
        if self.exposed_end > log.high_watermark:
            self.mark(log)
        elif self._marked_in is not None:
            with log.access.io(f"removing the mark of unreplicated records of {log.topic_partition}"):
                unlink_if_exists(os.path.join(log.directory, MARKER))
            self._marked_in = None


def _sync(directory: str) -> None:
    """Sync a directory, and ignore a failure.

    The log may have moved or gone, and its own writes report a failure of the disk.
    """
    with suppress(OSError):
        fsync_directory(directory)
