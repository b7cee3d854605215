"""Finds the way through a segment that has damage, or may have some."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from typing import Protocol

from odradek.log.config import MAX_INT64
from odradek.log.errors import CorruptRecordError
from odradek.log.segments.batch_scan import Intact, intact_in
from odradek.log.segments.file_records import FileRecords
from odradek.log.segments.offset_index import OffsetIndex


class Searched(Protocol):
    """What these functions need of a `LogSegment`."""

    base_offset: int
    broken: Sequence[range]
    offset_index: OffsetIndex
    records: FileRecords


def check_around(segment: Searched, offset: int, position: int) -> None:
    """A search for `offset` has ended at `position`: the batches before it and the one after must be in order.

    The walk starts one index entry earlier than the search, whose own entry may be wrong. Raises
    `CorruptRecordError`.
    """
    intact = intact_around(segment, max(position - 1, 0) if position == segment.records.size else position)
    start = max(segment.offset_index.back_from(offset, 1)[0].position, intact.start)
    offsets = range(segment.base_offset, MAX_INT64)
    walk = partial(segment.records.check_order, start, position + 1, intact.stop, offsets)
    walk(MAX_INT64)
    if walk(offset)[0] != position:
        raise CorruptRecordError(f"{segment.records.path} is damaged, or its index is wrong, near offset {offset}")


def intact_around(segment: Searched, position: int) -> range:
    """The positions between the known damage before and after `position`."""
    start = max((each.stop for each in segment.broken if each.stop <= position), default=0)
    return range(start, min([segment.records.size, *(each.start for each in segment.broken if each.stop > position)]))


def intact_size_below(segment: Searched, offset: int) -> int:
    """The position after the last intact batch below `offset`."""
    return max((each.end for each in _intact(segment) if each.batch.last_offset < offset), default=0)


def batches_from(segment: Searched, position: int) -> Iterator[memoryview]:
    """Yield the batches from `position` on.

    In a damaged segment, it yields all intact ones, and some may then come twice.
    """
    if not segment.broken:
        with suppress(CorruptRecordError):
            yield from (data for _, data in segment.records.batches(position, read_bytes=65536))
            return
    yield from (each.batch.view for each in _intact(segment))


def _intact(segment: Searched) -> Iterator[Intact]:
    batches = intact_in(segment.records, segment.base_offset)
    return (each for each in batches if not any(each.position in positions for positions in segment.broken))
