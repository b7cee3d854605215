"""The values that the checks of a leader's append take and return."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum
from typing import NamedTuple

from odradek.log.config import LogConfig
from odradek.log.errors import LogError
from odradek.log.records.batch import CREATE_TIME, LOG_APPEND_TIME, Buffer, RecordBatch
from odradek.log.records.budget import TooCostlyError
from odradek.log.records.checked import CheckedBatch, unread
from odradek.log.records.traits import CONTROL, NEEDS_APPEND_TIME, NEEDS_CREATE_TIME, REBUILT, REFUSED, TRANSACTIONAL


class AppendOrigin(Enum):
    """Who hands in the records; decides which checks apply."""

    CLIENT = "client"
    COORDINATOR = "coordinator"
    REPLICATION = "replication"


class Conversion(NamedTuple):
    """What an append had to do beyond checking records where they lie."""

    records: int
    """Rewritten, in another format or codec."""
    time_ns: int
    """Spent on that."""
    memory_bytes: int
    """Taken for decompressed and for rebuilt records."""


@dataclass(slots=True)
class ValidatedRecords:
    """Records ready to be written.

    `records` are the bytes: the caller's buffer, changed in place, or a new one if `rebuilt`. `batch` is the header of
    the one batch in them. `max_timestamp` belongs to the batch; `offset_of_max_timestamp` is its last offset.
    `log_append_time` is -1 unless the topic uses LogAppendTime. `conversion`: None where nothing was decompressed.
    """

    records: memoryview
    batch: RecordBatch
    source_codec: int
    log_append_time: int
    rebuilt: bool
    conversion: Conversion | None = None

    @property
    def first_offset(self) -> int:
        return self.batch.base_offset

    @property
    def last_offset(self) -> int:
        return self.batch.last_offset

    @property
    def max_timestamp(self) -> int:
        return self.batch.max_timestamp

    @property
    def offset_of_max_timestamp(self) -> int:
        return self.batch.last_offset

    @property
    def record_count(self) -> int:
        return self.batch.record_count


@dataclass(slots=True)
class UpConverted:
    """Records to be rebuilt, `sent`, with the batch that `validate_for_leader` has made of them under `config`.

    It is appended in their place, so that the work is done before the log's lock and need not be the broker's own.
    """

    sent: Buffer
    config: LogConfig
    batch: bytearray
    source_codec: int
    conversion: Conversion

    def __len__(self) -> int:
        """Bytes as sent, which is what meters count."""
        return len(self.sent)


class Rebuilt(NamedTuple):
    """What was sent in place of a batch, and the work of building that."""

    source_codec: int
    sent_bytes: int
    conversion: Conversion


def sent_bytes(batch: CheckedBatch) -> int:
    return batch.detail.sent_bytes if isinstance(batch.detail, Rebuilt) else len(batch.data)


def conversion_of(batch: CheckedBatch) -> Conversion | None:
    if isinstance(batch.detail, Rebuilt):
        return batch.detail.conversion
    return Conversion(0, 0, batch.memory_bytes) if batch.memory_bytes else None


def stamped(checked: CheckedBatch, now_ms: int) -> RecordBatch:
    """The batch with its final timestamp, in a writable buffer: its own or a copy."""
    data = checked.data
    batch = RecordBatch(bytearray(data) if memoryview(data).readonly else data)
    if checked.traits & NEEDS_APPEND_TIME:
        batch.set_max_timestamp(LOG_APPEND_TIME, now_ms)
    elif checked.traits & NEEDS_CREATE_TIME:
        batch.set_max_timestamp(CREATE_TIME, checked.max_timestamp)
    return batch


def as_checked(data: bytearray, rebuilt: Rebuilt) -> CheckedBatch:
    """A batch that was built for a topic. One of type LogAppendTime gets its time again when it is appended."""
    batch = RecordBatch(data)
    traits = batch.attributes & (TRANSACTIONAL | CONTROL) | REBUILT
    if batch.timestamp_type == LOG_APPEND_TIME:
        traits |= NEEDS_APPEND_TIME
    checked = unread(data, traits)
    checked.last_offset_delta, checked.base_sequence = batch.last_offset_delta, batch.base_sequence
    checked.producer_id, checked.producer_epoch = batch.producer_id, batch.producer_epoch
    checked.min_timestamp = checked.max_timestamp = batch.max_timestamp
    checked.memory_bytes, checked.detail = rebuilt.conversion.memory_bytes, rebuilt
    return checked


def refused(records: Buffer | UpConverted, error: Exception) -> CheckedBatch:
    """Records that have failed a check. They still go to their partition, whose own errors come first."""
    if isinstance(error, LogError | TooCostlyError):  # any other is logged with its traceback
        drop_frames(error)
    batch = unread(records, REFUSED)
    batch.detail = error
    return batch


def drop_frames(error: Exception) -> None:
    """Remove the traceback and the causes of an error that is kept as an outcome.

    Their frames refer to it in turn, and that cycle would keep all requests of the turn until a garbage collection.
    """
    error.__traceback__ = error.__context__ = error.__cause__ = None
