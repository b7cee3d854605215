"""What is checked of the bytes that a read hands out. They still go from the file to the socket.

| The bytes | Check |
|---|---|
| Were appended since another read of the log, in the last two seconds | None |
| Were appended or verified in the last 20 seconds (`files/_checked.py`) | That they are still in the page cache |
| Are asked for again, as by a reader that has rejected them; once in five seconds for each log | All |
| Any others | All: the checksums, and the header fields that these do not cover |
"""

from __future__ import annotations

from functools import partial
from typing import Final

from odradek.log.errors import CorruptRecordError
from odradek.log.files._batch_scan import LARGE_BYTES, EpochAt
from odradek.log.files._checked import VALID_NS, Checked, CheckedRanges
from odradek.log.files._order import check_batches
from odradek.log.files._page_cache import is_cached
from odradek.log.files.segment import LogSegment, SegmentRead

_SECOND_NS: Final = 1_000_000_000
_REPEAT_NS: Final = _SECOND_NS // 5
_RECHECK_NS: Final = 5 * _SECOND_NS
_REMEMBERED_READS: Final = 32
_SEARCHED_BYTES: Final = 16 << 10
_READAHEAD_BYTES: Final = 8 << 20


class WouldWait(Exception):
    """The records have to be checked first, which may wait for the disk."""


class RecentReads:
    """Of one log. Lock-free: a lost update means one check more or one check later."""

    __slots__ = ("_due", "_repeat", "_tail")

    def __init__(self) -> None:
        self._tail = 0, 0
        """Until this time, the records from this offset on are less than two seconds old."""
        self._due: dict[int, int] = {}
        """From when on a read at an offset counts as repeated."""
        self._repeat = -_RECHECK_NS, -1
        """When the last repeat was accepted; and its offset, until a reader has begun to check it."""

    def is_fresh(self, offset: int, end_offset: int, now_ns: int) -> bool:
        until_ns, first = self._tail
        if now_ns > until_ns - _SECOND_NS:
            self._tail = now_ns + 2 * _SECOND_NS, end_offset
        return offset >= first and now_ns < until_ns

    def is_repeated(self, offset: int, now_ns: int, may_wait: bool) -> bool:
        """A reader that advances replaces its last offset, so that it does not push out one that is stuck.

        If no thread takes up a repeat within a second, reads go on without the check.
        """
        due = self._due
        if offset not in due:
            due.pop(max([each for each in list(due) if each < offset], default=-1), None)
            if len(due) >= _REMEMBERED_READS:
                due.clear()
        if now_ns >= max(due.setdefault(offset, now_ns + _REPEAT_NS), self._repeat[0] + _RECHECK_NS):
            self._repeat = now_ns, offset
        accepted_ns, repeated = self._repeat
        if repeated != offset or now_ns > accepted_ns + _SECOND_NS:
            return False
        if may_wait:
            self._repeat = accepted_ns, -1
        return True


def note_evictions(
    segment: LogSegment, offset: int, size: int = 0, now_ns: int = 0, may_wait: bool = True
) -> tuple[Checked | None, int]:
    """Call before a search for `offset`, which loads evicted pages and so hides that they were gone.

    Returns the checked range around the offset, if one is left, and the position up to which it has been probed. A
    read that `may_wait` can also load the pages of other ranges, by the system's readahead. Without the time, ranges
    that have expired count too.
    """
    checked = segment.checked
    known = checked.around(offset, now_ns)
    first = 0 if known is None else known.positions.start
    if known is not None and not _probe(segment, known, first, first + 1):  # the index may have been evicted too
        return None, 0
    if may_wait:
        ranges, ahead = checked.valid(now_ns), _READAHEAD_BYTES
    else:
        ranges, ahead = [known] if known is not None and offset in known.offsets else [], _SEARCHED_BYTES
    if not ranges:
        return None, 0
    start = segment.offset_index.lookup(offset).position
    stop = max(start, first) + size + ahead
    for each in ranges:
        if not _probe(segment, each, start, stop):
            return None, 0
    return known, stop


def _probe(segment: LogSegment, known: Checked, start: int, stop: int) -> bool:
    """Whether its pages between these positions are cached. If not, any page may have come from the disk again."""
    start, stop = max(start, known.positions.start), min(stop, known.reach, segment.size)
    file = segment.records.open()
    if not (is_there := is_cached(file.fd, start, stop - start)):
        segment.checked = CheckedRanges()
    return is_there


class CheckedRead:
    """One read of a segment, whose batches lie before the position and the offset of `end`."""

    __slots__ = ("_end", "_epoch_at", "_now_ns", "_offset", "_segment", "_stop")

    def __init__(
        self, segment: LogSegment, offset: int, end: tuple[int, int], stop: int, epoch_at: EpochAt | None, now_ns: int
    ) -> None:
        """`stop` is the offset where known damage begins."""
        self._segment, self._offset, self._end, self._stop, self._now_ns = segment, offset, end, stop, now_ns
        self._epoch_at = None if segment.has_odd_epochs else epoch_at

    def run(
        self, max_size: int, max_position: int, min_one_message: bool, *, is_repeated: bool, may_wait: bool
    ) -> SegmentRead | None:
        """`LogSegment.read`, but not beyond `stop`. Raises `CorruptRecordError`, and `WouldWait` unless it may."""
        segment, ranges = self._segment, self._segment.checked
        known, probed = note_evictions(segment, self._offset, max_size, self._now_ns, may_wait)
        if is_repeated or self._stop < self._end[1]:
            ranges, known = CheckedRanges(), None  # it neither uses nor displaces the ranges of other readers
        elif known is None:
            ranges = segment.checked  # new after an eviction
        if known is None and not may_wait:
            raise WouldWait
        found = segment.read(self._offset, max_size, max_position, min_one_message=min_one_message)
        if found is None or not found.records.size:
            return found
        # A batch that does not fit is left out or of no use, so only its header counts.
        positions = range(found.position, found.position + (1 if found.first_entry_incomplete else found.records.size))
        if known is not None and probed < positions.stop and not _probe(segment, known, probed, positions.stop):
            ranges, known = segment.checked, None  # a large batch has reached further than the search was expected to
        while True:
            if known is None or not known.positions.start <= positions.start <= known.positions.stop:
                known, missing = None, positions
            elif positions.stop > known.reach:
                missing = range(known.positions.stop, positions.stop)
            else:
                return found
            if not may_wait:
                raise WouldWait
            if not ranges.wait_for_check(missing.start, segment.path):
                found.records.size -= missing.stop - self._verify(missing, ranges, known)
                return found
            known = ranges.around(self._offset, self._now_ns)

    def _verify(self, positions: range, ranges: CheckedRanges, known: Checked | None) -> int:
        """Check them, as a continuation of the known range if there is one. Returns where they end below `stop`."""
        segment, start, (size, end_offset) = self._segment, positions.start, self._end
        known = known or Checked(range(self._offset, self._offset), range(start, start), 0, self._now_ns + VALID_NS)
        size = min(size, segment.intact_around(start).stop if segment.broken else segment.size)
        offsets = range(known.offsets.stop, end_offset)
        check = partial(check_batches, segment.records.open(), range(start, size), offsets, self._stop, self._epoch_at)
        with ranges.running(positions):
            if len(positions) > LARGE_BYTES:
                check(start + 1, checksums=False)
            walked = check(positions.stop, checksums=True)
            if walked.has_gap:  # or the first batch's offset is too low, which only the one before it shows
                segment.check_around(offsets.start, start)
            if (until := min(walked.position, positions.stop)) == start:
                raise CorruptRecordError(f"{segment.path} is damaged at offset {self._stop}")
            if whole := range(known.positions.start, walked.whole_position):
                ranges.add(Checked(range(known.offsets.start, walked.whole_offset), whole, until, known.expires_ns))
        return until
