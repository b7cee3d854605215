"""The checks of copied batches, which name their own offsets. They need no lock, and expand nothing.

The topic's rules for size, timestamps, compression and keys do not apply, because the origin has accepted the batches.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from odradek.log.config import MAX_INT64
from odradek.log.errors import CorruptRecordError, InvalidRecordError
from odradek.log.records import traits
from odradek.log.records.batch import HEADER, HEADER_SIZE, LOG_OVERHEAD
from odradek.log.records.budget import Budget
from odradek.log.records.checked import CheckedBatch, unread
from odradek.log.records.core import Reader
from odradek.log.records.scan.produced import scan_opened

_COMPRESSED: Final = traits.ANY_CODEC & ~traits.FIRST_CODEC
_CORRUPT: Final = traits.MISFRAMED | traits.WRONG_CHECKSUM | traits.UNKNOWN_CODEC
_OF_TRANSACTIONS: Final = traits.TRANSACTIONAL | traits.CONTROL
_ROOM_BYTES: Final = 4096

CopiedBatch = tuple[int, int, int, int, int]
"""A batch's position and the position after it, its base offset and the offset after it, and its largest timestamp."""


class CopiedBatches(NamedTuple):
    """The `detail` of copied batches. Offsets that lie between them, or between `follows` and them, stay unused."""

    follows: int
    """The log end offset that they continue."""
    batches: list[CopiedBatch]


def check_copied(records: memoryview, follows: int) -> CheckedBatch:
    """Check the framing, checksums and offsets of batches. Raises CorruptRecordError and InvalidRecordError.

    The result stands for all of them, with a `last_offset_delta` of one less than their number of records.
    """
    reader, budget = Reader(b"", _ROOM_BYTES), Budget(0)
    batches: list[CopiedBatch] = []
    size, at, end, total = len(records), 0, follows, 0
    while at < size or not batches:
        if size - at < HEADER_SIZE:
            raise CorruptRecordError(f"the copied batch after offset {end} is truncated")
        base, length, _, _, _, _, delta, _, timestamp, producer, _, _, count = HEADER.unpack_from(records, at)
        stop = at + LOG_OVERHEAD + length
        reader.open(records[at:stop])
        found = scan_opened(reader, size, _CORRUPT | _COMPRESSED, budget).traits
        if found & _CORRUPT:
            raise CorruptRecordError(f"the copied batch at offset {base} has a wrong size, format, codec or checksum")
        if found & _OF_TRANSACTIONS or producer >= 0:
            raise InvalidRecordError(f"the copied batch at offset {base} has a producer id or belongs to a transaction")
        if not 0 <= end <= base <= base + delta < MAX_INT64 - 1 or not 0 <= count <= delta + 1:
            raise InvalidRecordError(f"{count} records at the offsets {base} to {base + delta} cannot follow {end}")
        end, total = base + delta + 1, total + count
        batches.append((at, stop, base, end, timestamp))
        at = stop
    checked = unread(bytearray(records) if records.readonly else records, traits.REBUILT)
    checked.last_offset_delta, checked.producer_id, checked.detail = total - 1, -1, CopiedBatches(follows, batches)
    return checked
