"""Checks that the records of a batch keep to the format, without building them."""

from __future__ import annotations

from typing import NamedTuple

from odradek.log.records.scan.summary import summarize


class WalkResult(NamedTuple):
    """What a walk saw. Deltas are relative to the batch's base timestamp; 0 and 0 when there is no record."""

    max_timestamp_delta: int
    min_timestamp_delta: int
    offsets_in_sequence: bool
    null_keys: bool


def walk_records(data: bytes | bytearray, count: int, start: int = 0, end: int | None = None) -> WalkResult:
    """Walks `count` records that must fill `data`, or its part from `start` to `end`, exactly.

    `offsets_in_sequence` tells whether the offset deltas are 0, 1, 2 and so on. Raises InvalidRecordError when a record
    breaks the format, as `log.records.record.iter_records` does.
    """
    return WalkResult(*summarize(data, count, start, len(data) if end is None else end))
