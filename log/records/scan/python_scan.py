"""The scan of a batch in Python, for installations without the C module `walk`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from odradek.log.config import MAX_INT64
from odradek.log.records import traits as trait
from odradek.log.records.append_types import CheckedBatch
from odradek.log.records.batch import ATTRIBUTES_OFFSET, CODEC_MASK, HEADER, HEADER_SIZE, LOG_OVERHEAD
from odradek.log.records.checksum import crc32c
from odradek.log.records.scan.python_walk import summarize

if TYPE_CHECKING:
    from odradek.log.records.budget import Budget

_WALK_COST: Final = 200
"""Walking one record, in the units of a budget."""
_new: Final = tuple.__new__  # a third of the time of a named tuple's constructor
_HEADER: Final = HEADER.unpack_from
_NO_HEADER: Final = (0,) * 13
_OF_ATTRIBUTES: Final = trait.SENT_WITH_APPEND_TIME | trait.TRANSACTIONAL | trait.CONTROL
_FIRST_CODEC, _NO_WALK = trait.FIRST_CODEC, trait.UNKNOWN_CODEC | trait.OVERSIZED


def scan(records: Any, max_size: int, stop: int, budget: Budget, /) -> CheckedBatch:
    """The scan that `summary.py` describes."""
    size = len(records)
    base, length, _, magic, crc, attributes, delta, earliest, latest, producer, epoch, sequence, count = (
        _HEADER(records) if size >= HEADER_SIZE else _NO_HEADER
    )
    if magic != 2 or length + LOG_OVERHEAD != size:
        traits = trait.MISFRAMED | (attributes & trait.TRANSACTIONAL if magic == 2 else 0)
        return CheckedBatch(records, traits, 0, 0, 0, 0, 0, 0, 0, None)
    codec = attributes & CODEC_MASK
    traits = attributes & _OF_ATTRIBUTES | _FIRST_CODEC << codec
    if size > max_size:
        traits |= trait.OVERSIZED
    elif crc32c(records[ATTRIBUTES_OFFSET:]) != crc:
        traits |= trait.WRONG_CHECKSUM
    if base:
        traits |= trait.NUMBERED
    if not 0 <= delta == count - 1 or sequence < 0 <= producer:
        traits |= trait.MISCOUNTED
    if traits & (stop | _NO_WALK):
        return _new(CheckedBatch, (records, traits, delta, latest, producer, epoch, sequence, 0, latest, None))
    if count > 0:
        budget.spend(count * _WALK_COST)
    if codec:
        plain = budget.expand(codec, records[HEADER_SIZE:])
        memory = HEADER_SIZE + len(plain)
        largest, smallest, in_sequence, null_keys = summarize(plain, count, 0, len(plain))
    else:
        memory = 0
        largest, smallest, in_sequence, null_keys = summarize(records, count, HEADER_SIZE, size)
    if attributes & trait.SENT_WITH_APPEND_TIME:
        largest = smallest = latest
    else:
        largest += earliest
        smallest += earliest
    if null_keys:
        traits |= trait.NULL_KEY
    if not in_sequence:
        traits |= trait.UNORDERED
    if smallest < 0 or largest > MAX_INT64:
        traits |= trait.ODD_TIMESTAMP
    if largest != latest:
        traits |= trait.WRONG_MAX_TIMESTAMP
    return _new(CheckedBatch, (records, traits, delta, largest, producer, epoch, sequence, memory, smallest, None))
