"""The bulk scan: checks stored batches and returns columns of facts, so that callers decode only what they need."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from odradek.log.config import MAX_INT64
from odradek.log.errors import CorruptRecordError, InvalidRecordError
from odradek.log.records.batch import (
    ATTRIBUTES_OFFSET,
    CONTROL_MASK,
    MAGIC_OFFSET,
    TRANSACTIONAL_MASK,
    Buffer,
    RecordBatch,
    peek,
)
from odradek.log.records.compression.codecs import STORED_DECOMPRESSION_LIMIT
from odradek.log.records.old_formats import LegacyBatch
from odradek.log.records.scan.stored import Chunk, Columns, Order
from odradek.log.records.stored_checks import verified

HEADERS, KEYS, VALUES = range(3)
"""The depths of a scan."""
NO_VALUE, NO_KEY = 1, 2
IN_TRANSACTION: Final = TRANSACTIONAL_MASK | CONTROL_MASK
SCAN_BYTES: Final = 256 << 10
"""A scan of records ends after so many bytes, with those that it expands. That takes about a millisecond."""
_HEADER_SCAN_BYTES: Final = 1 << 20
_COLUMNS: Final = 8


class Scan:
    """Consecutive intact batches, either all of format 2 or all of old formats.

    The records of batch `i` are those from `starts[i]` to before `starts[i + 1]`. Their columns are empty at the depth
    `HEADERS`, and `values` also at `KEYS`. `bases` has the base offset of each record's batch, and `kinds` is 0 for a
    record with a key and a value. At `KEYS`, `heads` has the bytes of each batch that no checksum covers.
    """

    def __init__(self, data: memoryview, found: Columns) -> None:
        self.data = data
        self.keys, self.values = found.keys, found.values
        self.heads, self.kinds = found.heads.take(), found.kinds.take()
        self.offsets, self.bases = found.offsets.view(), found.bases.view()
        self.has_transactions = bool(found.attributes & IN_TRANSACTION)
        for number in (len(data), 0, 0, 0, 0, 0, 0, len(self.keys)):  # where the last batch ends
            found.rows.put(number)
        table = found.rows.view()
        self.positions, self.starts = table[::_COLUMNS], table[_COLUMNS - 1 :: _COLUMNS]
        columns = [table[column:-_COLUMNS:_COLUMNS] for column in range(1, _COLUMNS - 1)]
        self.first_offsets, self.last_offsets, self.attributes = columns[:3]
        self.max_timestamps, self.producer_ids, self.leader_epochs = columns[3:]

    def __len__(self) -> int:
        return len(self.attributes)

    def __iter__(self) -> Iterator[RecordBatch | LegacyBatch]:
        return map(self.batch, range(len(self)))

    @property
    def is_legacy(self) -> bool:
        return self.data[MAGIC_OFFSET] < 2

    def batch(self, index: int) -> RecordBatch | LegacyBatch:
        return (LegacyBatch if self.is_legacy else RecordBatch)(self.data, self.positions[index])

    def data_records(self) -> Iterator[tuple[int, bytes | None, bytes | None]]:
        """Offset, key and value of the records that are not control records."""
        for index, attributes in enumerate(self.attributes) if self.has_transactions else [(None, 0)]:
            if not attributes & CONTROL_MASK:
                part = slice(None) if index is None else slice(self.starts[index], self.starts[index + 1])
                yield from zip(self.offsets[part], self.keys[part], self.values[part], strict=True)


def scan(data: Buffer, offsets: range, depth: int) -> Scan:
    """Some of the first batches of `data`, which must lie within `offsets`; none if the first is cut off.

    Raises CorruptRecordError if the first batch is damaged or misplaced, and what reading the records raises.
    """
    view, most = memoryview(data), SCAN_BYTES if depth else _HEADER_SCAN_BYTES
    chunk, low, high = Chunk(view), max(offsets.start, 0), offsets.stop
    head = peek(view) if len(view) > MAGIC_OFFSET and view[MAGIC_OFFSET] == 2 else None
    order = Order(0, len(view), max(most, head[1] if head else 0), low, low, high, high)
    order.follow(chunk, 2, False, None)
    found = Columns(order.count, order.count if depth else 0)
    try:
        end = found.add_batches(chunk, chunk.intact(order.whole_position), depth >= KEYS, depth >= VALUES, most)
    except InvalidRecordError:
        raise InvalidRecordError(f"the records of the batch at offset {found.base_offset} are malformed") from None
    if not end and (first := _first_batch(view)) is not None:
        next(verified([first], offsets))
        end = _add_legacy(view, offsets, depth, found)
    return Scan(view[:end], found)


def scans(data: Buffer, offsets: range, depth: int) -> Iterator[Scan]:
    """`scan` up to the last whole batch."""
    view = memoryview(data)
    while found := scan(view, offsets, depth):
        yield found
        view, offsets = view[len(found.data) :], range(found.last_offsets[-1] + 1, offsets.stop)


def _first_batch(data: memoryview) -> RecordBatch | LegacyBatch | None:
    if (head := peek(data)) is None or head[1] > len(data):
        return None
    if head[2] < 0:
        raise CorruptRecordError(f"unknown record format: magic {head[2]}")
    return LegacyBatch(data) if head[2] < 2 else RecordBatch(data)


def _add_legacy(data: memoryview, offsets: range, depth: int, found: Columns) -> int:
    at, work, following = 0, 0, offsets.start
    while work < SCAN_BYTES:
        batch = None
        with suppress(CorruptRecordError):  # the next scan begins here, and raises it
            batch = _first_batch(data[at:])
        if not isinstance(batch, LegacyBatch) or not batch.is_valid():
            break
        if not following <= (last := batch.last_offset) < offsets.stop:
            break
        for number in (at, last, last, 0, batch.max_timestamp, -1, -1, len(found.keys)):
            found.rows.put(number)
        found.heads.put(data[at : at + ATTRIBUTES_OFFSET])
        records = list(batch.iter_records(STORED_DECOMPRESSION_LIMIT)) if depth else []
        if any(abs(record.offset) > MAX_INT64 for record in records):
            raise InvalidRecordError(f"an offset in the message at offset {last} is too large")
        for offset, _, key, value, _, _ in records:
            found.add_record(offset, records[0].offset, key, value is None)
            found.values.append(value)
            work += len(key or b"") + len(value or b"")
        at, work, following = at + batch.size_in_bytes, work + batch.size_in_bytes, last + 1
    return at
