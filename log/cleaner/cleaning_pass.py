"""One cleaning of one log, from the plan to the last swap of files."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import chain

from odradek.log.cleaner.cleanable import LogToClean
from odradek.log.cleaner.compacted import Removals, change_removals, removals_of
from odradek.log.cleaner.output import new_cleaned_segment, open_cleaned_segment, split_live_segment
from odradek.log.cleaner.passes import CleaningPasses, Progress, Replace, read_segment
from odradek.log.cleaner.plan import CleaningPlan, plan_cleaning
from odradek.log.cleaner.survivors import CleanerStats
from odradek.log.cleaner.swap import replace_segments
from odradek.log.errors import LogCleaningAbortedError
from odradek.log.files.names import CLEANED_SUFFIX
from odradek.log.partition.local.sealing import seal_segment
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.records.batch import RecordBatch
from odradek.log.records.old_formats import LegacyBatch
from odradek.log.segments.segment import LogSegment, SegmentOffsetOverflowError
from odradek.log.topic_partition import TopicPartition

logger = logging.getLogger("log.cleaner.cleaning_pass")

Run = Callable[[CleaningPlan, Progress, Replace], tuple[int, CleanerStats]]


def run_here(plan: CleaningPlan, progress: Progress, replace: Replace) -> tuple[int, CleanerStats]:
    """Run both passes of a cleaning in this thread."""
    return CleaningPasses(plan, progress).run(replace)


class Cleaner:
    """Cleans logs with one offset map of `map_memory` bytes, filled up to `load_factor`.

    `check(tp)` raises LogCleaningAbortedError when the cleaning must stop; it is asked after every read. `throttle`
    is told how many bytes are read or written, and may wait. `run` does the passes.
    """

    def __init__(
        self,
        map_memory: int,
        load_factor: float,
        io_buffer_size: int,
        check: Callable[[TopicPartition], None],
        throttle: Callable[[int], None],
        on_step: Callable[[str], None] = lambda step: None,
        run: Run = run_here,
    ) -> None:
        self._map_memory = map_memory
        self._load_factor = load_factor
        self._io_buffer_size = io_buffer_size
        self._check = check
        self._throttle = throttle
        self._on_step = on_step
        self._run = run

    def clean(self, target: LogToClean, now_ms: int) -> tuple[int, CleanerStats]:
        """Clean one log, and return the offset up to which it is clean now, with the statistics.

        Raises LogCleaningAbortedError, CorruptRecordError, OSError; what has not been swapped is then as before.
        """
        log = target.log
        logger.info(
            "%s: cleaning from offset %d to %d", log.topic_partition, target.first_dirty_offset, target.cleanable_end
        )
        plan = plan_cleaning(
            target,
            now_ms,
            map_memory=self._map_memory,
            load_factor=self._load_factor,
            io_buffer_size=self._io_buffer_size,
        )
        is_recorded = log.env.seals_segments
        if is_recorded:  # first: a swap may outlast a crash
            found = removals_of(log, target.first_dirty_offset, reads=True)
            limit = min(plan.removable_below, target.cleanable_end)
            change_removals(log, found, lambda known: known.joined(Removals(known.cleaning_below, 0, 0, limit)))
        try:
            end, stats = self._run(plan, partial(self._progress, log), partial(self._replace, log))
        except SegmentOffsetOverflowError as error:
            self._split(log, target.cleanable_end, error)
        if is_recorded:
            removed = Removals(stats.removed_below)
            change_removals(log, found, lambda known: known.joined(removed)._replace(cleaning_below=0))
        if stats.map_full:
            logger.info("%s: the offset map is full at offset %d", log.topic_partition, end - 1)
        return end, stats

    def _progress(self, log: PartitionLog, size: int) -> None:
        self._check(log.topic_partition)
        self._throttle(size)

    def _replace(self, log: PartitionLog, base: int, bases: Sequence[int]) -> None:
        target = open_cleaned_segment(log.local, base)
        try:
            self._on_step("cleaned")
            found = [log.local.segments.get(each) for each in bases]
            # The check lets a truncation or deletion that came meanwhile win.
            replace_segments(log, [target], [old for old in found if old is not None], self._on_step, self._check)
        except BaseException:
            for segment in filter(None, map(log.local.segments.get, bases)):
                segment.is_being_replaced = False  # the next scrub seals it again
            target.close_handles()
            if target.path.endswith(CLEANED_SUFFIX):
                target.delete_files()
            raise
        seal_segment(log.access, target, is_cleaned=True)

    def _split(self, log: PartitionLog, end: int, error: SegmentOffsetOverflowError) -> None:
        """Make several segments of those whose own offsets do not fit one; the next pass then starts over."""
        wide = [segment for segment in log.local.segments.between(0, end) if segment.has_overflow]
        if not wide:
            raise error
        env = log.env
        for segment in wide:
            new = partial(
                new_cleaned_segment, log.directory, config=log.config, now_ms=env.clock.wall_ms(), bound=env.bound
            )
            split_live_segment(log, segment, self._batches(log, segment), new, self._check, self._on_step)
        raise LogCleaningAbortedError(
            f"{log.topic_partition}: {error}; splitting its segments before cleaning"
        ) from error

    def _batches(self, log: PartitionLog, segment: LogSegment) -> Iterator[RecordBatch | LegacyBatch]:
        following = log.local.segments.higher(segment.base_offset)
        offsets = range(segment.base_offset, log.log_end_offset if following is None else following.base_offset)
        progress = partial(self._progress, log)
        found = read_segment(segment.records, range(segment.size), offsets, self._io_buffer_size, progress)
        return chain.from_iterable(found)
