"""Retention: which old segments go, by log start offset, size and time."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import partial

from odradek.log.config import LogConfig
from odradek.log.deletion.cuts import discard_snapshots, sync_start
from odradek.log.deletion.holders import before_first_held
from odradek.log.deletion.returned import keep_undeleted, keep_unloaded
from odradek.log.files.checkpoint import read_start
from odradek.log.partition.filling import is_filling
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.segments.segment import LogSegment

Breach = Callable[[LogSegment, LogSegment | None], bool]


def delete_old_segments(log: PartitionLog, *, is_requested: bool = False) -> int:
    """Apply all rules of the topic's policy; returns the number of segments deleted.

    With `delete` in `cleanup.policy`: log start offset, `retention.bytes`, `retention.ms`, in this order; otherwise
    (compaction only) the log start offset. So too for a tiered log, whose retention covers the store, and for one that
    is being filled, whose start follows its origin's. Raises `StorageError`.
    """
    with log.access.io(f"applying retention to {log.topic_partition}"):
        config = log.config
        deleted = remove_below_start(log)
        is_expiring = config.delete and not config.remote_storage_enable and not is_filling(log)
        if is_expiring and log.env.may_expire(log.topic_partition):
            size, age = config.retention_bytes, config.retention_ms
            deleted += _expire(log, config, partial(over_size, log, size), f"retention.bytes={size}")
            time_of = partial(_newest_ms, log) if is_requested else partial(retained_from_ms, log, config)
            by_age = partial(older_than, log, age, time_of)
            deleted += _expire(log, config, by_age, f"retention.ms={age}", may_spare=not is_requested)
        return deleted


def remove_below_start(log: PartitionLog) -> int:
    """Delete the segments below the recorded start, or set them aside (`returned.py`). Raises `StorageError`."""
    with log.access.io(f"removing segments below the start of {log.topic_partition}"):
        if log.start.passed:
            if log.is_future:
                return 0  # it sets them aside once it is the current log
            log.start_file.store()
            keep_unloaded(log, log.recorded_start)
        breach = _below_synced_start(log) if log.config.remote_storage_enable else _below_log_start(log)
        return delete_oldest(log, lambda: deletable(log, breach), lambda _: None, "below the log start offset")


def _expire(
    log: PartitionLog, config: LogConfig, rule: Callable[[], Breach], reason: str, *, may_spare: bool = False
) -> int:
    """Apply a rule of `config` if that is still current, and only to records from before the confirmation."""
    with log.lock:
        end = log.log_end_offset
        if not deletable(log, rule()):
            return 0
    if may_spare and log.env.spares_expired(log.topic_partition, log.topic_id):
        return 0
    if not log.env.is_config_current(log.topic_partition, log.topic_id, config):
        return 0
    breach = rule()

    def confirmed(segment: LogSegment, following: LogSegment | None) -> bool:
        segment_end = log.log_end_offset if following is None else following.base_offset
        return segment_end <= end and breach(segment, following)

    return _delete(log, confirmed, reason)


def _below_log_start(log: PartitionLog) -> Breach:
    return lambda _, following: following is not None and log.start.drops(following.base_offset)


def _below_synced_start(log: PartitionLog) -> Breach:
    """Sync the log's start, and return the rule that selects the segments below it.

    After a crash, a tiered log takes what lies between its stored start and its first segment for uploaded.
    """
    with log.lock:
        doomed, truncations = deletable(log, _below_log_start(log)), log.local.truncations
        first_kept = log.local.segments.higher(doomed[-1].base_offset) if doomed else None
    if first_kept is None:
        return _never
    with log.files_lock:
        if log.offline or log.local.truncations != truncations:
            return _never
        sync_start_for_deletion(log, first_kept.base_offset)
    return lambda segment, _: segment in doomed and log.local.truncations == truncations


def sync_start_for_deletion(log: PartitionLog, first_kept: int) -> None:
    """Make the log's start durable before the segments below `first_kept` are deleted.

    The caller holds `files_lock`. A deletion further on may be under way.
    """
    sync_start(log, min(log.log_start_offset, max(first_kept, read_start(log.directory) or 0)))


def over_size(log: PartitionLog, limit: int) -> Breach:
    """Return a rule that selects the oldest segments without which `limit` bytes are left.

    It serves for one pass from the oldest segment on. A negative limit is no limit.
    """
    excess = log.size - limit
    if limit < 0 or excess < 0:
        return _never

    def breach(segment: LogSegment, _: LogSegment | None) -> bool:
        nonlocal excess
        if excess < segment.size:
            return False
        excess -= segment.size
        return True

    return breach


def _newest_ms(log: PartitionLog, segment: LogSegment) -> int:
    """The segment's largest timestamp, leaving out the 0 of the batch that took a copy to its start.

    The empty batches after that one would otherwise expire at once, although groups have positions in them.
    """
    newest = segment.max_timestamp
    is_undated = newest.timestamp == 0 and newest.offset < log.log_start_offset
    return segment.modified_ms if is_undated else segment.largest_timestamp


def retained_from_ms(log: PartitionLog, config: LogConfig, segment: LogSegment) -> int:
    """The time from which `retention.ms` counts. Raises `OSError`."""
    timestamp = _newest_ms(log, segment)
    if config.retains_from_arrival:
        with suppress(FileNotFoundError):  # removed by hand, which says nothing about the disk
            return max(timestamp, segment.modified_ms)
    return timestamp


def older_than(log: PartitionLog, limit: int, time_of: Callable[[LogSegment], int]) -> Breach:
    """Return a rule that selects the segments whose time is more than `limit` ms ago. Negative is no limit."""
    if limit < 0:
        return _never
    now = log.env.clock.wall_ms()
    return lambda segment, _: now - time_of(segment) > limit


def _never(segment: LogSegment, following: LogSegment | None) -> bool:
    return False


def _delete(log: PartitionLog, breach: Breach, reason: str) -> int:
    def advance(offset: int) -> None:
        log.offsets.maybe_increment_log_start_offset(offset, "segments are deleted by retention")

    return delete_oldest(log, lambda: deletable(log, breach), advance, reason)


def delete_oldest(
    log: PartitionLog, choose: Callable[[], list[LogSegment]], advance: Callable[[int], object], reason: str
) -> int:
    """Delete the oldest segments that `choose` names, after telling `advance` the new local log start offset.

    Both are called under the log's lock. Returns the number of segments deleted. On Windows, a held segment and those
    after it are left to a later run.
    """
    with ExitStack() as until_renamed:
        with log.access.both_locks():
            doomed = choose()
            if not doomed:
                return 0
            until_renamed.enter_context(log.files_lock)
            segments = log.local.segments
            if len(doomed) == len(segments):
                # A log always has a segment, and the new one keeps the end offset.
                log.roll()
            log.journal.leave_with(doomed)
            first_kept = segments.higher(doomed[-1].base_offset)
            assert first_kept is not None
            # The offset first: a crash between the two leaves segments below it, which go at the next run.
            advance(first_kept.base_offset)
            if len(free := before_first_held(doomed)) < len(doomed):
                doomed, first_kept = free, doomed[len(free)]
            segments.remove_below(first_kept.base_offset)
            snapshots = log.producers.forget_snapshots(segment.base_offset for segment in doomed)
        log.start_file.store()
        if not doomed:
            return 0
        keep_undeleted(log, doomed, first_kept.base_offset)
        # There may be thousands of files to rename, so appends go on meanwhile.
        log.local.remove_and_delete(doomed, asynchronously=True, reason=reason)
        discard_snapshots(log, snapshots)
        return len(doomed)


def deletable(log: PartitionLog, breach: Breach) -> list[LogSegment]:
    """The oldest segments up to the first that is kept. Nothing above the high watermark goes."""
    found: list[LogSegment] = []
    segments = list(log.local.segments)
    for segment, following in zip(segments, [*segments[1:], None], strict=True):
        end = log.log_end_offset if following is None else following.base_offset
        empty_active = following is None and segment.size == 0
        if empty_active or log.high_watermark < end or not breach(segment, following):
            break
        found.append(segment)
    return found
