"""Finds the intact batches among damaged bytes."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from odradek.log.config import MAX_INT64
from odradek.log.errors import LogError
from odradek.log.records.batch import MAGIC_OFFSET, peek
from odradek.log.records.stored_checks import verified
from odradek.log.segments.file_records import parse_batch

_OFFSET_BYTES, _LENGTH_END = 8, 12


class Run(NamedTuple):
    """Intact batches whose bytes and offsets follow each other without a hole."""

    offsets: range
    position: int
    end_position: int
    batches: int


def intact_runs(data: bytes, offsets: range) -> Iterator[Run]:
    """In order, and within `offsets`.

    No checksum covers a base offset, so a batch counts only if a neighbour or an end of `offsets` confirms it.
    """
    reached = offsets.start
    for run in _runs(data, offsets):
        is_first = (run.position, run.offsets.start) == (0, offsets.start)
        is_last = (run.end_position, run.offsets.stop) == (len(data), offsets.stop)
        is_confirmed = run.batches > 1 or is_first or is_last
        # The first batch of a segment may begin before it.
        is_next = run.offsets.start >= reached or (run.position == 0 and run.batches > 1)
        if is_confirmed and is_next and reached < run.offsets.stop <= offsets.stop:
            reached = run.offsets.stop
            yield run


def _runs(data: bytes, offsets: range) -> Iterator[Run]:
    run, position = None, 0
    while position < len(data):
        batch = _batch_at(data, position)
        if run is not None and batch is not None and batch.offsets.start == run.offsets.stop:
            run = Run(range(run.offsets.start, batch.offsets.stop), run.position, batch.end_position, run.batches + 1)
        else:
            if run is not None:
                yield run
            run = batch
        position = _after_damage(data, position, offsets) if batch is None else batch.end_position
    if run is not None:
        yield run


def _batch_at(data: bytes, position: int) -> Run | None:
    try:
        head = peek(data, position)
        if head is None or (end := position + head[1]) > len(data):
            return None
        (batch,) = verified([parse_batch(memoryview(data)[position:end])], range(MAX_INT64))
        return Run(range(batch.base_offset, batch.last_offset + 1), position, end, 1)
    except LogError:
        return None


def _after_damage(data: bytes, position: int, offsets: range) -> int:
    """Where the next batch begins. The damaged one's length comes first, since a value may look like a batch."""
    end = position + _LENGTH_END + int.from_bytes(data[position + _OFFSET_BYTES : position + _LENGTH_END])
    if end == len(data) or _batch_at(data, end):
        return end
    while (magic_at := data.find(2, position + MAGIC_OFFSET + 1)) >= 0:
        position = magic_at - MAGIC_OFFSET
        if int.from_bytes(data[position : position + _OFFSET_BYTES]) in offsets and _batch_at(data, position):
            return position
    return len(data)
