"""The scan of a produced batch. Cython compiles this file with the types of `produced.pxd`."""

from __future__ import annotations

from functools import partial
from typing import Any

from odradek.log.records import batch, slices, traits
from odradek.log.records.budget import Budget, TooCostlyError
from odradek.log.records.checked import CheckedBatch, unread
from odradek.log.records.checksum import crc32c
from odradek.log.records.compression.codecs import too_large
from odradek.log.records.compression.expansion import PRODUCED, QUICK_LIMIT, expand
from odradek.log.records.core import Reader
from odradek.platform.compiled import is_compiled

_STEP_COST = 0 if is_compiled() else 1000
"""Of a record or header, in the units of a budget. So an event loop takes on far less when this is interpreted."""
_FREE_BYTES = 256
"""So few cost about what any batch costs, and are read even when others have used the budget up."""

# As variables of this module, these are C numbers in the compiled form.
_HEADER_SIZE, _LOG_OVERHEAD, _CODEC_MASK = batch.HEADER_SIZE, batch.LOG_OVERHEAD, batch.CODEC_MASK
_APPEND_TIME, _FIRST_CODEC = traits.SENT_WITH_APPEND_TIME, traits.FIRST_CODEC
_OF_ATTRIBUTES = traits.SENT_WITH_APPEND_TIME | traits.TRANSACTIONAL | traits.CONTROL
_NO_WALK = traits.UNKNOWN_CODEC | traits.OVERSIZED
_NULL_KEY, _UNORDERED = traits.NULL_KEY, traits.UNORDERED
_ODD_TIMESTAMP, _WRONG_MAX_TIMESTAMP = traits.ODD_TIMESTAMP, traits.WRONG_MAX_TIMESTAMP
_UINT32, _MAX_INT64 = 2**32 - 1, 2**63 - 1
_QUICK_LIMIT = QUICK_LIMIT
_SMALL_BYTES, _SMALL_EXPANSION = 2048, 8
"""A small batch may expand so many times even when others have used the budget up."""
_CHECKED_AT, _CHECKED = batch.ATTRIBUTES_OFFSET, slice(batch.ATTRIBUTES_OFFSET, None)
_MAX_COPIED = 4096
"""A copy of so many bytes costs less than a view."""
_crc32c = crc32c  # the compiled form looks an imported name up at each use


def scan(records: Any, max_size: int, stop: int, budget: Budget) -> CheckedBatch:
    """Reads a batch: its header, its checksum and, through `expand_within` if they are compressed, its records.

    The records are not read if the batch is misframed or oversized, has an unknown codec, or has a trait of `stop`; the
    header's largest timestamp then stands for theirs. Raises InvalidRecordError, and what the budget raises.
    """
    return scan_opened(Reader(records), max_size, stop, budget)


def scan_opened(reader: Reader, max_size: int, stop: int, budget: Budget) -> CheckedBatch:
    """`scan` for a reader that has just opened the batch, and may serve for many."""
    records, size = reader.source, reader.end
    if size < _HEADER_SIZE:
        return unread(records, traits.MISFRAMED)
    reader.skip(_HEADER_SIZE)
    base, length = slices.fixed(reader.data, 0, 8), slices.fixed(reader.data, 8, 4)
    magic, crc = slices.fixed(reader.data, 16, 1), slices.fixed(reader.data, 17, 4)
    attributes, delta = slices.fixed(reader.data, 21, 2), slices.fixed(reader.data, 23, 4)
    earliest, latest = slices.fixed(reader.data, 27, 8), slices.fixed(reader.data, 35, 8)
    producer, epoch = slices.fixed(reader.data, 43, 8), slices.fixed(reader.data, 51, 2)
    sequence, count = slices.fixed(reader.data, 53, 4), slices.fixed(reader.data, 57, 4)
    if magic != 2 or length + _LOG_OVERHEAD != size:
        return unread(records, traits.MISFRAMED | (attributes & traits.TRANSACTIONAL if magic == 2 else 0))
    codec = attributes & _CODEC_MASK
    found = attributes & _OF_ATTRIBUTES | _FIRST_CODEC << codec
    if size > max_size:
        found |= traits.OVERSIZED
    else:
        covered: Any = reader.bytes_at(_CHECKED_AT, size - _CHECKED_AT) if size <= _MAX_COPIED else records[_CHECKED]
        computed = _crc32c(covered)
        if computed != crc & _UINT32:
            found |= traits.WRONG_CHECKSUM
    if base:
        found |= traits.NUMBERED
    if not 0 <= delta == count - 1 or sequence < 0 <= producer:
        found |= traits.MISCOUNTED
    checked = unread(records, found)
    checked.producer_id, checked.producer_epoch, checked.base_sequence = producer, epoch, sequence
    checked.last_offset_delta = delta
    if found & (stop | _NO_WALK):
        checked.min_timestamp = checked.max_timestamp = latest
        return checked
    if codec:
        reader.open(expand_within(budget, codec, reader))
        checked.memory_bytes = _HEADER_SIZE + reader.end
    if _STEP_COST:
        reader.meter = partial(_spend, budget) if reader.end > _FREE_BYTES else None
    reader.begin(reader.at, reader.end, count)
    most = least = 0
    while reader.next():
        if reader.timestamp_delta > most or not reader.index:
            most = reader.timestamp_delta
        if reader.timestamp_delta < least or not reader.index:
            least = reader.timestamp_delta
        if reader.key_size < 0:
            found |= _NULL_KEY
        if reader.offset_delta != reader.index:
            found |= _UNORDERED
    if found & _APPEND_TIME:
        earliest, most, least = latest, 0, 0
    largest = smallest = earliest  # as Python's numbers, because the sums may not fit in 64 bits
    if most or least:
        largest, smallest = largest + most, smallest + least
        is_odd, is_wrong = smallest < 0 or largest > _MAX_INT64, largest != latest
    else:
        is_odd, is_wrong = earliest < 0, earliest != latest
    checked.traits = found | (_ODD_TIMESTAMP if is_odd else 0) | (_WRONG_MAX_TIMESTAMP if is_wrong else 0)
    checked.min_timestamp, checked.max_timestamp = smallest, largest
    return checked


def expand_within(budget: Budget, codec: int, payload: Reader) -> bytes:
    """What remains for the reader, decompressed. Raises TooCostlyError, RecordTooLargeError and DecompressionError."""
    left, limit = budget.bytes_left, budget.batch_bytes
    if left < limit:
        limit = max(left, _SMALL_EXPANSION * min(payload.end - payload.at, _SMALL_BYTES))
    highest, spent = budget.decompression_limit, limit  # an attempt that fails may have done all of that
    try:
        plain = expand(payload, codec, limit, PRODUCED, limit <= _QUICK_LIMIT and limit < highest)
        if plain is None:
            raise too_large(limit) if limit >= highest else TooCostlyError
        spent = len(plain)
    finally:
        budget.bytes_left = left - spent
    return plain


def _spend(budget: Budget, steps: int) -> None:
    budget.spend(steps * _STEP_COST)
