"""Appending to a partition log as a follower, which stores batches as its leader sent them.

The order is the leader's, because a failed check must leave what Kafka leaves: leader epoch, roll, producer state,
write, and then what follows from the new log end offset.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import Final

from odradek.log.errors import (
    NoDescriptorError,
    OffsetsOutOfOrderError,
    UnexpectedAppendOffsetError,
)
from odradek.log.partition.leader_appends import LogAppendInfo
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.producers.entry import BatchMetadata, CompletedTxn, ProducerAppendInfo, ProducerStateEntry
from odradek.log.records.append_types import AppendOrigin
from odradek.log.records.batch import CONTROL_MASK, MAX_INT32, TRANSACTIONAL_MASK, Buffer, RecordBatch
from odradek.log.records.validation.appends import Produced, scan_replicated
from odradek.log.segments.segment import MAX_RELATIVE_OFFSET
from odradek.log.segments.window import CLOSED

logger = logging.getLogger("log.partition.follower_appends")

_OF_TRANSACTIONS: Final = TRANSACTIONAL_MASK | CONTROL_MASK
_new: Final = tuple.__new__

_Continued = dict[int, tuple[ProducerStateEntry, list[BatchMetadata]]]


def append_unflushed(log: PartitionLog, records: Buffer) -> LogAppendInfo:
    """Write the complete batches among `records`. The caller flushes, after it has released its own lock.

    Raises `UnexpectedAppendOffsetError` if they start below the log end, `CorruptRecordError`,
    `OffsetsOutOfOrderError`, `StorageError`.
    """
    view = memoryview(records)
    size, first, last, max_timestamp, offset_of_max, increase, epochs, produced = scan_replicated(view)
    if not size:
        return LogAppendInfo(log_start_offset=log.log_start_offset)
    last_epoch = epochs[-1][0]
    local = log.local
    with log.lock:
        if log.offline:
            raise log.offline_error()
        if log.metadata_dirty:
            log.maybe_flush_metadata_file()
        if not increase:
            raise OffsetsOutOfOrderError(
                f"{log.topic_partition}: offsets of the batches do not increase from {first} to {last}"
            )
        if first < local.end.message_offset:
            raise UnexpectedAppendOffsetError(
                f"{log.topic_partition}: batches from offset {first} cannot follow the log end offset "
                f"{log.log_end_offset}",
                first,
                last,
            )
        for epoch, offset in epochs:
            if epoch is None:
                _forget_epochs(log)
            elif epoch >= 0:
                log.leader_epoch_cache.assign(epoch, offset)
        info = LogAppendInfo(
            first, last, max_timestamp, offset_of_max, -1, log.log_start_offset,
            -1 if last_epoch is None else last_epoch, size,
        )  # fmt: skip
        try:
            write_numbered(log, info, view if size == len(view) else view[:size], produced, epochs[0][0] is None)
        except NoDescriptorError:
            log.leader_epoch_cache.truncate_from_end(log.log_end_offset)
            raise
    return info


def _forget_epochs(log: PartitionLog) -> None:
    """Clear the leader epoch cache, because data of an old format has no leader epochs."""
    if not log.leader_epoch_cache.is_empty:
        logger.warning(
            "%s: clearing the leader epoch cache because a batch uses an old message format", log.topic_partition
        )
        log.leader_epoch_cache.clear()
        log.active_segment.window = CLOSED


def write_numbered(
    log: PartitionLog, info: LogAppendInfo, data: memoryview, produced: Sequence[Produced] = (), is_old: bool = False
) -> None:
    """Write checked batches that have their offsets and leader epochs, under the log's lock. Raises `LogError`."""
    local, size, last = log.local, info.valid_bytes, info.last_offset
    if size > local.config.segment_bytes:  # written under a higher limit: they get a segment of their own
        size = local.config.segment_bytes
    try:
        if local.segments.active.should_roll(info.max_timestamp, last, size, log.env.clock.wall_ms()):
            log.roll(_base_for_roll(log, info, is_old))
        continued: _Continued = {}
        updates, completed = _check_producers(log, data, produced, continued) if produced else (None, ())
        try:
            local.append(info.first_offset, last, info.max_timestamp, info.offset_of_max_timestamp, data)
        except OSError as error:
            raise log.access_error(f"appending to {log.topic_partition}", error) from error
        for entry, batches in continued.values():
            entry.add_written(batches)
        log.after_append(last, updates or None, completed)
    except OSError as error:
        raise log.storage_error(f"appending to {log.topic_partition}", error) from error


def _base_for_roll(log: PartitionLog, info: LogAppendInfo, is_old: bool) -> int:
    """The new segment's base: the first offset, which a follower does not know of a wrapper in an old format.

    Where the leader has compacted offsets away it is the log end offset, if the indexes can reach that far: recovery
    takes offsets that are missing between unflushed segments for lost.
    """
    if log.active_segment.size and info.last_offset - log.log_end_offset <= MAX_RELATIVE_OFFSET:
        return log.log_end_offset
    return max(0, info.last_offset - MAX_RELATIVE_OFFSET) if is_old else info.first_offset


def _check_producers(
    log: PartitionLog, data: memoryview, produced: Sequence[Produced], continued: _Continued
) -> tuple[dict[int, ProducerAppendInfo], list[CompletedTxn]]:
    """Collect what the batches change, without changing it.

    A follower checks no sequences, so a data batch that keeps its producer's epoch and transaction only has to be
    remembered, in `continued`. From any other batch on, the producer's batches go through `ProducerAppendInfo`.
    """
    producers = log.producers
    updates: dict[int, ProducerAppendInfo] = {}
    completed: list[CompletedTxn] = []
    for position, attributes, last_offset, delta, timestamp, producer, epoch, sequence in produced:
        if producer not in updates:
            entry = producers.last_entry(producer)
            if (
                entry is not None
                and entry.producer_epoch == epoch
                and attributes & _OF_TRANSACTIONS
                == (0 if entry.current_txn_first_offset is None else TRANSACTIONAL_MASK)
                and 0 <= sequence <= MAX_INT32 - delta
            ):
                batch = _new(BatchMetadata, (sequence + delta, last_offset, delta, timestamp))
                if producer in continued:
                    continued[producer][1].append(batch)
                else:
                    continued[producer] = entry, [batch]
                continue
            update = updates[producer] = producers.prepare_update(producer, AppendOrigin.REPLICATION)
            if producer in continued:
                update.updated.last_timestamp = continued[producer][1][-1].timestamp
        transaction = updates[producer].append(RecordBatch(data, position))
        if transaction is not None:
            completed.append(transaction)
    return updates, completed
