"""The bulk scan: checks stored batches and returns columns of facts, so that callers decode only what they need.

`native` is the C module if it has these functions, and otherwise `python_bulk.py`. All arguments are positional.

`scan_stored(data, following, stop, depth, budget)` passes over the batches of format 2 at the start of `data` while
they are whole, have the right checksum, and lie in order within the offsets from `following` to before `stop`. It ends
after `SCAN_BYTES`, counting what it expands, so it holds the GIL for about a millisecond. It returns the size of these
batches and the columns of `Scan`, and raises InvalidRecordError for a malformed record. Record headers are not read.

`copy_records(records, flags, old_base, has_deltas, base)` copies the records whose flag is not 0, with timestamp
deltas from `base` (None: the first one's timestamp). It returns them, the base and the largest timestamp; None if a
record is malformed, out of order or dated before -1. Without `has_deltas` all have the timestamp `old_base`.

`enter_keys(table, recent, start, read, keys, offsets, room, most)` and `find_keys(table, recent, start, read, keys)`
work on a hash table with linear probing. A slot has 24 bits of the key's hash, the position plus one of the key, and
its offset. Keys are stored whole behind their length: from position `start` on in `recent`, and before it where
`read(size, position)` finds them. The first stops before a key once it has added `room`, or `recent` has `most` bytes,
and returns how many keys it has passed and added. The second returns the offsets, -1 for none. Both pass over None.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from functools import cached_property
from importlib import import_module
from typing import Any, Final

from odradek.log.errors import CorruptRecordError
from odradek.log.records.batch import (
    ATTRIBUTES_OFFSET,
    CONTROL_MASK,
    MAGIC_OFFSET,
    TRANSACTIONAL_MASK,
    Buffer,
    RecordBatch,
    peek,
)
from odradek.log.records.compression.codecs import STORED_DECOMPRESSION_LIMIT, decompress
from odradek.log.records.compression.readers import LZ4_BLOCK
from odradek.log.records.old_formats import LegacyBatch
from odradek.log.records.scan import python_bulk
from odradek.log.records.scan.python_bulk import NO_KEY, NO_VALUE, ROW, SCAN_BYTES, Columns
from odradek.log.records.scan.summary import IS_NATIVE
from odradek.log.records.stored_checks import verified

IN_TRANSACTION: Final = TRANSACTIONAL_MASK | CONTROL_MASK
_COLUMNS: Final = ROW.size // 8

native: Any = import_module("odradek.log.records.scan.walk") if IS_NATIVE else None
if not hasattr(native, "enter_keys"):  # a checkout may have the module of an earlier commit
    native = python_bulk


class _Budget:
    """What a scan may expand."""

    free_bytes = LZ4_BLOCK

    @staticmethod
    def expand(codec: int, payload: Buffer) -> bytes:
        return decompress(codec, payload, STORED_DECOMPRESSION_LIMIT)


class Scan:
    """Consecutive intact batches, either all of format 2 or all of old formats.

    The records of batch `i` are those from `starts[i]` to before `starts[i + 1]`. Their columns are empty at the depth
    `HEADERS`, and `values` also at `KEYS`. `bases` has the base offset of each record's batch, and `kinds` is 0 for a
    record with a key and a value. From `KEYS` on, `heads` has the bytes of each batch that no checksum covers.
    """

    def __init__(self, data: memoryview, found: tuple[Any, ...]) -> None:
        size, rows, self.heads, keys, values, offsets, bases, kinds = found
        self.data = data[:size]
        self.keys: list[bytes | None] = keys
        self.values: list[bytes | None] = values
        self.kinds: bytearray = kinds
        self.offsets, self.bases = memoryview(offsets).cast("q"), memoryview(bases).cast("q")
        table = memoryview(rows).cast("q")
        positions, self.first_offsets, self.last_offsets, self.attributes, *rest = (
            table[column::_COLUMNS] for column in range(_COLUMNS)
        )
        self.max_timestamps, self.producer_ids, self.leader_epochs, starts = rest
        self._positions, self._starts = positions, starts

    @cached_property
    def positions(self) -> list[int]:
        return [*self._positions.tolist(), len(self.data)]

    @cached_property
    def starts(self) -> list[int]:
        return [*self._starts.tolist(), len(self.keys)]

    def __len__(self) -> int:
        return len(self.attributes)

    def __iter__(self) -> Iterator[RecordBatch | LegacyBatch]:
        return map(self.batch, range(len(self)))

    @property
    def is_legacy(self) -> bool:
        return self.data[MAGIC_OFFSET] < 2

    @property
    def has_transactions(self) -> bool:
        return any(attributes & IN_TRANSACTION for attributes in set(self.attributes))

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
    view = memoryview(data)
    found = native.scan_stored(view, offsets.start, offsets.stop, depth, _Budget)
    if not found[0] and (first := _first_batch(view)) is not None:
        next(verified([first], offsets))
        found = _scan_legacy(view, offsets, depth)
    return Scan(view, found)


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


def _scan_legacy(data: memoryview, offsets: range, depth: int) -> tuple[Any, ...]:
    found, at, work, following = Columns(), 0, 0, offsets.start
    while work < SCAN_BYTES:
        batch = None
        with suppress(CorruptRecordError):  # the next scan begins here, and raises it
            batch = _first_batch(data[at:])
        if not isinstance(batch, LegacyBatch) or not batch.is_valid():
            break
        if not following <= (last := batch.last_offset) < offsets.stop:
            break
        found.rows += ROW.pack(at, last, last, 0, batch.max_timestamp, -1, -1, len(found.keys))
        found.heads += data[at : at + ATTRIBUTES_OFFSET]
        records = list(batch.iter_records(STORED_DECOMPRESSION_LIMIT)) if depth else []
        for offset, _, key, value, _, _ in records:
            found.keys.append(key)
            found.values.append(value)
            found.offsets.append(offset)
            found.bases.append(records[0].offset)
            found.kinds.append((NO_KEY if key is None else 0) | (NO_VALUE if value is None else 0))
            work += len(key or b"") + len(value or b"")
        at, work, following = at + batch.size_in_bytes, work + batch.size_in_bytes, last + 1
    return found.result(at)
