"""Reads a leader's closed segments for upload. Retention may delete one meanwhile, so its file is held open."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass

from odradek.log.errors import CorruptIndexError, CorruptRecordError, LogError
from odradek.log.files.file_range import LogFileRange
from odradek.log.files.handles import pread_fully
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.records.batch import MIN_SIZE_FOR_MAGIC, peek
from odradek.log.remote import upload
from odradek.log.remote.leader.writer import Leadership
from odradek.log.remote.manifest import Manifest
from odradek.log.segments.txn_index import AbortedTxn


@dataclass(frozen=True, slots=True)
class ClosedSegment:
    """A local segment from some offset on."""

    leadership: Leadership
    end_offset: int
    records: LogFileRange
    aborted: list[AbortedTxn]

    def read(self, position: int) -> bytes:
        """About `PART_BYTES` from the batch at `position` on, which is whole."""
        records = self.records
        start, left = records.position + position, records.size - position
        with _reading(self.leadership):
            head = peek(pread_fully(records.fd, min(MIN_SIZE_FOR_MAGIC, left), start))
            if head is None or head[1] > left:
                raise CorruptRecordError(f"the segment before offset {self.end_offset} ends inside a batch")
            return pread_fully(records.fd, min(max(upload.PART_BYTES, head[1]), left), start)


def closed_segment(leadership: Leadership, offset: int) -> ClosedSegment | None:
    """The rest of the segment that holds `offset`, if it is closed and lies below the last stable offset."""
    log = leadership.log
    with _reading(leadership), ExitStack() as while_names_stay:
        with log.access.both_locks():
            leadership.check()
            segment, following = log.local.segments.floor(offset), log.local.segments.higher(offset)
            if segment is None or following is None or following.base_offset > log.last_stable_offset:
                return None
            if log.losses.readable_until(offset, is_committed=True) < following.base_offset:
                raise CorruptRecordError(f"the segment before offset {following.base_offset} awaits its repair")
            while_names_stay.enter_context(log.files_lock)
            position = 0 if offset == segment.base_offset else segment.position_of(offset)
            position = segment.size if position is None else position
            records = segment.records.range(position, segment.size - position)
        return ClosedSegment(leadership, following.base_offset, records, segment.txn_index.entries())


def roll_if_due(log: PartitionLog) -> bool:
    """Close an active segment that has passed `segment.ms`, so that a quiet log is uploaded. Raises `LogError`."""
    with log.access.io(f"rolling {log.topic_partition}"), log.lock:
        if log.offline or log.config.remote_log_copy_disable:
            return False
        active, now_ms = log.active_segment, log.env.clock.wall_ms()
        since_ms = active.written_since_ms(now_ms)
        if since_ms is None or now_ms - since_ms <= log.config.max_segment_ms - active.jitter_ms:
            return False
        log.roll()
        return True


def upload_lag_ms(log: PartitionLog, manifest: Manifest) -> int:
    """How long ago the oldest record that the store lacks was written; 0 if there is none. Takes no lock."""
    start, now_ms = max(manifest.end_offset, log.log_start_offset), log.env.clock.wall_ms()
    segment = log.local.segments.floor(start) or log.local.segments.higher(start)
    if segment is None or start >= log.log_end_offset:
        return 0
    try:
        since_ms = segment.written_since_ms(now_ms)
    except (OSError, EOFError, LogError):
        return 0  # it has just been deleted, or the upload reports the error
    if since_ms is None:
        return 0
    if manifest.segments and segment.base_offset < start:  # an earlier leader has uploaded its beginning
        since_ms = max(since_ms, min(manifest.segments[-1].max_timestamp, manifest.segments[-1].uploaded_ms))
    return max(now_ms - since_ms, 0)


@contextmanager
def _reading(leadership: Leadership) -> Iterator[None]:
    """Translate the errors of a read of the local log, or raise `Deposed` if the leadership has ended.

    A log that was truncated or deleted after the leadership ended must not take its directory offline.
    """
    try:
        yield
    except (EOFError, CorruptRecordError, CorruptIndexError) as error:
        leadership.check()
        raise CorruptRecordError(str(error)) from error
    except OSError as error:
        leadership.check()
        raise leadership.log.access.access_error(f"uploading {leadership.log.topic_partition}", error) from error
