"""One attempt to repair a replica.

| The log | What is fetched |
|---|---|
| Was never compacted | The damaged offsets, from any replicas or the store, if they have them uncompacted |
| Otherwise, if an ISR member has no damage | All that may be compacted, from the one that lacks the fewest records |
| Otherwise | The damaged offsets, from ISR members whose compaction waits for the others |

A mix of two compactions can revive keys, unless each kept its tombstones until the other had compacted past them.
Nothing is removed before its replacement is complete, so replicas that repair each other lose nothing.
"""

from __future__ import annotations

import heapq
import logging
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import cached_property
from operator import attrgetter, itemgetter
from tempfile import SpooledTemporaryFile
from typing import IO

from odradek.broker.replication.partition import Partition
from odradek.broker.replication.repair.copies import CompactedError, Copies, Copy, NoCopyError, Waiver
from odradek.log.cleaner.compacted import compacted_below, maybe_compacted_below
from odradek.log.config import MAX_INT64
from odradek.log.files.damage_file import FILE_IS_GONE
from odradek.log.integrity.scrubbing import scrub_segment
from odradek.log.integrity.segment_check import SegmentCheck
from odradek.log.management.lost_markers import Undecided, log_undecided, outlived_aborts, with_lost_markers
from odradek.log.management.splice import Batch, Splice, holes_of, intact_batches
from odradek.log.partition.damage import damage_of
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.records.batch import LOG_OVERHEAD, RecordBatch
from odradek.log.segments.file_records import parse_batch
from odradek.reporting.plurals import counted

logger = logging.getLogger("broker.replication.repair.attempt")

_SPOOLED_BYTES = 16 << 20

Checks = dict[tuple[int, int], SegmentCheck]
"""By the segment's base offset and the number of the log's truncations."""


class _LackingError(NoCopyError):
    def __init__(self, count: int) -> None:
        super().__init__(f"the copy lacks {counted(count, 'record')}")
        self.count = count


class Attempt:
    """One attempt to repair a replica from its copies.

    Its methods block, and raise `NoCopyError`, `LogError` and `OSError`.
    """

    def __init__(self, partition: Partition, log: PartitionLog, copies: Copies, checks: Checks) -> None:
        """`checks` are those of earlier attempts, so that one which finds no copy does not read the segment."""
        self._checks = checks
        self._partition = partition
        self._log = log
        self._logs = partition.environment.log_manager
        self._copies = copies
        self._cleaned = self._logs.first_dirty_offset(log)
        self.given_up: list[range] = []
        self.undecided: list[Undecided] = []

    def repair(self) -> None:
        """Repair what can be, and give up what the copies' waiver allows."""
        log = self._log
        if not damage_of(log):
            return
        self._flush()
        if not (log.config.compact or compacted_below(log, self._cleaned, reads=False)):
            with suppress(CompactedError):
                return self._repair_uncompacted()
        if whole := [each for each in self._copies.all if each.is_in_sync and not each.damage]:
            try:
                return self._fetch_again(whole)
            except NoCopyError:
                if self._copies.waiver is Waiver.NONE:
                    raise
        copies = self._copies.mixable()
        for base_offset in dict.fromkeys(each.segment for each in damage_of(log)):
            self._repair_segment(base_offset, copies, is_compacted=True)

    def _flush(self) -> None:
        """Flush the closed segments and store the recovery point, or a recovery would cut the log at the damage."""
        self._log.flush_up_to(self._log.active_segment.base_offset)
        self._logs.maintenance.checkpoint_recovery_points(self._log.parent_dir)

    def _repair_uncompacted(self) -> None:
        """Repair each damaged segment by itself.

        Raises `CompactedError` once this log, or every copy of a damaged range, turns out to be compacted.
        """
        failure = None
        for base_offset in dict.fromkeys(each.segment for each in damage_of(self._log)):
            try:
                self._repair_segment(base_offset, self._copies.all, is_compacted=False)
            except NoCopyError as error:
                failure = failure or error
        if failure is not None:
            raise failure

    def _fetch_again(self, copies: Sequence[Copy]) -> None:
        """Fetch the damaged and the compacted segments again from one of the copies.

        While the cleaner runs, any committed segment may be compacted.
        """
        log = self._log
        last = max((each.segment for each in damage_of(log)), default=-1)
        needed = max(last + 1, maybe_compacted_below(log, self._cleaned, reads=True))
        if needed > log.active_segment.base_offset:
            log.roll()
            self._flush()
        bases = log.local.segments.base_offsets()
        if last < 0 or needed > bases[-1]:
            return
        committed = (each for each in bases if each <= log.high_watermark and log.config.compact)
        end = max([min(each for each in bases if each >= needed), *committed])
        refused: list[tuple[int, Copy]] = []
        failure = None
        for copy in copies:
            try:
                return self._fetch_below(end, copy, is_best=len(copies) == 1)
            except _LackingError as error:
                refused.append((error.count, copy))
            except NoCopyError as error:
                failure = error
        if failure is not None:
            raise failure
        self._fetch_below(end, min(refused, key=itemgetter(0))[1], is_best=True)

    def _fetch_below(self, end: int, copy: Copy, *, is_best: bool) -> None:
        """Replace the segments below `end` with the copy's records.

        Raises `_LackingError` if the copy lacks records of this one, unless there is no better.
        """
        log, tp = self._log, self._log.topic_partition

        def on_lacking(count: int) -> None:
            logger.error("%s: %s lacks the newest record of %s", tp, copy.name, counted(count, "key"))
            if not is_best:
                raise _LackingError(count)

        splice = Splice(self._logs, log, log.local.segments.base_offsets()[0], end, self._growth())
        batches = self._copies.fetch(
            range(log.local_log_start_offset, end), [copy, *self._copies.store], is_compacted=True
        )
        splice.run(batches, self._swapping(), on_lacking=on_lacking)
        logger.warning("%s: repaired by fetching the log below offset %d from %s", tp, end, copy.name)

    def _repair_segment(self, base_offset: int, copies: Sequence[Copy], *, is_compacted: bool) -> None:
        log = self._log
        key = base_offset, log.local.truncations
        check = self._checks.get(key)
        if check is None or check.damage != [each for each in log.losses.damage if each.segment == base_offset]:
            check = scrub_segment(log, base_offset)
        if check is None or not check.damage:
            return
        self._checks[key] = check
        splice, lost = Splice(self._logs, log, base_offset, check.expected.offsets.stop, self._growth()), list[range]()
        self._copies.used.clear()
        with SpooledTemporaryFile(_SPOOLED_BYTES, dir=log.directory) as spool:
            for hole in holes_of(check, log.local_log_start_offset):
                for batch in self._copies.fetch(hole, copies, lost, is_compacted=is_compacted):
                    spool.write(batch.view)
            fetched, aborted = spool.tell(), dict[int, int]()

            def kept() -> Iterable[Batch]:
                taken = (each for each in _spooled(spool) if not _is_among(each, aborted))
                return heapq.merge(intact_batches(splice.old[0], check), taken, key=attrgetter("last_offset"))

            if is_compacted:
                self._check_intact_before(base_offset)
                aborted = outlived_aborts(log, splice.offsets.stop, kept())
            elif self._is_compacted:
                raise CompactedError
            del self._checks[key]
            undecided: list[Undecided] = []
            batches = (
                with_lost_markers(log, check, lost, kept, undecided, is_compacted=is_compacted) if lost else kept()
            )
            splice.run(batches, self._swapping(), is_mixed=is_compacted, has_lost=bool(lost) or self._copies.has_passed)
        sources = " and ".join(self._copies.used) or "no other copy"
        logger.warning(
            "%s: repaired segment %d with %d bytes from %s", log.topic_partition, base_offset, fetched, sources
        )
        self.given_up += lost
        self.undecided += undecided
        log_undecided(log, undecided)
        for offsets in lost:
            logger.error("%s: gave up the offsets %d to %d", log.topic_partition, offsets.start, offsets.stop - 1)

    def _growth(self) -> int:
        """How many bytes the log is expected to gain if files of it are gone.

        Files may have been removed to free a full disk, which a repair must not fill again.
        """
        if not any(each.reason == FILE_IS_GONE for each in damage_of(self._log)):
            return 0
        sizes = [each.size for each in self._copies.replicas if not each.damage]
        return max(0, min(sizes, default=0) - self._log.size)

    @cached_property
    def _is_compacted(self) -> bool:
        """Whether the log may have been compacted.

        Asked only once a copy is at hand, since it reads the segments that the scrub has not reached yet.
        """
        return maybe_compacted_below(self._log, self._cleaned, reads=True) > 0

    def _check_intact_before(self, base_offset: int) -> None:
        """Scrub the segments before `base_offset`, and raise `NoCopyError` if one is damaged.

        The new transaction index comes from a replay of these segments, which must not pass over a batch.
        """
        log = self._log
        for segment in log.local.segments.between(0, base_offset):
            scrub_segment(log, segment.base_offset)
        if earlier := [each for each in damage_of(log) if each.segment < base_offset]:
            raise NoCopyError(f"the damage at {earlier[0]} has to be repaired first")

    @contextmanager
    def _swapping(self) -> Iterator[None]:
        partition = self._partition
        with partition.lock:
            yield
            partition.forget_positions()


def _is_among(batch: Batch, transactions: dict[int, int]) -> bool:
    return isinstance(batch, RecordBatch) and batch.base_offset >= transactions.get(batch.producer_id, MAX_INT64)


def _spooled(spool: IO[bytes]) -> Iterator[Batch]:
    spool.seek(0)
    while head := spool.read(LOG_OVERHEAD):
        yield parse_batch(memoryview(head + spool.read(int.from_bytes(head[8:]))))
