"""What handlers ask of a partition: records for a fetch, offsets by time or epoch, deleting of records.

Where the request brings a leader epoch, one that is not current is refused before anything else.
"""

from __future__ import annotations

from contextlib import suppress

from odradek.broker.replication.availability import lock_for_read
from odradek.broker.replication.leader.cold_reads import ColdRead, UnlockedRead
from odradek.broker.replication.leader.gap_reads import close_last_gap, offset_behind_gaps
from odradek.broker.replication.leader.isr_changes import update_follower
from odradek.broker.replication.partition import NO_EPOCH, Partition
from odradek.broker.replication.replica.remote_tier import AwaitedRead, RemoteRead, RemoteTier, remote_tier_of
from odradek.broker.replication.results import (
    CONSUMER_REPLICA_ID,
    DEBUGGING_REPLICA_ID,
    FUTURE_REPLICA_ID,
    EpochEndOffset,
    FetchParams,
    FetchPartitionData,
    LogReadResult,
)
from odradek.log.errors import OffsetMovedError, StorageError
from odradek.log.partition.filling import is_filling
from odradek.log.partition.local.fetch_data import FetchDataInfo, FetchIsolation
from odradek.log.partition.local.offset_metadata import LogOffsetMetadata, TimestampAndOffset
from odradek.log.partition.local.read_checks import MUST_WAIT
from odradek.log.partition.offset_lookup import (
    EARLIEST_LOCAL_TIMESTAMP,
    EARLIEST_PENDING_UPLOAD_TIMESTAMP,
    EARLIEST_TIMESTAMP,
    LATEST_TIMESTAMP,
    fetch_offset_by_timestamp,
    legacy_offsets_before,
)
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode

_NONE, _TXN_COMMITTED = ErrorCode.NONE, FetchIsolation.TXN_COMMITTED

# Fractions of the logs' descriptors that unsent responses may hold. Appends need the rest. A file counts once its
# log has closed it, so consumers that stop at a quarter can end up holding five eighths.
_CONSUMERS_SHARE = 0.25
_CONSUMERS_LIMIT = 0.7
_FOLLOWERS_SHARE = 0.75


def requires_leader(params: FetchParams, data: FetchPartitionData) -> bool:
    """Whether a follower refuses this partition of a fetch."""
    return params.only_leader or (params.only_leader_without_epoch and data.current_leader_epoch == NO_EPOCH)


def read_records(
    partition: Partition,
    params: FetchParams,
    data: FetchPartitionData,
    max_bytes: int,
    min_one_message: bool,
    fetch_time_ms: int,
    is_progress: bool,
    moved: list[TopicPartition] | None = None,
    defers: bool = False,
    copy_bytes: int = 0,
    passes_gaps: bool = True,
) -> LogReadResult:
    """Read up to `max_bytes` for a fetch; a follower's progress is noted unless the answer diverges.

    `moved` is `to_check` of `update_follower`.
    Below the local log start offset the result may be an `AwaitedRead`. Raises `ApiError` or a log error.
    One that `defers` returns a `ColdRead` if the records have to be checked first. Up to `copy_bytes` may be bytes.
    Without `passes_gaps`, the empty batches of a copy come as they are stored; see `gap_reads.py`.
    """
    _, offset, follower_start, _, leader_epoch, last_fetched_epoch = data
    isolation, unlocked, has_rolled = params.isolation, None, False
    if not partition.replica.is_leader:
        # A stale client is refused without the lock, which a follower holds while it truncates.
        partition.local_log(leader_epoch, require_leader=requires_leader(params, data))
    if not partition.lock.acquire(False):
        lock_for_read(partition, is_follower=params.replica_id >= 0)
    try:
        try:
            log = partition.local_log(leader_epoch, require_leader=params.only_leader)
            follower = partition.follower(params.replica_id, leader_epoch) if params.replica_id >= 0 else None
            leader_end = log.local.end.message_offset
            # A follower deletes its records below the start that it is told.
            start = log.start.offset if follower is None else log.start.deleted_below
            result = LogReadResult(_NONE, None, None, log.high_watermark, log.last_stable_offset, start)
            if last_fetched_epoch >= 0:
                diverging = find_divergence(log, data)
                if diverging is not None:
                    result.diverging_epoch = diverging
                    return result
            if not log.offline and offset == (place := log.read_limit(isolation)).message_offset:
                result.basis = partition
                if isolation is _TXN_COMMITTED:
                    result.aborted_transactions = []
            elif copy_bytes > 0 and (kept := _from_newest(log, offset, isolation, min(max_bytes, copy_bytes), result)):
                place = kept
            else:
                size = max_bytes if max_bytes > 0 else 0
                has_rolled = not log.active_segment.size
                if (info := log.read(offset, size, isolation, min_one_message, not defers)) is MUST_WAIT:
                    unlocked = UnlockedRead(partition, log, result)
                else:
                    place = _take(result, info, log, params, max_bytes, min_one_message)
        finally:
            partition.lock.release()
        if unlocked is not None:
            if isinstance(found := unlocked.run(params, offset, size, min_one_message), ColdRead):
                return found
            place = _take(result, found, log, params, max_bytes, min_one_message)
    except OffsetMovedError:
        result = _read_remote(partition, log, params, data, max_bytes, min_one_message, result, defers)
    else:
        result.fetch_offset_metadata = place
        if is_progress and follower is not None:
            update_follower(
                partition, follower, place, follower_start, fetch_time_ms, leader_end, params.replica_epoch, log, moved
            )
    if (log.env.copies or has_rolled) and passes_gaps:
        while (behind := offset_behind_gaps(log, offset, result, params, max_bytes)) is not None:
            result.release()
            offset, later = behind, data._replace(fetch_offset=behind, last_fetched_epoch=-1)
            result = read_records(
                partition, params, later, max_bytes, min_one_message, 0, False, None, defers, 0, False
            )
        close_last_gap(log, result, params, has_rolled)
    return result


def _from_newest(
    log: PartitionLog, offset: int, isolation: FetchIsolation, max_bytes: int, result: LogReadResult
) -> LogOffsetMetadata | None:
    """Put the records into the result if they are among the log's newest bytes. Returns where they start."""
    newest = log.local.changes.newest
    if newest is None or log.losses.missing or offset < log.start.offset:
        return None
    if isolation is _TXN_COMMITTED and log.local.segments.active.txn_index.may_have_entries:
        return None
    limit = log.read_limit(isolation)
    if (records := newest.read(offset, limit, max_bytes, log.env.clock.monotonic_ns())) is None:
        return None
    result.records, result.size = records, len(records)
    if isolation is _TXN_COMMITTED:
        result.aborted_transactions = []
    return tuple.__new__(LogOffsetMetadata, (offset, limit.segment_base_offset, limit.relative_position - len(records)))


def _take(
    result: LogReadResult, info: FetchDataInfo, log: PartitionLog, params: FetchParams, max_bytes: int, is_first: bool
) -> LogOffsetMetadata:
    """Put the records that were read into the result, or release them. Returns where they start."""
    records = info.records
    if max_bytes < 0 and (records.size or info.first_entry_incomplete):
        records.release()
        raise _negative_limit(max_bytes)
    if not records.size or (info.first_entry_incomplete and not params.hard_max_bytes):
        # From version 3 a batch that does not fit is left out; older clients see a part and ask for more.
        records.release()
    elif _may_hold_file(log.env.bound.share_in_flight, params, is_first):
        result.records, result.size = records, records.size
    else:
        records.release()
        if is_first:  # an empty response would be requested again at once
            raise ApiError(ErrorCode.KAFKA_STORAGE_ERROR, "too many files are held open by unsent fetch responses")
    result.aborted_transactions = info.aborted_transactions
    return info.fetch_offset_metadata


def _read_remote(
    partition: Partition,
    log: PartitionLog,
    params: FetchParams,
    data: FetchPartitionData,
    max_bytes: int,
    min_one_message: bool,
    result: LogReadResult,
    defers: bool,
) -> LogReadResult:
    """Complete a `result` that has the log's offsets. A replica does not copy remote records."""
    if params.replica_id >= 0 or params.replica_id == FUTURE_REPLICA_ID:
        result.error = ErrorCode.OFFSET_MOVED_TO_TIERED_STORAGE
        return result
    if max_bytes < 0:
        raise _negative_limit(max_bytes)
    committed = params.isolation is _TXN_COMMITTED
    limit = result.last_stable_offset if committed else result.high_watermark
    wanted = RemoteRead(data.fetch_offset, limit, max_bytes, committed, min_one_message, params.hard_max_bytes)
    found = remote_tier_of(partition.environment.remote_tier).read(log, wanted)
    if isinstance(found, int):
        local = data._replace(fetch_offset=found)
        return read_records(partition, params, local, max_bytes, min_one_message, 0, False, None, defers, 0, False)
    if isinstance(found, AwaitedRead):
        if not found.error:
            found.high_watermark, found.last_stable_offset = result.high_watermark, result.last_stable_offset
            found.log_start_offset = result.log_start_offset
        return found
    result.fetch_offset_metadata, result.aborted_transactions = found.fetch_offset_metadata, found.aborted_transactions
    if found.records.size:
        result.records, result.size = found.records, found.records.size
    return result


def start_for_lagging(partition: Partition, data: FetchPartitionData) -> int:
    """The log start offset in a follower's OFFSET_OUT_OF_RANGE: -1, or where deletions end if the log starts later.

    The follower's records above that may be the last copies. If the segments here still have them, it can go on.
    """
    log = partition.log
    if log is None or log.deleted_below == log.log_start_offset:
        return -1
    has_records = 0 <= data.log_start_offset < data.fetch_offset
    if has_records and not log.start.is_inherited:
        with suppress(StorageError):
            log.offsets.lower_unrecorded_start(data.log_start_offset)
    return log.deleted_below


def _negative_limit(max_bytes: int) -> ApiError:
    return ApiError(
        ErrorCode.UNKNOWN_SERVER_ERROR, f"cannot serve a fetch of at most {max_bytes} bytes: the size limit is negative"
    )


def _may_hold_file(share_in_flight: float, params: FetchParams, is_first: bool) -> bool:
    """Whether a response may keep one more file open. Beyond its share it gets one partition's records."""
    if params.replica_id >= 0:
        return is_first or share_in_flight <= _FOLLOWERS_SHARE
    return share_in_flight <= (_CONSUMERS_LIMIT if is_first else _CONSUMERS_SHARE)


def find_divergence(log: PartitionLog, data: FetchPartitionData) -> EpochEndOffset | None:
    """Where the fetcher's log left ours, or `None` if its last epoch and offset fit (KIP-595 truncation on fetch)."""
    if (
        data.last_fetched_epoch == log.leader_epoch_cache.latest_epoch
        and log.log_start_offset <= data.fetch_offset <= log.local.end.message_offset
    ):
        return None
    epoch, end_offset = log.end_offset_for_epoch(data.last_fetched_epoch)
    if epoch < 0 or end_offset < 0:
        raise ApiError(
            ErrorCode.OFFSET_OUT_OF_RANGE,
            f"could not determine the end offset of the last fetched epoch {data.last_fetched_epoch}",
        )
    if data.fetch_offset < log.log_start_offset:
        raise ApiError(ErrorCode.OFFSET_OUT_OF_RANGE)
    if epoch < data.last_fetched_epoch or end_offset < data.fetch_offset:
        return EpochEndOffset(epoch, end_offset)
    return None


def epoch_end_offset(
    partition: Partition, current_leader_epoch: int, epoch: int, *, require_leader: bool
) -> EpochEndOffset:
    """The end offset of `epoch`, or of the largest epoch below it. Undefined is (-1, -1)."""
    with partition.lock:
        log = partition.local_log(current_leader_epoch, require_leader=require_leader)
        return EpochEndOffset(*log.end_offset_for_epoch(epoch))


def offset_for_timestamp(
    partition: Partition,
    timestamp: int,
    isolation: FetchIsolation | None,
    current_leader_epoch: int,
    replica_id: int,
    may_block: bool = False,
) -> TimestampAndOffset | None:
    """ListOffsets for one partition; `isolation` is `None` for a follower, which sees the whole log.

    Raises OFFSET_NOT_AVAILABLE while the high watermark has not reached the start of the leader's epoch, so that
    offsets never seem to go back after a leader change. Raises `StoreNeededError` unless it `may_block`.
    """
    with partition.lock:
        log = partition.local_log(current_leader_epoch, require_leader=replica_id != DEBUGGING_REPLICA_ID)
        leader_epoch = partition.leader_epoch
        high_watermark = log.high_watermark
        if isolation is None:
            last_fetchable = log.log_end_offset
        elif isolation is FetchIsolation.TXN_COMMITTED:
            last_fetchable = log.last_stable_offset
        else:
            last_fetchable = high_watermark
        epoch_start = partition.leader_epoch_start_offset
        lagging = isolation is not None and epoch_start is not None and high_watermark < epoch_start
    if timestamp == LATEST_TIMESTAMP:
        if lagging:
            raise _offset_not_available(partition, high_watermark)
        return TimestampAndOffset(-1, last_fetchable, leader_epoch)
    if timestamp in (EARLIEST_TIMESTAMP, EARLIEST_LOCAL_TIMESTAMP):
        return fetch_offset_by_timestamp(log, timestamp)
    tier = _tier_of(partition, log)
    found = fetch_offset_by_timestamp(log, timestamp) if tier is None else tier.find_offset(log, timestamp, may_block)
    if timestamp == EARLIEST_PENDING_UPLOAD_TIMESTAMP:
        return found
    if found is not None and found.offset < last_fetchable:
        return found
    if lagging:
        raise _offset_not_available(partition, high_watermark)
    return None


def _tier_of(partition: Partition, log: PartitionLog) -> RemoteTier | None:
    if log.local_log_start_offset > log.log_start_offset:
        return remote_tier_of(partition.environment.remote_tier)
    return partition.environment.remote_tier if log.config.remote_storage_enable else None


def legacy_offsets(
    partition: Partition, timestamp: int, max_offsets: int, is_consumer: bool, may_block: bool = False
) -> list[int]:
    """ListOffsets v0: segment base offsets, newest first. Raises `StoreNeededError` unless it `may_block`."""
    with partition.lock:
        log = partition.local_log(NO_EPOCH, require_leader=True)
        high_watermark = log.high_watermark
    if (tier := _tier_of(partition, log)) is None:
        offsets = legacy_offsets_before(log, timestamp, max_offsets)
    else:
        offsets = tier.legacy_offsets(log, timestamp, max_offsets, may_block)
    if not is_consumer:
        return list(offsets)
    if any(offset > high_watermark for offset in offsets):
        return [high_watermark, *(offset for offset in offsets if offset < high_watermark)]
    return list(offsets)


def delete_records(partition: Partition, requested_offset: int) -> tuple[int, int]:
    """Raise the leader's log start. Returns (offset asked for, low watermark). -1 asks for the high watermark.

    Raises OFFSET_OUT_OF_RANGE beyond the high watermark, and POLICY_VIOLATION without the delete policy, unless the
    topic is being filled.
    """
    with partition.lock:
        log = partition.local_log(NO_EPOCH, require_leader=True)
        if not (log.config.delete or is_filling(log)):
            raise ApiError(
                ErrorCode.POLICY_VIOLATION,
                f"Records of partition {partition.topic_partition} can not be deleted due to the configured policy",
            )
        offset = log.high_watermark if requested_offset == -1 else requested_offset
        if offset < 0 or offset > log.high_watermark:
            raise ApiError(ErrorCode.OFFSET_OUT_OF_RANGE)
        log.offsets.maybe_increment_log_start_offset(offset, "client delete records deletion")
        return offset, partition.low_watermark()


def is_consumer(replica_id: int) -> bool:
    return replica_id in (CONSUMER_REPLICA_ID, DEBUGGING_REPLICA_ID)


def _offset_not_available(partition: Partition, high_watermark: int) -> ApiError:
    return ApiError(
        ErrorCode.OFFSET_NOT_AVAILABLE,
        f"Failed to fetch offsets for partition {partition.topic_partition}: the high watermark {high_watermark} is "
        f"below the start of leader epoch {partition.leader_epoch}",
    )
