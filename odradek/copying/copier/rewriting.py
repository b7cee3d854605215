"""Turns a source's batches into those of a copy: committed records at their own offsets, without producers."""

from __future__ import annotations

import struct
from collections.abc import Iterable
from itertools import pairwise

from odradek.copying.copier.sides import BatchMark, Committed
from odradek.log.errors import CorruptRecordError
from odradek.log.records.batch import (
    ATTRIBUTES_OFFSET,
    CONTROL_MASK,
    HEADER_SIZE,
    LOG_APPEND_TIME,
    LOG_OVERHEAD,
    NO_LEADER_EPOCH,
    NO_TIMESTAMP,
    TRANSACTIONAL_MASK,
    Buffer,
    RecordBatch,
    header_for,
)
from odradek.log.records.checksum import crc32c
from odradek.log.records.compression.codecs import STORED_DECOMPRESSION_LIMIT
from odradek.log.records.old_formats import LegacyBatch, iter_entries
from odradek.log.records.record import BatchBuilder, iter_records
from odradek.log.records.stored_checks import gap_batch
from odradek.log.records.visibility import is_hidden
from odradek.log.topic_partition import TopicPartition

_DECIDING = struct.Struct(">qi4xbIhi30xi")
"""A header without its leader epoch, timestamps and producer."""
_EPOCH_TO_CRC = struct.Struct(">ibI")
_PRODUCER_AT, _PRODUCER_END = 43, 57
"""Where a header has the producer's id, epoch and sequence."""
_NO_PRODUCER = b"\xff" * (_PRODUCER_END - _PRODUCER_AT)


def committed(
    partition: TopicPartition, records: Buffer, aborted: Iterable[tuple[int, int]], wanted: range
) -> tuple[Committed, int]:
    """The committed records at the wanted offsets, and the leader epoch of the batch before the next position.

    Only a batch of an old format, or one that reaches beyond the range, is expanded. Raises `LogError`.
    """
    data, position, stop = bytearray(), wanted.start, wanted.stop
    base_offset, end, last_at, is_cleaned, epoch = -1, -1, -1, False, NO_LEADER_EPOCH
    view, at, waiting, open_ids = memoryview(records), 0, sorted(aborted), set[int]()
    while position < stop and (stored := next(iter_entries(view, at), None)):
        stored.ensure_valid()
        at += stored.size_in_bytes
        is_visible = not is_hidden(
            waiting, open_ids, stored.last_offset, stored.producer_id, stored.is_control, stored.is_transactional
        )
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
            is_whole = position <= first and following <= stop
            batch = stored if isinstance(stored, RecordBatch) and is_whole else _rebuilt(stored, range(position, stop))
            if batch is None or not batch.record_count:
                is_cleaned = is_cleaned or batch is None or batch.has_producer_id
            else:
                is_cleaned = is_cleaned or batch.record_count <= batch.last_offset_delta
                if end < 0:
                    base_offset = batch.base_offset
                elif batch.base_offset > end:
                    data += gap_batch(end, batch.base_offset)
                last_at, end = len(data), batch.next_offset
                data += _plain_header(batch)
                data += batch.payload
        position = min(following, stop)
        if end == position:
            aborts_from = 0 if open_ids else waiting[0][0] if waiting else stop
            if bounds := _ordinary_batches(view, at, range(position, stop), aborts_from):
                final = RecordBatch(view, bounds[-2])
                last_at, at, epoch = len(data) + final.position - at, bounds[-1], final.partition_leader_epoch
                position = end = final.next_offset
                _append_plain(data, view, bounds)
    last = mark_of(RecordBatch(data, last_at)) if data else None
    return Committed(partition, position, data, base_offset, last, is_cleaned), epoch


def mark_of(batch: RecordBatch) -> BatchMark:
    return BatchMark(batch.base_offset, batch.next_offset, batch.record_count, batch.max_timestamp, batch.crc)


def _ordinary_batches(view: memoryview, at: int, wanted: range, aborts_from: int) -> list[int]:
    """Return the bounds of the batches from `at` on that need no decision, or nothing if the first needs one.

    They are intact, of magic 2, and have a committed record for each offset from the start of `wanted` on. Most batches
    are, and small ones are too many to make an object of each. No transaction is aborted below `aborts_from`.
    """
    bounds, size, position, stop = [at], len(view), wanted.start, wanted.stop
    while size - at >= HEADER_SIZE:
        base, length, magic, crc, attributes, delta, count = _DECIDING.unpack_from(view, at)
        after = at + LOG_OVERHEAD + length
        if magic != 2 or base != position or not 0 < count == delta + 1 <= stop - base:
            break
        if attributes & CONTROL_MASK or (attributes & TRANSACTIONAL_MASK and base + count > aborts_from):
            break
        if not at + HEADER_SIZE <= after <= size or crc32c(view[at + ATTRIBUTES_OFFSET : after]) != crc:
            break
        bounds.append(at := after)
        position += count
    return bounds if len(bounds) > 1 else []


def _append_plain(data: bytearray, view: memoryview, bounds: list[int]) -> None:
    """Append the batches between these bounds, each changed as by `_plain_header`."""
    shift = len(data) - bounds[0]
    data += view[bounds[0] : bounds[-1]]
    with memoryview(data) as copy:
        for at, after in pairwise([each + shift for each in bounds]):
            copy[at + ATTRIBUTES_OFFSET + 1] &= ~TRANSACTIONAL_MASK
            copy[at + _PRODUCER_AT : at + _PRODUCER_END] = _NO_PRODUCER
            checksum = crc32c(copy[at + ATTRIBUTES_OFFSET : after])
            _EPOCH_TO_CRC.pack_into(copy, at + LOG_OVERHEAD, NO_LEADER_EPOCH, 2, checksum)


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


def _rebuilt(batch: RecordBatch | LegacyBatch, wanted: range) -> RecordBatch | None:
    """The batch in magic 2, with only its records at the wanted offsets. None if that leaves none."""
    builder = BatchBuilder(
        base_offset=max(wanted.start, batch.base_offset),
        codec=batch.codec,
        log_append_time=batch.max_timestamp if batch.timestamp_type == LOG_APPEND_TIME else None,
    )
    for record in iter_records(batch, STORED_DECOMPRESSION_LIMIT):
        if record.offset in wanted:
            builder.append(max(record.timestamp, NO_TIMESTAMP), record.key, record.value, record.headers, record.offset)
    return RecordBatch(builder.build(min(batch.last_offset, wanted.stop - 1))) if builder.count else None
