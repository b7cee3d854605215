"""The index file of Windows, which is neither preallocated nor mapped.

Files are not sparse there, so the indexes of the internal topics alone would take gigabytes. A mapped file can be
neither cut nor deleted, so lookups use a copy in memory. It is read, kept and dropped as the mapping is elsewhere.
"""

from __future__ import annotations

import mmap
from typing import cast

from odradek.log.errors import CorruptIndexError
from odradek.log.files.read_errors import read_at
from odradek.log.segments.index_file import IndexFile
from odradek.platform.disk import watched, watched_close
from odradek.platform.files import os


class _Copy(bytearray):
    """What lookups need of a mapping."""

    size = bytearray.__len__
    close = bytearray.clear


class GrowingIndexFile(IndexFile):
    """The file is as long as its entries. `resize` only sets how many there may be."""

    __slots__ = ()

    def resize(self, size: int) -> None:
        with self._lock:
            super().resize(self.used_bytes)
            _, self.max_entries = self._sizes(max(size, self.used_bytes))

    def _create(self) -> None:
        watched_close(self._open(os.O_RDWR | os.O_CREAT))

    def _open_mapping(self) -> mmap.mmap:
        fd = self._open(os.O_RDONLY)
        try:
            copy = _Copy(read_at(fd, self._length, 0))
        finally:
            watched_close(fd)
        if len(copy) < self._length:
            raise CorruptIndexError(f"index file {self.path} has {len(copy)} bytes where {self._length} were written")
        self._map = cast("mmap.mmap", copy)
        if self._bound is not None:
            self._bound.add(self)
        return self._map

    def _write_entry(self, entry: bytes) -> None:
        start = self.used_bytes
        super()._write_entry(entry)
        self._length = max(self._length, self.used_bytes)
        if self._map is not None:
            self._map[start : self.used_bytes] = entry

    def _truncate_to_entries(self, entries: int) -> None:
        if entries < self.entries:
            self._dirty = True
            self._unmap()
            self._open_for_writing()
            watched(os.ftruncate, self._fd, entries * self.ENTRY_SIZE)
            self.entries, self._length = entries, entries * self.ENTRY_SIZE
