"""What is checked of the bytes that a read hands out. They still go from the file to the socket.

| The bytes | Check |
|---|---|
| Were appended in the last two seconds, so they have not come from the disk | None |
| Are older | The header fields that the reader's checksum does not cover |
| Are asked for again, as by a consumer or follower that has rejected them | The checksums too; less often once passed |
"""

from __future__ import annotations

from odradek.log.errors import CorruptRecordError
from odradek.log.files._batch_scan import EpochAt
from odradek.log.files.file_range import LogFileRange
from odradek.log.files.handles import pread_fully
from odradek.log.files.segment import LogSegment
from odradek.log.records.old_formats import iter_entries

_MARK_MS = 1_000
_REPEAT_MS = 200
_PASSED_MS = 5_000
_REMEMBERED_READS = 32
_REPEATED_BYTES = 1 << 22


class RecentReads:
    """Of one log. Lock-free: a lost update means one check more or one check later."""

    __slots__ = ("_due", "_mark")

    def __init__(self, now_ms: int, end_offset: int) -> None:
        self._mark = now_ms, end_offset
        """The offsets from this one on were appended after this time."""
        self._due: dict[int, int] = {}
        """From when on a read at an offset counts as repeated."""

    def is_fresh(self, offset: int, end_offset: int, now_ms: int) -> bool:
        marked_ms, marked_offset = self._mark
        if now_ms - marked_ms > _MARK_MS:
            self._mark = now_ms, end_offset
        return offset >= marked_offset and now_ms - marked_ms <= 2 * _MARK_MS

    def is_repeated(self, offset: int, now_ms: int) -> bool:
        """A reader that advances replaces its last offset, so that it does not push out one that is stuck."""
        due = self._due
        if offset not in due:
            due.pop(max((each for each in list(due) if each < offset), default=-1), None)
            if len(due) >= _REMEMBERED_READS:
                due.clear()
        return now_ms >= due.setdefault(offset, now_ms + _REPEAT_MS)

    def passed(self, offset: int, now_ms: int) -> None:
        """The checksums were right, so those who ask again are other readers."""
        self._due[offset] = now_ms + _PASSED_MS


def checked_size(
    segment: LogSegment, records: LogFileRange, start: int, stop: int, end: tuple[int, int], epoch_at: EpochAt | None
) -> int:
    """How many bytes of a range, which was read at the offset `start`, lie below the offset `stop`.

    `end` is the segment's size and the offset after it. Raises `CorruptRecordError` unless the batches are in order.
    """
    size, end_offset = end
    first, until = records.position, records.position + records.size
    size = min(size, segment.intact_around(first).stop if segment.broken else segment.records.size)
    epochs = None if segment.has_odd_epochs else epoch_at
    position, has_gap = segment.records.check_order(first, until, size, range(start, end_offset), stop, epochs)
    if has_gap:  # or the first batch's offset is too low, which only the one before it shows
        segment.check_around(start, first)
    return min(position, until) - first


def check_repeated(segment: LogSegment, records: LogFileRange) -> None:
    """Also shortens a large range to what it has checked: the reader may have failed anywhere in it."""
    first = segment.records.batch_at(records.position)
    records.size = min(records.size, max(_REPEATED_BYTES, first.size if first else 0))
    check_checksums(records, records.size)


def check_checksums(records: LogFileRange, size: int = _REPEATED_BYTES) -> None:
    """Of the whole batches in the first `size` bytes. Raises `CorruptRecordError` and `OSError`."""
    try:
        data = pread_fully(records.fd, min(size, records.size), records.position)
    except EOFError as error:
        raise CorruptRecordError(str(error)) from None
    for batch in iter_entries(data):
        batch.ensure_valid()
