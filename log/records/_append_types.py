"""The values that the checks of a leader's append take and return."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum
from typing import NamedTuple

from odradek.log.config import LogConfig
from odradek.log.records.batch import LOG_APPEND_TIME, NO_TIMESTAMP, Buffer, RecordBatch


class AppendOrigin(Enum):
    """Who hands in the records; decides which checks apply."""

    CLIENT = "client"
    COORDINATOR = "coordinator"
    REPLICATION = "replication"


class Conversion(NamedTuple):
    """What an append had to do beyond checking records where they lie."""

    records: int
    """Written anew, in another format or codec."""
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

    def numbered(self, next_offset: int, leader_epoch: int, now_ms: int) -> ValidatedRecords:
        """With what only the moment of the append tells."""
        batch = RecordBatch(self.batch)
        batch.assign(next_offset, leader_epoch)
        append_ms = NO_TIMESTAMP
        if batch.timestamp_type == LOG_APPEND_TIME:
            append_ms = now_ms
            batch.set_max_timestamp(LOG_APPEND_TIME, now_ms)
        return ValidatedRecords(batch.view, batch, self.source_codec, append_ms, True, self.conversion)


class CheckedBatch(NamedTuple):
    """One valid batch of format 2 that lacks only its offsets and leader epoch, with the fields that the log needs."""

    data: Buffer
    attributes: int
    last_offset_delta: int
    max_timestamp: int
    """The largest timestamp of its records."""
    producer_id: int
    producer_epoch: int
    base_sequence: int
    stamp: int | None
    """The timestamp type that `stamped` has to write into the header; None if the header is right."""
    memory_bytes: int
    """Taken for decompressed and for rebuilt records."""
    rebuilt: tuple[int, Conversion] | None
    """The codec as sent and the work done, if `data` is not the batch that was sent."""

    @property
    def conversion(self) -> Conversion | None:
        if self.rebuilt is not None:
            return self.rebuilt[1]
        return Conversion(0, 0, self.memory_bytes) if self.memory_bytes else None

    def stamped(self, now_ms: int) -> RecordBatch:
        """The batch with its final timestamp, in a writable buffer: `data` itself or a copy."""
        data = self.data
        batch = RecordBatch(bytearray(data) if memoryview(data).readonly else data)
        if self.stamp is not None:
            batch.set_max_timestamp(self.stamp, now_ms if self.stamp == LOG_APPEND_TIME else self.max_timestamp)
        return batch
