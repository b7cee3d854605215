"""Finds a record by its timestamp within a batch."""

from __future__ import annotations

from odradek.log.offset_metadata import TimestampAndOffset
from odradek.log.records.batch import RecordBatch
from odradek.log.records.old_formats import LegacyBatch
from odradek.log.records.record import iter_records


def first_record(batch: RecordBatch | LegacyBatch, timestamp: int, starting_offset: int) -> TimestampAndOffset | None:
    """The first record with a timestamp >= `timestamp` and an offset >= `starting_offset`."""
    for record in iter_records(batch):
        if record.timestamp >= timestamp and record.offset >= starting_offset:
            epoch = batch.partition_leader_epoch
            return TimestampAndOffset(record.timestamp, record.offset, epoch if epoch >= 0 else None)
    return None
