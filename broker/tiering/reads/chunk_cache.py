"""The verified chunks of remote segments that are in memory. Responses refer to them, and do not copy them.

Small fetches take a chunk in many steps, and more chunks may be in use than fit. Their readers then take turns. A chunk
that has to go before its reader is done leaves the checksums of its slices, each about one fetch, so that the rest can
be downloaded and verified a slice at a time. Hence no byte is downloaded more than twice for a reader.
"""

from __future__ import annotations

import math
from bisect import bisect_right
from collections import OrderedDict
from collections.abc import Hashable, Iterator, Sequence
from operator import itemgetter
from struct import Struct
from typing import Final, NamedTuple
from weakref import WeakSet

from odradek.log.records.checksum import crc32c
from odradek.log.records.headers import walk_memory
from odradek.timer.clock import Clock

PROTECTED_MS: Final = 1_000
"""A chunk that is not read to its end stays for so long after its arrival or its last use."""
TURN_MS: Final = 5_000
"""But no longer than this after its arrival, so that slow readers do not keep others waiting."""
ABANDONED_MS: Final = 10_000
"""After so long without a use, such a chunk no longer counts against reading ahead."""
MAX_SLICES: Final = 65_536
"""Of all chunks: 1.3 MB, which describe at least a thousand."""
_SLICES_OF_CHUNK: Final = 64
_SLICE: Final = Struct(">qIII")
_MARK_BYTES: Final = 4096


class Slice(NamedTuple):
    """Whole batches: `size` bytes at `position` of a chunk."""

    last_offset: int
    position: int
    size: int
    checksum: int


Sizes = Sequence[tuple[Hashable, int]]
"""The keys and sizes of consecutive chunks."""


class Block:
    """The chunks of one download. They share a buffer, so they are evicted together."""

    __slots__ = ("__weakref__", "arrived_ms", "fetch_bytes", "is_ahead", "keys", "size")

    def __init__(self, sizes: Sizes, is_ahead: bool, fetch_bytes: int, now_ms: int) -> None:
        self.arrived_ms = now_ms
        self.fetch_bytes = fetch_bytes
        """How much its reader takes at a time."""
        self.keys = [key for key, _ in sizes]
        self.size = sum(size for _, size in sizes)
        self.is_ahead = is_ahead
        """Whether it was downloaded before a fetch asked for it."""


class CachedChunk:
    """Whole batches. Their headers are walked only for a read that begins or ends within the chunk. Thread-safe."""

    __slots__ = ("_marks", "block", "data", "is_finished", "used_ms")

    def __init__(self, data: memoryview, block: Block) -> None:
        self.data = data
        self.block = block
        self.is_finished = False
        """Whether the last fetch that used it reached its end."""
        self.used_ms = -math.inf
        self._marks = [(-1, 0)]
        """(lowest offset that is not before the batch, its position). Lock-free: the list is replaced in one step."""

    def batch_at(self, offset: int) -> tuple[int, int]:
        """The position and size of the first batch that ends at or above `offset`. There must be one."""
        marks = self._marks
        _, start = marks[bisect_right(marks, offset, key=itemgetter(0)) - 1]
        _, marked = marks[-1]
        added = []
        for batch in walk_memory(self.data, start):
            if batch.last_offset >= offset:
                break
            if (end := batch.position + batch.size) >= marked + _MARK_BYTES:
                added.append((batch.last_offset + 1, marked := end))
        if added:
            self._marks = marks + added
        return batch.position, batch.size

    def slices(self, max_bytes: int) -> Iterator[Slice]:
        """Cut the chunk into slices, each of at most `max_bytes` or of one batch."""
        data, start, last = self.data, 0, -1
        for batch in walk_memory(data):
            if batch.position > start and batch.position + batch.size - start > max_bytes:
                yield Slice(last, start, batch.position - start, crc32c(data[start : batch.position]))
                start = batch.position
            last = batch.last_offset
        yield Slice(last, start, len(data) - start, crc32c(data[start:]))


class ChunkCache:
    """A cache of downloaded chunks, for which the caller holds a lock.

    It has at most `capacity` bytes, including the downloads in progress, or else one larger chunk.
    """

    def __init__(self, capacity: int, clock: Clock) -> None:
        self._capacity = capacity
        self._clock = clock
        self._chunks: dict[Hashable, CachedChunk] = {}
        self._unread: OrderedDict[Block, float] = OrderedDict()  # with the time of its arrival or last use
        self._read: OrderedDict[Block, None] = OrderedDict()
        self._evicted: WeakSet[Block] = WeakSet()
        self._slices: OrderedDict[Hashable, bytes] = OrderedDict()
        self._slice_count = 0
        self._read_bytes = 0
        self.size = 0

    @property
    def is_overdrawn(self) -> bool:
        """Whether unsent responses hold so many evicted blocks that further responses must not refer to any."""
        return bool(self._evicted) and sum(block.size for block in self._evicted) > self._capacity // 4

    def get(self, key: Hashable) -> CachedChunk | None:
        """Return a cached chunk, or None. It needs no lock, being one look at a dictionary."""
        return self._chunks.get(key)

    def slices(self, key: Hashable) -> Iterator[Slice] | None:
        """Return the slices of a chunk that was evicted before its reader was done, or None. It needs no lock."""
        packed = self._slices.get(key)
        return None if packed is None else map(Slice._make, _SLICE.iter_unpack(packed))

    def is_in_use(self, chunk: CachedChunk) -> bool:
        """Whether its reader returns soon enough to find what is read ahead for it. Needs no lock."""
        return self._clock.monotonic_ms() - chunk.used_ms < ABANDONED_MS

    def use(self, key: Hashable, is_finished: bool) -> None:
        """Note that a fetch has used a chunk.

        A block counts as read once a fetch has reached the end of its last chunk.
        """
        chunk = self._chunks.get(key)
        if chunk is None:
            return
        block, chunk.is_finished, chunk.used_ms = chunk.block, is_finished, self._clock.monotonic_ms()
        if block in self._read:
            self._read.move_to_end(block)
        elif is_finished and key == block.keys[-1]:
            self._mark_read(block)
        else:
            self._unread[block] = chunk.used_ms
            self._unread.move_to_end(block)

    def reserve(self, size: int) -> bool:
        """Make room for a download that a fetch waits for. `put` or `cancel` must follow."""
        while self.size and self.size + size > self._capacity:
            if not self._read and not self._give_up_oldest(PROTECTED_MS, TURN_MS):
                return False
            block = self._read.popitem(last=False)[0]
            for key in block.keys:
                self._keep_slices(key)
                del self._chunks[key]
            self._read_bytes -= block.size
            self.size -= block.size
            self._evicted.add(block)
        self.size += size
        return True

    def reserve_ahead(self, size: int) -> bool:
        """`reserve` for reading ahead, which may fill half of the cache and so evicts only what has been read."""
        while self._give_up_oldest(ABANDONED_MS, math.inf):
            pass
        return self.size - self._read_bytes + size <= self._capacity // 2 and self.reserve(size)

    def put(self, sizes: Sizes, data: memoryview, is_ahead: bool, fetch_bytes: int) -> None:
        """Add the chunks of one download as a block. None of the chunks may be in the cache."""
        block, position = Block(sizes, is_ahead, fetch_bytes, self._clock.monotonic_ms()), 0
        for key, size in sizes:
            self._chunks[key] = CachedChunk(data[position : position + size], block)
            position += size
        self._unread[block] = block.arrived_ms

    def cancel(self, size: int) -> None:
        self.size -= size

    def _mark_read(self, block: Block) -> None:
        del self._unread[block]
        self._read[block] = None
        self._read_bytes += block.size

    def _keep_slices(self, key: Hashable) -> None:
        chunk = self._chunks[key]
        max_bytes = max(chunk.block.fetch_bytes, len(chunk.data) // _SLICES_OF_CHUNK)
        if chunk.is_finished or max_bytes >= len(chunk.data) or key in self._slices:
            return
        slices = [_SLICE.pack(*each) for each in chunk.slices(max_bytes)]
        if len(slices) > 1:
            self._slices[key] = b"".join(slices)
            self._slice_count += len(slices)
        while self._slice_count > MAX_SLICES:
            self._slice_count -= len(self._slices.popitem(last=False)[1]) // _SLICE.size

    def _give_up_oldest(self, unused_ms: int, age_ms: float) -> bool:
        oldest, now_ms = next(iter(self._unread), None), self._clock.monotonic_ms()
        if oldest is None or (now_ms - self._unread[oldest] < unused_ms and now_ms - oldest.arrived_ms < age_ms):
            return False
        self._mark_read(oldest)
        return True
