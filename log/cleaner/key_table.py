# cython: wraparound=False, initializedcheck=False
"""The hash table of the cleaner's offset map, which `key_table.pxd` types."""

from __future__ import annotations

from array import array
from typing import TYPE_CHECKING

from odradek.log.records import slices

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

_POSITIONS = 0xFFFFFFFFFF
_HASHES = 0x7FFFFFFFFFFFFFFF
_GROUP = 64
_KEYS_IN_SLICE = 4096


class KeyTable:
    """Linear probing in `slots`, which are pairs of 64-bit numbers, and zero at first.

    The first number has 23 bits of the key's hash and the key's position plus one, and the second is its offset. A key
    is stored whole behind four bytes of length: from position `start` on in the first `used` bytes of `recent`, and
    before it where `read(size, position)` finds it. A key that is None is passed over.
    """

    def __init__(self, slots: memoryview, recent: memoryview) -> None:
        self.slots = slots
        self.capacity = len(self.slots) // 2
        self.size = self.start = self.used = self.touched = 0
        self.recent = recent
        self.read: Callable[[int, int], bytes] = None  # type: ignore[assignment]
        self.homes = array("q", [0]) * _GROUP

    def move_recent(self, recent: memoryview) -> None:
        """Goes on in another buffer, once `read` finds the keys of this one."""
        self.start += self.used
        self.used = 0
        self.recent = recent

    def enter(self, keys: list[bytes | None], offsets: Sequence[int], first: int, limit: int) -> int:
        """Enters the keys from index `first` on, while there are fewer than `limit` and `recent` has room.

        Returns the index of the first that it has not passed.
        """
        for index in range(first, len(keys)):
            if (index - first) & _GROUP - 1 == 0:
                self._prepare(keys, index)
            key = keys[index]
            if key is None:
                continue
            if self.size >= limit or (slot := self._slot(key, self.homes[(index - first) & _GROUP - 1])) < 0:
                return index
            if not self.slots[slot]:
                if 4 + len(key) > len(self.recent) - self.used:
                    return index
                self.slots[slot] = hash(key) & _HASHES & ~_POSITIONS | self.start + self.used + 1
                self._store(key)
            self.slots[slot + 1] = offsets[index]
        return len(keys)

    def offset_of(self, key: bytes) -> int:
        """-1 for a key that was not entered."""
        return self._offset_in(self._slot(key, self._home(key)))

    def are_newest(self, keys: list[bytes | None], offsets: Sequence[int]) -> bytearray:
        """For each record, 0 if its key has a later offset and 1 otherwise."""
        result = bytearray(len(keys))
        flags = result
        for index in range(len(keys)):
            if index & _GROUP - 1 == 0:
                self._prepare(keys, index)
            key = keys[index]
            slot = -1 if key is None else self._slot(key, self.homes[index & _GROUP - 1])
            flags[index] = offsets[index] >= self._offset_in(slot)
        return result

    def _prepare(self, keys: list[bytes | None], first: int) -> None:
        """Sets `homes` for a group of keys.

        A search misses the cache twice. So short loops read the slots and then what they name, and the waits overlap.
        """
        if first % _KEYS_IN_SLICE >= _KEYS_IN_SLICE - _GROUP:
            slices.let_others_run()
        count = min(_GROUP, len(keys) - first)
        for index in range(count):
            self.homes[index] = self._home(keys[first + index])
        touched = 0
        for index in range(count):
            touched ^= self.slots[self.homes[index]]
        for index in range(count):
            at = (self.slots[self.homes[index]] & _POSITIONS) - 1 - self.start
            if at >= 0:
                touched ^= self.recent[at]
        self.touched = touched  # or the compiler would drop the reads

    def _home(self, key: bytes | None) -> int:
        return 2 * ((hash(key) & _HASHES) % self.capacity)

    def _offset_in(self, slot: int) -> int:
        return self.slots[slot + 1] if slot >= 0 and self.slots[slot] else -1

    def _slot(self, key: bytes, home: int) -> int:
        """The index of the key's slot, or of a free one; -1 if there is neither."""
        hashed = hash(key) & _HASHES
        slot = home
        while content := self.slots[slot]:
            if content ^ hashed <= _POSITIONS and self._is_at(key, (content & _POSITIONS) - 1):
                break
            slot = slot + 2 if slot + 2 < 2 * self.capacity else 0
            if slot == home:
                return -1
        return slot

    def _is_at(self, key: bytes, position: int) -> bool:
        size = len(key)
        if position < self.start:
            return self.read(4 + size, position) == len(key).to_bytes(4, "little") + key
        at = position - self.start
        for index in range(4):
            if self.recent[at + index] != size >> 8 * index & 0xFF:
                return False
        return slices.has_at(self.recent, at + 4, key)

    def _store(self, key: bytes) -> None:
        size = len(key)
        at = self.used
        for index in range(4):
            self.recent[at + index] = size >> 8 * index & 0xFF
        slices.copy_bytes(self.recent, at + 4, key)
        self.used = at + 4 + size
        self.size += 1
