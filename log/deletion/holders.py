"""On Windows, the holder of a file can refuse its rename. A log looks for one first, so that it waits under no lock."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from odradek.log.files.names import DELETED_SUFFIX
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.segments.segment import LogSegment
from odradek.platform import IS_WINDOWS
from odradek.platform.files import refuses_rename
from odradek.timer.clock import pause

_LOOK_MS = 20


def before_first_held(segments: list[LogSegment]) -> list[LogSegment]:
    if IS_WINDOWS:
        for number, segment in enumerate(segments):
            if _is_held(segment):
                return segments[:number]
    return segments


def has_held_segment(log: PartitionLog, above: int = -1) -> bool:
    """Whether a cut at that offset would have to wait."""
    return IS_WINDOWS and any(_is_held(each) for each in log.local.segments if each.base_offset > above)


def wait_for_holders(
    log: PartitionLog, segments: Iterable[LogSegment], check: Callable[[], None] = lambda: None
) -> None:
    """Wait until the segments can be renamed.

    Raises `StorageError` if the log goes offline, and what `check` raises.
    """
    if IS_WINDOWS:
        segments = list(segments)
        while any(map(_is_held, segments)):
            check()
            if log.offline:
                raise log.access.offline_error()
            pause(log.env.clock, _LOOK_MS)


def _is_held(segment: LogSegment) -> bool:
    """Whether a holder would refuse the rename of one of the segment's files.

    An earlier segment with the same base offset may still have the names that this one gets when it is deleted.
    """
    files = segment.records, segment.offset_index, segment.time_index, segment.txn_index
    return any(refuses_rename(each.path + suffix) for each in files for suffix in ("", DELETED_SUFFIX))
