"""The checks that a leader makes of the records of one append. They need no lock and change nothing.

They stand in the order in which Kafka makes them, because the first that fails decides the error.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Any, Final, NoReturn

from odradek.log.config import MAX_INT64, LogConfig
from odradek.log.errors import InvalidRecordError, InvalidTimestampError, LogError, RecordFault, RecordTooLargeError
from odradek.log.records import traits as trait
from odradek.log.records.append_types import AppendOrigin, Rebuilt, UpConverted, as_checked
from odradek.log.records.batch import CREATE_TIME, HEADER_SIZE, LOG_APPEND_TIME, Buffer, RecordBatch
from odradek.log.records.budget import Budget
from odradek.log.records.checked import CheckedBatch
from odradek.log.records.compression.codecs import codec_for, codec_named
from odradek.log.records.old_formats import iter_entries
from odradek.log.records.record import iter_records
from odradek.log.records.scan.produced import scan
from odradek.log.records.validation.rebuilding import rebuild, up_convert
from odradek.log.records.validation.record_checks import check_record, raise_record_errors, timestamps_pass

_CLIENT: Final = AppendOrigin.CLIENT

_UNREADABLE: Final = trait.MISFRAMED | trait.OVERSIZED | trait.WRONG_CHECKSUM | trait.UNKNOWN_CODEC
HEADER_FAULTS: Final = _UNREADABLE | trait.NUMBERED | trait.MISCOUNTED | trait.CONTROL
"""With one of these, the records of a client's batch are not read."""
_TIME_FAULTS: Final = trait.SENT_WITH_APPEND_TIME | trait.WRONG_MAX_TIMESTAMP
_NO_WORK: Final = Budget(0, loop_bytes_left=0, bytes_left=0)


def concerns_of(config: LogConfig) -> int:
    """The traits to which a topic's rules apply: `apply_rules` leaves a client's batch without them as it is."""
    if not config.any_timestamp or config.message_timestamp_type == "LogAppendTime":
        return trait.EVERYTHING
    concerns = HEADER_FAULTS | _TIME_FAULTS | trait.ODD_TIMESTAMP | trait.UNORDERED
    return concerns | _other_codecs(config.compression_type) | (trait.NULL_KEY if config.compact else 0)


def check_batch(records: Any, origin: AppendOrigin, config: LogConfig, budget: Budget) -> CheckedBatch:
    """Check a buffer or an `UpConverted`. What follows the last complete batch is dropped.

    Raises TooCostlyError, CorruptRecordError, InvalidRecordError, InvalidTimestampError, RecordTooLargeError,
    UnknownCompressionError and DecompressionError.
    """
    if type(records) is UpConverted:
        if records.config is config:
            return as_checked(records.batch, Rebuilt(records.source_codec, len(records), records.conversion))
        records = records.sent  # the topic's settings have changed meanwhile
    if origin is _CLIENT:
        return apply_rules(scan(records, config.max_message_bytes, HEADER_FAULTS, budget), origin, config, budget)
    return check_own(records, config) or apply_rules(
        scan(records, config.max_message_bytes, _UNREADABLE, budget), origin, config, budget
    )


def check_own(records: Buffer, config: LogConfig) -> CheckedBatch | None:
    """Check a batch that was built in this process, but not its records. None if it is refused or rebuilt."""
    batch = scan(records, config.max_message_bytes, trait.EVERYTHING, _NO_WORK)
    traits = batch.traits
    if traits & _UNREADABLE or not (config.compression_type == "producer" or _keeps_codec(traits, config)):
        return None
    return _with_stamp(batch, config)


def apply_rules(batch: CheckedBatch, origin: AppendOrigin, config: LogConfig, budget: Budget) -> CheckedBatch:
    """`check_batch` for the result of a scan."""
    records, traits, largest, smallest = batch.data, batch.traits, batch.max_timestamp, batch.min_timestamp
    if traits & trait.MISFRAMED:
        return _check_entries(records, origin, config, budget)
    if traits & (HEADER_FAULTS if origin is _CLIENT else _UNREADABLE):
        _refuse_header(RecordBatch(records), origin, config)
    if largest > MAX_INT64 and config.message_timestamp_type != "LogAppendTime":
        raise InvalidTimestampError(f"the timestamp {largest} does not fit in 64 bits")
    size = (batch.memory_bytes or len(records)) - HEADER_SIZE
    sent_type = LOG_APPEND_TIME if traits & trait.SENT_WITH_APPEND_TIME else CREATE_TIME
    lacks_key = traits & trait.NULL_KEY and config.compact
    if lacks_key or not timestamps_pass(sent_type, largest, smallest, config, budget.now_ms):
        _check_each_record(RecordBatch(records), size, config, budget)
    in_sequence, is_compressed = not traits & trait.UNORDERED, not traits & trait.FIRST_CODEC
    if (is_compressed and not in_sequence) or not _keeps_codec(traits, config):
        return rebuild(RecordBatch(records), size, largest, in_sequence, config, budget)
    return _with_stamp(batch, config)


@lru_cache
def _other_codecs(compression_type: str) -> int:
    """The traits of the codecs that a topic does not store."""
    if compression_type == "producer":
        return 0
    return trait.ANY_CODEC & ~(trait.FIRST_CODEC << codec_named(compression_type))


def _keeps_codec(traits: int, config: LogConfig) -> bool:
    is_marker = traits & trait.CONTROL and traits & trait.FIRST_CODEC
    return bool(is_marker) or not traits & _other_codecs(config.compression_type)


def _with_stamp(batch: CheckedBatch, config: LogConfig) -> CheckedBatch:
    """The batch with the trait that says how the timestamp in its header must change, if it must."""
    if config.message_timestamp_type == "LogAppendTime":
        stamp = trait.NEEDS_APPEND_TIME
    elif batch.traits & _TIME_FAULTS:
        stamp = trait.NEEDS_CREATE_TIME
    else:
        return batch
    marked = batch.copy()
    marked.traits |= stamp
    return marked


def _refuse_header(batch: RecordBatch, origin: AppendOrigin, config: LogConfig) -> NoReturn:
    _check_start_and_size(batch.base_offset if origin is _CLIENT else 0, batch.size_in_bytes, config)
    _check_crc_and_codec(batch)
    raise _header_fault(batch)


def _check_entries(records: Buffer, origin: AppendOrigin, config: LogConfig, budget: Budget) -> CheckedBatch:
    """`check_batch` for anything but exactly one batch of format 2."""
    budget.spend_on_loop(len(records))
    entries: list[Any] = []
    for entry in iter_entries(records, strict_magic=True):
        is_numbered_here = origin is _CLIENT and entry.magic >= 2
        _check_start_and_size(entry.base_offset if is_numbered_here else 0, entry.size_in_bytes, config)
        _check_crc_and_codec(entry)
        entries.append(entry)
    if not entries:
        raise InvalidRecordError("there is no complete record batch")
    first = entries[0]
    if len(entries) > 1 and (first.magic >= 2 or first.is_compressed):
        raise InvalidRecordError("expected one record batch, found several")
    if any(entry.magic != first.magic for entry in entries):
        raise InvalidRecordError("the batches have different formats").counted_as(RecordFault.MAGIC)
    return check_batch(first.view, origin, config, budget) if first.magic >= 2 else up_convert(entries, config, budget)


def _check_start_and_size(base_offset: int, size: int, config: LogConfig) -> None:
    if base_offset:
        raise InvalidRecordError(f"the base offset of a record batch must be 0, not {base_offset}")
    if size > config.max_message_bytes:
        raise RecordTooLargeError(
            f"the record batch has {size} bytes, more than the {config.max_message_bytes} that the topic allows"
        )


def _check_crc_and_codec(entry: Any) -> None:
    entry.ensure_valid()
    codec_for(entry.codec)


def _header_fault(batch: RecordBatch) -> LogError:
    """The error for a client's batch whose header is refused."""
    delta, count = batch.last_offset_delta, batch.record_count
    if delta < 0:
        message = f"the last offset delta {delta} is negative"
    elif count <= 0:
        message = f"the record count {count} is not positive"
    elif delta + 1 != count:
        message = f"the record count {count} does not match the last offset delta {delta}"
    elif batch.is_control:
        message = "clients may not write control batches"
    else:
        message = f"the batch of producer {batch.producer_id} has the invalid sequence number {batch.base_sequence}"
    return InvalidRecordError(message).counted_as(RecordFault.OFFSET_OR_SEQUENCE)


def _check_each_record(batch: RecordBatch, size: int, config: LogConfig, budget: Budget) -> None:
    """Some record seems to be at fault: look at each, so that the response names them."""
    budget.spend_on_loop(size)
    raise_record_errors(
        check_record(record, index, batch.timestamp_type, config, budget.now_ms)
        for index, record in enumerate(iter_records(batch, budget.decompression_limit))
    )
