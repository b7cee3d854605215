"""Puts the files of a segment right after a check has found fault with them."""

from __future__ import annotations

from collections.abc import Mapping

from odradek.log.files.checkpoint import replace_file
from odradek.log.files.names import INDEX_SUFFIXES, TIME_INDEX_SUFFIX
from odradek.log.segments.checked import CheckedRanges
from odradek.log.segments.offset_index import OffsetIndex
from odradek.log.segments.recent_positions import NO_POSITIONS
from odradek.log.segments.segment import LogSegment
from odradek.log.segments.time_index import TimeIndex
from odradek.log.segments.txn_index import TransactionIndex


def reopen_files(segment: LogSegment) -> None:
    """After a file was found missing, shorter or replaced: use what its name leads to, or an empty one."""
    segment.records.reopen()
    segment.offset_index.reopen()
    segment.time_index.reopen()
    segment.recent, segment.checked = NO_POSITIONS, CheckedRanges()


def replace_indexes(segment: LogSegment, contents: Mapping[str, bytes]) -> None:
    """Give indexes of a closed segment, named by their suffixes, a new content. Each is replaced atomically.

    The transaction index comes first: if a crash leaves another unfinished, the next start notices that.
    """
    indexes: list[OffsetIndex | TimeIndex | TransactionIndex] = [
        segment.offset_index,
        segment.time_index,
        segment.txn_index,
    ]
    for suffix, index in zip(INDEX_SUFFIXES[::-1], indexes[::-1], strict=True):
        if suffix in contents:
            replace_file(index.path, contents[suffix])
            index.reopen()
    if TIME_INDEX_SUFFIX in contents:
        segment.forget_max_timestamp()
