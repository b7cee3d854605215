"""The checks of stored batches before the broker acts on them: compacts, uploads or loads them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from odradek.log.errors import CorruptRecordError
from odradek.log.records.batch import MAX_INT32, NO_TIMESTAMP, Buffer, RecordBatch, header_for
from odradek.log.records.compression.codecs import STORED_DECOMPRESSION_LIMIT
from odradek.log.records.old_formats import LegacyBatch, iter_entries

_Batch = RecordBatch | LegacyBatch
_OF_GAPS = 0
"""The base timestamp of a gap batch. Other empty batches have none."""


def verified(batches: Iterable[_Batch], offsets: range) -> Iterator[_Batch]:
    """The batches, which must be intact and lie within `offsets`, in order. Raises `CorruptRecordError`.

    The checksum covers neither the magic nor the base offset. Only the next batch shows that a base offset is too
    high, so each batch is handed out once the next has passed.
    """
    following, held = offsets.start, None
    for batch in batches:
        batch.ensure_valid()
        if batch.magic > 2:
            raise CorruptRecordError(f"unknown record format: magic {batch.magic}")
        first = batch.base_offset if batch.magic == 2 else batch.last_offset
        if not following <= first <= batch.last_offset < offsets.stop:
            expected = f"{following} to {offsets.stop - 1}"
            raise CorruptRecordError(f"a batch with offsets {first} to {batch.last_offset} is not within {expected}")
        if held is not None:
            yield held
        following, held = batch.last_offset + 1, batch
    if held is not None:
        yield held


def is_complete(data: Buffer, start: int) -> bool:
    """Whether the batches have a record for every offset from `start` on, so that compaction has removed none.

    Raises `CorruptRecordError`.
    """
    for batch in iter_entries(data):
        if _lacks_records(batch, start):
            return False
        start = batch.last_offset + 1
    return True


def gap_batch(first: int, end: int, max_timestamp: int = NO_TIMESTAMP) -> bytes:
    """Return the empty batch that stands in a copy for offsets without committed records, or for the last 2^31."""
    base_offset = max(first, end - 1 - MAX_INT32)
    return header_for(b"", 0, 0, end - 1 - base_offset, _OF_GAPS, max_timestamp, base_offset=base_offset)


def is_gap(batch: RecordBatch) -> bool:
    """Whether `gap_batch` has made it."""
    return not (batch.record_count or batch.has_producer_id) and batch.base_timestamp == _OF_GAPS


def is_given_up(batch: RecordBatch) -> bool:
    """Whether it ends a run of offsets that an operator has given up. The cleaner's empty batches have a producer."""
    return not (batch.record_count or batch.has_producer_id) and batch.base_timestamp != _OF_GAPS


def shows_compaction(batch: _Batch, start: int) -> bool:
    """Whether a cleaner has changed the batch, or removed records between `start` and it. Raises `LogError`."""
    if isinstance(batch, RecordBatch):
        if is_given_up(batch):
            return False
        if batch.delete_horizon_ms is not None or (batch.record_count <= batch.last_offset_delta and not is_gap(batch)):
            return True
    return _lacks_records(batch, start)


def _lacks_records(batch: _Batch, start: int) -> bool:
    if isinstance(batch, RecordBatch):
        return batch.base_offset > start if is_gap(batch) else batch.last_offset + 1 - start > batch.record_count
    return batch.last_offset + 1 - start > sum(1 for _ in batch.iter_records(STORED_DECOMPRESSION_LIMIT))
