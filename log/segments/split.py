"""Splitting a segment whose offsets do not fit its indexes.

Old brokers could compact segments into one that spans more than 2^31-1 offsets. At load it is cut into several, with
the cleaner's swap protocol, so that a crash at any step loses nothing.
"""

from __future__ import annotations

import os

from odradek.log.files.checkpoint import fsync_directory
from odradek.log.files.handles import write_fully
from odradek.log.files.names import CLEANED_SUFFIX, LOG_SUFFIX, SWAP_SUFFIX, offset_file
from odradek.log.files.read_errors import pread_around
from odradek.log.segments.file_records import FileRecords
from odradek.platform.disk import full_sync, watched, watched_close
from odradek.platform.files import fs

MAX_RELATIVE_OFFSET = 0x7FFFFFFF
_COPY_BYTES = 1 << 20


def split_overflowed_segment(directory: str, base_offset: int) -> list[int]:
    """Write the parts of the segment at `base_offset` as complete `.swap` files; returns their base offsets.

    The loader puts them in place and rebuilds their indexes. Raises `OSError`.
    """
    source = FileRecords(offset_file(directory, base_offset, LOG_SUFFIX))
    parts = _parts(source, base_offset)
    for base, start, end in parts:
        copy_range(source, start, end, offset_file(directory, base, LOG_SUFFIX) + CLEANED_SUFFIX)
    fsync_directory(directory)
    for base, _, _ in reversed(parts):
        path = offset_file(directory, base, LOG_SUFFIX)
        watched(fs.replace, path + CLEANED_SUFFIX, path + SWAP_SUFFIX)
    fsync_directory(directory)
    source.close()
    return [base for base, _, _ in parts]


def _parts(source: FileRecords, base_offset: int) -> list[tuple[int, int, int]]:
    """(base offset, start, end) of each part; the first keeps the segment's base offset."""
    parts: list[tuple[int, int, int]] = []
    base, start, end = base_offset, 0, 0
    for batch in source.walk():
        if batch.last_offset - base > MAX_RELATIVE_OFFSET and end > start:
            parts.append((base, start, end))
            base, start = batch.offset, batch.position
        end = batch.position + batch.size
    parts.append((base, start, end))
    return parts


def copy_range(source: FileRecords, start: int, end: int, path: str) -> None:
    """Write the bytes from `start` to `end` to the file `path` and sync it; zeros if unreadable. Raises `OSError`."""
    fd = watched(fs.open, path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o644)
    try:
        position = start
        while position < end:
            file = source.open()  # Held: the descriptor closes with its last reference.
            data, _ = pread_around(file.fd, min(_COPY_BYTES, end - position), position, tries_all=True)
            if not data:  # the file has lost its end
                break
            write_fully(fd, data)
            position += len(data)
        full_sync(fd)
    finally:
        watched_close(fd)
