"""The last offset of each key, in a fixed amount of memory."""

from __future__ import annotations

import mmap
from array import array
from collections.abc import Sequence
from operator import ge

from odradek.log.records._bulk import native

SLOT_SIZE = 24
"""The memory for each key: 8 bytes in the table, and the rest for an entry of 12 bytes plus the key."""
_MIN_ENTRY_BYTES = 1 << 20


class OffsetMap:
    """A hash table of whole keys in `memory` bytes, so it holds fewer long keys than short ones. Raises MemoryError."""

    def __init__(self, memory: int) -> None:
        self.slots = memory // SLOT_SIZE
        if self.slots < 1:
            raise ValueError(f"{memory} bytes are not enough for an offset map")
        # Pages that no key is in take no memory: a bytearray would write zeros to all, and of a shared mapping those
        # would be there too that are only looked at.
        try:
            self._table = memoryview(mmap.mmap(-1, self.slots * 8, flags=mmap.MAP_PRIVATE)).cast("Q")
        except OSError as error:
            # No fault of a disk, for which it would be taken.
            raise MemoryError(
                f"cannot allocate {memory} bytes for the cleaner's offset map; reduce log.cleaner.dedupe.buffer.size, "
                f"the total for all cleaner threads ({error})"
            ) from error
        self._entries = bytearray()
        self._max_entry_bytes = max(memory - self._table.nbytes, _MIN_ENTRY_BYTES)
        self.size = 0
        self.latest_offset = -1
        """The offset up to which keys have been entered."""

    def put(self, key: bytes, offset: int) -> None:
        """Notes that `key` occurs at `offset`, which is above all offsets before. Raises ValueError when full."""
        if not self.put_all([bytes(key)], array("q", [offset]), self.slots):
            raise ValueError("the offset map is full")

    def put_all(self, keys: list[bytes | None], offsets: Sequence[int], limit: int) -> int:
        """`put` while the map has fewer than `limit` keys, and room. Returns how many of `keys` it has passed.

        `offsets` is a buffer of 64-bit numbers.
        """
        passed, added = native.put_keys(
            self._table, self._entries, keys, offsets, limit - self.size, self._max_entry_bytes
        )
        self.size += added
        entered = (offsets[index] for index in reversed(range(passed)) if keys[index] is not None)
        self.latest_offset = next(entered, self.latest_offset)
        return int(passed)

    def get(self, key: bytes) -> int:
        """The last offset of `key`, or -1."""
        return self._find([bytes(key)])[0]

    def are_newest(self, keys: list[bytes | None], offsets: Sequence[int]) -> bytearray:
        """For each record, 0 if its key has a later offset and 1 otherwise."""
        return bytearray(map(ge, offsets, self._find(keys)))

    def _find(self, keys: list[bytes | None]) -> memoryview:
        return memoryview(native.find_keys(self._table, self._entries, keys)).cast("q")

    @property
    def utilization(self) -> float:
        """How full the table or the memory for keys is, whichever is fuller."""
        return min(1.0, max(self.size / self.slots, len(self._entries) / self._max_entry_bytes))
