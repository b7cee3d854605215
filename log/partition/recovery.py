"""Rebuilding what a crash may have left wrong: a segment's end and indexes, and the leader epochs."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import suppress
from struct import Struct
from typing import TYPE_CHECKING

from odradek.log.config import MAX_INT64
from odradek.log.errors import CorruptRecordError, InvalidRecordError
from odradek.log.files._batch_scan import intact_in
from odradek.log.files._read_errors import UnreadableError, read_at
from odradek.log.files.segment import MAX_RELATIVE_OFFSET, LogSegment, SegmentOffsetOverflowError
from odradek.log.files.segments import LogSegments
from odradek.log.files.time_index import TimestampOffset
from odradek.log.partition._cuts import IntactPart, cut_segment
from odradek.log.partition._inspection import stored_epoch
from odradek.log.partition._producer_replay import load_producers as load_producers
from odradek.log.partition._producer_replay import rebuild_producer_state as rebuild_producer_state
from odradek.log.partition.leader_epoch import EpochEntry, LeaderEpochCache
from odradek.log.producers.producer_state import ProducerStateManager
from odradek.log.records.batch import (
    ATTRIBUTES_OFFSET,
    HEADER,
    HEADER_SIZE,
    LOG_OVERHEAD,
    MIN_COUNTED_SIZE,
    MIN_SIZE_FOR_MAGIC,
    RecordBatch,
)
from odradek.log.records.checksum import crc32c
from odradek.log.records.old_formats import LegacyBatch

if TYPE_CHECKING:
    from collections.abc import Callable

logger = logging.getLogger("log.management.recovery")

_READ_BYTES = 1 << 20
_INT = Struct(">i")


def recover_segment(
    segment: LogSegment,
    producers: ProducerStateManager | None,
    epochs: LeaderEpochCache | None,
    *,
    is_in_tail: bool,
    before_cut: Callable[[LogSegment], None] | None = None,
) -> int:
    """Check every batch, cut the log behind the last good one, and rebuild the three indexes. Returns the bytes cut.

    `producers` must stand at the segment's base offset and ends at its end. A batch is good if it is whole, its
    checksum is right and its offsets follow the one before. (Kafka empties the whole segment if offsets do not
    increase; here what stands before the fault is kept.) Raises `SegmentOffsetOverflowError`, `OSError`.

    `is_in_tail`: all later segments will be recovered too. Only then are `epochs` corrected, which drops later ones.
    `before_cut` is called while the invalid bytes are still in the segment.
    """
    size = segment.size
    intact = _scan_segment(segment, producers, epochs, is_in_tail=is_in_tail)
    cut_segment(segment, intact, is_in_tail=is_in_tail, before_cut=before_cut)
    return size - intact.size


def _scan_segment(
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
        records = self.segment.records
        file = records.open()
        fd = file.fd
        size = records.size
        need = 0
        while size - self.valid > MIN_SIZE_FOR_MAGIC:
            wanted = min(max(_READ_BYTES, need), size - self.valid)
            chunk = memoryview(read_at(fd, wanted, self.valid))
            used, need = self._chunk(chunk)
            if not used and (need == 0 or need > size - self.valid or len(chunk) < wanted):
                break  # What is left is no whole batch.
        if self.producers is not None:
            self.producers.map_end_offset = self.previous + 1

    def _chunk(self, chunk: memoryview) -> tuple[int, int]:
        """(bytes of whole batches, size of the batch that is cut): the inner loop of a start after a crash."""
        start, end, at = self.valid, len(chunk), 0
        base_offset, interval = self.segment.base_offset, self.segment.config.index_interval_bytes
        unpack, counted = HEADER.unpack_from, _INT.unpack_from
        while end - at > MIN_SIZE_FOR_MAGIC:
            length = counted(chunk, at + 8)[0]
            if length < MIN_COUNTED_SIZE:
                raise CorruptRecordError(f"invalid size field {length} in a record batch")
            total = length + LOG_OVERHEAD
            if total > end - at:
                return at, total
            if chunk[at + 16] != 2:
                first, last, timestamp = self._legacy(chunk, at)
            elif total < HEADER_SIZE:
                raise CorruptRecordError(f"a record batch of {total} bytes is smaller than its header")
            else:
                first, _, epoch, _, crc, _, delta, _, timestamp, producer_id, _, _, _ = unpack(chunk, at)
                if crc32c(chunk[at + ATTRIBUTES_OFFSET : at + total]) != crc:
                    raise CorruptRecordError(f"the batch at offset {first} has a wrong checksum")
                last = first + delta
                if first <= self.previous:
                    raise CorruptRecordError(
                        f"offset {first} does not follow offset {self.previous}: offsets in a segment must increase"
                    )
                if last - base_offset <= MAX_RELATIVE_OFFSET:
                    if epoch != self._epoch or first >= self._epoch_end:
                        self._note_epoch(epoch, first)
                    if producer_id >= 0 and self.producers is not None:
                        load_producers(self.producers, (RecordBatch(chunk, at),), self.segment.txn_index)
            if last <= self.previous:
                raise CorruptRecordError(
                    f"offset {last} does not follow offset {self.previous}: offsets in a segment must increase"
                )
            if last - base_offset > MAX_RELATIVE_OFFSET:
                if self._is_in_tail and start + at == 0:  # no split would help
                    raise CorruptRecordError(f"offset {last} does not fit a segment that begins at {base_offset}")
                raise SegmentOffsetOverflowError(base_offset, last)
            if timestamp > self.max_timestamp:
                self.max_timestamp, self.offset_of_max_timestamp = timestamp, last
            if start + at - self._indexed > interval:
                self._index(last, start + at)
            at += total
            self.previous = last
            self.valid = start + at
        return at, 0

    def _legacy(self, chunk: memoryview, at: int) -> tuple[int, int, int]:
        magic = chunk[at + 16]
        if magic > 1:
            raise CorruptRecordError(f"unknown record format: magic {magic}")
        entry = LegacyBatch(chunk, at)
        entry.ensure_valid()
        return entry.last_offset, entry.last_offset, entry.max_timestamp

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


def _restore_epochs(epochs: LeaderEpochCache, segments: LogSegments, start: int, end: int) -> None:
    """Restore a log's oldest epochs from the batches from `start` on. Raises `OSError` and `StorageError`.

    The file may have been lost. It also follows a higher log start offset sooner than the checkpoint of that offset
    does, so a crash can bring back records without their epochs. A follower, or the manifest of a tiered log, would
    then be compared with another history.
    """
    known = epochs.entries
    end = known[0].start_offset if known else end
    found: list[EpochEntry] = []
    with suppress(CorruptRecordError):  # a read will report it
        for epoch, offset in _batch_epochs(segments, start, end) if start < end else ():
            if epoch < 0:
                return
            if not found or epoch > found[-1].epoch:
                found.append(EpochEntry(epoch, offset))
        if found:
            epochs.replace([*found, *known], start)


def _correct_epochs(epochs: LeaderEpochCache, segments: LogSegments, start: int, flushed: int, end: int) -> bool:
    """If the last flushed batch shows the file to be an older one, take the epochs from all batches, and return True.

    Raises `OSError` and `StorageError`.
    """
    last = stored_epoch(segments, flushed - 1) if flushed > start else None
    if last is None or epochs.epoch_at(last.start_offset) == last.epoch:
        return False
    with suppress(CorruptRecordError):
        for epoch, offset in _batch_epochs(segments, start, end):
            if epoch >= 0:
                epochs.confirm(epoch, max(start, offset))
    epochs.flush()
    return True


def _batch_epochs(segments: LogSegments, start: int, end: int) -> Iterator[tuple[int, int]]:
    """The epoch and offset of each intact batch in a range. Old message formats have the epoch -1."""
    for segment in segments.between(start, end):
        for _, _, batch in intact_in(segment.records, segment.base_offset):
            if not isinstance(batch, RecordBatch):
                yield -1, batch.last_offset
            elif batch.base_offset >= end:
                return
            elif batch.last_offset >= start:
                yield batch.partition_leader_epoch, batch.base_offset
