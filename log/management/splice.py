"""Puts records from another copy of a log in the place of damaged segments.

1. New segments are written under `.cleaned` names and synced. They get their indexes from a replay of the producers.
2. If the new segments lack records, the damaged bytes and the segments that have them are copied to `.salvaged` files.
3. If the log's producer state was made without the damaged batches, it is made again, with what follows from it.
4. The cleaner's swap puts the new segments in place. Only after its first step does a seal go, which may be all that
   shows a loss.
5. A check of each new segment seals it and clears the record of damage.

So a crash leaves the damaged segments with their record, or the repaired ones.
"""

from __future__ import annotations

import errno
import logging
import os
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, ExitStack, suppress
from itertools import chain, islice, pairwise

from odradek.log.cleaner.output import new_cleaned_segment, write_batch
from odradek.log.cleaner.swap import replace_segments
from odradek.log.config import MAX_INT64
from odradek.log.directory.space import Claim
from odradek.log.errors import CorruptIndexError, CorruptRecordError, LogError
from odradek.log.files.checkpoint import fsync_directory
from odradek.log.files.damage_file import FILE_IS_GONE, Damage
from odradek.log.files.names import CLEANED_SUFFIX, SWAP_SUFFIX
from odradek.log.files.seals import Seal, sync_seals, unseal, write_seal
from odradek.log.integrity.scrubbing import inspect_segment, scrub_segment
from odradek.log.integrity.segment_check import SegmentCheck
from odradek.log.management.lacking_records import lacking_offsets
from odradek.log.management.manager import LogManager
from odradek.log.management.set_aside import recount_set_aside
from odradek.log.partition.damage import announce, report_damage
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.partition.producer_replay import (
    batches_past_damage,
    load_producers,
    producers_before,
    rebuild_producer_state,
    stored_producers,
)
from odradek.log.producers.snapshot import encode_snapshot
from odradek.log.producers.state import ProducerStateManager
from odradek.log.records.batch import RecordBatch
from odradek.log.records.old_formats import LegacyBatch
from odradek.log.records.stored_checks import is_given_up, verified
from odradek.log.segments.batch_scan import first_offset_of, intact_in
from odradek.log.segments.file_records import parse_batch
from odradek.log.segments.salvage import salvage_range
from odradek.log.segments.segment import LogSegment, delete_segment_files
from odradek.platform.disk import watched
from odradek.platform.files import fs

logger = logging.getLogger("log.management.splice")

Batch = RecordBatch | LegacyBatch


class LogChangedError(LogError):
    """The log was cut, moved or deleted during a repair."""


def holes_of(check: SegmentCheck, start: int) -> list[range]:
    """The damaged offsets from `start` on that no intact batch has."""
    holes = []
    for damage in check.damage:
        first, stop = max(start, damage.first_offset), damage.last_offset + 1
        for _, offsets in check.intact:
            if offsets.start < stop and first < offsets.stop:
                holes.append(range(first, offsets.start))
                first = offsets.stop
        holes.append(range(first, stop))
    return [each for each in dict.fromkeys(holes) if each]


def intact_batches(segment: LogSegment, check: SegmentCheck) -> Iterator[Batch]:
    """Yield the batches that the check found intact.

    A splice verifies them again. Raises `CorruptRecordError` and `OSError`.
    """
    for positions, _ in check.intact:
        end = positions.start
        for position, data in segment.records.batches(positions.start, positions.stop):
            end = position + len(data)
            yield parse_batch(data)
        if end != positions.stop:
            raise CorruptRecordError(f"{segment.path} has new damage at position {end}")


def record_loss(log: PartitionLog, offset: int) -> None:
    """Record a gap after a segment as a lost segment of its own, since another replica has records at `offset`.

    Raises `StorageError`.
    """
    segments = log.local.segments
    before = segments.floor(offset)
    check = None if before is None else scrub_segment(log, before.base_offset)
    if check is None:
        return
    ends = [*(offsets.stop for _, offsets in check.intact), *(each.last_offset + 1 for each in check.damage)]
    gap = range(max(ends, default=check.base_offset), check.expected.offsets.stop)
    with log.access.io("recording damage"), log.access.both_locks():
        if not gap or segments.floor(gap.start) is not before or segments.get(gap.stop) is None:
            return
        _add_lost_segment(log, gap)
    scrub_segment(log, gap.start)


def record_lost_front(log: PartitionLog, offsets: range) -> None:
    """Record offsets before the first segment as a lost segment, since another replica has records there.

    Raises `StorageError`.
    """
    with log.access.io("recording damage"), log.access.both_locks():
        if log.offline or log.local.segments.first_base_offset != offsets.stop:
            return
        _add_lost_segment(log, offsets)
        report_damage(log, Damage(offsets.start, offsets.start, offsets.stop - 1, FILE_IS_GONE))
        log.offsets.lower_unrecorded_start(offsets.start)
        if log.high_watermark == offsets.stop:  # only the start may have raised it
            log.offsets.update_high_watermark(offsets.start)
    scrub_segment(log, offsets.start)
    announce(log)  # the damage lay below the start when it was reported


def _add_lost_segment(log: PartitionLog, offsets: range) -> None:
    write_seal(log.directory, offsets.start, Seal.of_loss(offsets.stop))
    if log.local.segments.get(offsets.start) is None:
        sync_seals(log.directory, [offsets.start])  # once the file is there, nothing else shows the loss
        lost = log.local.new_segment(offsets.start)
        lost.become_inactive()
        log.local.segments.add(lost)


class Splice:
    """The replacement of consecutive segments below the checkpointed recovery point with other batches.

    Use it once. Raises `LogChangedError`, and `OSError` if the new segments would not fit on the disk.
    """

    def __init__(
        self, logs: LogManager, log: PartitionLog, first_base_offset: int, end_offset: int, growth: int = 0
    ) -> None:
        """`growth` is how many bytes the log is expected to gain. They may take half of the free space."""
        self._logs = logs
        self._log = log
        with log.lock:
            self.old = log.local.segments.between(first_base_offset, end_offset)
            self._basis = log.directory, log.local.truncations
        self.offsets = range(first_base_offset, end_offset)
        self._new: list[LogSegment] = []
        self._last_markers: dict[int, int] = {}
        """Their offsets in the new segments, by producer."""
        self._has_given_up = False
        self._check_unchanged()
        self._check_space(self.old, 2 * growth)

    def run(
        self,
        batches: Iterable[Batch],
        swapping: AbstractContextManager[object],
        *,
        is_mixed: bool = False,
        has_lost: bool = False,
        on_lacking: Callable[[int], None] | None = None,
    ) -> None:
        """Write the batches to new segments, and swap those for the old ones.

        `swapping` is entered around the swap. `is_mixed`: the batches are of differently compacted copies. `has_lost`:
        they leave out offsets that were given up. With `on_lacking`, they are compared with the intact ones that they
        replace. If they lack records, it is told how many, and may raise to refuse them.

        Raises what `batches` raises, `LogError`, and `OSError` if the new files cannot be written. The log is then as
        before, unless its directory has failed.
        """
        log, tp, cleaner = self._log, self._log.topic_partition, self._logs.cleaner
        with ExitStack() as stack:
            if cleaner is not None:
                cleaner.manager.abort_and_pause(tp)
                stack.callback(cleaner.manager.resume, tp)
            stack.callback(self._discard_unused)
            producers = log.access.reading(lambda: producers_before(log, self.offsets.start, is_compacted=is_mixed))
            self._write(batches, producers)
            lacks_records = on_lacking is not None and self._keep_lacking(on_lacking)
            if lacks_records or has_lost or self._has_given_up:
                self._set_aside()
            if not self._is_stored(producers, is_mixed):
                self._rebuild_later_state(producers)
            if cleaner is not None:
                cleaner.manager.maybe_truncate_position(log.parent_dir, tp, self.offsets.start)
            with swapping:
                self._swap()
            # The segments with recorded damage may have been merged.
            recorded = {each.segment for each in log.losses.damage if each.segment in self.offsets}
            for base in sorted(recorded.union(each.base_offset for each in (*self.old, *self._new))):
                scrub_segment(log, base)

    def _check_unchanged(self) -> None:
        log, segments = self._log, self._log.local.segments
        is_same = all(segments.get(each.base_offset) is each for each in self.old) and segments.get(self.offsets.stop)
        if not (self.old and is_same) or log.offline or (log.directory, log.local.truncations) != self._basis:
            raise LogChangedError(f"{log.topic_partition} has changed during its repair")

    def _check_space(self, copied: Iterable[LogSegment], more: int = 0) -> None:
        space, needed = watched(fs.statvfs, self._log.parent_dir), sum(each.size for each in copied) + more
        needed += int(self._log.env.disks.reserves.space(self._log.parent_dir).reserve * Claim.REWRITE.value)
        if space.f_bavail * space.f_frsize < needed:  # a full disk would take the other partitions offline
            raise OSError(errno.ENOSPC, f"the repair needs {needed} bytes of free space", self._log.parent_dir)

    def _write(self, batches: Iterable[Batch], producers: ProducerStateManager) -> None:
        """Verify the batches, and write them to the new segments.

        A segment of a compacted log is split where another copy has more than fits.
        """
        limit = max(self._log.config.segment_bytes, *(each.size for each in self.old))
        is_first = self.offsets.start == self._log.local.segments.first_base_offset  # a log can start inside a batch
        checked = verified(batches, range(0 if is_first else self.offsets.start, self.offsets.stop))
        first = list(islice(checked, 1))
        target = self._begin(min([self.offsets.start, *map(first_offset_of, first)]))
        for batch in chain(first, checked):
            index, times = target.offset_index, target.time_index
            is_full = target.size + batch.size_in_bytes > limit or index.is_full or times.is_full
            if target.size and (is_full or not target.can_convert(batch.last_offset)):
                target = self._begin(batch.base_offset if batch.magic == 2 else target.read_next_offset())
            write_batch(target, batch, batch.view)
            if isinstance(batch, RecordBatch):
                load_producers(producers, (batch,), target.txn_index)
                self._has_given_up |= is_given_up(batch)
                if batch.is_control:
                    self._last_markers[batch.producer_id] = batch.last_offset
        for segment in self._new:
            segment.become_inactive()
            segment.flush()
            segment.set_modified(self.old[-1].modified_ms)

    def _begin(self, base_offset: int) -> LogSegment:
        log = self._log
        delete_segment_files(log.directory, base_offset, CLEANED_SUFFIX)
        now_ms = log.env.clock.wall_ms()
        self._new.append(new_cleaned_segment(log.directory, base_offset, log.config, now_ms, log.env.bound))
        return self._new[-1]

    def _keep_lacking(self, on_lacking: Callable[[int], None]) -> bool:
        log, segments = self._log, self._log.local.segments
        after = [*self._new, *segments.from_floor(self.offsets.stop)]
        lacking = lacking_offsets(
            self._intact_old(),
            lambda: (found.batch for each in after for found in intact_in(each.records, each.base_offset)),
            (txn for each in (*self.old, *after) for txn in each.aborted_txns(0, MAX_INT64)[0]),
            range(log.log_start_offset, max(self.offsets.stop, log.last_stable_offset)),
            needs_keys=log.config.compact,
        )
        counts, spans = Counter[LogSegment | None](), dict[LogSegment | None, range]()
        for offset in lacking:
            counts[found := segments.floor(offset)] += 1
            span = spans.get(found, range(offset, offset))
            spans[found] = range(min(span.start, offset), max(span.stop, offset + 1))
        self._check_unchanged()
        if counts:
            on_lacking(counts.total())
            kept = [each for each in self.old if each in counts]
            self._check_space(kept)
            for segment in kept:
                salvage_range(segment.records, range(segment.size), spans[segment])
            recount_set_aside(log)
        return bool(counts)

    def _intact_old(self) -> Iterator[Batch]:
        for segment in self.old:
            if (check := inspect_segment(self._log, segment.base_offset)) is not None:
                yield from intact_batches(segment, check)

    def _set_aside(self) -> None:
        self._log.notes.has_set_aside = True
        damaged = {each.segment for each in self._log.losses.damage}
        for segment in (each for each in self.old if each.base_offset in damaged):
            check = inspect_segment(self._log, segment.base_offset)
            self._check_unchanged()
            kept = [] if check is None else [positions for positions, _ in check.intact]
            size = watched(os.stat, segment.path).st_size  # the open log may think it longer or shorter
            for before, after in pairwise([range(0), *kept, range(size, size)]):
                if before.stop < after.start:
                    salvage_range(segment.records, range(before.stop, after.start))

    def _is_stored(self, producers: ProducerStateManager, is_mixed: bool) -> bool:
        """Whether the snapshot behind the segments was taken with their batches. It may know more than they do."""
        entries = stored_producers(self._log, self.offsets.stop)
        if entries is None:
            return False
        stored = {each.producer_id: each for each in entries}
        opened = {each.producer_id: first for each in entries if (first := each.current_txn_first_offset) is not None}
        if any(first < self._last_markers.get(producer, -1) for producer, first in opened.items()):
            return False
        now_ms = self._log.env.clock.wall_ms()
        for entry in () if is_mixed else producers.entries():  # a mix can have a transaction without its marker
            known = stored.pop(entry.producer_id, None)
            if known is None:
                if not self._log.producers.is_expired(entry, now_ms):
                    return False
            elif known.current_txn_first_offset != entry.current_txn_first_offset or (
                (known.producer_epoch, known.last_data_offset) < (entry.producer_epoch, entry.last_data_offset)
            ):
                return False
        return is_mixed or all(each.current_txn_first_offset is None for each in stored.values())

    def _rebuild_later_state(self, producers: ProducerStateManager) -> None:
        """Rebuild the producer state of the segments after the splice.

        The snapshot that `_is_stored` reads is written last, so a crash before that has this done again.
        """
        log = self._log
        logger.info("%s: rebuilding the producer state from offset %d on", log.topic_partition, self.offsets.stop)
        later = log.local.segments.from_floor(self.offsets.stop)
        snapshots = {self.offsets.stop: encode_snapshot(producers.entries())}
        for segment, following in pairwise(later):
            load_producers(producers, batches_past_damage(segment, segment.base_offset, following.base_offset))
            snapshots[following.base_offset] = encode_snapshot(producers.entries())
        with log.access.io("rebuilding the producer state"), log.access.both_locks():
            self._check_unchanged()
            damaged = {each.segment for each in log.losses.damage}
            later = [
                each for each in log.local.segments.from_floor(self.offsets.stop) if each.base_offset not in damaged
            ]
            unseal(log.directory, (each.base_offset for each in later))  # a seal vouches for a transaction index
            log.producers.replace_snapshots(snapshots)
            now_ms = log.env.clock.wall_ms()
            rebuild_producer_state(log.producers, log.local.segments, log.log_start_offset, log.log_end_offset, now_ms)
            log.producers.on_high_watermark_updated(log.high_watermark)
        for segment in later:
            scrub_segment(log, segment.base_offset, has_wrong_aborts=self._aborts_across_marker(segment))

    def _aborts_across_marker(self, later: LogSegment) -> bool:
        """Whether its index was made without a marker, so that an abort also covers the transaction before it."""
        with suppress(CorruptIndexError, FileNotFoundError):  # the check notices these by itself
            aborts = later.aborted_txns(0, MAX_INT64)[0]
            return any(each.first_offset < self._last_markers.get(each.producer_id, -1) for each in aborts)
        return False

    def _swap(self) -> None:
        log = self._log
        with log.access.io(f"repairing {log.topic_partition}"), log.lock:
            self._check_unchanged()
            for segment in reversed(self._new):
                segment.change_suffix(SWAP_SUFFIX)
            fsync_directory(log.directory)
            log.offsets.forget_unstable_position()
            replace_segments(log, self._new, self.old)

    def _discard_unused(self) -> None:
        for segment in self._new:
            if segment.path.endswith(CLEANED_SUFFIX):
                with suppress(OSError):  # a start removes them too
                    segment.delete_files()
