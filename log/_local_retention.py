"""Local retention of a tiered log: segments leave the disk once the store has them, and the log start offset stays."""

from __future__ import annotations

from collections.abc import Callable

from odradek.log._offset_moved import OffsetMovedError
from odradek.log._remote_start import producer_snapshot_at, sync_start_for_deletion
from odradek.log.files.segment import LogSegment
from odradek.log.management.retention import deletable, delete_oldest, over_size, too_old
from odradek.log.partition_log import PartitionLog


def delete_uploaded_segments(log: PartitionLog, covered_end: Callable[[], int]) -> int:
    """Apply `local.retention.bytes` and `.ms`; returns the number of segments deleted.

    `covered_end` is the offset below which the store holds this log's records. It is called under the log's lock and
    must not block. An active segment past local retention is rolled, so that it can be uploaded. Raises `StorageError`.
    """
    with log.io(f"applying local retention to {log.topic_partition}"):
        with log.lock:
            doomed = _uploaded(log, covered_end)
            truncations = log.local.truncations
            start = _end_of(log, doomed[-1]) if doomed else None
        deleted = 0
        if start is not None and _sync_state(log, start, truncations):

            def advance(offset: int) -> None:
                log.local.recovery_point = max(log.local.recovery_point, offset)

            def choose() -> list[LogSegment]:
                is_same = log.local.truncations == truncations and _uploaded(log, covered_end)[: len(doomed)] == doomed
                return doomed if is_same else []

            deleted = delete_oldest(log, choose, advance, "uploaded, and past local retention")
        with log.lock:
            if _expired(log) == [log.active_segment]:
                log.roll()
        return deleted


def _expired(log: PartitionLog) -> list[LogSegment]:
    """The oldest segments that are past local retention and wholly below the high watermark."""
    config = log.config
    if log.offline or not config.remote_storage_enable:
        return []
    by_size = deletable(log, over_size(log, config.local_size_limit))
    # Size goes first, as in total retention: an old segment behind younger ones goes when those have gone.
    is_old = too_old(log, config.local_age_limit_ms)
    kept_from = _end_of(log, by_size[-1]) if by_size else -1

    def is_expired(segment: LogSegment, following: LogSegment | None) -> bool:
        return segment.base_offset < kept_from or segment.size == 0 or is_old(segment, following)

    return deletable(log, is_expired)


def _uploaded(log: PartitionLog, covered_end: Callable[[], int]) -> list[LogSegment]:
    expired = _expired(log)
    covered = max(covered_end(), log.log_start_offset) if expired else 0
    return [segment for segment in expired if segment is not log.active_segment and _end_of(log, segment) <= covered]


def _end_of(log: PartitionLog, segment: LogSegment) -> int:
    following = log.local.segments.higher(segment.base_offset)
    return log.log_end_offset if following is None else following.base_offset


def _sync_state(log: PartitionLog, start: int, truncations: int) -> bool:
    """Make durable what recovery could learn only from the segments below `start`; False if the log has changed."""
    try:
        snapshot = producer_snapshot_at(log, start)
    except OffsetMovedError:
        return False
    with log.lock:
        if log.offline or log.local.truncations != truncations or not log.config.remote_storage_enable:
            return False
        log.producers.keep_snapshot(start, snapshot)
    log.flush_leader_epochs()
    with log.files_lock:
        if log.offline or log.local.truncations != truncations:
            return False
        log.producers.sync_snapshot(start)
        sync_start_for_deletion(log, start)
    return True
