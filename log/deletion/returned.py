"""Segment files that return below a start which passed them only because they were missing.

| A file below the recorded start | Is |
|---|---|
| With records at or above `deleted_below` | Set aside, whole; its name has the offsets that were not deleted |
| Any other | Deleted as a segment below the start |

One rename sets a file aside, so a crash leaves it under one name or the other. The functions raise `OSError`.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Sequence
from contextlib import closing, suppress
from itertools import pairwise

from odradek.log.errors import CorruptIndexError, CorruptRecordError
from odradek.log.files.checkpoint import fsync_directory
from odradek.log.files.handles import file_names, unlink_if_exists
from odradek.log.files.names import INDEX_SUFFIXES, LOG_SUFFIX, offset_file, segment_bases
from odradek.log.files.seals import unseal
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.segments.file_records import FileRecords
from odradek.log.segments.salvage import salvage_file, salvaged_names
from odradek.log.segments.segment import LogSegment
from odradek.platform.disk import watched

logger = logging.getLogger("log.deletion.returned")


def keep_undeleted(log: PartitionLog, removed: Sequence[LogSegment], end_offset: int) -> None:
    """Set aside those of the removed segments that have records which nothing has deleted.

    Call it under `files_lock`, before the segments' files are deleted.
    """
    start = log.start
    for segment, end in zip(removed, [*(each.base_offset for each in removed[1:]), end_offset], strict=True):
        # The log may have an empty stand-in for a lost segment, over which the file has been put back.
        if start.drops(end) and start.undeleted(range(end)) and (size := _size_of(segment.path)):
            known = _end_by_index(segment) if size == segment.size else None
            _set_aside(log, range(segment.base_offset, min(end, known or end)))


def keep_unloaded(log: PartitionLog, below: int) -> None:
    """Set aside the files with a base offset below `below` that were put before the first segment of the open log."""
    with log.files_lock:
        first = log.local.segments.first_base_offset or 0
        bases = [] if log.offline else [base for base in segment_bases(file_names(log.directory)) if base < first]
    for base, following in pairwise([*bases, first]):
        path = offset_file(log.directory, base, LOG_SUFFIX)
        with suppress(FileNotFoundError):  # the directory has been renamed, or the file taken away again
            if base < below and following > log.deleted_below and _size_of(path):
                end = _end_by_headers(path) or following
                with log.files_lock:
                    if log.local.segments.get(base) is None and _set_aside(log, range(base, min(end, following))):
                        unseal(log.directory, [base], sync=False)
                        for suffix in INDEX_SUFFIXES:
                            unlink_if_exists(offset_file(log.directory, base, suffix))


def _set_aside(log: PartitionLog, offsets: range) -> bool:
    kept = log.start.undeleted(offsets)
    if not kept or log.offline:
        return False
    salvage_file(offset_file(log.directory, offsets.start, LOG_SUFFIX), kept)
    fsync_directory(log.directory)
    log.notes.count_set_aside(salvaged_names(log.directory))
    log.env.records_set_aside.mark(len(kept))
    logger.error(
        "%s: the file of the offsets %d to %d has returned, but the log starts at %d since it was missing; it is set "
        "aside, and `odradek log dump --print-data-log` reads it",
        log.topic_partition, kept[0], kept[-1], log.log_start_offset,
    )  # fmt: skip
    return True


def _size_of(path: str) -> int:
    try:
        return watched(os.stat, path).st_size
    except FileNotFoundError:
        return 0


def _end_by_index(segment: LogSegment) -> int | None:
    with suppress(CorruptRecordError, CorruptIndexError):
        if (end := segment.read_next_offset()) > segment.base_offset:
            return end
    return None


def _end_by_headers(path: str) -> int | None:
    """Return the offset after the last batch of a segment file.

    It is None unless whole batches fill the file, which may be damaged, or still on its way.
    """
    with closing(FileRecords(path)) as records, suppress(CorruptRecordError):
        for batch in records.walk():
            if batch.position + batch.size == records.size:
                return batch.last_offset + 1
    return None
