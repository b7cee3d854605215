"""Compares a log with its leader's by their records, because a restore of ZooKeeper reuses epochs and offsets."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import closing
from typing import Final

from odradek.broker.replication.repair.peers import Batches
from odradek.log.partition.local.fetch_data import FetchIsolation
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.records.batch import RecordBatch
from odradek.log.records.old_formats import LegacyBatch, iter_entries
from odradek.log.records.record import Record, iter_records
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.timer.pacing import paced

NOT_THERE: Final = ErrorCode.OFFSET_OUT_OF_RANGE, ErrorCode.OFFSET_MOVED_TO_TIERED_STORAGE
"""A fetch fails with one of these if the broker's disk lacks the offset."""
MAX_KEYS: Final = 500_000
"""A log with more keys whose records the leader has compacted away does not count as a copy."""
_READ_BYTES: Final = 1 << 20

ReadLeader = Callable[[range], Batches]


def is_copy(log: PartitionLog, read: ReadLeader, leader_end: int) -> bool:
    """Whether the leader has the log's last batch, or has deleted, uploaded or compacted it.

    The log must not end after the leader's. Raises `NO_ANSWER`, and what the log raises.
    """
    end, theirs = log.log_end_offset, None
    try:
        with closing(read(range(end - 1, end))) as batches:
            theirs, own = next(batches), next(own_batches(log, end - 1), None)
        is_same = own is not None and bytes(own.view) == bytes(theirs.view)
        return is_same or (log.config.compact and _is_superseded(log, read, leader_end))
    except ApiError as error:
        if error.code not in NOT_THERE:
            raise
        return theirs is None


def _is_superseded(log: PartitionLog, read: ReadLeader, leader_end: int) -> bool:
    """Whether compaction explains the difference: the leader has a later record for each value that it lacks."""
    start, end = log.local_log_start_offset, log.log_end_offset
    last: Record | None = None
    with closing(read(range(start, end))) as batches:
        for record in _records(batches):
            last = record if record.offset < end else last
    own = _records(own_batches(log, start if last is None else last.offset))
    if last is not None and next((each for each in own if each.offset >= last.offset), None) != last:
        return False
    keys: set[bytes | None] = set()
    for record in own:
        (keys.discard if record.value is None else keys.add)(record.key)
        if len(keys) > MAX_KEYS:
            return False
    with closing(read(range(end, leader_end))) as batches:
        later = _records(batches)
        while keys and (found := next(later, None)) is not None:
            keys.discard(found.key)
    return not keys


def _records(batches: Iterable[RecordBatch | LegacyBatch]) -> Iterator[Record]:
    return paced(record for batch in batches if not batch.is_control for record in iter_records(batch))


def own_batches(log: PartitionLog, offset: int) -> Iterator[RecordBatch | LegacyBatch]:
    """Yields each batch from `offset` on, committed or not."""
    while True:
        records, start = log.read(offset, _READ_BYTES, FetchIsolation.LOG_END, True).records, offset
        try:
            data = records.read()
        finally:
            records.release()
        for batch in iter_entries(data, strict_magic=True):
            yield batch
            offset = batch.last_offset + 1
        if offset <= start:
            return
