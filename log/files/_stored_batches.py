"""Reads the batches of a range of offsets from a segment."""

from __future__ import annotations

from collections.abc import Iterator

from odradek.log.files.file_records import parse_batch
from odradek.log.files.segment import LogSegment
from odradek.log.records.batch import RecordBatch


def stored_batches(segment: LogSegment, start: int, end: int) -> Iterator[RecordBatch]:
    """The magic 2 batches of `segment` from the one holding `start` to the last one below `end`."""
    first = segment.translate_offset(start)
    if first is None:
        return
    for _, data in segment.records.batches(first.position):
        batch = parse_batch(data)
        if batch.base_offset >= end:
            return
        if isinstance(batch, RecordBatch):
            yield batch
