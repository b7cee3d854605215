"""What is checked of the bytes that a read hands out. They still go from the file to the socket.

| The bytes | Check |
|---|---|
| Were appended since another read of the log, in the last two seconds | None |
| Were appended or verified in the last 20 seconds (`log/segments/checked.py`) | That they are still in the page cache |
| Are asked for again, as by a reader that has rejected them; once in five seconds for each log | All |
| Any others | All: the checksums, and the header fields that these do not cover |

While the response to a reader of a backlog is sent, a thread of the log directory checks the bytes that follow it.
"""

from __future__ import annotations

import os
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from operator import attrgetter
from typing import Final
from weakref import ref

from odradek.log.directory.log_dir import Lane
from odradek.log.directory.watch import DiskWatch
from odradek.log.errors import CorruptRecordError, LogError
from odradek.log.files.file_range import OpenFile
from odradek.log.partition.local.fetch_data import EMPTY_RANGE, FetchDataInfo
from odradek.log.partition.local.offset_metadata import LogOffsetMetadata
from odradek.log.segments.batch_scan import LARGE_BYTES, EpochAt
from odradek.log.segments.broken import check_around, intact_around
from odradek.log.segments.checked import VALID_NS, Checked, CheckedRanges
from odradek.log.segments.header_checks import check_batches
from odradek.log.segments.segment import LogSegment, SegmentRead
from odradek.platform.page_cache import is_cached

_SECOND_NS: Final = 1_000_000_000
_REPEAT_NS: Final = _SECOND_NS // 5
_RECHECK_NS: Final = 5 * _SECOND_NS
_REMEMBERED_READS: Final = 32
_SYSTEM_READAHEAD_BYTES: Final = 8 << 20
"""When a read waits for the disk, the system may load this many further bytes."""
_SMALL_SEGMENT_BYTES: Final = 4 << 20
"""A segment up to this size is probed whole while its index is not loaded. For a larger one a reader loads it."""
MAX_AHEAD_BYTES: Final = 4 << 20
"""A check-ahead ends at most this far beyond the response."""

MUST_WAIT: Final = FetchDataInfo(LogOffsetMetadata(-1), EMPTY_RANGE)
"""A read that may not wait returns this object if its records need a check, which may wait for the disk."""


class RecentReads:
    """The offsets at which one log was read lately, which show a reader that repeats an offset.

    Lock-free: a lost update means one check more or one check later.
    """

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
        """Note a read at `offset`, and return whether it is a repeat whose records are to be checked again.

        A reader that advances replaces its last offset, so that it does not push out one that is stuck.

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
) -> tuple[range, int | None]:
    """Probe the pages that a read of `size` bytes at `offset` can touch. Returns them, and where the index points.

    Call it before the search for the offset, which loads evicted pages and so hides that they were gone. A read that
    `may_wait` can also load the pages of other readers' ranges. Without the time, expired ranges count too.
    """
    ranges = [each for each in segment.checked.valid(now_ns) if may_wait or offset in each.offsets]
    if not ranges:
        return range(0), None
    if (batch := segment.offset_index.positions_around(offset, may_wait)) is not None:
        start = batch.start
    elif segment.size <= _SMALL_SEGMENT_BYTES:
        batch, start = range(segment.size), None
    else:
        return range(0), None
    positions = range(batch.start, batch.stop + size + (_SYSTEM_READAHEAD_BYTES if may_wait else 0))
    _probe(segment, segment.records.open(), ranges, positions)
    return positions, start


def _probe(segment: LogSegment, file: OpenFile, ranges: list[Checked], positions: range) -> None:
    """Forget all checks of the segment if a checked page is gone: any other may have come from the disk again."""
    start = positions.start
    for each in sorted(ranges, key=attrgetter("positions.start")):
        start, stop = max(start, each.positions.start), min(positions.stop, each.reach, segment.size)
        if start < stop:
            if not is_cached(file.fd, start, stop - start):
                segment.checked = CheckedRanges()
                return
            start = stop  # ranges can overlap


@dataclass(slots=True)
class CheckedRead:
    """One read of a segment from `offset` on."""

    segment: LogSegment
    offset: int
    end: tuple[int, int]
    """The position and the offset after the segment's batches."""
    stop: int
    """The offset where known damage begins."""
    epoch_at: EpochAt | None
    now_ns: int
    disks: DiskWatch

    def run(
        self, max_size: int, max_position: int, min_one_message: bool, *, is_repeated: bool, may_wait: bool
    ) -> SegmentRead | FetchDataInfo | None:
        """Return what `LogSegment.read` finds below `stop`, or `MUST_WAIT`. Raises `CorruptRecordError`."""
        segment = self.segment
        probed, start = note_evictions(segment, self.offset, max_size, self.now_ns, may_wait)
        # A repeated read, and one of a damaged segment, neither uses nor displaces the ranges of other readers.
        ranges = CheckedRanges() if is_repeated or self.stop < self.end[1] else segment.checked
        known = ranges.around(self.offset, self.now_ns) if probed else None
        if known is None and not may_wait:
            return MUST_WAIT

        found = segment.read(self.offset, max_size, max_position, min_one_message=min_one_message, start=start)
        if found is None or not found.records.size:
            return found
        # A batch that does not fit is left out or of no use, so only its header counts.
        positions = range(found.position, found.position + (1 if found.first_entry_incomplete else found.records.size))
        if positions.start < probed.start or positions.stop > probed.stop:
            known = None  # a wrong index has misled the probe

        while missing := (positions if known is None else known.lacks(positions)):
            if not may_wait:
                return MUST_WAIT
            if not ranges.wait_for_check(missing.start, segment.path):
                found.records.size -= missing.stop - self._verify(segment.records.open(), missing, ranges, known)
                break
            known = ranges.around(self.offset, self.now_ns)
        if known is not None and known.reach < max_position:
            self._plan_check_ahead(ranges, known, positions, max_position)
        return found

    def _verify(self, file: OpenFile, positions: range, ranges: CheckedRanges, known: Checked | None) -> int:
        """Check the positions, and extend the known range if they follow it. Returns where they end below `stop`."""
        segment, start, (size, end_offset) = self.segment, positions.start, self.end
        if known is None or known.positions.stop != start:
            known = Checked(range(self.offset, self.offset), range(start, start), 0, self.now_ns + VALID_NS)
        size = min(size, intact_around(segment, start).stop if segment.broken else segment.size)
        offsets, epoch_at = range(known.offsets.stop, end_offset), None if segment.has_odd_epochs else self.epoch_at
        check = partial(check_batches, file, range(start, size), offsets, self.stop, epoch_at)
        with ranges.running(positions):
            if len(positions) > LARGE_BYTES:
                check(start + 1, checksums=False)
            walked = check(positions.stop, checksums=True)
            if walked.has_gap:  # or the first batch's offset is too low, which only the one before it shows
                check_around(segment, offsets.start, start)
            if (until := min(walked.position, positions.stop)) == start:
                raise CorruptRecordError(f"{segment.path} is damaged at offset {self.stop}")
            if whole := range(known.positions.start, walked.whole_position):
                ranges.add(Checked(range(known.offsets.start, walked.whole_offset), whole, until, known.expires_ns))
        return until

    def _plan_check_ahead(self, ranges: CheckedRanges, known: Checked, sent: range, max_position: int) -> None:
        """Keep the check ahead of a reader by as many bytes as the reader has passed of its range.

        So a single read causes no check-ahead, and a reader that stops has wasted no more than it has used. The next
        check-ahead begins when half of the lead is left.
        """
        lead = min(sent.start - known.positions.start, MAX_AHEAD_BYTES)
        until = min(sent.stop + lead, max_position)
        if until > sent.stop and known.reach < sent.stop + lead // 2:
            # The queue keeps no file open, and the check opens none that its log has closed meanwhile.
            work = partial(self._check_ahead, ref(self.segment.records.open()), ranges, known, until)
            directory = self.disks.of(os.path.dirname(self.segment.path))
            directory.submit(Lane.READ_AHEAD, work, [(ranges, known.positions.start)])

    def _check_ahead(self, opened: ref[OpenFile], ranges: CheckedRanges, known: Checked, until: int) -> None:
        """Extend the known range up to `until`. An error is left to the read that wants those bytes."""
        segment = self.segment
        ranges.wait_for_check(known.positions.stop, segment.path)
        latest = ranges.around(known.offsets.stop, self.now_ns)
        if latest is None or latest.reach >= until or (file := opened()) is None:
            return
        start = latest.positions.stop
        with suppress(LogError, OSError):
            # The range's last page is probed too, because the check reads it again.
            _probe(segment, file, ranges.valid(self.now_ns), range(start - 1, until + _SYSTEM_READAHEAD_BYTES))
            if segment.checked is ranges:
                self._verify(file, range(start, until), ranges, latest)
