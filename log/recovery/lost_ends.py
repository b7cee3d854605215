"""Tells which gaps between segments are only the unsynced end of a log that has lost its power.

A new segment can reach the disk without the end of the one before. Nothing behind such a gap was committed with this
replica, since a sync covers the earlier segments too. A leader that kept the rest would take a producer's repetition of
the lost batch, and a repair would then bring the first copy back. So a recovery cuts the log there.
"""

from __future__ import annotations

from collections.abc import Iterable

from odradek.log.config import MAX_INT64
from odradek.log.journal.link import read_link
from odradek.log.segments.segment import MAX_RELATIVE_OFFSET


def unsynced_from(directory: str, explained: Iterable[int]) -> int:
    """The offset from which a log may never have been synced, or `MAX_INT64` if its link does not tell.

    Something else may have left a gap below each of the `explained` offsets. A link that is still open after the replay
    is of a journal that is missing or has not fitted. Raises `OSError`.
    """
    link = read_link(directory)
    return MAX_INT64 if link is None or link.is_open else max(link.synced_offset, *explained)


def is_lost_end(gap: range, unsynced: int) -> bool:
    """Whether a gap lies in the unsynced end. A vast one was skipped on purpose, because no index could span it."""
    return unsynced <= gap.start < gap.stop <= gap.start + MAX_RELATIVE_OFFSET // 2
