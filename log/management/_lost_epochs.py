"""Restores the leader epochs of a tiered log's oldest local records.

The epoch file follows a higher log start offset sooner than the checkpoint of that offset does, so a crash can bring
back records without their epochs. The manifest would then seem to hold another history.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

from odradek.log.errors import CorruptRecordError
from odradek.log.files.file_records import parse_batch
from odradek.log.files.segments import LogSegments
from odradek.log.leader_epoch import EpochEntry, LeaderEpochCache
from odradek.log.records.batch import RecordBatch


def restore_epochs(epochs: LeaderEpochCache, segments: LogSegments, start: int, end: int) -> None:
    """Read the batches from `start` on that precede the earliest entry. Raises `OSError` and `StorageError`."""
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


def _batch_epochs(segments: LogSegments, start: int, end: int) -> Iterator[tuple[int, int]]:
    """The epoch and offset of each batch in a range. Old message formats have the epoch -1."""
    for segment in segments.between(start, end):
        for _, data in segment.records.batches():
            batch = parse_batch(data)
            if not isinstance(batch, RecordBatch):
                yield -1, batch.last_offset
            elif batch.base_offset >= end:
                return
            elif batch.last_offset >= start:
                yield batch.partition_leader_epoch, batch.base_offset
