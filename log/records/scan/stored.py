# cython: wraparound=False, initializedcheck=False
"""The loops over stored batches, which `stored.pxd` types. They report facts, and their callers decide.

Each call is given about a megabyte of batches, which takes less than a millisecond. The rules of `core.py` for
numbers and indexes hold here too.
"""

from __future__ import annotations

from array import array
from typing import TYPE_CHECKING

from odradek.log.errors import InvalidRecordError
from odradek.log.records import slices
from odradek.log.records.checksum import crc32c
from odradek.log.records.compression.codecs import STORED_DECOMPRESSION_LIMIT, too_large
from odradek.log.records.compression.expansion import STORED, expand
from odradek.log.records.core import Reader, Writer
from odradek.log.records.old_formats import LegacyBatch

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from odradek.log.records.batch import Buffer

# Positions in a batch, as in `batch.py`. Here they are C constants.
_LENGTH, _EPOCH, _MAGIC, _CRC, _ATTRIBUTES, _DELTA, _TIMESTAMP, _PRODUCER, _COUNT = 8, 12, 16, 17, 21, 23, 35, 43, 57
_OVERHEAD, _MIN_MESSAGE, _ORDER_FIELDS, _HEADER = 12, 26, 27, 61
_MAX_INT64 = 0x7FFFFFFFFFFFFFFF
_TWO_TO_32 = 0x100000000
_STORED, _LIMIT = STORED, STORED_DECOMPRESSION_LIMIT

_SMALL_BATCH = 2048
"""Copying so many bytes costs less than a call of the checksum's library."""
_RESTART = bytes(13) + b"\x54\x64\x1f\x64"
"""Zeros leave a cleared register of CRC-32C as it is, and the last four bytes take it to its initial value."""


class Chunk:
    """Bytes of a log that begin with a batch."""

    def __init__(self, source: Buffer) -> None:
        self.view = memoryview(source)
        self.data = self.view
        self.size = len(self.data)

    def int32(self, at: int) -> int:
        return slices.int32(self.data, at)

    def uint32(self, at: int) -> int:
        return self.int32(at) & _TWO_TO_32 - 1

    def int64(self, at: int) -> int:
        return self.int32(at) * _TWO_TO_32 + self.uint32(at + 4)

    def intact(self, end: int) -> int:
        """The position of the first batch with a wrong checksum, or `end`. An `Order` has passed the batches."""
        at = 0
        is_tried = False
        while at < end:
            size = self.int32(at + _LENGTH) + _OVERHEAD
            if size < _SMALL_BATCH and not is_tried:
                after = self._pass_small(at, end)
                is_tried = after == at
                at = after
            elif self._is_intact(at, size):
                at += size
            else:
                break
        return at

    def _is_intact(self, at: int, size: int) -> bool:
        if self.data[at + _MAGIC] < 2:
            return LegacyBatch(self.view[at : at + size]).is_valid()
        return size >= _HEADER and crc32c(self.view[at + _ATTRIBUTES : at + size]) == self.uint32(at + _CRC)

    def _pass_small(self, start: int, end: int) -> int:
        """Checks a run of small batches with one call of the library. Returns its end, or `start` for any fault.

        In a copy, the 21 uncovered bytes of each header become the complement of the checksum before them, which clears
        the register if it is right, and then `_RESTART`. So the checksum of the whole is that of the last batch.
        """
        at = last = start
        while at < end and self.data[at + _MAGIC] == 2:
            size = self.int32(at + _LENGTH) + _OVERHEAD
            if not _HEADER <= size < _SMALL_BATCH:
                break
            last = at
            at += size
        if at == start:
            return start
        end = at
        copy = bytearray(self.view[start:end])
        joined = copy
        at = start
        while at < last:
            size = self.int32(at + _LENGTH) + _OVERHEAD
            to = at + size - start
            crc = ~self.int32(at + _CRC)
            for index in range(4):
                joined[to + index] = crc >> 8 * index & 0xFF
            slices.copy(joined, to + 4, _RESTART, 0, _CRC)
            at += size
        return end if crc32c(memoryview(copy)[_ATTRIBUTES:]) == self.uint32(last + _CRC) else start


class Order:
    """Follows batches of any format from `position` on, by the header fields that no checksum covers.

    Each must end by the position `end`, begin at the offset `following` or later, and have its last offset from `low`
    to before `high`. The walk ends at a batch that begins at the position `until` or later, or reaches the offset
    `stop`. `whole_position` and `whole_offset` follow the last batch that lies wholly before `until`.

    The offsets may be of any size, since they come from stored bytes.
    """

    def __init__(self, position: int, end: int, until: int, following: int, low: int, high: int, stop: int) -> None:
        self.start = self.position = self.whole_position = position
        self.end = end
        self.until = until
        self.following = _bounded(following)
        self.low = self.whole_offset = _bounded(low)
        self.high = _bounded(high)
        self.stop = _bounded(stop)
        self.epoch = -1
        self.count = 0
        self.has_gap = False
        """Whether offsets are missing after the first batch."""
        self.fault: str | None = None
        """What is wrong with the batch at `position`."""

    def follow(self, chunk: Chunk, min_magic: int, is_whole: bool, epoch_at: Callable[[int], int | None] | None) -> int:
        """Passes the batches of a chunk that begins at `position`. Returns the size that the next chunk needs, or 0.

        With `is_whole` a batch is passed only if the chunk has its bytes before `until`, and not just its header.
        """
        at = 0
        while self.position < self.end and self.following < self.stop:
            if chunk.size - at < _ORDER_FIELDS:
                return _ORDER_FIELDS
            offset = chunk.int64(at)
            size = chunk.int32(at + _LENGTH) + _OVERHEAD
            magic = chunk.data[at + _MAGIC]
            delta = chunk.int32(at + _DELTA) if magic == 2 else 0
            is_framed = _MIN_MESSAGE <= size <= self.end - self.position and min_magic <= magic <= 2
            is_next = self.following <= offset and delta >= 0 and self.low - delta <= offset < self.high - delta
            if not (is_framed and is_next):
                self.fault = "is damaged"
                return 0
            if magic == 2 and epoch_at is not None and (epoch := chunk.int32(at + _EPOCH)) != self.epoch:
                if epoch != -1 and epoch_at(offset) not in (None, epoch):
                    self.fault = "has the wrong leader epoch"
                    return 0
                self.epoch = epoch
            if offset != self.following and self.position != self.start:
                self.has_gap = True
            if self.position >= self.until or offset + delta >= self.stop:
                return 0
            needed = min(size, self.until - self.position)
            if is_whole and needed > chunk.size - at:
                return needed
            at += size
            self.count += 1
            self.position += size
            self.following = offset + delta + 1
            if needed == size:
                self.whole_position = self.position
                self.whole_offset = self.following
        if self.following < min(self.stop, self.high):
            self.has_gap = True
        return 0


def _bounded(offset: int) -> int:
    """The nearest offset that fits 64 bits, also after a delta is subtracted."""
    return max(-1, min(offset, _MAX_INT64))


class Column:
    """A growing row of 64-bit numbers."""

    def __init__(self, capacity: int) -> None:
        self.items = array("q", [0]) * capacity
        self.numbers = self.items
        self.size = 0

    def put(self, number: int) -> None:
        if self.size == len(self.numbers):
            self._grow()
        self.numbers[self.size] = number
        self.size += 1

    def _grow(self) -> None:
        self.items = self.items + array("q", [0]) * (3 * self.size + 64)
        self.numbers = self.items

    def view(self) -> memoryview:
        return memoryview(self.items)[: self.size]


class Columns:
    """The content of a `bulk.Scan` while it grows. `rows` has eight numbers for each batch."""

    def __init__(self, batches: int, records: int) -> None:
        self.rows = Column(8 * batches + 8)
        self.offsets = Column(records)
        self.bases = Column(records)
        self.heads = Writer()
        self.kinds = Writer(records)
        self.base_offset = -1
        """Of the batch that was read last."""
        self.attributes = 0
        """The bits that any batch has."""
        self.keys: list[bytes | None] = []
        self.values: list[bytes | None] = []

    def add_batches(self, chunk: Chunk, end: int, has_keys: bool, has_values: bool, max_work: int) -> int:
        """Takes intact batches of format 2 before `end` until `max_work` bytes are read or expanded; returns their end.

        Raises InvalidRecordError, and what `codecs.decompress` raises.
        """
        reader = Reader(chunk.view[:end])
        parts = []
        ends = Column(0)
        at = work = start = records = 0
        while at < end and work < max_work:
            first = chunk.int64(at)
            size = chunk.int32(at + _LENGTH) + _OVERHEAD
            attributes = chunk.int32(at + _ATTRIBUTES) >> 16
            self.attributes |= attributes
            self.rows.put(at)
            self.rows.put(first)
            self.rows.put(first + chunk.int32(at + _DELTA))
            self.rows.put(attributes)
            self.rows.put(chunk.int64(at + _TIMESTAMP))
            self.rows.put(chunk.int64(at + _PRODUCER))
            self.rows.put(chunk.int32(at + _EPOCH))
            self.rows.put(records)
            if has_keys:
                if not has_values:
                    self.heads.put_slice(chunk.data, at, _ATTRIBUTES)
                records += chunk.int32(at + _COUNT)
                if attributes & 7 and size > _HEADER:
                    reader.seek(at + _HEADER, at + size)
                    plain = expand(reader, attributes & 7, _LIMIT, _STORED, False)
                    if plain is None:
                        raise too_large(_LIMIT)
                    parts.append(plain)
                    start += len(plain)
                ends.put(start)
            at += size
            work = at + start
        self._add_records(chunk, reader, b"".join(parts), ends, has_values)
        return at

    def _add_records(self, chunk: Chunk, reader: Reader, plain: bytes, ends: Column, has_values: bool) -> None:
        """`plain` joins what the batches expand to, up to their `ends`, because opening a buffer costs much."""
        expanded = Reader(plain)
        at = start = 0
        for index in range(ends.size):
            self.base_offset = base = chunk.int64(at)
            end = at + chunk.int32(at + _LENGTH) + _OVERHEAD
            count = chunk.int32(at + _COUNT)
            if chunk.data[at + _ATTRIBUTES + 1] & 7:
                source = expanded
                source.begin(start, ends.numbers[index], count)
            else:
                source = reader
                source.begin(at + _HEADER, end, count)
            while source.next():
                if source.offset_delta > _MAX_INT64 - base:
                    raise InvalidRecordError("an offset is too large")
                self.add_record(base + source.offset_delta, base, source.key(), source.value_size < 0)
                if has_values:
                    self.values.append(source.value())
            at = end
            start = ends.numbers[index]

    def add_record(self, offset: int, base: int, key: bytes | None, lacks_value: bool) -> None:
        self.keys.append(key)
        self.offsets.put(offset)
        self.bases.put(base)
        self.kinds.put_byte((2 if key is None else 0) | lacks_value)


def last_of_each(producer_ids: Sequence[int], most: int) -> list[int]:
    """In order, the indexes of the last `most` occurrences of each id that is not negative."""
    seen: dict[int, int] = {}
    full = array("q", [-1]) * 256  # some ids that have occurred often enough, by their low byte
    found = []
    for index in range(len(producer_ids) - 1, -1, -1):
        producer_id = producer_ids[index]
        if producer_id >= 0 and full[producer_id & 0xFF] != producer_id:
            seen[producer_id] = count = seen.get(producer_id, 0) + 1
            if count <= most:
                found.append(index)
            else:
                full[producer_id & 0xFF] = producer_id
    found.reverse()
    return found


class Indexer:
    """Makes the entries of a segment's offset index and time index from its batches, which begin at position 0."""

    def __init__(self, base_offset: int, interval: int) -> None:
        self.base_offset = self.offset_of_max_timestamp = base_offset
        self.interval = interval
        self.max_timestamp = self.indexed_timestamp = -1
        self.size = self.indexed = 0
        self.offset_entries = Writer()
        self.time_entries = Writer()

    def add(
        self,
        positions: Sequence[int],
        last_offsets: Sequence[int],
        timestamps: Sequence[int],
        offset_room: int,
        time_room: int,
    ) -> None:
        """Takes the next batches. `positions` begins with 0 and has their end too. Room counts entries."""
        for index in range(len(last_offsets)):
            if timestamps[index] > self.max_timestamp:
                self.max_timestamp = timestamps[index]
                self.offset_of_max_timestamp = last_offsets[index]
            position = self.size + positions[index]
            # A follower's appends have one entry for many batches, and the index size may have been lowered since. Then
            # the indexes fill before the segment ends, and reads of the rest scan from their last entries.
            if position - self.indexed > self.interval and offset_room > 0 and time_room > 0:
                self.indexed = position
                self.offset_entries.put_fixed(last_offsets[index] - self.base_offset, 4)
                self.offset_entries.put_fixed(position, 4)
                offset_room -= 1
                if self.max_timestamp > self.indexed_timestamp:
                    self.indexed_timestamp = self.max_timestamp
                    self.time_entries.put_fixed(self.max_timestamp, 8)
                    self.time_entries.put_fixed(self.offset_of_max_timestamp - self.base_offset, 4)
                    time_room -= 1
        self.size += positions[len(last_offsets)]


def copy_records(
    records: Buffer, flags: Buffer, old_base: int, has_deltas: bool, new_base: int | None
) -> tuple[bytes, int, int] | None:
    """Copies the records whose flag is not 0, with timestamp deltas from `new_base` (None: the first one's timestamp).

    Without `has_deltas` all have the timestamp `old_base`. Returns the records, the base and the largest timestamp;
    None if one is out of order or dated before -1, or if there is no base. Raises InvalidRecordError.
    """
    reader = Reader(records)
    writer = Writer(reader.end)
    has_base = new_base is not None
    base = new_base or 0
    largest = last_delta = -1
    reader.begin(0, reader.end, len(flags))
    while reader.next():
        if not flags[reader.index]:
            continue
        delta = reader.timestamp_delta if has_deltas else 0
        if not _sum_fits(old_base, delta) or old_base + delta < -1 or reader.offset_delta <= last_delta:
            return None
        timestamp = old_base + delta
        if not has_base:
            base = timestamp
            has_base = True
        if base < -_MAX_INT64 or not _sum_fits(timestamp, -base):
            return None
        writer.copy_record(reader, timestamp - base, reader.offset_delta)
        largest = max(largest, timestamp)
        last_delta = reader.offset_delta
    return (writer.take(), base, largest) if has_base else None


def _sum_fits(base: int, delta: int) -> bool:
    return base >= -_MAX_INT64 - delta - 1 if delta < 0 else base <= _MAX_INT64 - delta
