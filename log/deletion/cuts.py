"""Cutting a log: the one place that orders the removals and syncs.

| Operation | An open log | A log that is being loaded |
|---|---|---|
| Cut the tail | `cut_tail` | `LoadingCuts.cut_tail`, `LoadingCuts.cut_after` |
| Start over | `start_over` | `LoadingCuts.start_over` |

Each returns the offsets that it gave up. It also syncs before it returns: old records and snapshots that came back
after a loss of power would pass for the new ones, which have the same offsets. For the same reason, an open
log first leaves the journal.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from typing import NamedTuple

from odradek.log.config import LogConfig
from odradek.log.deletion.holders import wait_for_holders
from odradek.log.errors import CorruptIndexError, CorruptRecordError, LogError
from odradek.log.files.checkpoint import fsync_directory, remove_start, write_start
from odradek.log.files.names import DELETED_SUFFIX
from odradek.log.files.seals import UNKNOWN, Seal, read_seal, unseal, write_seal
from odradek.log.integrity.scrubbing import scrub_segment
from odradek.log.partition.damage import announce, drop_missing_from
from odradek.log.partition.leader_epoch import EpochEntry, LeaderEpochCache
from odradek.log.partition.local.local_log import LogEnvironment
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.partition.producer_replay import rebuild_producer_state
from odradek.log.partition.start.events import Cutting, Placed
from odradek.log.producers.entry import ProducerStateEntry
from odradek.log.producers.snapshot import decode_snapshot
from odradek.log.producers.state import ProducerStateManager
from odradek.log.segments.collection import LogSegments
from odradek.log.segments.salvage import (
    is_torn_write,
    salvage_file,
    salvage_range,
    salvage_segment,
    salvage_tail,
    salvaged_names,
)
from odradek.log.segments.segment import MAX_RELATIVE_OFFSET, LogSegment
from odradek.log.segments.time_index import TimestampOffset

logger = logging.getLogger("log.deletion.cuts")


# ---- an open log


def cut_tail(log: PartitionLog, offset: int, *, salvages: bool = False, is_committed: bool = False) -> range:
    """Drop everything from `offset` on, with the whole batch that holds it. The range is empty if nothing changed.

    1. Lower a recorded start above `offset`. If it `salvages`, keep what goes in `.salvaged` files. Their records
       count as committed if the cut is below the high watermark, or `is_committed`, since that may lag.
    2. Remove the later segments, newest first, and truncate the one that holds `offset`.
    3. Remove the later producer snapshots, and write one at `offset`.
    4. Sync the segment and the directory.
    5. Drop the later leader epochs.
    6. If damage is left in the segment, seal and close it again, so that it is repaired.

    A crash leaves a prefix of the log. Below the first segment, the log starts over. Raises `ValueError` on a negative
    offset, and `StorageError`.
    """
    if offset < 0:
        raise ValueError(f"cannot truncate {log.topic_partition} to the negative offset {offset}")
    wait_for_holders(log, (each for each in log.local.segments if each.base_offset > offset))
    with log.access.io(f"truncating {log.topic_partition} to {offset}"), log.lock, ExitStack() as locks:
        local, end = log.local, log.log_end_offset
        if offset >= end:
            logger.debug("%s: nothing to truncate: %d is not below the log end", log.topic_partition, offset)
            log.leader_epoch_cache.truncate_from_end(offset)
            return range(end, end)
        locks.enter_context(log.files_lock)  # a background sync may keep it, and every new follower comes here
        logger.info("%s: truncating to %d", log.topic_partition, offset)
        segment = local.segments.floor(offset)
        if segment is None:
            # A tiered log cannot end among remote segments. Empty, it is rebuilt from them by its next fetch.
            start = min(offset, log.log_start_offset) if log.config.remote_storage_enable else offset
            return _start_over(log, start, salvages=salvages)
        keeps_damage = _has_damage_below(log, segment, offset)
        seal = read_seal(log.directory, segment.base_offset) if keeps_damage else None
        knows_aborts = seal is not None and seal.aborts == segment.txn_index.checksum
        first_batch = None if segment.broken else segment.translate_offset(offset)
        log.journal.leave(offset if first_batch is None else min(offset, first_batch.offset))
        log.offsets.change_start(Cutting(offset))
        unseal(log.directory, (each.base_offset for each in local.segments.from_floor(offset)))
        served = max(offset, log.log_start_offset)
        committed = range(served, end if is_committed or served < log.high_watermark else 0)
        if (salvages or keeps_damage) and (size := segment.size_below(offset)) < segment.size:
            salvage_range(segment.records, range(size, segment.size), _part_in(log, segment, committed))
        if salvages or keeps_damage:
            _salvage(log, local.segments.from_floor(offset)[1:] if salvages else (), committed)
        discard_snapshots_of(log, local.truncate_to(offset))
        log.offsets.change_start(Placed(min(offset, log.log_start_offset)))
        rebuild_producer_state(log.producers, local.segments, log.log_start_offset, offset, log.env.clock.wall_ms())
        _sync_end(log)
        log.leader_epoch_cache.truncate_from_end(offset)
        drop_missing_from(log, offset)
        if log.high_watermark >= local.log_end_offset:
            log.offsets.update_high_watermark(local.end)
        else:
            log.offsets.update_first_unstable_offset()
        if keeps_damage:
            aborts = segment.txn_index.checksum if knows_aborts else UNKNOWN
            largest = -1 if seal is None else seal.max_timestamp
            write_seal(log.directory, segment.base_offset, Seal(UNKNOWN, offset, aborts, largest))
            log.roll()
            scrub_segment(log, segment.base_offset)
        return range(offset if first_batch is None else min(offset, first_batch.offset), end)


def _has_damage_below(log: PartitionLog, segment: LogSegment, offset: int) -> bool:
    """Whether the segment has damage below `offset`.

    It is checked if it has damage, or the search for `offset` fails.
    """
    base = segment.base_offset
    with suppress(CorruptRecordError, CorruptIndexError):
        segment.position_of(offset)
        if not any(each.segment == base for each in log.losses.damage):
            return False
    check = scrub_segment(log, base)
    return check is not None and any(each.first_offset < offset for each in check.damage)


def keep_gap(log: PartitionLog) -> None:
    """Decide not to cut the tail at `gap_offset`: the missing offsets stay missing, and flushes may pass them."""
    log.losses.gap_offset = None


def start_over(log: PartitionLog, offset: int, log_start_offset: int | None = None, *, salvages: bool = False) -> range:
    """Drop everything and go on with an empty segment at `offset`. Raises `StorageError`.

    1. Lower a recorded start above the new one. A tiered log stores a start that is right at every later step.
    2. Remove the segments, newest first, and then the producer snapshots. If it `salvages`, it keeps the segments.
    3. After remote segments: sync that, then store their leader epochs, their producers and the log start offset.
    4. Create the new segment, and sync it and the directory.
    5. Otherwise: drop the leader epochs and the stored start.

    Without any segment, a loader starts at the log start offset and drops later epochs and snapshots. So a crash leaves
    a prefix of the log, an empty log at its start, or the result. The log start offset becomes `log_start_offset`, or
    `offset`.
    """
    wait_for_holders(log, log.local.segments)
    with log.access.io(f"truncating {log.topic_partition} fully to {offset}"), log.lock, log.files_lock:
        return _start_over(log, offset, log_start_offset, salvages=salvages)


def start_after_remote(
    log: PartitionLog,
    offset: int,
    log_start_offset: int,
    epochs: Sequence[EpochEntry],
    producer_snapshot: bytes,
    *,
    salvages: bool = False,
) -> range:
    """`start_over` for a tiered log whose store holds the records from `log_start_offset` to `offset`.

    `epochs` are cut to that range. `producer_snapshot` is the state at `offset`. Raises `LogError` and
    `CorruptSnapshotError` before anything changes, and `StorageError`.
    """
    tp = log.topic_partition
    if not 0 <= log_start_offset <= offset:
        raise LogError(f"{tp}: cannot continue at offset {offset} with the log start offset {log_start_offset}")
    remote = _RemoteState([each for each in epochs if each.start_offset < offset], decode_snapshot(producer_snapshot))
    wait_for_holders(log, log.local.segments)
    with log.lock:
        if log.offline:
            raise log.access.offline_error()
        if not log.config.remote_storage_enable:
            raise LogError(f"{tp}: cannot continue after remote segments, since remote.storage.enable is false")
        with log.access.io(f"continuing {tp} at offset {offset}"), log.files_lock:
            return _start_over(log, offset, log_start_offset, remote, salvages=salvages)


class _RemoteState(NamedTuple):
    """What a log would have learned from its remote segments."""

    epochs: Sequence[EpochEntry]
    producers: Sequence[ProducerStateEntry]


def _start_over(
    log: PartitionLog,
    offset: int,
    log_start_offset: int | None = None,
    remote: _RemoteState | None = None,
    *,
    salvages: bool = False,
) -> range:
    tp, local, is_tiered = log.topic_partition, log.local, log.config.remote_storage_enable
    start = offset if log_start_offset is None else log_start_offset
    given_up = range(min(offset, log.local_log_start_offset), log.log_end_offset)
    undeleted = log.start.undeleted(range(log.log_end_offset))
    log.journal.leave(0)
    log.offsets.change_start(Cutting(start))
    unseal(log.directory, local.segments.base_offsets())
    if remote is not None:
        logger.info("%s: continuing at offset %d after remote segments from %d on", tp, offset, start)
        sync_start(log, min(start, log.log_start_offset))
    else:
        logger.info("%s: truncating fully and starting at %d", tp, offset)
        if is_tiered:  # after a crash, the offsets between an older start and the new segment would count as uploaded
            write_start(log.directory, max(start, log.log_start_offset))
    if salvages:
        _salvage(log, list(local.segments), undeleted)
    local.remove_all_files(f"full truncation to {offset}")
    log.producers.truncate_fully_and_start_at(offset)
    if remote is not None:
        fsync_directory(log.directory)
        log.leader_epoch_cache.replace(remote.epochs, start)
        for entry in remote.producers:
            log.producers.load_entry(entry)
        log.producers.take_snapshot()
        write_start(log.directory, start)
        fsync_directory(log.directory)
    local.start_at(offset)
    _sync_end(log)
    drop_missing_from(log, 0)
    log.offsets.change_start(Placed(start))
    if remote is not None:
        local.recovery_point = offset
    else:
        log.leader_epoch_cache.clear()
        if is_tiered:
            remove_start(log.directory)
        if log_start_offset is not None:
            rebuild_producer_state(log.producers, local.segments, start, offset, log.env.clock.wall_ms())
    log.offsets.update_high_watermark(local.end)
    log.offsets.update_first_unstable_offset()
    return given_up


def _salvage(log: PartitionLog, segments: Sequence[LogSegment], committed: range) -> None:
    for segment in (each for each in reversed(segments) if each.size):
        salvage_file(segment.path, _part_in(log, segment, committed))
    fsync_directory(log.directory)
    log.notes.count_set_aside(salvaged_names(log.directory))
    log.notes.awaits_return = True
    announce(log)


def _part_in(log: PartitionLog, segment: LogSegment, offsets: range) -> range:
    following = log.local.segments.higher(segment.base_offset)
    end = log.log_end_offset if following is None else following.base_offset
    return range(max(offsets.start, segment.base_offset), min(offsets.stop, end))


def _sync_end(log: PartitionLog) -> None:
    log.active_segment.flush()
    fsync_directory(log.directory)


def sync_start(log: PartitionLog, log_start_offset: int) -> None:
    """Make durable the directory, its topic id, and that the log begins at `log_start_offset`. Hold `files_lock`."""
    log.metadata_file.maybe_flush()
    write_start(log.directory, log_start_offset)
    fsync_directory(log.directory)
    log.journal.sync_name()


def discard_snapshots_of(log: PartitionLog, segments: Iterable[LogSegment]) -> None:
    """Set the snapshots at the base offsets of deleted segments aside, and delete them with the same delay."""
    discard_snapshots(log, log.producers.forget_snapshots(segment.base_offset for segment in segments))


def discard_snapshots(log: PartitionLog, offsets: Iterable[int]) -> None:
    """Set aside snapshots that the producer state has forgotten, and delete them after `file.delete.delay.ms`."""
    marked = [path for path in map(log.producers.set_snapshot_aside, offsets) if path is not None]
    if not marked:
        return

    def delete() -> None:
        with log.access.io("deleting producer snapshots"):
            for path in marked:
                log.producers.delete_marked_snapshot(path)

    log.env.schedule_in(log.parent_dir, "delete-producer-snapshot", delete, log.config.file_delete_delay_ms)


# ---- a log that is being loaded


class IntactPart(NamedTuple):
    """The batches of a segment before its first damage."""

    size: int
    end_offset: int
    largest: TimestampOffset


@dataclass(frozen=True, slots=True)
class LoadingCuts:
    """Cuts that damage forces on a log. They keep what they remove in `.salvaged` files, and raise `OSError`.

    Where damage hides the end of the log, a range ends at the last readable batch header or at `recovery_point`,
    whichever is later.
    """

    directory: str
    config: LogConfig
    env: LogEnvironment
    segments: LogSegments
    epochs: LeaderEpochCache
    producers: ProducerStateManager
    recovery_point: int

    def cut_tail(self, segment: LogSegment, intact: IntactPart | None) -> range:
        """Drop everything after `intact`, or from the start of `segment` on.

        1. Salvage the rest of the segment, unless it is one torn write.
        2. Remove the later segments and their producer snapshots, and sync the directory.
        3. Truncate the segment, and sync it.

        After a crash, only the damage shows that the later segments must go, so it goes last.
        """
        start = segment.base_offset if intact is None else intact.end_offset
        given_up = range(start, max(start, self._readable_end(self.segments.active)))
        if intact is None:
            salvage_tail(segment.records, 0)
            self.cut_after(segment)
            segment.truncate_to(segment.base_offset)
        else:
            cut_segment(segment, intact, is_in_tail=True, before_cut=self.cut_after)
        segment.flush()
        return given_up

    def cut_after(self, segment: LogSegment) -> None:
        """Remove the later segments and their producer snapshots, oldest first, and sync the directory.

        What a crash leaves still has a gap after `segment`.
        """
        self._remove(self.segments.from_floor(segment.base_offset)[1:])

    def start_over(self, offset: int) -> range:
        """Drop a log that ends before its log start offset, `offset`. The loader then creates the new segment.

        1. Remove the segments and their producer snapshots, and sync the directory.
        2. Drop the leader epochs and the other snapshots.

        What a crash leaves still ends before `offset`.
        """
        doomed = list(self.segments)
        given_up = range(doomed[0].base_offset, doomed[-1].read_next_offset())
        self._remove(doomed)
        self.epochs.clear()
        self.producers.truncate_fully_and_start_at(offset)
        return given_up

    def _readable_end(self, last: LogSegment) -> int:
        end = last.base_offset
        with suppress(CorruptRecordError):
            for batch in last.records.walk():
                if not end <= batch.last_offset <= last.base_offset + MAX_RELATIVE_OFFSET:
                    break
                end = batch.last_offset + 1
        return max(end, self.recovery_point)

    def _remove(self, doomed: Sequence[LogSegment]) -> None:
        unseal(self.directory, (segment.base_offset for segment in doomed))
        self.producers.delete_snapshots([segment.base_offset for segment in doomed])
        for segment in doomed:
            self.segments.remove(segment.base_offset)
            salvage_segment(segment.records)
            segment.change_suffix(DELETED_SUFFIX)
            segment.close_handles()
        fsync_directory(self.directory)  # also for none: a killed recovery may have removed them without syncing

        def delete() -> None:
            for segment in doomed:
                segment.delete_files()

        if doomed:
            self.env.scheduler.schedule_once("delete-file", delete, self.config.file_delete_delay_ms)


def cut_segment(
    segment: LogSegment, intact: IntactPart, *, is_in_tail: bool, before_cut: Callable[[LogSegment], None] | None = None
) -> None:
    """End a scanned segment after `intact`. `before_cut` is called while the invalid bytes, if any, are still there."""
    if cut := segment.size - intact.size:
        logger.warning("%s: truncating %d bytes after the last complete batch", segment.path, cut)
        if not is_in_tail or not is_torn_write(segment.records, intact.size, segment.config.max_message_bytes):
            salvage_tail(segment.records, intact.size)
        if before_cut is not None:
            before_cut(segment)
    segment.finish_recovery(intact.size, intact.largest)
