"""Shortens the records of a fetch response, so that even a short stream has a middle."""

from __future__ import annotations

from odradek.log.records.batch import CODEC_MASK, HEADER_SIZE, RecordBatch, peek, write_header
from odradek.log.records.record import iter_keys, record_bytes
from odradek.log.records.varint import decode_varint

_MAGIC = 2


def first_half(records: bytes, fetch_offset: int) -> bytes:
    """About half of the offsets from `fetch_offset` on, and at least one. Old formats stay whole. Raises LogError."""
    batches, position = [], 0
    while (head := peek(records, position)) is not None and position + head[1] <= len(records):
        if head[2] != _MAGIC:
            return records
        batches.append(RecordBatch(records, position))
        position += head[1]
    if not batches:
        return records
    first = max(fetch_offset, batches[0].base_offset)
    end = first + max(1, (batches[-1].next_offset - first) // 2)
    return b"".join(_below(each, end) for each in batches if each.base_offset < end)


def _below(batch: RecordBatch, end: int) -> bytes:
    """The batch without its offsets from `end` on. The consumer's next fetch gets it whole, and skips the others."""
    if batch.next_offset <= end or not (count := sum(offset < end for offset, _, _ in iter_keys(batch))):
        return bytes(batch.view)
    plain, size = record_bytes(batch), 0
    for _ in range(count):
        size = sum(decode_varint(plain, size))
    made = bytearray(HEADER_SIZE) + plain[:size]
    write_header(
        made,
        0,
        base_offset=batch.base_offset,
        size=len(made),
        partition_leader_epoch=batch.partition_leader_epoch,
        attributes=batch.attributes & ~CODEC_MASK,
        last_offset_delta=end - 1 - batch.base_offset,
        base_timestamp=batch.base_timestamp,
        max_timestamp=batch.max_timestamp,
        producer_id=batch.producer_id,
        producer_epoch=batch.producer_epoch,
        base_sequence=batch.base_sequence,
        record_count=count,
    )
    return bytes(made)
