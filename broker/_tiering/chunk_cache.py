"""The verified chunks of remote segments that are in memory. Responses refer to them, and do not copy them."""

from __future__ import annotations

from bisect import bisect_right
from collections import OrderedDict
from collections.abc import Hashable, Sequence
from operator import itemgetter
from struct import Struct
from typing import Final
from weakref import WeakSet

from odradek.log.records.batch import LOG_OVERHEAD
from odradek.timer.clock import Clock

PROTECTED_MS: Final = 1_000
"""A chunk that nobody has read is not evicted for so long, or its reader might never see it."""
ABANDONED_MS: Final = 30_000
"""After so long, such a chunk no longer counts against reading ahead."""
_MARK_BYTES: Final = 4096
_HEAD: Final = Struct(">qi4xb").unpack_from  # offset, length, magic
_LAST_DELTA: Final = Struct(">23xi").unpack_from


Sizes = Sequence[tuple[Hashable, int]]
"""The keys and sizes of consecutive chunks."""


class Block:
    """The chunks of one download. They share a buffer, so they are evicted together."""

    __slots__ = ("__weakref__", "is_ahead", "keys", "size")

    def __init__(self, sizes: Sizes, is_ahead: bool) -> None:
        self.keys = [key for key, _ in sizes]
        self.size = sum(size for _, size in sizes)
        self.is_ahead = is_ahead
        """Whether it was downloaded before a fetch asked for it."""


class CachedChunk:
    """Whole batches. Their headers are walked only for a read that begins or ends within the chunk. Thread-safe."""

    __slots__ = ("_marks", "block", "data")

    def __init__(self, data: memoryview, block: Block) -> None:
        self.data = data
        self.block = block
        self._marks = [(-1, 0)]
        """(lowest offset that is not before the batch, its position). Lock-free: the list is replaced in one step."""

    def batch_at(self, offset: int) -> tuple[int, int]:
        """The position and size of the first batch that ends at or above `offset`. There must be one."""
        marks, data = self._marks, self.data
        position = marks[bisect_right(marks, offset, key=itemgetter(0)) - 1][1]
        added, due = [], marks[-1][1] + _MARK_BYTES
        while True:
            last, length, magic = _HEAD(data, position)
            if magic >= 2:
                last += _LAST_DELTA(data, position)[0]
            if last >= offset:
                break
            position += LOG_OVERHEAD + length
            if position >= due:
                added.append((last + 1, position))
                due = position + _MARK_BYTES
        if added:
            self._marks = marks + added
        return position, LOG_OVERHEAD + length


class ChunkCache:
    """At most `capacity` bytes, with the downloads in progress; or one larger chunk. The caller holds a lock."""

    def __init__(self, capacity: int, clock: Clock) -> None:
        self._capacity = capacity
        self._clock = clock
        self._chunks: dict[Hashable, CachedChunk] = {}
        self._unread: OrderedDict[Block, int] = OrderedDict()  # with the time of its arrival or last use
        self._read: OrderedDict[Block, None] = OrderedDict()
        self._evicted: WeakSet[Block] = WeakSet()
        self._read_bytes = 0
        self.size = 0

    @property
    def is_overdrawn(self) -> bool:
        """Whether unsent responses hold so many evicted blocks that further responses must not refer to any."""
        return bool(self._evicted) and sum(block.size for block in self._evicted) > self._capacity // 4

    def get(self, key: Hashable) -> CachedChunk | None:
        """Needs no lock: it is one look at a dictionary."""
        return self._chunks.get(key)

    def use(self, key: Hashable) -> None:
        """A block counts as read once its last chunk has been used."""
        chunk = self._chunks.get(key)
        if chunk is None:
            return
        block = chunk.block
        if block in self._read:
            self._read.move_to_end(block)
        elif key == block.keys[-1]:
            self._mark_read(block)
        else:
            self._unread[block] = self._clock.monotonic_ms()
            self._unread.move_to_end(block)

    def reserve(self, size: int) -> bool:
        """Make room for a download that a fetch waits for. `put` or `cancel` must follow."""
        while self.size and self.size + size > self._capacity:
            if not self._read and not self._give_up_oldest(PROTECTED_MS):
                return False
            block = self._read.popitem(last=False)[0]
            for key in block.keys:
                del self._chunks[key]
            self._read_bytes -= block.size
            self.size -= block.size
            self._evicted.add(block)
        self.size += size
        return True

    def reserve_ahead(self, size: int) -> bool:
        """`reserve` for reading ahead, which may fill half of the cache and so evicts only what has been read."""
        while self._give_up_oldest(ABANDONED_MS):
            pass
        return self.size - self._read_bytes + size <= self._capacity // 2 and self.reserve(size)

    def put(self, sizes: Sizes, data: memoryview, is_ahead: bool) -> None:
        """None of the chunks may be in the cache."""
        block, position = Block(sizes, is_ahead), 0
        for key, size in sizes:
            self._chunks[key] = CachedChunk(data[position : position + size], block)
            position += size
        self._unread[block] = self._clock.monotonic_ms()

    def cancel(self, size: int) -> None:
        self.size -= size

    def _mark_read(self, block: Block) -> None:
        del self._unread[block]
        self._read[block] = None
        self._read_bytes += block.size

    def _give_up_oldest(self, age_ms: int) -> bool:
        oldest = next(iter(self._unread), None)
        if oldest is None or self._clock.monotonic_ms() - self._unread[oldest] < age_ms:
            return False
        self._mark_read(oldest)
        return True
