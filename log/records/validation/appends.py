"""The checks of records that a leader or a follower appends.

Offsets and the leader epoch are written into a leader's batch in place; the batch is rebuilt only when the topic asks
for another codec, when the offsets inside a compressed batch have gaps, or when it arrives in an old format.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from odradek.log.config import LogConfig
from odradek.log.records.append_types import (
    AppendOrigin,
    Rebuilt,
    UpConverted,
    ValidatedRecords,
    conversion_of,
    stamped,
)
from odradek.log.records.batch import (
    ATTRIBUTES_OFFSET,
    HEADER,
    HEADER_SIZE,
    LOG_OVERHEAD,
    NO_TIMESTAMP,
    Buffer,
)
from odradek.log.records.budget import UNLIMITED, Budget, untimed
from odradek.log.records.checksum import crc32c
from odradek.log.records.compression.codecs import DECOMPRESSION_LIMIT, codec_for
from odradek.log.records.old_formats import iter_entries
from odradek.log.records.traits import NEEDS_APPEND_TIME
from odradek.log.records.validation.batch_checks import check_batch

_HEADER: Final = HEADER.unpack_from
_NO_HEADER: Final = (0,) * 13

Produced = tuple[int, int, int, int, int, int, int, int]
"""A producer's batch: position, attributes, last offset, last offset delta, max timestamp, id, epoch, base sequence."""
_Scan = tuple[int, int, int, int, int, bool, list[tuple[int | None, int]], list[Produced]]


def validate_for_leader(
    records: Buffer | UpConverted,
    *,
    origin: AppendOrigin,
    config: LogConfig,
    next_offset: int,
    leader_epoch: int,
    now_ms: int,
    now_ns: Callable[[], int] = untimed,
    decompression_limit: int = DECOMPRESSION_LIMIT,
) -> ValidatedRecords:
    """Checks the records of one append and gives them offsets from `next_offset`.

    A writable buffer is changed in place (only after all checks have passed); read-only bytes are copied. What follows
    the last complete batch is dropped. Raises CorruptRecordError, InvalidRecordError, InvalidTimestampError,
    RecordTooLargeError, UnknownCompressionError, DecompressionError; nothing has changed then. `now_ns` is a monotonic
    clock that tells how long conversions take.
    """
    budget = Budget(now_ms, now_ns, UNLIMITED, UNLIMITED, decompression_limit, decompression_limit)
    checked = check_batch(records, origin, config, budget)
    batch = stamped(checked, now_ms)
    batch.assign(next_offset, leader_epoch)
    rebuilt = checked.detail if isinstance(checked.detail, Rebuilt) else None
    source = codec_for(batch.codec if rebuilt is None else rebuilt.source_codec)
    append_ms = now_ms if checked.traits & NEEDS_APPEND_TIME else NO_TIMESTAMP
    return ValidatedRecords(batch.view, batch, source, append_ms, rebuilt is not None, conversion_of(checked))


def scan_replicated(view: memoryview) -> _Scan:
    """Check the sizes, checksums and offsets of the complete batches in one pass. Raises `CorruptRecordError`.

    Returns their bytes, first and last offset, max timestamp and its batch's last offset, whether the offsets increase,
    each change of leader epoch (None for an old format) with its first offset, and the batches of producers. An old
    format's wrapper carries its last offset only, which then stands for the first.
    """
    size, at = len(view), 0
    last_offset = offset_of_max = -1
    max_timestamp, increase = NO_TIMESTAMP, True
    epochs: list[tuple[int | None, int]] = []
    produced: list[Produced] = []
    current: Any = ...
    while at < size:
        base, length, leader_epoch, magic, crc, attributes, delta, _, timestamp, producer, epoch, sequence, _ = (
            _HEADER(view, at) if at + HEADER_SIZE <= size else _NO_HEADER
        )
        end = at + LOG_OVERHEAD + length
        if magic >= 2 and at + HEADER_SIZE <= end <= size and crc32c(view[at + ATTRIBUTES_OFFSET : end]) == crc:
            last = base + delta
            if producer >= 0:
                produced.append((at, attributes, last, delta, timestamp, producer, epoch, sequence))
        else:  # truncated, corrupt, or of an old format
            entry = next(iter_entries(view, at), None)
            if entry is None:
                break
            entry.ensure_valid()
            base = last = entry.last_offset
            leader_epoch, timestamp, end = None, entry.max_timestamp, at + entry.size_in_bytes
        if leader_epoch != current:
            current = leader_epoch
            epochs.append((leader_epoch, base))
        if last <= last_offset and at:
            increase = False
        if timestamp > max_timestamp:
            max_timestamp, offset_of_max = timestamp, last
        at, last_offset = end, last
    return at, epochs[0][1] if at else -1, last_offset, max_timestamp, offset_of_max, increase, epochs, produced
