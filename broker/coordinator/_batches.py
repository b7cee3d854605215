"""The header of a coordinator's batch, written without a `BatchBuilder`'s generality."""

from __future__ import annotations

from struct import Struct
from typing import Final

from odradek.log.records.batch import ATTRIBUTES_OFFSET, LOG_OVERHEAD, NO_LEADER_EPOCH
from odradek.log.records.checksum import crc32c
from odradek.log.records.compression import compress

_UNCHECKED: Final = Struct(">qiibI").pack  # the header up to and including the CRC
_CHECKED: Final = Struct(">hiqqqhii").pack
_UNCHECKED_LENGTH: Final = ATTRIBUTES_OFFSET - LOG_OVERHEAD


def plain_batch(records: bytes, count: int, now_ms: int, sequence: int, codec: int = 0) -> bytes:
    """A batch without a producer, of `count` encoded records that all have the timestamp `now_ms`."""
    checked = _CHECKED(codec, count - 1, now_ms, now_ms, -1, -1, sequence, count)
    checked += compress(codec, records) if codec else records
    return _UNCHECKED(0, _UNCHECKED_LENGTH + len(checked), NO_LEADER_EPOCH, 2, crc32c(checked)) + checked
