"""Finding offsets by time: ListOffsets."""

from __future__ import annotations

from collections.abc import Sequence

from odradek.log.errors import CorruptIndexError, CorruptRecordError
from odradek.log.partition.damage import damage_of
from odradek.log.partition.local.offset_metadata import TimestampAndOffset
from odradek.log.partition.local.read_checks import note_evictions
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.records.batch import RecordBatch
from odradek.log.records.old_formats import LegacyBatch
from odradek.log.records.record import iter_records
from odradek.log.segments.file_records import parse_batch
from odradek.log.segments.segment import LogSegment

# Instead of a time.
LATEST_TIMESTAMP = -1  # the log end
EARLIEST_TIMESTAMP = -2
MAX_TIMESTAMP = -3  # where the largest timestamp is
EARLIEST_LOCAL_TIMESTAMP = -4
LATEST_TIERED_TIMESTAMP = -5
EARLIEST_PENDING_UPLOAD_TIMESTAMP = -6


def fetch_offset_by_timestamp(log: PartitionLog, timestamp: int) -> TimestampAndOffset | None:
    """The offset that ListOffsets answers for `timestamp` (ms) or one of the values above; None if there is none.

    Raises `ValueError` for an unknown negative timestamp, and `StorageError`.
    """
    return log.access.reading(lambda: _by_timestamp(log, timestamp))


def _by_timestamp(log: PartitionLog, timestamp: int) -> TimestampAndOffset | None:
    if timestamp == EARLIEST_LOCAL_TIMESTAMP and (start := log.local_log_start_offset) > log.log_start_offset:
        return TimestampAndOffset(-1, start, log.leader_epoch_cache.epoch_at(start))
    if timestamp in (EARLIEST_TIMESTAMP, EARLIEST_LOCAL_TIMESTAMP):
        start = log.log_start_offset
        entry = log.leader_epoch_cache.earliest_entry
        epoch = entry.epoch if entry is not None and entry.start_offset <= start else None
        return TimestampAndOffset(-1, start, epoch)
    if timestamp == LATEST_TIMESTAMP:
        return TimestampAndOffset(-1, log.log_end_offset, log.latest_epoch)
    if timestamp in (LATEST_TIERED_TIMESTAMP, EARLIEST_PENDING_UPLOAD_TIMESTAMP):
        return TimestampAndOffset(-1, -1)
    if timestamp == MAX_TIMESTAMP:
        return _max_timestamp(log)
    if timestamp < 0:
        raise ValueError(f"invalid timestamp {timestamp} for an offset lookup")
    start, damaged = log.log_start_offset, {each.segment for each in damage_of(log)}
    for segment in log.local.segments.from_floor(start):  # earlier ones stay until retention runs
        largest = segment.max_timestamp.timestamp
        is_damaged = segment.base_offset in damaged
        if largest < timestamp and not (is_damaged and largest < 0):  # of a lost segment, no time may be known
            continue
        if is_damaged:
            raise CorruptRecordError(f"{log.topic_partition}: the timestamp may lie in damaged records")
        try:
            # Its only records of that time may lie below the log start offset.
            if found := find_by_timestamp(segment, timestamp, start):
                return found
        except (CorruptRecordError, CorruptIndexError) as error:
            raise log.local.suspect(segment, error) from error
    return None


def _max_timestamp(log: PartitionLog) -> TimestampAndOffset | None:
    """The first record with the largest timestamp of the log, in the first such batch of its segment."""
    segments = log.local.segments.from_floor(log.log_start_offset)
    if not segments:
        return None
    latest = max(segments, key=lambda segment: segment.max_timestamp.timestamp)
    largest = latest.max_timestamp
    if largest.timestamp < 0:
        return None
    note_evictions(latest, largest.offset)
    start = latest.translate_offset(largest.offset)
    if start is None:
        return None
    for _, data in latest.records.batches(start.position):
        batch = parse_batch(data)
        if batch.max_timestamp == largest.timestamp:
            return first_record(batch, largest.timestamp, latest.base_offset)
    return None


def find_by_timestamp(segment: LogSegment, timestamp: int, starting_offset: int) -> TimestampAndOffset | None:
    """The first record of `segment` with a timestamp >= `timestamp` and an offset >= `starting_offset`."""
    found = segment.time_index.lookup(timestamp)
    note_evictions(segment, offset := max(found.offset, starting_offset))
    position, size = segment.offset_index.lookup(offset).position, segment.size
    for _, data in segment.records.batches(position, size, read_bytes=65536):
        position += len(data)
        batch = parse_batch(data)
        batch.ensure_valid()
        if batch.max_timestamp >= timestamp:
            record = first_record(batch, timestamp, starting_offset)
            if record is not None:
                return record
    if position != size:
        raise CorruptRecordError(f"{segment.path} is damaged at position {position}")
    return None


def legacy_offsets_before(
    log: PartitionLog, timestamp: int, max_offsets: int, remote: Sequence[tuple[int, int]] = ()
) -> list[int]:
    """ListOffsets version 0: up to `max_offsets` starts of segments by modification time, and the log end; newest
    first. `remote` has the start and the time of each segment below the local log start offset.

    Raises as `fetch_offset_by_timestamp` does.
    """
    return log.access.reading(lambda: _legacy(log, timestamp, max_offsets, remote))


def _legacy(log: PartitionLog, timestamp: int, max_offsets: int, remote: Sequence[tuple[int, int]]) -> list[int]:
    now = log.env.clock.wall_ms()
    marks = [(max(segment.base_offset, log.log_start_offset), segment.modified_ms) for segment in log.segments]
    marks[:0] = remote
    if log.active_segment.size:
        marks.append((log.log_end_offset, now))
    if timestamp == LATEST_TIMESTAMP:
        last = len(marks) - 1
    elif timestamp == EARLIEST_TIMESTAMP:
        last = 0
    elif timestamp < 0:
        raise ValueError(f"invalid timestamp {timestamp} for an offset lookup")
    else:
        last = max((i for i, (_, modified) in enumerate(marks) if modified <= timestamp), default=-1)
    newest_first = [offset for offset, _ in reversed(marks[: last + 1])]
    return sorted(newest_first[:max_offsets], reverse=True)


def first_record(batch: RecordBatch | LegacyBatch, timestamp: int, starting_offset: int) -> TimestampAndOffset | None:
    """The first record with a timestamp >= `timestamp` and an offset >= `starting_offset`."""
    for record in iter_records(batch):
        if record.timestamp >= timestamp and record.offset >= starting_offset:
            epoch = batch.partition_leader_epoch
            return TimestampAndOffset(record.timestamp, record.offset, epoch if epoch >= 0 else None)
    return None
