"""One attempt to repair a replica.

| The log | What is fetched |
|---|---|
| Is not compacted | The damaged offsets, from any replicas that have them, or from the remote store |
| Is compacted, and an ISR member has no damage | All closed segments, from the one that lacks the fewest records |
| Is compacted, and all have damage | The damaged offsets, from ISR members whose compaction waits for the others |

A mix of two compactions can revive keys, unless each kept its tombstones until the other had compacted past them.
Nothing is removed before its replacement is complete, so replicas that repair each other lose nothing.
"""

from __future__ import annotations

import heapq
import logging
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing, contextmanager
from operator import attrgetter, itemgetter
from tempfile import SpooledTemporaryFile
from typing import IO

from odradek.broker.replication._repair.copies import UNREADABLE, Copies, Copy, NoCopyError, Waiver
from odradek.broker.replication.partition import Partition
from odradek.log.files._batch_scan import first_offset_of
from odradek.log.files.file_records import parse_batch
from odradek.log.management._lost_markers import with_lost_markers
from odradek.log.management._splice import Batch, Splice, holes_of, intact_batches, record_loss
from odradek.log.partition._damage import damage_of
from odradek.log.partition._scrubbing import scrub_segment
from odradek.log.partition._segment_check import SegmentCheck
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.records.batch import LOG_OVERHEAD
from odradek.timer.plurals import counted

logger = logging.getLogger("broker.replication.repair")

_SPOOLED_BYTES = 16 << 20

Checks = dict[tuple[int, int], SegmentCheck]
"""By the segment's base offset and the number of the log's truncations."""


class _LackingError(NoCopyError):
    def __init__(self, count: int) -> None:
        super().__init__(f"the copy lacks {counted(count, 'record')}")
        self.count = count


class Attempt:
    """Its methods block, and raise `NoCopyError`, `LogError` and `OSError`."""

    def __init__(self, partition: Partition, log: PartitionLog, copies: Copies, checks: Checks) -> None:
        """`checks` are those of earlier attempts, so that one which finds no copy does not read the segment."""
        self._checks = checks
        self._partition = partition
        self._log = log
        self._logs = partition.environment.log_manager
        self._copies = copies
        self.given_up: list[range] = []

    def compare_gaps(self) -> None:
        """A gap between segments is damage if another replica has records there, and lawful if none has."""
        own, log = self._partition._completeness, self._log
        for gap in own.gaps:
            offsets = range(max(gap.start, log.local_log_start_offset), min(gap.stop, log.log_end_offset))
            answers = [_has_records(copy, offsets) for copy in self._copies.all] if offsets else []
            if any(answers):
                record_loss(log, offsets.start)
            elif offsets and (self._copies.unreached or None in answers[: len(self._copies.replicas)]):
                continue
            with self._partition.lock:
                own.gaps = tuple(each for each in own.gaps if each != gap)

    def repair(self) -> None:
        """Repair what can be, and give up what the copies' waiver allows."""
        log, failure = self._log, None
        if not damage_of(log):
            return
        log.flush_up_to(log.active_segment.base_offset)  # or a recovery would cut the log at the damage
        self._logs.maintenance.checkpoint_recovery_points(log.parent_dir)
        copies = self._copies.all
        if log.config.compact:
            if whole := [each for each in copies if each.is_in_sync and not each.damage]:
                try:
                    return self._fetch_again(whole)
                except NoCopyError:
                    if self._copies.waiver is Waiver.NONE:
                        raise
            copies = self._copies.mixable()
        for base_offset in dict.fromkeys(each.segment for each in damage_of(log)):
            try:
                self._repair_segment(base_offset, copies)
            except NoCopyError as error:
                if log.config.compact:  # see `_check_intact_before`
                    raise
                failure = failure or error
        if failure is not None:
            raise failure

    def _fetch_again(self, copies: Sequence[Copy]) -> None:
        """The damaged segments, and all that are committed, since any of those may have been compacted."""
        log, segments = self._log, self._log.local.segments
        last = max((each.segment for each in damage_of(log)), default=-1)
        ends = (each for each in segments.base_offsets() if each > last)
        first_end = next(ends, None)
        if last < 0 or first_end is None:
            return
        end = max([first_end, *(each for each in ends if each <= log.high_watermark)])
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
        """Raises `_LackingError` if the copy lacks records of this one, unless there is no better."""
        log, tp = self._log, self._log.topic_partition

        def on_lacking(count: int) -> None:
            logger.error("%s: %s lacks the newest record of %s", tp, copy.name, counted(count, "key"))
            if not is_best:
                raise _LackingError(count)

        splice = Splice(self._logs, log, log.local.segments.base_offsets()[0], end)
        batches = self._copies.fetch(range(log.log_start_offset, end), [copy])
        splice.run(batches, self._swapping(), on_lacking=on_lacking)
        logger.warning("%s: repaired by fetching the log below offset %d from %s", tp, end, copy.name)

    def _repair_segment(self, base_offset: int, copies: Sequence[Copy]) -> None:
        log = self._log
        key = base_offset, log.local.truncations
        check = self._checks.get(key)
        if check is None or check.damage != [each for each in log.damage if each.segment == base_offset]:
            check = scrub_segment(log, base_offset)
        if check is None or not check.damage:
            return
        self._checks[key] = check
        splice, lost = Splice(self._logs, log, base_offset, check.expected.offsets.stop), list[range]()
        self._copies.used.clear()
        with SpooledTemporaryFile(_SPOOLED_BYTES, dir=log.directory) as spool:
            for hole in holes_of(check, log.local_log_start_offset):
                for batch in self._copies.fetch(hole, copies, lost):
                    spool.write(batch.view)
            fetched = spool.tell()

            def kept() -> Iterable[Batch]:
                return heapq.merge(intact_batches(splice.old[0], check), _spooled(spool), key=attrgetter("last_offset"))

            if log.config.compact:
                self._check_intact_before(base_offset)
            del self._checks[key]
            batches = with_lost_markers(log, check, lost, kept) if lost else kept()
            splice.run(batches, self._swapping(), is_mixed=log.config.compact)
        sources = " and ".join(self._copies.used) or "no other copy"
        logger.warning(
            "%s: repaired segment %d with %d bytes from %s", log.topic_partition, base_offset, fetched, sources
        )
        self.given_up += lost
        for offsets in lost:
            logger.error("%s: gave up the offsets %d to %d", log.topic_partition, offsets.start, offsets.stop - 1)

    def _check_intact_before(self, base_offset: int) -> None:
        """The new transaction index comes from a replay of these segments, which must not pass over a batch."""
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
            partition._forget_positions()


def _has_records(copy: Copy, offsets: range) -> bool | None:
    """None if it does not tell. One that is damaged there may have had some."""
    if any(each.start < offsets.stop and offsets.start < each.stop for each in copy.damage):
        return True
    try:
        with closing(copy.read(offsets)) as batches:
            return first_offset_of(next(batches)) < offsets.stop
    except (*UNREADABLE, StopIteration):
        return None


def _spooled(spool: IO[bytes]) -> Iterator[Batch]:
    spool.seek(0)
    while head := spool.read(LOG_OVERHEAD):
        yield parse_batch(memoryview(head + spool.read(int.from_bytes(head[8:]))))
