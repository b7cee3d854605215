"""Writes a journal's entries, and frees their space.

Entries go to the *active* half. When that is full the halves change places, and a *checkpoint* frees the full one in
the background: it syncs the segments, and then raises the head's sequence number. Until then the half is not reused.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from typing import Final, Protocol

from odradek.log.directory.file_system import release_blocks
from odradek.log.directory.log_dir import CHECKPOINTERS, Lane, LogDir
from odradek.log.errors import StorageError
from odradek.log.files.checkpoint import fsync_directory
from odradek.log.files.file_range import OpenFile
from odradek.log.files.handles import pwrite_fully, unlink_if_exists
from odradek.log.files.spare_descriptors import open_with_spare, opened_with_spare
from odradek.log.journal.layout import BLOCK, HEADS_BYTES, JOURNAL_FILE, Content, Head, pack_entry, pack_heads
from odradek.log.journal.tail import TailMemory
from odradek.platform.disk import full_sync, sync_content, watched
from odradek.platform.files import fs
from odradek.platform.traced_lock import TracedLock

_ZEROS: Final = 1 << 20
"""So many are written at once. A round's sync may have to wait for them."""
_LOGS_PER_THREAD: Final = 8


class JournaledLog(Protocol):
    def sync_journaled(self, offset: int) -> None:
        """Sync the segments with the records below `offset`, unless that has been done. Raises `StorageError`."""


class ReportFailure(Protocol):
    def __call__(self, directory: str, message: str, /) -> None: ...


@dataclass(slots=True)
class _Half:
    start: int
    stop: int
    end: int
    """Where the next entry goes."""
    used: int
    """From here on, it has only zeros."""
    logs: dict[JournaledLog, int] = field(default_factory=dict)
    """The logs with live pieces, and the offsets at which those end."""
    next_sequence: int = 0
    """The one after its last entry's."""


def create_journal(log_dir: str, head: Head) -> None:
    """Create a file without entries. It is filled, so that no later sync has to allocate blocks. Raises `OSError`."""
    path = os.path.join(log_dir, JOURNAL_FILE)
    try:
        with opened_with_spare(path + ".tmp", os.O_WRONLY | os.O_CREAT | os.O_TRUNC) as fd:
            pwrite_fully(fd, pack_heads(head), 0)
            for position in range(HEADS_BYTES, head.size, _ZEROS):
                pwrite_fully(fd, bytes(min(_ZEROS, head.size - position)), position)
            full_sync(fd)
        watched(fs.rename, path + ".tmp", path)
    except OSError:
        unlink_if_exists(path + ".tmp")
        raise
    fsync_directory(log_dir)


def store_head(log_dir: str, head: Head) -> None:
    """Replace the head durably. Raises `OSError`.

    This has a descriptor of its own, as have all writes but the rounds': Linux reports a failed write once to each.
    """
    with opened_with_spare(os.path.join(log_dir, JOURNAL_FILE), os.O_WRONLY) as fd:
        pwrite_fully(fd, pack_heads(head), 0)
        full_sync(fd)


def release_unused(log_dir: str, content: Content) -> None:
    """Give the blocks of an intact journal without a live entry back to a disk that is full. Raises `OSError`."""
    with opened_with_spare(os.path.join(log_dir, JOURNAL_FILE), os.O_RDWR) as fd:
        full_sync(fd)  # a killed process may have left a head that frees more than the disk's does
        start, size = HEADS_BYTES, watched(os.fstat, fd).st_size
        for place in (*content.places, range(size, size)):
            release_blocks(fd, range(start, place.start))
            start = place.stop


class Journal:
    """An open journal, whose file has `head` and no live entries. Thread-safe.

    An I/O error fails the log directory. From then on nothing is written or freed.
    """

    def __init__(self, directory: LogDir, head: Head, first_log_id: int, report_failure: ReportFailure) -> None:
        """Raises `OSError`."""
        self.journal_id = head.journal_id
        self.log_ids = count(first_log_id)
        self._directory = directory
        self._report_failure = report_failure
        self._sequence = head.first_sequence + 1
        self._head = head._replace(first_sequence=self._sequence, is_closed=False)
        size = (head.size - HEADS_BYTES) // 2 // BLOCK * BLOCK
        self._active, self._spare = (
            _Half(start, start + size, start, start if head.is_closed else start + size)
            for start in (HEADS_BYTES, HEADS_BYTES + size)
        )
        self._is_spare_free = True
        self.tail_memory = TailMemory(size // 2)
        self._lock = TracedLock()  # for the active half, and the change of places
        self._freeing = TracedLock()  # for the spare half while it is not free
        store_head(directory.path, self._head)
        self._path = os.path.join(directory.path, JOURNAL_FILE)
        self._file: OpenFile | None = OpenFile(open_with_spare(self._path, os.O_WRONLY))

    def write(self, pieces: bytes, ends: Mapping[JournaledLog, int]) -> bool:
        """Make the pieces durable as one entry. Returns False if there is no room, or the directory has failed."""
        with self._lock:
            entry, half = pack_entry(self.journal_id, self._sequence, pieces), self._active
            if (file := self._file) is None or self._directory.state.has_failed:
                return False
            if half.end + len(entry) > half.stop:
                if len(entry) > half.stop - half.start or not self._change_places():
                    return False
                half = self._active
                self._directory.submit(Lane.CHECKPOINT, self._checkpoint)
            try:
                pwrite_fully(file.fd, entry, half.end)
                sync_content(file.fd)
            except OSError as error:
                self._report_failure(self._directory.path, f"writing the journal: {error}")
                return False
            half.end += len(entry)
            half.next_sequence = self._sequence = self._sequence + 1
            half.logs.update(ends)
            return True

    def holds(self, log: JournaledLog) -> bool:
        """Whether a live entry has a piece of the log."""
        with self._lock:
            return log in self._active.logs or log in self._spare.logs

    def empty(self) -> None:
        """Free all entries so far, and overwrite them with zeros. Call it without a log's locks."""
        with self._freeing:
            self._free_spare(wipes=True)
            with self._lock:
                if self._active.logs or self._active.used > self._active.start:
                    self._change_places()
            self._free_spare(wipes=True)

    def close(self) -> None:
        """Empty the journal and mark it as closed, once nothing is appended any more. Raises `OSError`."""
        self.close_handle()
        self.empty()
        if not self._directory.state.has_failed:
            store_head(self._directory.path, self._head._replace(first_sequence=self._sequence + 1, is_closed=True))

    def close_handle(self) -> None:
        """Take no more entries, and leave the file as it is. Lock-free: a write under way keeps it open."""
        self._file = None

    # ---- checkpoints

    def _change_places(self) -> bool:
        if not self._is_spare_free:
            return False
        self._active, self._spare, self._is_spare_free = self._spare, self._active, False
        return True

    def _checkpoint(self) -> None:
        with self._freeing:
            self._free_spare(wipes=False)

    def _free_spare(self, *, wipes: bool) -> None:
        with self._lock:
            half = self._spare
            half.used = max(half.used, half.end)
            if self._directory.state.has_failed or not (half.logs or (wipes and half.used > half.start)):
                return
            self._is_spare_free = False
        try:
            if half.logs:
                self._sync_segments(half)
                if self._directory.state.has_failed:  # its logs are offline, and have been skipped
                    return
                store_head(self._directory.path, self._head._replace(first_sequence=half.next_sequence))
            if wipes:
                self._wipe(half)
        except (OSError, StorageError) as error:
            self._report_failure(self._directory.path, f"freeing the journal: {error}")
            return
        with self._lock:
            half.logs, half.end, self._is_spare_free = {}, half.start, True

    def _sync_segments(self, half: _Half) -> None:
        """Sync every log of the half. Helpers begin at the other end, and this thread skips what they have done."""
        logs = list(half.logs.items())
        from_end = reversed(logs)
        for _ in range(min(CHECKPOINTERS - 1, len(logs) // _LOGS_PER_THREAD)):
            self._directory.submit(Lane.CHECKPOINT, partial(_help_sync, from_end))
        for log, offset in logs:
            log.sync_journaled(offset)

    def _wipe(self, half: _Half) -> None:
        with opened_with_spare(self._path, os.O_WRONLY) as fd:
            for position in range(half.start, half.used, _ZEROS):
                pwrite_fully(fd, bytes(min(_ZEROS, half.used - position)), position)
                full_sync(fd)
        half.used = half.start


def _help_sync(logs: Iterable[tuple[JournaledLog, int]]) -> None:
    with suppress(StorageError):  # reported: the directory fails
        for log, offset in logs:
            log.sync_journaled(offset)
