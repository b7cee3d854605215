"""What looking up is in both sparse indexes: entries of two integers, the first of which increases."""

from __future__ import annotations

import os
from bisect import bisect_left, bisect_right
from struct import Struct
from typing import TYPE_CHECKING, ClassVar, Final, Generic, TypeVar

from odradek.log.files.open_file_bound import OpenFileBound
from odradek.log.segments.index_file import WARM_BYTES, GrowingIndexFile, IndexFile
from odradek.platform import IS_WINDOWS
from odradek.platform.disk import watched_read
from odradek.platform.traced_lock import TracedLock

OFFSET_ENTRY: Final = Struct(">ii")
"""The offset relative to the segment's, and the position."""
TIME_ENTRY: Final = Struct(">qi")
"""The timestamp, and the relative offset."""

E = TypeVar("E")

MAX_INT32 = 0x7FFFFFFF
_INT = Struct(">i")

if TYPE_CHECKING:
    _Storage = IndexFile
else:
    _Storage = GrowingIndexFile if IS_WINDOWS else IndexFile


class SparseIndex(_Storage, Generic[E]):
    """An index whose entries are two integers, the first of which increases.

    `_ENTRY` is the layout of an entry, `_FIRST` that of its first integer; the second is an int32. Subclasses say what
    they mean: `_made` makes the entry, `_none` is what an empty index answers.
    """

    __slots__ = ("_last",)

    _ENTRY: ClassVar[Struct]
    _FIRST: ClassVar[Struct]

    _last: E | None

    def __init__(
        self,
        path: str,
        base_offset: int,
        max_size: int,
        *,
        bound: OpenFileBound | None = None,
        lock: TracedLock | None = None,
    ) -> None:
        self._last = None
        super().__init__(path, base_offset, max_size, bound=bound, lock=lock)

    def _made(self, first: int, second: int) -> E:
        raise NotImplementedError

    def _none(self) -> E:
        raise NotImplementedError

    def entry(self, slot: int) -> E:
        """Entry number `slot`. Raises `IndexError`."""
        with self._lock:
            if not 0 <= slot < self.entries:
                raise IndexError(f"entry {slot} is out of range for an index with {self.entries} entries")
            return self._entry(slot)

    def extend(self, entries: bytes) -> None:
        """Add encoded entries in one write. The caller knows that they fit and are in order."""
        if entries:
            with self._lock:
                self._write_entry(entries)
                self._last = self._made(*self._ENTRY.unpack_from(entries, -self.ENTRY_SIZE))

    def last_entry(self) -> E:
        """The last entry, or that of an empty index."""
        return self._last or self._load_last_entry()

    def _load_last_entry(self) -> E:
        with self._lock:
            self._last = self._peek_entry(self.entries - 1) if self.entries else self._none()
            return self._last

    def reopen(self) -> None:
        """Take the entries, up to a preallocated tail, from the file that has the name now, or from an empty one."""
        with self._lock:
            self.close_handles()
            content = watched_read(_read_and_close, self._open(os.O_RDONLY | os.O_CREAT))
            self._length, self._last = len(content), None
            self.entries = min(-(-len(content.rstrip(b"\0")) // self.ENTRY_SIZE), self._length // self.ENTRY_SIZE)
            _, self.max_entries = self._sizes(max(self.max_size, self._length))

    def drop_last(self) -> None:
        """Take the last entry back, without I/O: the next entry or the cut of the tail removes its bytes."""
        with self._lock:
            self.entries -= 1
            self._last = None

    # ---- for subclasses, under the lock

    def _truncate_to_entries(self, entries: int) -> None:
        super()._truncate_to_entries(entries)
        self._last = None

    def _peek_entry(self, slot: int) -> E:
        return self._made(*self._ENTRY.unpack(self._peek(slot)))

    def _entry(self, slot: int) -> E:
        return self._made(*self._ENTRY.unpack_from(self._view(), slot * self.ENTRY_SIZE))

    def _floor(self, first: int) -> E:
        """The greatest entry whose first integer is <= `first`, or that of an empty index."""
        slot = self._floor_slot(first)
        return self._none() if slot < 0 else self._entry(slot)

    def _floor_slot(self, first: int) -> int:
        """The slot of the greatest entry whose first integer is <= `first`, -1 if none.

        The last 8 KiB are tried first: nearly all lookups are near the end, and so the same few pages stay warm.
        """
        view, size = self._view(), self.ENTRY_SIZE
        first_at = self._FIRST.unpack_from
        low, high = 0, self.entries - 1
        hot = max(0, high - WARM_BYTES // size)
        if first_at(view, hot * size)[0] < first:
            low = hot
        elif first_at(view, 0)[0] > first:
            return -1
        else:
            high = hot
        firsts = range(0, self.entries * size, size)
        return bisect_right(firsts, first, low + 1, high + 1, key=lambda at: first_at(view, at)[0]) - 1

    def _slot_of_second(self, second: int) -> int:
        """The slot of the first entry whose second integer is >= `second`; the number of entries if none."""
        view, size = self._view(), self.ENTRY_SIZE
        seconds = range(size - _INT.size, self.used_bytes, size)
        return bisect_left(seconds, second, key=lambda at: _INT.unpack_from(view, at)[0])


def _read_and_close(fd: int) -> bytes:
    with open(fd, "rb") as file:
        return file.read()
