"""Appending to a partition log as a leader, which checks and numbers records.

The order matters, because a failed check must leave what Kafka leaves: leader epoch, size limit, roll, producer state,
write, and then what follows from the new log end offset.
"""

from __future__ import annotations

from collections.abc import Sequence

from odradek.log.append_info import LogAppendInfo
from odradek.log.earlier_batches import recall_earlier_batches
from odradek.log.errors import (
    InvalidTxnStateError,
    RecordBatchTooLargeError,
)
from odradek.log.follower_appends import append_as_follower as append_as_follower
from odradek.log.partition_log import PartitionLog
from odradek.log.producer_state import BatchMetadata, CompletedTxn, ProducerAppendInfo, VerificationGuard
from odradek.log.records.batch import Buffer, RecordBatch
from odradek.log.records.old_formats import LegacyBatch
from odradek.log.records.validation import AppendOrigin, UpConverted, validate_for_leader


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
    with log.lock:
        if log.offline:
            raise log.offline_error()
        if log.metadata_dirty:
            log.maybe_flush_metadata_file()
        local = log.local
        config = local.config
        clock = log.env.clock
        now_ms = clock.wall_ms()
        validated = validate_for_leader(
            records,
            origin=origin,
            config=config,
            next_offset=local.end.message_offset,
            leader_epoch=leader_epoch,
            now_ms=now_ms,
            now_ns=clock.monotonic_ns,
        )
        batch = validated.batch
        data = validated.records
        last_offset = batch.last_offset
        if leader_epoch >= 0:
            log.leader_epoch_cache.assign(leader_epoch, batch.base_offset)
        info = LogAppendInfo(
            batch.base_offset,
            last_offset,
            batch.max_timestamp,
            last_offset,
            validated.log_append_time,
            log.log_start_offset,
            leader_epoch,
            len(data),
            False,
            validated.conversion,
        )
        _write(log, info, data, (batch,), origin, verification_guard, now_ms, transaction_version)
    if last_offset + 1 - local.recovery_point >= config.flush_messages:
        log.flush()
    return info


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
            log.roll(info.first_offset)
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
    if origin is AppendOrigin.CLIENT:
        entry = producers.last_entry(producer_id)
        if entry is not None:
            duplicate = entry.find_duplicate(batch)
            if duplicate is None and entry.is_cut and entry.is_out_of_order(batch):
                recall_earlier_batches(entry, log.local.segments)
                duplicate = entry.find_duplicate(batch)
            if duplicate is not None:
                return duplicate
        # A late write is rejected below, for its epoch.
        is_late = entry is not None and entry.has_ended(batch.producer_epoch)
        if batch.is_transactional and not is_late and not producers.is_verified(batch, guard):
            raise InvalidTxnStateError(
                f"{log.topic_partition}: the transaction of producer {producer_id} with epoch "
                f"{batch.producer_epoch} is not verified"
            )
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
