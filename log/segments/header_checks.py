"""A walk over stored batches that checks the header fields outside their checksums, and on request the checksums."""

from __future__ import annotations

from collections.abc import Callable
from struct import Struct
from typing import Final, NamedTuple

from odradek.log.errors import CorruptRecordError
from odradek.log.files.file_range import OpenFile
from odradek.log.files.read_errors import read_at
from odradek.log.records.batch import LOG_OVERHEAD, MIN_COUNTED_SIZE, RecordBatch
from odradek.log.records.old_formats import LegacyBatch
from odradek.log.records.scan.summary import follow
from odradek.platform.disk import path_of

FIELDS: Final = Struct(">qiiB6xi")
"""Base offset, length, leader epoch and magic, which no checksum covers; and the last offset delta."""
_HEADERS_BYTES, _BATCHES_BYTES = 1 << 13, 1 << 20


class Walked(NamedTuple):
    position: int
    has_gap: bool
    """True if offsets are missing after the first batch. Later gaps may count too."""
    whole_position: int
    """Where the batches end that lie wholly before `until`."""
    whole_offset: int


def check_batches(
    file: OpenFile,
    positions: range,
    offsets: range,
    stop: int,
    epoch_at: Callable[[int], int | None] | None,
    until: int,
    *,
    checksums: bool,
) -> Walked:
    """See `FileRecords.check_order`. With `checksums`, all bytes before `until` are read."""
    position = chunk_start = positions.start
    chunk, end, whole = b"", positions.stop, (position, offsets.start)
    following, current, has_gap = -1, -1, False

    def read(needed: int) -> bytes:
        ahead = min(_BATCHES_BYTES if checksums else _HEADERS_BYTES, until - position + FIELDS.size)
        return read_at(file.fd, max(needed, ahead), position, needed)

    while position < end and following < stop:
        if position + FIELDS.size > chunk_start + len(chunk):
            chunk, chunk_start = read(FIELDS.size).ljust(FIELDS.size, b"\0"), position  # a message can be shorter
        offset, length, epoch, magic, delta = FIELDS.unpack_from(chunk, position - chunk_start)
        after, last = position + length + LOG_OVERHEAD, offset + delta if magic == 2 else offset
        if (
            length < MIN_COUNTED_SIZE
            or after > end
            or magic > 2
            or not following <= offset <= last
            or last not in offsets
        ):
            raise CorruptRecordError(f"{path_of(file.fd)} is damaged at position {position}")
        if magic == 2 and epoch != current and epoch_at is not None:
            if epoch_at(offset) not in (None, epoch) and epoch != -1:
                raise CorruptRecordError(f"{path_of(file.fd)} has the wrong leader epoch at position {position}")
            current = epoch
        is_first = position == positions.start
        has_gap |= offset != following and not is_first
        if position >= until or last >= stop:
            return Walked(position, has_gap, *whole)
        following = last + 1
        if checksums:
            if min(after, until) > chunk_start + len(chunk):
                chunk, chunk_start = read(min(after, until) - position), position
            batch = memoryview(chunk)[position - chunk_start : after - chunk_start]
            if after <= until and not (RecordBatch if magic == 2 else LegacyBatch)(batch).is_valid():
                raise CorruptRecordError(f"{path_of(file.fd)} has a wrong checksum at position {position}")
            if follow is not None and magic == 2 and not is_first:
                limit, highest = min(until, end) - chunk_start, min(stop, offsets.stop)
                at, following = follow(chunk, after - chunk_start, limit, following, highest, epoch)
                after = chunk_start + at
        position = after
        if position <= until:
            whole = position, following
    return Walked(position, has_gap or following < min(stop, offsets.stop), *whole)
