"""Building a new batch in place of what a producer sent: for another codec, gaps in the offsets, or an old format."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from odradek.log.config import LogConfig
from odradek.log.errors import InvalidRecordError, InvalidTimestampError, RecordError, RecordTooLargeError
from odradek.log.records.append_types import Conversion, Rebuilt, as_checked
from odradek.log.records.batch import CREATE_TIME, HEADER_SIZE, RecordBatch
from odradek.log.records.budget import Budget
from odradek.log.records.checked import CheckedBatch
from odradek.log.records.compression.codecs import Codec, codec_for, codec_named
from odradek.log.records.core import Reader
from odradek.log.records.old_formats import LegacyBatch
from odradek.log.records.record import BatchBuilder, Record, iter_records
from odradek.log.records.scan.produced import expand_within
from odradek.log.records.validation.record_checks import check_record, raise_record_errors

# Compressing a byte, in the units of a budget: at a codec's default level, and at one that may be the slowest.
_USUAL_LEVEL_COST: Final = 16
_ANY_LEVEL_COST: Final = 512
_DEFAULTS: Final = LogConfig()


def target_codec(source: int, config: LogConfig) -> Codec:
    return codec_for(source) if config.compression_type == "producer" else codec_named(config.compression_type)


def rebuild(
    sent: RecordBatch, size: int, max_timestamp: int, in_sequence: bool, config: LogConfig, budget: Budget
) -> CheckedBatch:
    """Build a new batch of the checked records of `sent`, as the topic stores it.

    They expand to `size` bytes. With `in_sequence`, their offset deltas count up from 0.
    """
    began_ns = budget.now_ns()
    builder = _builder(sent.codec, size, config, budget)
    builder.producer_id = sent.producer_id
    builder.producer_epoch = sent.producer_epoch
    builder.base_sequence = sent.base_sequence
    builder.transactional = sent.is_transactional
    builder.control = sent.is_control
    keeps_times = sent.timestamp_type == CREATE_TIME and config.message_timestamp_type != "LogAppendTime"
    if keeps_times and in_sequence and _begins_with_base_timestamp(plain := _records_of(sent, budget)):
        # The new batch would hold the same record bytes, so no record is built.
        builder.append_encoded(plain, sent.record_count, sent.base_timestamp, max_timestamp)
    else:
        budget.spend_on_loop(size)
        _add(iter_records(sent, budget.decompression_limit), builder)
    data = _built(builder, config)
    conversion = Conversion(builder.count, budget.now_ns() - began_ns, HEADER_SIZE + size + builder.uncompressed_size)
    return as_checked(data, Rebuilt(sent.codec, sent.size_in_bytes, conversion))


def up_convert(entries: Sequence[LegacyBatch], config: LogConfig, budget: Budget) -> CheckedBatch:
    """One batch with the messages of an old format. Raises as one error what is wrong with any of them."""
    began_ns, source = budget.now_ns(), entries[0].codec
    size = sum(budget.decompression_limit if entry.is_compressed else entry.size_in_bytes for entry in entries)
    budget.spend_on_loop(size)
    builder = _builder(source, size, config, budget)
    found: list[Record] = []
    errors: list[RecordError | None] = []
    for entry in entries:
        limit = budget.decompression_limit
        for record in entry.iter_records(limit, check_inner=True, record_errors=errors, first_index=len(found)):
            errors.append(check_record(record, len(found), entry.timestamp_type, config, budget.now_ms))
            found.append(record)
    raise_record_errors(errors)
    _add(found, builder)
    data = _built(builder, config)
    memory = builder.uncompressed_size * (1 if source == target_codec(source, config) == Codec.NONE else 2)
    conversion = Conversion(builder.count, budget.now_ns() - began_ns, memory)
    return as_checked(data, Rebuilt(source, sum(entry.size_in_bytes for entry in entries), conversion))


def _records_of(sent: RecordBatch, budget: Budget) -> bytes:
    payload = sent.view[HEADER_SIZE:]
    return expand_within(budget, sent.codec, Reader(payload)) if sent.codec else bytes(payload)


def _begins_with_base_timestamp(plain: bytes) -> bool:
    """Whether the timestamp delta of the first record is 0, as it is when a batch is built."""
    reader = Reader(plain)
    reader.begin(0, len(plain), 1)
    return reader.next() and reader.timestamp_delta == 0


def _builder(source: int, size: int, config: LogConfig, budget: Budget) -> BatchBuilder:
    """A builder for about `size` bytes of records, whose compression is charged to the budget."""
    target = target_codec(source, config)
    level = _level(target, config)
    if target != Codec.NONE:
        is_usual = level is None or level == _level_of(target, _DEFAULTS)
        budget.spend(size * (_USUAL_LEVEL_COST if is_usual else _ANY_LEVEL_COST))
    append_time = budget.now_ms if config.message_timestamp_type == "LogAppendTime" else None
    return BatchBuilder(base_offset=0, codec=target, level=level, log_append_time=append_time)


def _add(records: Iterable[Record], builder: BatchBuilder) -> None:
    try:
        for record in records:
            builder.append(record.timestamp, record.key, record.value, record.headers)
    except ValueError as error:
        raise InvalidTimestampError(str(error)) from None
    if builder.count == 0:
        raise InvalidRecordError("there is no record in the produced data")


def _built(builder: BatchBuilder, config: LogConfig) -> bytearray:
    built = builder.build()
    if len(built) > config.max_message_bytes:
        raise RecordTooLargeError(
            f"the rebuilt record batch has {len(built)} bytes, more than the {config.max_message_bytes} "
            "that the topic allows"
        )
    return built


def _level(codec: Codec, config: LogConfig) -> int | None:
    """The topic's level if the topic forces the codec, else the codec's default."""
    return _level_of(codec, config) if config.compression_type == codec.config_name else None


def _level_of(codec: Codec, config: LogConfig) -> int | None:
    match codec:
        case Codec.GZIP:
            return config.compression_gzip_level
        case Codec.LZ4:
            return config.compression_lz4_level
        case Codec.ZSTD:
            return config.compression_zstd_level
    return None
