"""The two passes of a cleaning, over files alone: a map of the newest offset of each key, then every segment again.

Runs in the broker or in a process of its own; whoever runs it puts the finished files in the place of the old ones.
"""

from __future__ import annotations

import os
import zlib
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterator, Sequence
from itertools import pairwise

from odradek.log.cleaner.offset_map import OffsetMap
from odradek.log.cleaner.output import new_cleaned_segment, write_all
from odradek.log.cleaner.plan import CleaningPlan, DirtySegment, SourceSegment, group_segments
from odradek.log.cleaner.survivors import CleanerStats, RetentionRules
from odradek.log.cleaner.transactions import CleanedTransactions
from odradek.log.errors import CorruptRecordError
from odradek.log.files.names import CLEANED_SUFFIX
from odradek.log.files.seals import UNKNOWN, read_seal
from odradek.log.records.batch import RecordBatch
from odradek.log.records.scan.bulk import IN_TRANSACTION, KEYS, Scan
from odradek.log.segments.bulk_reads import scan_file
from odradek.log.segments.file_records import FileRecords
from odradek.log.segments.segment import LogSegment, delete_segment_files

Progress = Callable[[int], None]
"""Told how many bytes are read or written, 0 before files are touched by their names, which may be another's once the
broker is gone; may wait, and raises LogCleaningAbortedError to stop the work."""
Replace = Callable[[int, Sequence[int]], None]
"""Told the base offset of finished `.cleaned` files, and of the segments whose place they take."""


def read_segment(
    records: FileRecords, positions: range, offsets: range, read_bytes: int, progress: Progress
) -> Iterator[Scan]:
    """The verified batches that fill `positions`. Raises CorruptRecordError, since what is not read is not kept.

    Only the next batch shows that a base offset is too high, so each scan is handed out once the next has passed.
    """
    end, headers, held = positions.start, 0, None
    try:
        for found in scan_file(records, positions, offsets, KEYS, read_bytes):
            progress(len(found.data))
            if held is not None:
                yield held
            end, headers, held = end + len(found.data), zlib.crc32(found.heads, headers), found
        if end != positions.stop:
            raise CorruptRecordError(f"no whole batch begins at position {end}")
        seal = read_seal(os.path.dirname(records.path), offsets.start)
        if seal and (seal.size != records.size or (not positions.start and seal.headers not in (UNKNOWN, headers))):
            raise CorruptRecordError("it has changed since it was closed")
    except CorruptRecordError as error:
        raise CorruptRecordError(f"{records.path} is damaged: {error}") from None
    if held is not None:
        yield held


class CleaningPasses:
    """Builds the offset map of a plan, and then rewrites its segments. `progress` is called once for each scan."""

    def __init__(self, plan: CleaningPlan, progress: Progress) -> None:
        self._plan = plan
        self._progress = progress
        end = plan.dirty[-1].end_offset if plan.dirty else plan.first_uncleanable_offset
        bounds = pairwise([*(segment.base_offset for segment in plan.segments), end])
        self._offsets = {segment.path: range(*each) for segment, each in zip(plan.segments, bounds, strict=True)}
        self.stats = CleanerStats(started_ms=plan.now_ms)

    def run(self, replace: Replace) -> tuple[int, CleanerStats]:
        """Run both passes, and return the offset up to which the log is clean now, with the statistics.

        Raises what `progress` and `replace` raise, CorruptRecordError, SegmentOffsetOverflowError, OSError; files that
        were not handed to `replace` are gone then.
        """
        plan, stats = self._plan, self.stats
        offsets = self.build_offset_map()
        end = offsets.latest_offset + 1
        stats.buffer_utilization = offsets.utilization
        segments = [segment for segment in plan.segments if segment.base_offset < end]
        transactions = CleanedTransactions()
        for group in group_segments(segments, plan.config, plan.first_uncleanable_offset):
            self._clean_group(group, offsets, transactions)
            replace(group[0].base_offset, [segment.base_offset for segment in group])
        return (plan.start_offset if stats.has_skipped else end), stats

    # Pass 1

    def build_offset_map(self) -> OffsetMap:
        """The newest offset of each key from the first dirty offset on, as far as the map's memory goes."""
        plan = self._plan
        most_keys = max(0, plan.dirty[-1].end_offset - plan.first_dirty_offset) if plan.dirty else 0
        offsets = OffsetMap(plan.map_memory, plan.directory, most_keys)
        offsets.latest_offset = plan.first_dirty_offset - 1
        limit = max(1, int(offsets.slots * min(1.0, max(0.0, plan.load_factor))))
        transactions = CleanedTransactions()
        transactions.add_aborted(plan.dirty_aborted)
        for segment in plan.dirty:
            if self._map_segment(segment, offsets, limit, transactions):
                self.stats.map_full = True
                break
            # Offsets may be missing at the segment's end.
            offsets.latest_offset = max(offsets.latest_offset, segment.end_offset - 1)
        return offsets

    def _map_segment(
        self, segment: DirtySegment, offsets: OffsetMap, limit: int, transactions: CleanedTransactions
    ) -> bool:
        for found in self._scans(segment.path, segment.position, segment.size):
            self.stats.map_bytes_read += len(found.data)
            for start, end in self._mapped(found, transactions):
                passed = start + offsets.put_all(found.keys[start:end], found.offsets[start:end], limit)
                self.stats.map_messages_read += passed - start
                if passed < end:
                    if whole := bisect_right(found.starts, passed) - 1:
                        offsets.latest_offset = max(offsets.latest_offset, found.last_offsets[whole - 1])
                    return True
            offsets.latest_offset = max(offsets.latest_offset, found.last_offsets[-1])
        return False

    def _mapped(self, found: Scan, transactions: CleanedTransactions) -> Iterator[tuple[int, int]]:
        """The ranges of a scan's records that are dirty, and neither markers nor aborted."""
        first_dirty = self._plan.first_dirty_offset
        start = bisect_left(found.offsets, first_dirty)
        for index, attributes in enumerate(found.attributes) if found.has_transactions else ():
            # The plan does not name the transactions that were aborted before the first dirty offset.
            if attributes & IN_TRANSACTION and found.last_offsets[index] >= first_dirty:
                batch = RecordBatch(found.data, found.positions[index])
                if batch.is_control or transactions.on_data_batch(batch):
                    yield start, max(start, found.starts[index])
                    start = max(start, found.starts[index + 1])
                if batch.is_control:
                    transactions.on_control_batch(batch)
        yield start, len(found.keys)

    def _scans(self, path: str, position: int, size: int) -> Iterator[Scan]:
        records = FileRecords(path)
        try:
            yield from read_segment(
                records, range(position, size), self._offsets[path], self._plan.io_buffer_size, self._progress
            )
        finally:
            records.close()

    # Pass 2

    def _clean_group(
        self, group: Sequence[SourceSegment], offsets: OffsetMap, transactions: CleanedTransactions
    ) -> None:
        plan, base = self._plan, group[0].base_offset
        self._progress(0)
        delete_segment_files(plan.directory, base, CLEANED_SUFFIX)
        target = new_cleaned_segment(plan.directory, base, plan.config, plan.now_ms)
        try:
            transactions.index = target.txn_index
            for segment in group:
                transactions.add_aborted(segment.aborted)
                rules = RetentionRules(
                    offsets,
                    transactions,
                    plan.last_records,
                    plan.now_ms,
                    plan.config.delete_retention_ms,
                    segment.modified_ms > plan.legacy_horizon_ms,
                    self.stats,
                    plan.removable_below,
                    range(plan.start_offset, plan.first_dirty_offset),
                )
                self._clean_segment(segment, target, rules)
            target.become_inactive()
            target.flush()
            self._progress(0)
            target.set_modified(group[-1].modified_ms)
            target.close_handles()
        except BaseException:
            target.delete_files()
            raise

    def _clean_segment(self, source: SourceSegment, target: LogSegment, rules: RetentionRules) -> None:
        for found in self._scans(source.path, 0, source.size):
            self.stats.bytes_read += len(found.data)
            if written := write_all(target, found, rules.clean_all(found)):
                self.stats.bytes_written += written
                self._progress(written)
