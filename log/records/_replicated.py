"""Replicated data, checked in one pass: the sizes, checksums and offsets of batches of any format."""

from __future__ import annotations

from typing import Any, Final

from odradek.log.records.batch import ATTRIBUTES_OFFSET, HEADER, HEADER_SIZE, LOG_OVERHEAD, NO_TIMESTAMP
from odradek.log.records.checksum import crc32c
from odradek.log.records.old_formats import iter_entries

_HEADER: Final = HEADER.unpack_from
_NO_HEADER: Final = (0,) * 13

Produced = tuple[int, int, int, int, int, int, int, int]
"""A producer's batch: position, attributes, last offset, last offset delta, max timestamp, id, epoch, base sequence."""
Scan = tuple[int, int, int, int, int, bool, list[tuple[int | None, int]], list[Produced]]


def scan(view: memoryview) -> Scan:
    """Check the complete batches. Raises `CorruptRecordError`.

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
