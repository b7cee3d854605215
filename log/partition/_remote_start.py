"""The state at the local log start offset of a tiered log, which its segments cannot restore: the log start offset, the
leader epochs and the producers."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from contextlib import suppress
from itertools import chain

from odradek.log.errors import CorruptSnapshotError, LogError, OffsetMovedError
from odradek.log.files.checkpoint import _read_start, _write_start, fsync_directory
from odradek.log.files.segment import delete_segment_files
from odradek.log.partition.leader_epoch import EpochEntry
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.partition.recovery import _replayed, _stored_batches
from odradek.log.producers.producer_snapshot import (
    decode_snapshot,
    list_snapshots,
    read_snapshot,
)
from odradek.log.producers.producer_state import ProducerStateEntry

logger = logging.getLogger("log.truncation")


def start_after_remote(
    log: PartitionLog, offset: int, log_start_offset: int, epochs: Sequence[EpochEntry], producer_snapshot: bytes
) -> None:
    """Empty a tiered log and continue it at `offset`, with the store holding its records from `log_start_offset` on.

    `epochs` are cut to that range. `producer_snapshot` is the state at `offset`. After a crash the log has a part of
    its old records, or is empty at its log start offset, or is as asked for. Raises `LogError` and
    `CorruptSnapshotError` before anything changes, and `StorageError`.
    """
    tp, local = log.topic_partition, log.local
    if not 0 <= log_start_offset <= offset:
        raise LogError(f"{tp}: cannot continue at offset {offset} with the log start offset {log_start_offset}")
    entries = decode_snapshot(producer_snapshot)
    with log.lock:
        if log.offline:
            raise log.offline_error()
        if not log.config.remote_storage_enable:
            raise LogError(f"{tp}: cannot continue after remote segments, since remote.storage.enable is false")
        with log.io(f"continuing {tp} at offset {offset}"), log.files_lock:
            logger.info("%s: continuing at offset %d after remote segments from %d on", tp, offset, log_start_offset)
            # Without any segment a loader starts at the log start offset and drops later epochs and snapshots. So the
            # old segments go first and the new one comes last. Until then the map keeps the old ones for readers.
            sync_start(log, min(log_start_offset, log.log_start_offset))
            local.truncations += 1
            old = list(local.segments)
            local.delete_files(old[::-1], asynchronously=True)
            log.producers.truncate_fully_and_start_at(offset)
            fsync_directory(log.directory)
            log.leader_epoch_cache.replace([each for each in epochs if each.start_offset < offset], log_start_offset)
            for entry in entries:
                log.producers.load_entry(entry)
            log.producers.take_snapshot()
            _write_start(log.directory, log_start_offset)
            delete_segment_files(log.directory, offset)
            fsync_directory(log.directory)
            segment = local.new_segment(offset)
            segment.records.unused = False
            segment.flush()
            fsync_directory(log.directory)
            local.segments.replace_all(segment)
            local.update_log_end_offset(offset)
            local.recovery_point = offset
            log.gap_offset = None
            log.log_start_offset = log_start_offset
            log.update_high_watermark(local.end)
            log.update_first_unstable_offset()


def sync_start_for_deletion(log: PartitionLog, first_kept: int) -> None:
    """Under `files_lock`, before segments below `first_kept` are deleted. A deletion further on may be under way."""
    sync_start(log, min(log.log_start_offset, max(first_kept, _read_start(log.directory) or 0)))


def sync_start(log: PartitionLog, log_start_offset: int) -> None:
    """Under `files_lock`: make durable the directory, its topic id, and that the log begins at `log_start_offset`."""
    log.maybe_flush_metadata_file()
    _write_start(log.directory, log_start_offset)
    fsync_directory(log.directory)
    if not log.name_is_durable:
        fsync_directory(log.parent_dir)
        log.name_is_durable = True


def producer_snapshot_at(log: PartitionLog, offset: int) -> bytes:
    """The producer state just before `offset`, from the nearest snapshot and the local batches after it.

    Takes no lock, so the caller checks that the log was not truncated meanwhile. Raises `OffsetMovedError` if
    the segments before `offset` are gone, and `StorageError`.
    """
    snapshot = log.reading(lambda: _replay(log, offset))
    if offset < (log.local.segments.first_base_offset or 0):
        raise OffsetMovedError(f"{log.topic_partition}: offset {offset} is below the first local segment")
    return snapshot


def _replay(log: PartitionLog, offset: int) -> bytes:
    segments = log.local.segments.between(0, offset)
    start, entries = _newest_snapshot(log, segments[0].base_offset if segments else offset, offset)
    later = (_stored_batches(each, max(start, each.base_offset), offset) for each in segments if start < offset)
    return _replayed(log.topic_partition, entries, chain.from_iterable(later))


def _newest_snapshot(log: PartitionLog, start: int, end: int) -> tuple[int, list[ProducerStateEntry]]:
    """The offset and entries of the last intact snapshot from `start` to `end`, or `start` and no entries."""
    for taken_at in reversed([each for each in list_snapshots(log.directory) if start <= each <= end]):
        with suppress(CorruptSnapshotError):
            return taken_at, read_snapshot(log.producers.snapshot_path(taken_at))
    return start, []
