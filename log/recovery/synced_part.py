"""Tells damage from a torn or missing end, in a segment that is known to have been synced up to some offset.

No crash changes what was synced. So an invalid batch below that offset is damage, and the batches after it stay.
Nothing here changes a file, and the functions raise `OSError`.
"""

from __future__ import annotations

from contextlib import suppress
from typing import NamedTuple

from odradek.log.errors import CorruptRecordError
from odradek.log.files.read_errors import pread_around
from odradek.log.records.batch import ATTRIBUTES_OFFSET, HEADER, HEADER_SIZE, LOG_OVERHEAD
from odradek.log.records.checksum import crc32c
from odradek.log.segments.batch_scan import LARGE_BYTES, intact_in
from odradek.log.segments.file_records import FileRecords


class KeptPart(NamedTuple):
    """The beginning of a segment that a recovery keeps."""

    size: int
    end_offset: int
    has_damage: bool


def kept_part(records: FileRecords, base_offset: int, synced: int) -> KeptPart:
    """Find what stays of a segment: all batches below the offset `synced`, and the intact ones that follow those."""
    size, end, has_damage = 0, base_offset, False
    for found in intact_in(records, base_offset):
        following = found.batch.last_offset + 1
        # No checksum covers a base offset, and no later batch contradicts that of the last one.
        has_moved = found.end == records.size and end + following - found.first_offset == synced <= found.first_offset
        if has_moved or (found.position > size and end >= synced):
            break
        size, end, has_damage = found.end, following, has_damage or found.position > size
    if end >= synced:
        return KeptPart(size, end, has_damage)
    if (stop := position_after(records, size, synced)) is not None:
        return KeptPart(stop, synced, has_damage=True)
    if ends_with_whole_batch(records, size):
        return KeptPart(records.size, synced, has_damage=True)
    return KeptPart(size, end, has_damage)


def position_after(records: FileRecords, start: int, end_offset: int) -> int | None:
    """Follow the headers from the position `start` to the end of the batch before `end_offset`, if they lead there."""
    with suppress(CorruptRecordError):
        for header in records.walk(start):
            if header.last_offset + 1 == end_offset:
                return header.position + header.size
    return None


def ends_with_whole_batch(records: FileRecords, position: int) -> bool:
    """Whether its length or its checksum shows that the invalid rest of the file is one batch, with all bytes.

    A rest that the disk cannot read may be.
    """
    size = records.size - position
    if not HEADER_SIZE <= size <= LARGE_BYTES:
        return False
    file = records.open()
    data, unreadable = pread_around(file.fd, size, position)
    _, length, _, _, checksum, *_ = HEADER.unpack_from(data)
    return bool(unreadable or length == size - LOG_OVERHEAD or checksum == crc32c(data[ATTRIBUTES_OFFSET:]))
