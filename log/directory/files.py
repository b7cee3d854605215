"""The files of a log directory: its lock, its checkpoints, its clean-shutdown marker, and its partitions."""

from __future__ import annotations

import json
import logging
import os
from collections.abc import Container, Iterable, Mapping

from odradek.log.directory.processes import PROCESSES
from odradek.log.errors import LogError
from odradek.log.files.checkpoint import (
    HIGH_WATERMARK_CHECKPOINT,
    LOG_START_OFFSET_CHECKPOINT,
    RECOVERY_POINT_CHECKPOINT,
    OffsetCheckpoint,
    fsync_directory,
)
from odradek.log.files.handles import unlink_if_exists
from odradek.log.files.names import CLEAN_SHUTDOWN_FILE, LOCK_FILE
from odradek.log.topic_partition import TopicPartition
from odradek.platform.disk import full_sync, watched_close
from odradek.platform.files import fs, locks
from odradek.platform.traced_lock import TracedLock

logger = logging.getLogger("log.directory.files")

EMBEDDED_ZOOKEEPER = "embedded-zookeeper"
"""Where a container keeps the data of its own ZooKeeper: the log directory may be the root of its only volume."""
LOST_AND_FOUND = "lost+found"
"""A file system keeps this directory at its top, and only root can read it."""
SKIPPED_DIRECTORIES = ("remote-log-index-cache", EMBEDDED_ZOOKEEPER, PROCESSES, LOST_AND_FOUND)


class StoredOffsets:
    """A checkpoint that is rewritten for single logs only if their lines change.

    A line that is missing or too low only makes a recovery read more. One that is too high, or that a deleted log has
    left to the next log of its name, makes a recovery trust or drop the wrong records.

    It remembers what `file` holds, and is thread-safe. Its methods raise `StorageError`.
    """

    def __init__(self, file: OffsetCheckpoint, waiting: Container[TopicPartition] = ()) -> None:
        self.file = file
        self._waiting = waiting
        self.offsets: Mapping[TopicPartition, int] = {}
        """Lock-free: replaced as a whole."""
        self._lock = TracedLock()

    def load(self) -> Mapping[TopicPartition, int]:
        with self._lock:
            self.offsets = self.file.read_intact()
            return self.offsets

    def replace(self, offsets: Iterable[tuple[TopicPartition, int]]) -> None:
        """Replace all lines of the checkpoint, except those of the `waiting` logs.

        `offsets` is read under the lock, so a generator cannot bring back what another thread has corrected.
        """
        with self._lock:
            self._write({tp: at for tp, at in self.offsets.items() if tp in self._waiting} | dict(offsets))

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


class LogDirLockedError(LogError):
    """Another process holds the log directory; the broker must not start."""


class DirectoryFiles:
    """Everything of a log directory that is not a partition's. Methods raise `OSError` when the disk fails."""

    def __init__(self, path: str) -> None:
        self.path = path
        self.recovery_points = OffsetCheckpoint(os.path.join(path, RECOVERY_POINT_CHECKPOINT), path)
        self.log_start_offsets = OffsetCheckpoint(os.path.join(path, LOG_START_OFFSET_CHECKPOINT), path)
        self.high_watermarks = OffsetCheckpoint(os.path.join(path, HIGH_WATERMARK_CHECKPOINT), path)
        self.waiting: set[TopicPartition] = set()
        """The logs that are not open, for lack of records or of room to recover. Lock-free: single operations."""
        self.keeps_journal = False
        """Whether an earlier run's journal is kept for such logs. The others' links must then go on explaining it."""
        self.stored_recovery_points = StoredOffsets(self.recovery_points, self.waiting)
        self.stored_log_starts = StoredOffsets(self.log_start_offsets, self.waiting)
        self.had_clean_shutdown = False
        self.loading_finished = False
        self.was_locked = False
        """Whether this broker has ever taken the directory's lock."""
        self.next_sync = 1
        """The number of the next `sync_names` to begin, which covers all names made so far. Lock-free for readers."""
        self._last_sync = 0
        self._syncing = TracedLock()
        self._lock_fd = -1

    def prepare(self) -> None:
        """Create the directory if it is missing, and the checkpoint files as empty ones."""
        if not os.path.isdir(self.path):
            logger.info("log directory %s does not exist: creating it", self.path)
            os.makedirs(self.path)
            fsync_directory(os.path.dirname(self.path) or "/")
        os.listdir(self.path)
        for checkpoint in (self.recovery_points, self.log_start_offsets, self.high_watermarks):
            checkpoint.create_if_absent()

    # ---- lock

    @property
    def is_locked(self) -> bool:
        return self._lock_fd >= 0

    def lock(self) -> None:
        """Take the directory's lock, as the JVM does: a POSIX record lock on the whole `.lock` file.

        Raises `LogDirLockedError` if another process has it.
        """
        fd = fs.open(os.path.join(self.path, LOCK_FILE), os.O_RDWR | os.O_CREAT, 0o644)
        try:
            locks.lockf(fd, locks.LOCK_EX | locks.LOCK_NB)
        except OSError as error:
            os.close(fd)
            raise LogDirLockedError(
                f"cannot lock {os.path.join(self.path, LOCK_FILE)}: another broker is using this log directory "
                f"({error.strerror})"
            ) from error
        self._lock_fd, self.was_locked = fd, True

    def unlock(self, *, remove: bool = True) -> None:
        """Give the lock back."""
        fd, self._lock_fd = self._lock_fd, -1
        if fd < 0:
            return
        try:
            if remove:
                unlink_if_exists(os.path.join(self.path, LOCK_FILE))
        finally:
            # Closing any descriptor of the file drops a POSIX lock.
            watched_close(fd)

    # ---- clean-shutdown marker

    def take_clean_shutdown_marker(self) -> bool:
        """Whether the last stop was clean. The marker is deleted: from now on it would be a lie."""
        self.had_clean_shutdown = unlink_if_exists(os.path.join(self.path, CLEAN_SHUTDOWN_FILE))
        if self.had_clean_shutdown:
            fsync_directory(self.path)
        return self.had_clean_shutdown

    def write_clean_shutdown_marker(self) -> None:
        """The last thing written at a clean stop; vouches for everything in the directory."""
        path = os.path.join(self.path, CLEAN_SHUTDOWN_FILE)
        fd = fs.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o644)
        try:
            os.write(fd, json.dumps({"version": 0, "brokerEpoch": -1}, separators=(",", ":")).encode())
            full_sync(fd)
        finally:
            os.close(fd)
        fsync_directory(self.path)

    # ---- partition directories

    def sync_names(self, number: int) -> None:
        """Make the names durable that existed while `next_sync` was `number`. Many new logs thus share one sync."""
        if self._last_sync < number:
            with self._syncing:
                if self._last_sync < number:
                    self.next_sync = (own := self.next_sync) + 1
                    fsync_directory(self.path)
                    self._last_sync = own

    def partition_directories(self) -> list[str]:
        """Paths of the sub-directories that should be partitions."""
        return [
            entry.path
            for entry in sorted(os.scandir(self.path), key=lambda entry: entry.name)
            if entry.is_dir() and not _skipped(entry.name)
        ]


def _skipped(name: str) -> bool:
    return name in SKIPPED_DIRECTORIES or name.startswith("__cluster_metadata-")
