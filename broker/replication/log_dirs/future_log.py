"""The steps of one move between log directories, on one partition: begin, copy a slice, exchange, give up.

A future log is a follower of the current log on the same broker: it is cut to what the current log's leader epochs
confirm, it appends what the current log holds, high watermark and log start offset follow. The `.salvaged` files are
copied last. Nothing here waits.
"""

from __future__ import annotations

import logging
from enum import Enum
from typing import NamedTuple

from odradek.broker.replication.availability import admit
from odradek.broker.replication.follower.truncation.target import truncation_target
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.results import EpochEndOffset
from odradek.log.cleaner.compacted import copy_removals
from odradek.log.directory.admission import GO, Use
from odradek.log.errors import CorruptRecordError, OffsetMovedError, OffsetOutOfRangeError
from odradek.log.management.manager import LogManager
from odradek.log.management.set_aside import copy_set_aside, has_same_set_aside
from odradek.log.partition.damage import suspect
from odradek.log.partition.local.fetch_data import FetchIsolation
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.partition.producer_replay import producer_snapshot_at
from odradek.log.partition.start.events import Moved
from odradek.platform.files import HeldError

logger = logging.getLogger("broker.replication.log_dirs.future_log")


class CopyProgress(Enum):
    GONE = "the partition has no future log any more"
    COPIED = "there is more to copy"
    CAUGHT_UP = "the future log had all that the current one had a moment ago"


class Slice(NamedTuple):
    progress: CopyProgress
    size: int = 0


def has_other_target(partition: Partition, directory: str) -> bool:
    """Whether a move is on its way, and to another directory."""
    future = partition.future_log
    return future is not None and future.parent_dir != directory


def begin(partition: Partition, log_manager: LogManager, directory: str) -> bool:
    """Make or take over the future log in `directory`, an absolute path; False if the log is there already.

    Raises `StorageError`, also while any log directory is offline.
    """
    with partition.lock:
        current = partition.log
        if current is None or current.parent_dir == directory:
            return False
        if partition.future_log is None:
            future = log_manager.get_or_create_log(partition.topic_partition, is_future=True, topic_id=current.topic_id)
            partition.future_log = future
            if future.losses.gap_offset is not None:
                partition.truncate_to(future.losses.gap_offset, is_future=True)
            if future.latest_epoch is None and future.log_end_offset > current.high_watermark:
                # Without leader epochs only what is committed is known to be the same.
                partition.truncate_to(current.high_watermark, is_future=True)
            logger.info("%s: moving from %s to %s", partition.topic_partition, current.parent_dir, future.parent_dir)
        return True


def give_up(partition: Partition, log_manager: LogManager, *, delete: bool = True) -> None:
    """Forget the future log. `delete` takes its files away; not to be asked of a directory that has failed."""
    with partition.lock:
        future, partition.future_log = partition.future_log, None
        if future is not None and delete:
            log_manager.async_delete(partition.topic_partition, is_future=True)


def copy_slice(partition: Partition, max_bytes: int) -> Slice:
    """Copy up to `max_bytes` (at least one batch) behind the end of the future log."""
    with partition.lock:
        current, future = partition.log, partition.future_log
        if current is None or future is None:
            return Slice(CopyProgress.GONE)
        if current.losses.gap_offset is not None:  # a copy would hide the offsets that this replica has to fetch again
            return Slice(CopyProgress.CAUGHT_UP)
        _align(partition, current, future)
        cuts = partition.truncations
        offset = future.log_end_offset
        end = current.log_end_offset

    def is_void() -> bool:
        return partition.log is not current or partition.future_log is not future or partition.truncations != cuts

    # Cold pages may have to come from the disk, so the partition is not held up by the read.
    try:
        data = _read(current, offset, max_bytes)
    except (EOFError, CorruptRecordError, OffsetOutOfRangeError):
        with partition.lock:
            if is_void() or offset < current.log_start_offset:
                return Slice(CopyProgress.COPIED)
        raise
    with partition.lock:
        if is_void():
            return Slice(CopyProgress.COPIED)
        _append(partition, current, future, data)
        caught_up = future.log_end_offset >= end or not data
    if caught_up and (size := copy_set_aside(current, future, max_bytes)) is not None:
        return Slice(CopyProgress.COPIED, len(data) + size)
    return Slice(CopyProgress.CAUGHT_UP if caught_up else CopyProgress.COPIED, len(data))


def waits_for_room(partition: Partition) -> bool:
    """Whether the future log's disk is full. It then only follows the current log's deletions."""
    if (future := partition.future_log) is None or admit(Use.GROW, future) is GO:
        return False
    with partition.lock:
        if (
            (current := partition.log) is not None
            and partition.future_log is future
            and current.losses.gap_offset is None
        ):
            _align(partition, current, future)
            _follow_offsets(current, future)
    return True


def exchange(partition: Partition, log_manager: LogManager, max_bytes: int) -> bool:
    """Copy what is left, if it is one read of at most `max_bytes`, and let the future log take the current one's place.

    Nothing can be appended meanwhile, so that a partition that is always written to gets there too. False if more is
    left than that, or if Windows finds a file of the future log open.
    """
    with partition.lock:
        current, future = partition.log, partition.future_log
        if current is None or future is None or current.losses.gap_offset is not None:
            return False
        _align(partition, current, future)
        if future.log_end_offset < current.log_end_offset:
            _append(partition, current, future, _read(current, future.log_end_offset, max_bytes))
        if future.log_end_offset != current.log_end_offset or not has_same_set_aside(current, future):
            return False
        _follow_offsets(current, future)
        for entry in current.leader_epoch_cache.entries:
            # An epoch in which nothing was written yet is known by no batch.
            if future.latest_epoch is None or entry.epoch > future.latest_epoch:
                future.leader_epoch_cache.assign(entry.epoch, entry.start_offset, has_batch=False)
        copy_removals(current, future)
        future.notes = current.notes
        future.offsets.change_start(Moved(current.start))
        future.start_file.store()  # or a crash would forget which records were deleted
        try:
            log_manager.moves.replace_current(partition.topic_partition)
        except HeldError:
            return False
        finally:
            if log_manager.get_log(partition.topic_partition) is future:
                _use(partition, future)
        return True


def _use(partition: Partition, future: PartitionLog) -> None:
    partition.log, partition.future_log = future, None
    partition.forget_positions()


def _align(partition: Partition, current: PartitionLog, future: PartitionLog) -> None:
    """Cut the future log to what it has in common with the current one."""
    if current.config.remote_storage_enable and _skip_remote(partition, current, future):
        return
    if future.log_end_offset < current.log_start_offset:
        partition.truncate_fully_and_start_at(current.log_start_offset, is_future=True)
        return
    while True:
        latest = future.latest_epoch
        if latest is None:
            if future.log_end_offset > current.log_end_offset:
                partition.truncate_to(current.log_end_offset, is_future=True)
            return
        answer = EpochEndOffset(*current.end_offset_for_epoch(latest))
        target = truncation_target(future, current.high_watermark, answer)
        if target.offset < future.log_end_offset or not target.completed:
            logger.info("%s: truncating the future log to %d", partition.topic_partition, target.offset)
            partition.truncate_to(target.offset, is_future=True)
        if target.completed or future.latest_epoch == latest:
            return


def _skip_remote(partition: Partition, current: PartitionLog, future: PartitionLog) -> bool:
    """Continue the future log at the local log start offset if it ends below it. The store is not needed for that."""
    with current.lock:
        start, offset = current.log_start_offset, current.local_log_start_offset
        if offset <= max(start, future.log_end_offset) or not future.config.remote_storage_enable:
            return False
        epochs, producers = current.leader_epoch_cache.entries, producer_snapshot_at(current, offset)
    partition.start_after_remote(offset, start, epochs, producers, is_future=True)
    return True


def _read(log: PartitionLog, offset: int, max_bytes: int) -> bytes:
    try:
        found = log.read(offset, max_bytes, FetchIsolation.LOG_END, min_one_message=True)
    except OffsetMovedError:
        return b""  # local retention came first; the next `_align` skips those offsets
    try:
        return found.records.read()
    except CorruptRecordError:
        suspect(log, found.fetch_offset_metadata.segment_base_offset)
        raise
    finally:
        found.records.release()


def _append(partition: Partition, current: PartitionLog, future: PartitionLog, data: bytes) -> None:
    if data:
        partition.append_as_follower(data, source_start=current.recorded_start, is_future=True)
    _follow_offsets(current, future)


def _follow_offsets(current: PartitionLog, future: PartitionLog) -> None:
    if future.high_watermark != current.high_watermark:
        future.offsets.update_high_watermark(current.high_watermark)
    start = current.start
    if future.deleted_below < start.deleted_below <= future.high_watermark:
        future.offsets.maybe_increment_log_start_offset(start.deleted_below, "following the current log's start offset")
    if future.recorded_start < start.recorded <= future.high_watermark:
        future.offsets.pass_missing_files(start.recorded, "following the current log's start offset")
    if future.log_start_offset < start.offset <= future.high_watermark:
        with future.lock:
            future.offsets.set_log_start_offset(start.offset)
