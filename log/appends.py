"""Appending to a partition log: as a leader, who checks and numbers records, and as a follower, who copies them.

Both do the same things in the same order, because a failed check must leave what Kafka leaves: leader epoch, size
limit, roll, producer state, write, and then what follows from the new log end offset.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence

from odradek.log.append_info import LogAppendInfo
from odradek.log.errors import (
    NoDescriptorError,
    OffsetsOutOfOrderError,
    RecordBatchTooLargeError,
    UnexpectedAppendOffsetError,
)
from odradek.log.files.segment import MAX_RELATIVE_OFFSET
from odradek.log.follower_appends import append_continuation
from odradek.log.group_appends import MarkerAppend, append_group
from odradek.log.partition_log import PartitionLog
from odradek.log.producer_state import BatchMetadata, CompletedTxn, ProducerAppendInfo, VerificationGuard
from odradek.log.records.batch import Buffer, RecordBatch
from odradek.log.records.old_formats import LegacyBatch
from odradek.log.records.validation import AppendOrigin, UpConverted, check_for_follower

logger = logging.getLogger("log.appends")


def append_as_leader(
    log: PartitionLog,
    records: Buffer | UpConverted,
    leader_epoch: int,
    origin: AppendOrigin = AppendOrigin.CLIENT,
    verification_guard: VerificationGuard | None = None,
    transaction_version: int = 0,
) -> LogAppendInfo:
    """Validate `records`, give them offsets and write them. `transaction_version` is that of a marker.

    A writable buffer is changed in place. Raises what `log.records.validation` and `log.producer_state` raise, and
    `StorageError`.
    """
    append = MarkerAppend(records, False, transaction_version)
    append.guard = verification_guard
    append_group(log, [append], leader_epoch, origin)
    return append.info(log.log_start_offset, leader_epoch)


def append_as_follower(log: PartitionLog, records: Buffer) -> LogAppendInfo:
    """Write batches as the leader sent them.

    Raises `UnexpectedAppendOffsetError` if they start below the log end, `CorruptRecordError`,
    `OffsetsOutOfOrderError`, `StorageError`.
    """
    info = append_continuation(log, records) or _append_any_batches(log, records)
    if info.valid_bytes and log.local.unflushed_messages >= log.local.config.flush_messages:
        log.flush()
    return info


def _append_any_batches(log: PartitionLog, records: Buffer) -> LogAppendInfo:
    found = check_for_follower(records)
    if not found.batches:
        return LogAppendInfo(log_start_offset=log.log_start_offset)
    data = memoryview(records)[: found.valid_bytes]
    with log.lock:
        if log.offline:
            raise log.offline_error()
        if log.metadata_dirty:
            log.maybe_flush_metadata_file()
        info = LogAppendInfo(
            found.first_offset,
            found.last_offset,
            found.max_timestamp,
            found.shallow_offset_of_max_timestamp,
            -1,
            log.log_start_offset,
            found.batches[-1].partition_leader_epoch,
            found.valid_bytes,
        )
        if not found.offsets_increase:
            raise OffsetsOutOfOrderError(
                f"{log.topic_partition}: offsets of the batches do not increase from {found.first_offset} to "
                f"{found.last_offset}"
            )
        if found.first_offset < log.log_end_offset:
            raise UnexpectedAppendOffsetError(
                f"{log.topic_partition}: batches from offset {found.first_offset} cannot follow the log end offset "
                f"{log.log_end_offset}",
                found.first_offset,
                found.last_offset,
            )
        _note_epochs(log, found.batches)
        try:
            _write(log, info, data, found.batches, AppendOrigin.REPLICATION, None, log.env.clock.wall_ms())
        except NoDescriptorError:
            log.leader_epoch_cache.truncate_from_end(log.log_end_offset)
            raise
    return info


def _note_epochs(log: PartitionLog, batches: Sequence[RecordBatch | LegacyBatch]) -> None:
    epochs = log.leader_epoch_cache
    for batch in batches:
        if batch.magic >= 2:
            if batch.partition_leader_epoch >= 0:
                epochs.assign(batch.partition_leader_epoch, batch.base_offset)
        elif not epochs.is_empty:
            # Data of an old format knows no epochs, so what is known of them does not hold for it.
            logger.warning(
                "%s: clearing the leader epoch cache because a batch uses an old message format", log.topic_partition
            )
            epochs.clear()


def _write(
    log: PartitionLog,
    info: LogAppendInfo,
    data: memoryview,
    batches: Sequence[RecordBatch | LegacyBatch],
    origin: AppendOrigin,
    guard: VerificationGuard | None,
    now_ms: int,
    transaction_version: int = 0,
) -> None:
    """Append `data`; a duplicate turns `info` into that of the first time."""
    local = log.local
    size = info.valid_bytes
    if size > local.config.segment_bytes:
        raise RecordBatchTooLargeError(
            f"{log.topic_partition}: the batches ({size} bytes) exceed segment.bytes ({local.config.segment_bytes})"
        )
    try:
        if local.segments.active.should_roll(info.max_timestamp, info.last_offset, size, now_ms):
            log.roll(_base_for_roll(log, info, batches))
        updates: dict[int, ProducerAppendInfo] | None = None
        completed: list[CompletedTxn] = []
        for batch in batches:
            if batch.producer_id >= 0:
                if updates is None:
                    updates = {}
                duplicate = _check_producer(log, batch, updates, completed, origin, guard, transaction_version)
                if duplicate is not None:
                    _answer_duplicate(log, info, duplicate)
                    return
        try:
            local.append(info.first_offset, info.last_offset, info.max_timestamp, info.offset_of_max_timestamp, data)
        except OSError as error:
            raise log.access_error(f"appending to {log.topic_partition}", error) from error
        log.after_append(info.last_offset, updates, completed)
    except OSError as error:
        raise log.storage_error(f"appending to {log.topic_partition}", error) from error


def _base_for_roll(log: PartitionLog, info: LogAppendInfo, batches: Sequence[RecordBatch | LegacyBatch]) -> int:
    """The new segment's base: the first offset, which a follower does not know of a wrapper in an old format.

    Where the leader has compacted offsets away it is the log end offset, if the indexes can reach that far: recovery
    takes offsets that are missing between unflushed segments for lost.
    """
    if log.active_segment.size and info.last_offset - log.log_end_offset <= MAX_RELATIVE_OFFSET:
        return log.log_end_offset
    if batches[0].magic >= 2:
        return info.first_offset
    return max(0, info.last_offset - MAX_RELATIVE_OFFSET)


def _check_producer(
    log: PartitionLog,
    batch: RecordBatch | LegacyBatch,
    updates: dict[int, ProducerAppendInfo],
    completed: list[CompletedTxn],
    origin: AppendOrigin,
    guard: VerificationGuard | None,
    transaction_version: int,
) -> BatchMetadata | None:
    """Check sequence, epoch and transaction of a batch; returns the earlier batch that it repeats, if it does."""
    assert isinstance(batch, RecordBatch)
    producers = log.producers
    producer_id = batch.producer_id
    update = updates.get(producer_id)
    if update is None:
        update = updates[producer_id] = producers.prepare_update(producer_id, origin)
    txn = update.append(batch, transaction_version)
    if txn is not None:
        completed.append(txn)
    return None


def _answer_duplicate(log: PartitionLog, info: LogAppendInfo, batch: BatchMetadata) -> None:
    info.first_offset = batch.first_offset
    info.last_offset = batch.last_offset
    info.log_append_time = batch.timestamp
    info.log_start_offset = log.log_start_offset
    info.duplicate = True
