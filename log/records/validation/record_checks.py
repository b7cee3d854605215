"""The rules that a topic's settings make for single records: keys and timestamps."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice
from typing import Final

from odradek.log.config import MAX_INT64, LogConfig
from odradek.log.errors import InvalidRecordError, InvalidTimestampError, RecordError, RecordFault
from odradek.log.records.batch import CREATE_TIME, LOG_APPEND_TIME, NO_TIMESTAMP
from odradek.log.records.old_formats import WrongMagic
from odradek.log.records.record import Record

MAX_RECORD_ERRORS: Final = 10_000
"""A response names at most so many records of a batch: a kilobyte of zstd can hold millions."""


def timestamps_pass(timestamp_type: int, largest: int, smallest: int, config: LogConfig, now_ms: int) -> bool:
    """Whether `check_record` accepts every timestamp between these two."""
    if config.message_timestamp_type == "LogAppendTime":
        return timestamp_type == CREATE_TIME
    if smallest >= 0 and config.any_timestamp:
        return True
    before, after = config.timestamp_before_max_ms, config.timestamp_after_max_ms
    if smallest <= NO_TIMESTAMP and (timestamp_type == LOG_APPEND_TIME or smallest < NO_TIMESTAMP):
        return False
    return (before == MAX_INT64 or now_ms - smallest <= before) and (after == MAX_INT64 or largest - now_ms <= after)


class _NoKey(RecordError):
    """A record without a key in a compacted topic."""

    __slots__ = ()


class _TimestampFault(RecordError):
    """A record error that makes the whole answer INVALID_TIMESTAMP."""

    __slots__ = ()


def check_record(record: Record, index: int, timestamp_type: int, config: LogConfig, now_ms: int) -> RecordError | None:
    """What the topic's settings refuse about one record, or None."""
    if config.compact and record.key is None:
        return _NoKey(index, "a record of a compacted topic needs a key")
    timestamp = record.timestamp
    if config.message_timestamp_type == "LogAppendTime":
        if timestamp_type == LOG_APPEND_TIME:
            return _TimestampFault(index, "producers may not set the timestamp type LogAppendTime")
        return None
    if timestamp == NO_TIMESTAMP:
        if timestamp_type == LOG_APPEND_TIME:
            return _TimestampFault(index, "a batch of type LogAppendTime needs a timestamp")
        return None
    if timestamp < NO_TIMESTAMP:
        return _TimestampFault(index, f"the timestamp {timestamp} is negative")
    before, after = config.timestamp_before_max_ms, config.timestamp_after_max_ms
    if now_ms - timestamp > before or timestamp - now_ms > after:
        return _TimestampFault(
            index,
            f"the timestamp {timestamp} is out of range; it must lie within [{now_ms - before}, {now_ms + after}]",
        )
    return None


def raise_record_errors(found: Iterable[RecordError | None]) -> None:
    errors = list(islice((error for error in found if error is not None), MAX_RECORD_ERRORS))
    if not errors:
        return
    plain = [RecordError(error.batch_index, error.message) for error in errors]
    kind = InvalidTimestampError if any(isinstance(error, _TimestampFault) for error in errors) else InvalidRecordError
    refusal = kind(f"{len(errors)} record(s) were rejected; first error: {plain[0].message}", plain)
    for fault, cause in ((RecordFault.NO_KEY, _NoKey), (RecordFault.MAGIC, WrongMagic)):
        count = sum(isinstance(error, cause) for error in errors)
        if count:
            refusal.counted_as(fault, count)
    raise refusal
