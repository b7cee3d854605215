"""Judges, before a partition directory is opened, whether its log still reaches the offset that it had synced.

Each such offset is stored after the sync that it speaks of, and lowered before a cut. So no crash and no loss of power
leaves a log below it. Nothing here changes a file, and the functions raise `OSError`.
"""

from __future__ import annotations

import os
from bisect import bisect_left
from collections.abc import Collection
from contextlib import closing, suppress

from odradek.log.files.checkpoint import read_recorded_start
from odradek.log.files.names import (
    INDEX_SUFFIX,
    LOG_SUFFIX,
    SWAP_SUFFIX,
    is_of_segment,
    offset_file,
    offset_of,
    segment_bases,
)
from odradek.log.files.read_errors import pread_around
from odradek.log.files.spare_descriptors import opened_with_spare
from odradek.log.recovery.synced_part import kept_part, position_after
from odradek.log.segments.file_records import FileRecords
from odradek.log.segments.sparse_index import OFFSET_ENTRY
from odradek.platform.disk import watched


def has_segments(names: Collection[str]) -> bool:
    """Whether a segment is among these file names. One that the cleaner was swapping counts."""
    return any(name.endswith((LOG_SUFFIX, LOG_SUFFIX + SWAP_SUFFIX)) for name in names)


def highest_named(names: Collection[str]) -> int:
    """The highest offset in the names of segments, indexes, seals and snapshots. The log has once reached it."""
    return max((offset_of(name) for name in names if is_of_segment(name)), default=0)


def ends_below(directory: str, names: Collection[str], synced: int, log_start_offset: int) -> bool:
    """Whether a recovery would leave the log shorter than `synced`. Damage does not shorten it.

    A recovery point follows the log start offset without a sync, so deleted records are not missed.
    """
    bases = segment_bases(names)
    if synced <= max(log_start_offset, *bases[-1:], 0) or (has_segments(names) and not bases):
        return False
    return not (bases and _reaches(directory, bases[-1], synced)) and synced > read_recorded_start(directory)[0]


def _reaches(directory: str, base_offset: int, end_offset: int) -> bool:
    """Whether a segment has the batch before `end_offset`. For a sound one, a few headers tell."""
    with closing(FileRecords(offset_file(directory, base_offset, LOG_SUFFIX))) as records:
        is_sound = position_after(records, _indexed_below(directory, base_offset, end_offset), end_offset) is not None
        return is_sound or kept_part(records, base_offset, end_offset).end_offset >= end_offset


def _indexed_below(directory: str, base_offset: int, offset: int) -> int:
    """The position that a segment's index has last below `offset`, or 0. After a crash, the file ends with zeros."""
    path = offset_file(directory, base_offset, INDEX_SUFFIX)
    with suppress(FileNotFoundError, IsADirectoryError), opened_with_spare(path, os.O_RDONLY) as fd:

        def entry(number: int) -> tuple[int, ...]:
            return OFFSET_ENTRY.unpack(pread_around(fd, OFFSET_ENTRY.size, number * OFFSET_ENTRY.size)[0])

        numbers = range(watched(os.fstat, fd).st_size // OFFSET_ENTRY.size)
        below = bisect_left(numbers, True, key=lambda number: not 0 < entry(number)[0] < offset - base_offset)
        return max(0, entry(below - 1)[1]) if below else 0
    return 0
