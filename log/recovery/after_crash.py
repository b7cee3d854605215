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
from odradek.log.records.scan.bulk import Scan
from odradek.log.records.scan.python_bulk import HEADERS
from odradek.log.segments.batch_scan import intact_in
from odradek.log.segments.bulk_reads import scan_file
from odradek.log.segments.collection import LogSegments
from odradek.log.segments.segment import MAX_RELATIVE_OFFSET, LogSegment, SegmentOffsetOverflowError
from odradek.log.segments.time_index import TimestampOffset

logger = logging.getLogger("log.management.recovery")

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
        logger.warning("%s: invalid data at position %d, truncating the log there: %s", segment.path, scan.valid, error)
    if scan.new_epochs and epochs is not None:
        epochs.flush()
    return IntactPart(scan.valid, scan.previous + 1, TimestampOffset(scan.max_timestamp, scan.offset_of_max_timestamp))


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
        self.valid = 0
        self.previous = segment.base_offset - 1
        self.max_timestamp = -1
        self.offset_of_max_timestamp = segment.base_offset
        self.new_epochs = False
        self._indexed = 0
        # Batches of this leader epoch below this offset agree with what is known of epochs.
        self._epoch, self._epoch_end = -1, MAX_INT64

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
        if found.leader_epochs.tolist().count(self._epoch) < len(found) or found.first_offsets[-1] >= self._epoch_end:
            for epoch, first in zip(found.leader_epochs[:count], found.first_offsets, strict=False):
                if epoch != self._epoch or first >= self._epoch_end:
                    self._note_epoch(epoch, first)
        timestamps, interval = found.max_timestamps.tolist(), self.segment.config.index_interval_bytes
        start = 0
        while start < count:
            due = bisect_right(found.positions, self._indexed + interval - self.valid, start, count)
            end = min(due + 1, count)
            if (timestamp := max(timestamps[start:end])) > self.max_timestamp:
                self.max_timestamp = timestamp
                self.offset_of_max_timestamp = found.last_offsets[timestamps.index(timestamp, start)]
            if due < count:
                self._index(found.last_offsets[due], self.valid + found.positions[due])
            start = end
        self.previous = found.last_offsets[count - 1]
        self.valid += found.positions[count]

    def _index(self, last_offset: int, position: int) -> None:
        # A follower's appends have one entry for many batches, and the index size may have been lowered since. Then
        # the indexes fill before the segment ends, and reads of the rest scan from their last entries.
        offsets, times = self.segment.offset_index, self.segment.time_index
        if offsets.entries < offsets.max_entries and not times.is_full:
            offsets.append(last_offset, position)
            times.maybe_append(self.max_timestamp, self.offset_of_max_timestamp)
        self._indexed = position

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
