"""The last offset of each key, in a fixed amount of memory."""

from __future__ import annotations

import errno
import mmap
import tempfile
import weakref
from array import array
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import IO

from odradek.log.cleaner.key_table import KeyTable
from odradek.log.config import MAX_INT64
from odradek.log.files.handles import pwrite_fully
from odradek.log.files.names import DELETED_SUFFIX
from odradek.log.files.spare_descriptors import with_spare
from odradek.platform import IS_WINDOWS
from odradek.platform.disk import watched, watched_read
from odradek.platform.files import fs

SLOT_SIZE = 24
"""The memory for each key: 16 bytes in the table, and 8 for the buffer of recent keys."""
_MIN_RECENT_BYTES = 1 << 20
_MAX_FILE_BYTES = 4 << 30
_FREE_SPACE_SHARE = 0.1
_PRIVATE = {} if IS_WINDOWS else {"flags": mmap.MAP_PRIVATE}


class OffsetMap:
    """A hash table in `memory` bytes that compares whole keys. Raises MemoryError, and OSError.

    Keys that do not fit into the memory go to a file without a name in `directory`, which ends with the map. The map is
    also full once that file would pass `_MAX_FILE_BYTES` or its share of the free space. If `most_keys` is known, the
    table is no larger than they need and has huge pages, since a search mostly waits for the translation of addresses.
    """

    def __init__(self, memory: int, directory: str | None = None, most_keys: int = MAX_INT64) -> None:
        self.slots = memory // SLOT_SIZE
        if self.slots < 1:
            raise ValueError(f"{memory} bytes are not enough for an offset map")
        self._table_slots = min(self.slots, most_keys * 3 // 2 + 2)
        table = _untouched(self._table_slots * 16, memory)
        if most_keys < MAX_INT64:
            with suppress(AttributeError, OSError):  # only Linux has them
                table.madvise(mmap.MADV_HUGEPAGE)
        self._recent = memoryview(_untouched(max(memory - len(table), _MIN_RECENT_BYTES), memory))
        self._table = KeyTable(memoryview(table).cast("q"), self._recent)
        self._directory = directory or tempfile.gettempdir()
        self._file: IO[bytes] | None = None
        self.latest_offset = -1
        """The offset up to which keys have been entered."""

    @property
    def size(self) -> int:
        return self._table.size

    def put(self, key: bytes, offset: int) -> None:
        """Notes that `key` occurs at `offset`, which is above all offsets before. Raises ValueError when full."""
        if not self.put_all([bytes(key)], array("q", [offset]), self.slots):
            raise ValueError("the offset map is full")

    def put_all(self, keys: list[bytes | None], offsets: Sequence[int], limit: int) -> int:
        """`put` while the map has fewer than `limit` keys, and room. Returns how many of `keys` it has passed.

        `offsets` is a buffer of 64-bit numbers.
        """
        passed, table = 0, self._table
        while (passed := table.enter(keys, offsets, passed, limit)) < len(keys):
            if self.size >= min(limit, self._table_slots) or (table.used and not self._write_recent()):
                break
            if (size := 4 + len(keys[passed] or b"")) > len(self._recent):
                self._recent = memoryview(bytearray(size))
            table.move_recent(self._recent)
        entered = (offsets[index] for index in reversed(range(passed)) if keys[index] is not None)
        self.latest_offset = next(entered, self.latest_offset)
        return passed

    def get(self, key: bytes) -> int:
        """The last offset of `key`, or -1."""
        return self._table.offset_of(bytes(key))

    def are_newest(self, keys: list[bytes | None], offsets: Sequence[int]) -> bytearray:
        """For each record, 0 if its key has a later offset and 1 otherwise."""
        return self._table.are_newest(keys, offsets)

    @property
    def utilization(self) -> float:
        return self.size / self.slots

    def _write_recent(self) -> bool:
        """Append the recent keys to the file, if it may grow by that much."""
        start, used = self._table.start, self._table.used
        space, size = watched(fs.statvfs, self._directory), start + used
        if size > min(_MAX_FILE_BYTES, (space.f_bavail * space.f_frsize + start) * _FREE_SPACE_SHARE):
            return False
        if self._file is None:
            file = self._file = with_spare(partial(watched, _nameless_file, self._directory))
            weakref.finalize(self, watched, lambda _: file.close(), self._directory)
            self._table.read = partial(watched_read, fs.pread, file.fileno())
        try:
            pwrite_fully(self._file.fileno(), self._recent[:used], start)
        except OSError as error:
            if error.errno not in (errno.ENOSPC, errno.EDQUOT):  # `statvfs` does not show a user's quota
                raise
            watched(fs.ftruncate, self._file.fileno(), start)
            return False
        return True


def _untouched(size: int, memory: int) -> mmap.mmap:
    """Zeros that take no memory until they are written, unlike those of a bytearray or of a shared mapping."""
    try:
        return mmap.mmap(-1, size, **_PRIVATE)
    except OSError as error:
        # No fault of a disk, for which it would be taken.
        raise MemoryError(
            f"cannot allocate {memory} bytes for the cleaner's offset map; reduce log.cleaner.dedupe.buffer.size, "
            f"the total for all cleaner threads ({error})"
        ) from error


def _nameless_file(directory: str) -> IO[bytes]:
    """Open a temporary file without a name in the directory.

    Outside Linux it has a name for a moment. After a crash, the start removes files with this suffix.
    """
    return tempfile.TemporaryFile(buffering=0, suffix=DELETED_SUFFIX, dir=directory)
