"""Cutting a log back to an offset, as a follower does when its leader has other data, or all of it."""

from __future__ import annotations

import logging
from collections.abc import Iterable

from odradek.log.files.checkpoint import _remove_start, _write_start, fsync_directory
from odradek.log.files.segment import LogSegment
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.partition.recovery import rebuild_producer_state

logger = logging.getLogger("log.truncation")


def truncate_to(log: PartitionLog, offset: int) -> bool:
    """Drop everything from `offset` on; False if the log ends there or before.

    The whole batch that holds `offset` goes, so the log may end below it. Below the local log start offset everything
    goes. Raises `ValueError` on a negative offset, and `StorageError`.
    """
    if offset < 0:
        raise ValueError(f"cannot truncate {log.topic_partition} to the negative offset {offset}")
    with log.io(f"truncating {log.topic_partition} to {offset}"), log.lock, log.files_lock:
        local = log.local
        if offset >= local.log_end_offset:
            logger.debug("%s: nothing to truncate: %d is not below the log end", log.topic_partition, offset)
            log.leader_epoch_cache.truncate_from_end(offset)
            return False
        logger.info("%s: truncating to %d", log.topic_partition, offset)
        first = local.segments.first_base_offset
        if first is None or first > offset:
            # A tiered log cannot end among remote segments. Empty, it is rebuilt from them by its next fetch.
            _start_over(log, min(offset, log.log_start_offset) if log.config.remote_storage_enable else offset, None)
            return True
        doomed = local.truncate_to(offset)
        delete_producer_snapshots(log, doomed)
        log.log_start_offset = min(offset, log.log_start_offset)
        rebuild_producer_state(log.producers, local.segments, log.log_start_offset, offset, log.env.clock.wall_ms())
        _sync_cut(log)
        log.leader_epoch_cache.truncate_from_end(offset)
        if log.high_watermark >= local.log_end_offset:
            log.update_high_watermark(local.end)
        else:
            log.update_first_unstable_offset()
        return True


def truncate_fully_and_start_at(log: PartitionLog, offset: int, log_start_offset: int | None = None) -> None:
    """Drop everything and go on with an empty segment at `offset`. Raises `StorageError`.

    The log start offset becomes `log_start_offset`, or `offset`.
    """
    with log.io(f"truncating {log.topic_partition} fully to {offset}"), log.lock, log.files_lock:
        _start_over(log, offset, log_start_offset)


def _start_over(log: PartitionLog, offset: int, log_start_offset: int | None) -> None:
    logger.info("%s: truncating fully and starting at %d", log.topic_partition, offset)
    start = offset if log_start_offset is None else log_start_offset
    if log.config.remote_storage_enable:
        # After a crash, the offsets between an older start and the new segment would count as uploaded.
        _write_start(log.directory, max(start, log.log_start_offset))
    log.local.truncate_fully_and_start_at(offset)
    log.producers.truncate_fully_and_start_at(offset)
    _sync_cut(log)
    log.leader_epoch_cache.clear()
    if log.config.remote_storage_enable:
        _remove_start(log.directory)
    log.log_start_offset = start
    if log_start_offset is not None:
        rebuild_producer_state(log.producers, log.local.segments, log_start_offset, offset, log.env.clock.wall_ms())
    log.update_high_watermark(log.local.end)


def _sync_cut(log: PartitionLog) -> None:
    """Before anything takes the place of what was cut: after a loss of power, old records and snapshots that came back
    would pass for those of the new leader, which have the same offsets."""
    log.active_segment.flush()
    fsync_directory(log.directory)


def delete_producer_snapshots(log: PartitionLog, segments: Iterable[LogSegment]) -> None:
    """Set the snapshots at the base offsets of deleted segments aside, and delete them with the same delay."""
    _discard_snapshots(log, log.producers.forget_snapshots(segment.base_offset for segment in segments))


def _discard_snapshots(log: PartitionLog, offsets: Iterable[int]) -> None:
    """Set aside snapshots that the producer state has forgotten, and delete them after `file.delete.delay.ms`."""
    marked = [path for path in map(log.producers.set_snapshot_aside, offsets) if path is not None]
    if not marked:
        return

    def delete() -> None:
        with log.io("deleting producer snapshots"):
            for path in marked:
                log.producers.delete_marked_snapshot(path)

    log.env.scheduler.schedule_once("delete-producer-snapshot", delete, log.config.file_delete_delay_ms)
