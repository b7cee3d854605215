"""Turns a source's batches into those of a copy: committed records at their own offsets, without producers."""

from __future__ import annotations

from collections.abc import Iterable

from odradek.copying.copier.sides import BatchMark, Committed
from odradek.log.errors import CorruptRecordError
from odradek.log.records.batch import (
    LOG_APPEND_TIME,
    NO_LEADER_EPOCH,
    NO_TIMESTAMP,
    TRANSACTIONAL_MASK,
    Buffer,
    RecordBatch,
    header_for,
)
from odradek.log.records.compression.codecs import STORED_DECOMPRESSION_LIMIT
from odradek.log.records.old_formats import LegacyBatch
from odradek.log.records.record import BatchBuilder, iter_records
from odradek.log.records.stored_checks import gap_batch
from odradek.log.records.visibility import with_visibility
from odradek.log.topic_partition import TopicPartition


def committed(
    partition: TopicPartition, records: Buffer, aborted: Iterable[tuple[int, int]], wanted: range
) -> tuple[Committed, int]:
    """The committed records at the wanted offsets, and the leader epoch of the batch before the next position.

    Only a batch of an old format, or one that begins below the range, is expanded. Raises `LogError`.
    """
    data, position, stop = bytearray(), wanted.start, wanted.stop
    base_offset, end, last_at, is_cleaned, epoch = -1, -1, -1, False, NO_LEADER_EPOCH
    for stored, is_visible in with_visibility(records, aborted):
        stored.ensure_valid()
        first, following = stored.base_offset, stored.last_offset + 1
        if first < position and position > wanted.start:  # the checksum does not cover the base offset
            raise CorruptRecordError(f"the batch at offset {first} follows offset {position - 1}")
        if following <= position:
            continue
        is_cleaned = is_cleaned or first > position
        if first >= stop:
            position, epoch = stop, NO_LEADER_EPOCH
            break
        if isinstance(stored, RecordBatch):
            epoch = stored.partition_leader_epoch
        if is_visible:
            batch = stored if isinstance(stored, RecordBatch) and first >= position else _rebuilt(stored, position)
            if batch is None or not batch.record_count:
                is_cleaned = is_cleaned or batch is None or batch.has_producer_id
            else:
                is_cleaned = is_cleaned or batch.record_count <= batch.last_offset_delta
                if end < 0:
                    base_offset = batch.base_offset
                elif batch.base_offset > end:
                    data += gap_batch(end, batch.base_offset)
                last_at, end = len(data), following
                data += _plain_header(batch)
                data += batch.payload
        position = following
        if position >= stop:
            break
    last = mark_of(RecordBatch(data, last_at)) if data else None
    return Committed(partition, position, data, base_offset, last, is_cleaned), epoch


def mark_of(batch: RecordBatch) -> BatchMark:
    return BatchMark(batch.base_offset, batch.next_offset, batch.record_count, batch.max_timestamp, batch.crc)


def _plain_header(batch: RecordBatch) -> bytes:
    return header_for(
        batch.payload,
        batch.record_count,
        batch.attributes & ~TRANSACTIONAL_MASK,
        batch.last_offset_delta,
        batch.base_timestamp,
        batch.max_timestamp,
        base_offset=batch.base_offset,
    )


def _rebuilt(batch: RecordBatch | LegacyBatch, start: int) -> RecordBatch | None:
    """The batch in magic 2, without its records below `start`. None if that leaves none."""
    builder = BatchBuilder(
        base_offset=max(start, batch.base_offset),
        codec=batch.codec,
        log_append_time=batch.max_timestamp if batch.timestamp_type == LOG_APPEND_TIME else None,
    )
    for record in iter_records(batch, STORED_DECOMPRESSION_LIMIT):
        if record.offset >= start:
            builder.append(max(record.timestamp, NO_TIMESTAMP), record.key, record.value, record.headers, record.offset)
    return RecordBatch(builder.build(batch.last_offset)) if builder.count else None
