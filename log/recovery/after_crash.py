"""Rebuilding what a crash may have left wrong: a segment's end and indexes, and the leader epochs."""

from __future__ import annotations

import logging
from bisect import bisect_right
from collections.abc import Iterator
from contextlib import suppress

from odradek.log.config import MAX_INT64
from odradek.log.deletion.cuts import IntactPart
from odradek.log.errors import CorruptRecordError, InvalidRecordError
from odradek.log.files.read_errors import UnreadableError
from odradek.log.integrity.inspection import stored_epoch
from odradek.log.partition.leader_epoch import EpochEntry, LeaderEpochCache
from odradek.log.partition.producer_replay import decisive_batches, load_producers
from odradek.log.producers.state import ProducerStateManager
from odradek.log.records.batch import RecordBatch
from odradek.log.records.scan.bulk import HEADERS, Scan
from odradek.log.records.scan.stored import Indexer
from odradek.log.segments.batch_scan import intact_in
from odradek.log.segments.bulk_reads import scan_file
from odradek.log.segments.collection import LogSegments
from odradek.log.segments.segment import MAX_RELATIVE_OFFSET, LogSegment, SegmentOffsetOverflowError
from odradek.log.segments.time_index import TimestampOffset

logger = logging.getLogger("log.recovery.after_crash")

_READ_BYTES = 1 << 20


def scan_segment(
    segment: LogSegment, producers: ProducerStateManager | None, epochs: LeaderEpochCache | None, *, is_in_tail: bool
) -> IntactPart:
    """`recover_segment` without the cut."""
    segment.prepare_recovery()
    scan = _Scan(segment, producers, epochs, is_in_tail)
    try:
        scan.run()
    except UnreadableError:
        raise  # it may be read again, so it is no reason for a cut
    except (CorruptRecordError, InvalidRecordError) as error:
        logger.warning("%s: invalid data at position %d: %s", segment.path, scan.valid, error)
    if scan.new_epochs and epochs is not None:
        epochs.flush()
    largest = TimestampOffset(scan.indexer.max_timestamp, scan.indexer.offset_of_max_timestamp)
    return IntactPart(scan.valid, scan.previous + 1, largest)


class _Scan:
    """One pass over a segment. What has been found good so far is in the attributes, also after an error."""

    def __init__(
        self,
        segment: LogSegment,
        producers: ProducerStateManager | None,
        epochs: LeaderEpochCache | None,
        is_in_tail: bool,
    ) -> None:
        self._is_in_tail = is_in_tail
        self.segment = segment
        self.producers = producers
        self.epochs = epochs
        self.previous = segment.base_offset - 1
        self.indexer = Indexer(segment.base_offset, segment.config.index_interval_bytes)
        self.new_epochs = False
        # Batches of this leader epoch below this offset agree with what is known of epochs.
        self._epoch, self._epoch_end = -1, MAX_INT64

    @property
    def valid(self) -> int:
        return self.indexer.size

    def run(self) -> None:
        """Go over all batches. Raises `CorruptRecordError` at the first bad one."""
        records, base_offset = self.segment.records, self.segment.base_offset
        for found in scan_file(records, range(records.size), range(base_offset, MAX_INT64), HEADERS, _READ_BYTES):
            count = bisect_right(found.last_offsets, base_offset + MAX_RELATIVE_OFFSET)
            self._take(found, count)
            if count < len(found):
                last = found.last_offsets[count]
                if self._is_in_tail and not self.valid:  # no split would help
                    raise CorruptRecordError(f"offset {last} does not fit a segment that begins at {base_offset}")
                raise SegmentOffsetOverflowError(base_offset, last)
        if self.producers is not None:
            self.producers.map_end_offset = self.previous + 1

    def _take(self, found: Scan, count: int) -> None:
        """The first `count` batches are intact. Raises `InvalidRecordError` at a marker that does not parse."""
        reached = 0

        def batches() -> Iterator[RecordBatch]:
            nonlocal reached
            data, positions = found.data, found.positions
            for reached in decisive_batches(found, count):
                yield RecordBatch(data, positions[reached])

        if self.producers is not None:
            try:
                load_producers(self.producers, batches(), self.segment.txn_index)
            except InvalidRecordError:
                self._accept(found, reached)
                raise
        self._accept(found, count)

    def _accept(self, found: Scan, count: int) -> None:
        """Note the epochs, timestamps and index entries of the first `count` batches."""
        if not count:
            return
        epochs = found.leader_epochs
        if epochs[0] != self._epoch or epochs[1:] != epochs[:-1] or found.first_offsets[-1] >= self._epoch_end:
            for epoch, first in zip(epochs[:count], found.first_offsets, strict=False):
                if epoch != self._epoch or first >= self._epoch_end:
                    self._note_epoch(epoch, first)
        offsets, times, indexer = self.segment.offset_index, self.segment.time_index, self.indexer
        room = offsets.max_entries - offsets.entries, times.max_entries - 1 - times.entries  # but for the closing entry
        indexer.add(found.positions, found.last_offsets[:count], found.max_timestamps, *room)
        offsets.extend(indexer.offset_entries.take())
        times.extend(indexer.time_entries.take())
        self.previous = found.last_offsets[count - 1]

    def _note_epoch(self, epoch: int, first_offset: int) -> None:
        self._epoch = epoch
        if self.epochs is None or epoch < 0:
            return
        latest = self.epochs.latest_epoch
        if self._is_in_tail or latest is None or epoch > latest:
            self.new_epochs |= self.epochs.confirm(epoch, first_offset)
            self._epoch_end = self.epochs.next_start(first_offset) or MAX_INT64


def restore_epochs(epochs: LeaderEpochCache, segments: LogSegments, start: int, end: int) -> None:
    """Restore a log's oldest epochs from the batches from `start` on. Raises `OSError` and `StorageError`.

    The file may have been lost. It also follows a higher log start offset sooner than the checkpoint of that offset
    does, so a crash can bring back records without their epochs. A follower, or the manifest of a tiered log, would
    then be compared with another history.
    """
    known = epochs.entries
    end = known[0].start_offset if known else end
    found: list[EpochEntry] = []
    with suppress(CorruptRecordError):  # a read will report it
        for epoch, offset in batch_epochs(segments, start, end) if start < end else ():
            if epoch < 0:
                return
            if not found or epoch > found[-1].epoch:
                found.append(EpochEntry(epoch, offset))
        if found:
            epochs.replace([*found, *known], start)


def correct_epochs(epochs: LeaderEpochCache, segments: LogSegments, start: int, flushed: int, end: int) -> bool:
    """If the last flushed batch shows the file to be an older one, take the epochs from all batches, and return True.

    Raises `OSError` and `StorageError`.
    """
    last = stored_epoch(segments, flushed - 1) if flushed > start else None
    if last is None or epochs.epoch_at(last.start_offset) == last.epoch:
        return False
    with suppress(CorruptRecordError):
        for epoch, offset in batch_epochs(segments, start, end):
            if epoch >= 0:
                epochs.confirm(epoch, max(start, offset))
    epochs.flush()
    return True


def batch_epochs(segments: LogSegments, start: int, end: int) -> Iterator[tuple[int, int]]:
    """The epoch and offset of each intact batch in a range. Old message formats have the epoch -1."""
    for segment in segments.between(start, end):
        for _, _, batch in intact_in(segment.records, segment.base_offset):
            if not isinstance(batch, RecordBatch):
                yield -1, batch.last_offset
            elif batch.base_offset >= end:
                return
            elif batch.last_offset >= start:
                yield batch.partition_leader_epoch, batch.base_offset
