"""The `.log` file of one segment: appending bytes, walking batches, handing out ranges. Nothing decodes a record."""

from __future__ import annotations

import builtins
import contextlib
import errno
import os
from collections.abc import Callable, Iterator
from typing import ClassVar

from odradek.log.errors import CorruptRecordError
from odradek.log.files.file_range import LogFileRange, MemoryRange, OpenFile
from odradek.log.files.handles import MovableFile, pwrite_fully, unlink_if_exists
from odradek.log.files.open_file_bound import OpenFileBound, open_within
from odradek.log.files.read_errors import read_at
from odradek.log.records.batch import (
    HEADER_SIZE,
    MAGIC_OFFSET,
    RecordBatch,
)
from odradek.log.records.headers import READ_BYTES, BatchHeader, walk_batches, walk_headers
from odradek.log.records.old_formats import LegacyBatch
from odradek.log.segments.header_checks import check_batches
from odradek.platform import IS_WINDOWS
from odradek.platform.disk import full_sync, watched, watched_read
from odradek.platform.files import fs
from odradek.platform.traced_lock import TracedLock

MAX_FILE_SIZE = 0x7FFFFFFF

_Range = Callable[["FileRecords", int, int], LogFileRange | MemoryRange]


class FileRecords(MovableFile):
    """Batches back to back in a file of logical length `size`.

    The file may be longer than `size` (preallocated). Appends, truncation and flushing are the log's, under its lock;
    ranges and walks may be asked for from any thread. The file opens on first use and closes within `bound`.
    """

    __slots__ = ("_bound", "_file", "_sync_errno", "dirty", "size", "unused")

    def __init__(
        self,
        path: str,
        *,
        create: bool = False,
        preallocate: int = 0,
        bound: OpenFileBound | None = None,
    ) -> None:
        self.path = path
        self._lock = TracedLock()
        self._file: OpenFile | None = None
        self._bound = bound
        self._sync_errno = 0
        # Whether something was written that no fsync has covered. What lies there at a start is known to be durable,
        # or is recovered and marked.
        self.dirty = create
        # Whether nothing was ever written to it, nor to one in its place.
        self.unused = create
        if create:
            # Not kept open: most logs that are made together, by the thousand, are not written to soon.
            file = OpenFile(open_within(bound, self, path, os.O_RDWR | os.O_CREAT))
            self.size = watched(os.fstat, file.fd).st_size
            self.unused = self.size == 0
            if preallocate and self.size == 0:
                watched(fs.ftruncate, file.fd, preallocate)
        else:
            self.size = watched(os.stat, path).st_size
        if self.size > MAX_FILE_SIZE:
            raise CorruptRecordError(f"{path} has {self.size} bytes; a segment has at most {MAX_FILE_SIZE} bytes")

    # ---- writing

    def append(self, records: bytes | bytearray | memoryview) -> int:
        """Write `records` at the end and return the position where they start.

        Raises `OSError`; then the file's logical size is as before.
        """
        file = self._file or self._open()
        self.dirty = True
        self.unused = False
        position = self.size
        end = position + len(records)
        if end > MAX_FILE_SIZE:
            raise OSError(
                f"{len(records)} bytes do not fit into {self.path}, which has {position} bytes; the limit is "
                f"{MAX_FILE_SIZE} bytes"
            )
        pwrite_fully(file.fd, records, position)
        self.dirty = True  # again: a sync may have begun before the write
        self.size = end
        return position

    def undo_append(self, size: int) -> None:
        """Forget what was appended behind `size`, after a failure; the disk may be beyond help, so never raises."""
        self.size = size
        with contextlib.suppress(OSError):
            watched(fs.truncate, self.path, size)

    def truncate(self, size: int) -> int:
        """Cut the file to `size` bytes; returns the bytes cut. Raises `ValueError` if `size` is beyond the end."""
        if not 0 <= size <= self.size:
            raise ValueError(f"cannot truncate {self.path} of {self.size} bytes to {size}")
        cut = self.size - size
        if size < watched(os.stat, self.path).st_size:
            self.dirty = True
            file = self.open()
            watched(fs.ftruncate, file.fd, size)
        self.size = size
        return cut

    def trim(self) -> None:
        """Cut the preallocated tail."""
        file = self.open()
        if watched(os.fstat, file.fd).st_size > self.size:
            self.dirty = True
            watched(fs.ftruncate, file.fd, self.size)

    def flush(self) -> bool:
        """fsync, if there is need to; returns whether there was.

        Once a sync has failed, all later ones do: the kernel may have dropped the pages, and would report success.
        """
        if self._sync_errno:
            raise OSError(self._sync_errno, "an earlier sync has failed", self.path)
        if not self.dirty:
            return False
        file = self.open()  # Held: another thread may let go of it.
        # Before the sync: an append beside it makes the file dirty again.
        self.dirty = False
        try:
            full_sync(file.fd)
        except OSError as error:
            self.dirty, self._sync_errno = True, error.errno or errno.EIO
            raise
        return True

    # ---- reading

    def range(self, position: int, size: int) -> LogFileRange:
        """A range of the file, which stays open until it is released. Raises `OSError`."""
        return LogFileRange(self.open(), position, size)

    def _copy(self, position: int, size: int) -> MemoryRange:
        file = self.open()
        return MemoryRange([(memoryview(read_at(file.fd, size, position)), None)])

    for_response: ClassVar[_Range] = _copy if IS_WINDOWS else range
    """A client decides for how long a response is kept, and on Windows an open file keeps its topic from being deleted.
    So there the range is read at once."""

    def find(self, target: int, start: int = 0) -> BatchHeader | None:
        """The first batch at or behind position `start` whose last offset is >= `target`."""
        return next(walk_headers(self.open().read_at, start, self.size, self.path, target), None)

    def batch_at(self, position: int) -> BatchHeader | None:
        """The batch that starts at `position`, None at the end."""
        return next(walk_headers(self.open().read_at, position, self.size, self.path, first_bytes=HEADER_SIZE), None)

    def walk(self, start: int = 0, end: int | None = None) -> Iterator[BatchHeader]:
        """The headers of the whole batches in [start, end), as `walk_headers` yields them."""
        yield from walk_headers(self.open().read_at, start, self.size if end is None else end, self.path)

    def check_order(
        self,
        start: int,
        until: int,
        end: int,
        offsets: builtins.range,
        stop: int,
        epoch_at: Callable[[int], int | None] | None = None,
    ) -> tuple[int, bool]:
        """Check the headers from position `start` to the first at or behind `until`, or to `end`, where a batch ends.

        The batches must be in order, end within `offsets`, and have the leader epochs that `epoch_at` says. The walk
        ends early at a batch that reaches the offset `stop`. Returns where it ended, and whether offsets were missing
        after the first batch. Raises `CorruptRecordError`.
        """
        walked = check_batches(self.open(), range(start, end), offsets, stop, epoch_at, until, checksums=False)
        return walked.position, walked.has_gap

    def batches(
        self, start: int = 0, end: int | None = None, *, read_bytes: int = READ_BYTES
    ) -> Iterator[tuple[int, memoryview]]:
        """(position, bytes) of the whole batches in [start, end), as `walk_batches` yields them."""
        yield from walk_batches(self.open().read_at, start, self.size if end is None else end, self.path, read_bytes)

    # ---- life

    def open(self) -> OpenFile:
        """The open file; opens it if need be."""
        file = self._file
        return file if file is not None else self._open()

    def _open(self) -> OpenFile:
        with self._lock:
            file = self._file
            if file is None:
                file = self._file = OpenFile(open_within(self._bound, self, self.path, os.O_RDWR))
        if self._bound is not None:
            self._bound.add(self)
        return file

    def reopen(self) -> None:
        """Use the file that has the name now. One that was deleted while it is open is written again."""
        old = self._file
        is_lost = not watched(os.path.exists, self.path)
        file = OpenFile(open_within(self._bound, self, self.path, os.O_RDWR | os.O_CREAT))
        if is_lost and old is not None:
            for position in range(0, self.size, READ_BYTES):
                pwrite_fully(file.fd, watched_read(fs.pread, old.fd, READ_BYTES, position), position)
            full_sync(file.fd)
        self.close()

    def close_idle(self) -> bool:
        # Lock-free: whoever uses the file has taken a reference of its own, in one step.
        file, self._file = self._file, None
        if file is not None and self._bound is not None:
            self._bound.in_flight.add(file)
        return True

    def close(self) -> None:
        """Let go of the file. Ranges that are out keep it open."""
        self.close_idle()
        if self._bound is not None:
            self._bound.forget(self)

    def delete(self) -> None:
        self.close()
        unlink_if_exists(self.path)


def parse_batch(data: memoryview) -> RecordBatch | LegacyBatch:
    """The header of the batch that `data` is, of any format. Raises `CorruptRecordError` on an unknown magic."""
    magic = data[MAGIC_OFFSET]
    if magic == 2:
        return RecordBatch(data)
    if magic < 2:
        return LegacyBatch(data)
    raise CorruptRecordError(f"unknown record format: magic {magic}")
