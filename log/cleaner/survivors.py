"""Which batches and records survive a cleaning pass, and how a batch is written again."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import compress
from typing import NamedTuple

from odradek.log.cleaner.offset_map import OffsetMap
from odradek.log.cleaner.transactions import CleanedTransactions
from odradek.log.config import MAX_INT64
from odradek.log.errors import CorruptRecordError
from odradek.log.records.batch import HEADER_SIZE, LOG_APPEND_TIME, NO_TIMESTAMP, RecordBatch, write_header
from odradek.log.records.compression.codecs import STORED_DECOMPRESSION_LIMIT, Codec
from odradek.log.records.old_formats import LegacyBatch, encode_message, encode_wrapper
from odradek.log.records.record import BatchBuilder, batch_attributes, record_bytes
from odradek.log.records.scan.bulk import IN_TRANSACTION, NO_VALUE, Scan
from odradek.log.records.scan.stored import copy_records
from odradek.log.records.stored_checks import is_gap


class LastRecord(NamedTuple):
    """The newest batch of an active producer: its last offset, or None when only a marker is known."""

    last_data_offset: int | None
    producer_epoch: int


@dataclass(slots=True)
class CleanerStats:
    """What a cleaning has read and written. `map_full`: the rest of the dirty part is for another cleaning."""

    bytes_read: int = 0
    bytes_written: int = 0
    map_bytes_read: int = 0
    messages_read: int = 0
    messages_written: int = 0
    map_messages_read: int = 0
    invalid_messages: int = 0
    started_ms: int = 0
    ended_ms: int = 0
    buffer_utilization: float = 0.0
    map_full: bool = False
    held_back: int = 0
    """Tombstones and markers that have to wait for another replica."""
    has_skipped: bool = False
    """Whether a tombstone that no cleaning has seen lies below the first dirty offset, which is therefore wrong."""
    removed_below: int = 0
    """The offset after the last tombstone or marker that has expired."""

    @property
    def elapsed_seconds(self) -> float:
        return (self.ended_ms - self.started_ms) / 1000


@dataclass(slots=True)
class RetentionRules:
    """The rules of one pass over one segment. Times in milliseconds.

    `keep_legacy_tombstones` decides about tombstones of old formats, which have no delete horizon. Tombstones and
    markers from `removable_below` on stay, even if they have expired. Earlier passes have `cleaned` those offsets.
    """

    offsets: OffsetMap
    transactions: CleanedTransactions
    last_records: Mapping[int, LastRecord]
    now_ms: int
    delete_retention_ms: int
    keep_legacy_tombstones: bool
    stats: CleanerStats
    removable_below: int = MAX_INT64
    cleaned: range = range(0)

    def clean_all(self, found: Scan) -> Iterator[tuple[int, bytes | memoryview]]:
        """The index and the remains of each batch that leaves any. A batch that is written again is `bytes`."""
        flags, stats = self.offsets.are_newest(found.keys, found.offsets), self.stats
        starts, positions = found.starts, found.positions
        for index, attributes in enumerate(found.attributes):
            start, end = starts[index], starts[index + 1]
            count, kept = end - start, flags.count(1, start, end)
            if not attributes & IN_TRANSACTION and found.kinds.count(0, start, end) == count > 0:
                # Without transactions, tombstones and null keys, only the map decides.
                last = self.last_records.get(found.producer_ids[index])
                if kept == count or not (kept or (last and last.last_data_offset == found.last_offsets[index])):
                    stats.messages_read += count
                    stats.messages_written += kept
                    if kept:
                        yield index, found.data[positions[index] : positions[index + 1]]
                    continue
            batch = found.batch(index)
            if isinstance(batch, LegacyBatch):
                remains = self._clean_legacy(batch)
            else:
                remains = self._clean_batch(batch, found, start, flags[start:end])
            if remains is not None:
                yield index, remains

    def _clean_batch(self, batch: RecordBatch, found: Scan, start: int, flags: bytearray) -> bytes | memoryview | None:
        """Return what is left of a batch, or None.

        `flags` is 0 for the superseded ones of its records, which begin at index `start` of the scan.
        """
        if is_gap(batch):  # only the last one leads readers on
            return batch.view if batch.last_offset >= self.offsets.latest_offset else None
        outlived = False
        if batch.is_control:
            outlived = self.transactions.on_control_batch(batch)
            horizon = batch.delete_horizon_ms
            discard = outlived and not self._is_held(batch) and horizon is not None and horizon <= self.now_ms
            if discard and batch.record_count:
                self.stats.removed_below = batch.last_offset + 1
        else:
            discard = self.transactions.on_data_batch(batch)
        if batch.has_producer_id:
            keep_empty = self._is_last_of_producer(batch)
        else:  # it stands for offsets that were given up, and may be the log's last batch
            keep_empty = not batch.record_count and batch.last_offset >= self.removable_below
        if discard:
            self.stats.messages_read += max(0, batch.record_count)
            return empty_batch(batch) if keep_empty else None
        tombstones = False
        if batch.is_control:
            flags = bytearray([1]) * len(flags)
        for index in compress(range(len(flags)), found.kinds[start : start + len(flags)]):
            has_value = not found.kinds[start + index] & NO_VALUE
            if flags[index] and not batch.is_control:
                flags[index] = self._keep(batch, found.offsets[start + index], found.keys[start + index], has_value)
            tombstones = tombstones or bool(flags[index] and not has_value)
        kept = flags.count(1)
        self.stats.messages_read += len(flags)
        self.stats.messages_written += kept
        if not kept:
            return empty_batch(batch) if keep_empty else None
        horizon = batch.delete_horizon_ms
        if horizon is None and tombstones and batch.last_offset in self.cleaned:
            self.stats.has_skipped = True  # the values that it deletes may still be there
            return batch.view
        if horizon is None and (tombstones or outlived):
            horizon = min(self.now_ms + self.delete_retention_ms, MAX_INT64)
        elif kept == len(flags):
            return batch.view
        return _copy_batch(batch, flags, horizon)

    def _is_last_of_producer(self, batch: RecordBatch) -> bool:
        last = self.last_records.get(batch.producer_id)
        if last is None:
            return False
        if last.last_data_offset is not None:
            return batch.last_offset == last.last_data_offset
        return batch.is_control and batch.producer_epoch == last.producer_epoch

    def _keep(self, batch: RecordBatch | LegacyBatch, offset: int, key: bytes | None, has_value: bool) -> bool:
        offsets = self.offsets
        if offset > offsets.latest_offset:
            return True
        if key is None:
            self.stats.invalid_messages += 1
            return False
        if offset < offsets.get(key):
            return False
        if has_value:
            return True
        if self._is_held(batch):
            return True
        if batch.magic < 2:
            is_kept = self.keep_legacy_tombstones
        else:
            is_kept = (horizon := batch.delete_horizon_ms) is None or self.now_ms < horizon
        if not is_kept:
            self.stats.removed_below = offset + 1
        return is_kept

    def _is_held(self, batch: RecordBatch | LegacyBatch) -> bool:
        is_held = batch.last_offset >= self.removable_below
        self.stats.held_back += is_held
        return is_held

    def _clean_legacy(self, batch: LegacyBatch) -> bytes | memoryview | None:
        found = list(batch.iter_records(STORED_DECOMPRESSION_LIMIT))
        kept = [r for r in found if self._keep(batch, r.offset, r.key, r.value is not None)]
        self.stats.messages_read += len(found)
        self.stats.messages_written += len(kept)
        if not kept:
            return None
        if len(kept) == len(found):
            return batch.view
        kind = max(0, batch.timestamp_type)
        if not batch.is_compressed:
            record = kept[0]
            return encode_message(
                batch.magic, record.offset, record.timestamp, record.key, record.value, timestamp_type=kind
            )
        return encode_wrapper(batch.magic, kept, batch.codec, timestamp_type=kind)


def _builder_like(batch: RecordBatch, delete_horizon_ms: int | None) -> BatchBuilder:
    return BatchBuilder(
        base_offset=batch.base_offset,
        codec=batch.codec,
        producer_id=batch.producer_id,
        producer_epoch=batch.producer_epoch,
        base_sequence=batch.base_sequence,
        transactional=batch.is_transactional,
        control=batch.is_control,
        partition_leader_epoch=batch.partition_leader_epoch,
        log_append_time=batch.max_timestamp if batch.timestamp_type == LOG_APPEND_TIME else None,
        delete_horizon_ms=delete_horizon_ms,
    )


def _copy_batch(batch: RecordBatch, flags: bytearray, delete_horizon_ms: int | None) -> bytes:
    """`rebuild_batch` with the records whose flag is 1, which are copied as bytes."""
    has_deltas = batch.timestamp_type != LOG_APPEND_TIME
    base = batch.base_timestamp if has_deltas else batch.max_timestamp
    records = record_bytes(batch, STORED_DECOMPRESSION_LIMIT)
    if (copied := copy_records(records, flags, base, has_deltas, delete_horizon_ms)) is None:
        raise CorruptRecordError(
            f"the batch at offset {batch.base_offset} cannot be rewritten: a record has an invalid offset or timestamp"
        )
    builder = _builder_like(batch, delete_horizon_ms)
    builder.append_encoded(copied[0], flags.count(1), *copied[1:])
    return bytes(builder.build(last_offset=batch.last_offset))


def empty_batch(batch: RecordBatch) -> bytes:
    """The header alone: it keeps a producer's last sequence number and epoch alive."""
    out = bytearray(HEADER_SIZE)
    write_header(
        out,
        0,
        base_offset=batch.base_offset,
        size=HEADER_SIZE,
        partition_leader_epoch=batch.partition_leader_epoch,
        attributes=batch_attributes(
            Codec.NONE, batch.timestamp_type, transactional=batch.is_transactional, control=batch.is_control
        ),
        last_offset_delta=batch.last_offset_delta,
        base_timestamp=NO_TIMESTAMP,
        max_timestamp=batch.max_timestamp,
        producer_id=batch.producer_id,
        producer_epoch=batch.producer_epoch,
        base_sequence=batch.base_sequence,
        record_count=0,
    )
    return bytes(out)
