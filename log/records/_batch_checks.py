"""The checks that a leader makes of the records of one append. They need no lock and change nothing.

They stand in the order in which Kafka makes them, because the first that fails decides the error.
"""

from __future__ import annotations

from typing import Any, Final

from odradek.log.config import MAX_INT64, LogConfig
from odradek.log.errors import InvalidRecordError, InvalidTimestampError, LogError, RecordFault, RecordTooLargeError
from odradek.log.records._append_types import AppendOrigin, CheckedBatch, UpConverted
from odradek.log.records._budget import Budget
from odradek.log.records._rebuilding import as_checked, rebuild, target_codec, up_convert
from odradek.log.records._record_checks import check_record, raise_record_errors, timestamps_pass
from odradek.log.records._summary import IS_NATIVE, summarize
from odradek.log.records.batch import (
    ATTRIBUTES_OFFSET,
    CODEC_MASK,
    CONTROL_MASK,
    CREATE_TIME,
    HEADER,
    HEADER_SIZE,
    LOG_APPEND_TIME,
    LOG_OVERHEAD,
    MAGIC_OFFSET,
    TIMESTAMP_TYPE_MASK,
    Buffer,
    RecordBatch,
)
from odradek.log.records.checksum import crc32c
from odradek.log.records.compression import Codec, codec_for
from odradek.log.records.old_formats import iter_entries
from odradek.log.records.record import iter_records

_PYTHON_WALK_COST: Final = 200
"""Walking one record without the C extension, in the units of a budget."""

_CLIENT: Final = AppendOrigin.CLIENT
_LAST_CODEC: Final = int(max(Codec))
_HEADER: Final = HEADER.unpack_from
_new: Final = tuple.__new__  # a third of the time of a named tuple's constructor


def check_batch(records: Any, origin: AppendOrigin, config: LogConfig, budget: Budget) -> CheckedBatch:
    """Check a buffer or an `UpConverted`. What follows the last complete batch is dropped.

    Raises TooCostlyError, CorruptRecordError, InvalidRecordError, InvalidTimestampError, RecordTooLargeError,
    UnknownCompressionError and DecompressionError.
    """
    size = len(records)
    if size < HEADER_SIZE or type(records) is UpConverted or records[MAGIC_OFFSET] != 2:
        return _check_entries(records, origin, config, budget)
    base, length, _, _, crc, attributes, delta, earliest, latest, producer, epoch, sequence, count = _HEADER(records)
    if length + LOG_OVERHEAD != size:
        return _check_entries(records, origin, config, budget)
    is_client, codec = origin is _CLIENT, attributes & CODEC_MASK
    if base or size > config.max_message_bytes:
        _check_start_and_size(base if is_client else 0, size, config)
    if crc32c(records[ATTRIBUTES_OFFSET:]) != crc or codec > _LAST_CODEC:
        _check_crc_and_codec(RecordBatch(records))
    if is_client:
        if not 0 <= delta == count - 1 or attributes & CONTROL_MASK or sequence < 0 <= producer:
            raise _header_fault(RecordBatch(records))
    elif _keeps_codec(attributes, config):  # a coordinator has built it in this process
        stamp = _stamp(attributes, True, config)
        return _new(CheckedBatch, (records, attributes, delta, latest, producer, epoch, sequence, stamp, 0, None))
    if not IS_NATIVE:
        budget.spend(count * _PYTHON_WALK_COST)
    if codec:
        plain, start = budget.expand(codec, records[HEADER_SIZE:]), 0
        size = len(plain)
        memory = HEADER_SIZE + size
    else:
        plain, start, memory = records, HEADER_SIZE, 0
    largest, smallest, in_sequence, null_keys = summarize(plain, count, start, size)
    if attributes & TIMESTAMP_TYPE_MASK:
        largest = smallest = latest
    else:
        largest += earliest
        smallest += earliest
    if largest > MAX_INT64 and config.message_timestamp_type != "LogAppendTime":
        raise InvalidTimestampError(f"the timestamp {largest} does not fit in 64 bits")
    has_rules = not config.stores_as_sent  # about keys, timestamps or the codec
    if has_rules or smallest < 0:
        sent_type = LOG_APPEND_TIME if attributes & TIMESTAMP_TYPE_MASK else CREATE_TIME
        if (null_keys and config.compact) or not timestamps_pass(sent_type, largest, smallest, config, budget.now_ms):
            _check_each_record(RecordBatch(records), size, config, budget)
    if (codec and not in_sequence) or (has_rules and not _keeps_codec(attributes, config)):
        return rebuild(RecordBatch(records), bytes(plain[start:]), largest, in_sequence, config, budget)
    stamp = None
    if has_rules or largest != latest or attributes & TIMESTAMP_TYPE_MASK:
        stamp = _stamp(attributes, largest == latest, config)
    return _new(CheckedBatch, (records, attributes, delta, largest, producer, epoch, sequence, stamp, memory, None))


def _keeps_codec(attributes: int, config: LogConfig) -> bool:
    if config.compression_type == "producer":
        return True
    codec = attributes & CODEC_MASK
    return target_codec(codec, config) == codec or bool(attributes & CONTROL_MASK and not codec)


def _stamp(attributes: int, has_max_timestamp: bool, config: LogConfig) -> int | None:
    """See `CheckedBatch.stamp`."""
    if config.message_timestamp_type == "LogAppendTime":
        return LOG_APPEND_TIME
    return None if has_max_timestamp and not attributes & TIMESTAMP_TYPE_MASK else CREATE_TIME


def _check_entries(
    records: Buffer | UpConverted, origin: AppendOrigin, config: LogConfig, budget: Budget
) -> CheckedBatch:
    """`check_batch` for anything but exactly one batch of format 2."""
    if isinstance(records, UpConverted):
        if records.config is config:
            return as_checked(records.batch, records.source_codec, records.conversion)
        return check_batch(records.sent, origin, config, budget)  # the topic's settings have changed meanwhile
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
