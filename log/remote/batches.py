"""The batches in a buffer."""

from __future__ import annotations

from collections.abc import Iterator

from odradek.log.producers.snapshot import encode_snapshot
from odradek.log.records.batch import Buffer, RecordBatch, peek
from odradek.log.records.old_formats import LegacyBatch
from odradek.log.segments.file_records import parse_batch

NO_PRODUCERS = encode_snapshot(())


def batches_in(data: Buffer) -> Iterator[tuple[int, RecordBatch | LegacyBatch]]:
    """(position, batch) of the whole batches at the start of `data`. Raises `CorruptRecordError`."""
    view, position = memoryview(data), 0
    while (head := peek(view, position)) is not None and position + head[1] <= len(view):
        yield position, parse_batch(view[position : position + head[1]])
        position += head[1]


def below(data: Buffer, offset: int) -> memoryview:
    """The batches of `data` that end below `offset`."""
    end = next((position for position, batch in batches_in(data) if batch.last_offset >= offset), len(data))
    return memoryview(data)[:end]
