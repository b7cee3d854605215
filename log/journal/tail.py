"""The end of a log that the next round copies to the journal."""

from __future__ import annotations

from typing import Final

from odradek.log.journal.layout import ANCHOR_BYTES, pack_place
from odradek.log.records.batch import Buffer
from odradek.log.records.checksum import crc32c

MAX_TAIL_BYTES: Final = 128 << 10
"""A second copy of more would cost as much as the log's own sync."""


class TailMemory:
    """Bounds what the tails of a log directory gather between two rounds. Lock-free: a race miscounts one append."""

    __slots__ = ("left", "limit")

    def __init__(self, limit: int) -> None:
        self.limit = self.left = limit


class UnsyncedTail:
    """The bytes that have been appended to a segment since `position`. It is guarded by the log's lock."""

    __slots__ = ("_before", "_data", "_memory", "position", "source")

    def __init__(self, position: int, memory: TailMemory) -> None:
        self.position = position
        self.source = b""
        """The beginning of its pieces. It is empty until all before `position` is durable, and the link with it."""
        self._before = b""
        self._data = bytearray()
        self._memory = memory

    def open(self, source: bytes, before: bytes) -> None:
        """Allow pieces from now on. `before` is the `ANCHOR_BYTES` that precede the tail."""
        self._before, self.source = before, source

    def add(self, records: Buffer) -> bool:
        """Copy an append. Returns False if the tail would be too large; it is then of no more use."""
        size, memory = len(records), self._memory
        if len(self._data) + size > MAX_TAIL_BYTES or size > memory.left:
            return False
        memory.left -= size
        self._data += records
        return True

    def take(self, end_offset: int) -> bytes:
        """Return the bytes as a piece, or nothing if there are none. The tail goes on after them."""
        data, before = self._data, self._before
        if not data:
            return b""
        piece = b"".join((self.source, pack_place(end_offset, self.position, crc32c(before), len(data)), data))
        self._before = (before + data[-ANCHOR_BYTES:])[-ANCHOR_BYTES:]
        self.position += len(data)
        data.clear()
        return piece
