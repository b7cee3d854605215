"""Keeps what recovery removes from a log, in `.salvaged` files that no broker serves."""

from __future__ import annotations

import logging

from odradek.log.files.checkpoint import fsync_directory
from odradek.log.files.handles import unlink_if_exists
from odradek.log.records.batch import LOG_OVERHEAD
from odradek.log.segments.file_records import FileRecords
from odradek.log.segments.salvaged import salvage_file, unused_path
from odradek.log.segments.split import copy_range
from odradek.platform.disk import watched_read
from odradek.platform.files import os

logger = logging.getLogger("log.files.salvage")

_READ_BYTES = 1 << 20


def is_torn_write(records: FileRecords, position: int, max_batch_bytes: int) -> bool:
    """Whether the file has at most one batch from `position` on, followed by nothing but zeros."""
    file = records.open()
    length = int.from_bytes(watched_read(os.pread, file.fd, LOG_OVERHEAD, position)[8:])
    end = position + LOG_OVERHEAD + (length if length <= max_batch_bytes else 0)
    chunks = (watched_read(os.pread, file.fd, _READ_BYTES, at) for at in range(end, records.size, _READ_BYTES))
    return all(chunk == bytes(len(chunk)) for chunk in chunks)


def salvage_tail(records: FileRecords, position: int) -> None:
    """Copy everything from `position` on, durably. Raises `OSError`; the segment must not be truncated then."""
    salvage_range(records, range(position, records.size))


def salvage_range(records: FileRecords, positions: range, committed: range = range(0)) -> None:
    target = unused_path(records.path, committed)
    try:
        copy_range(records, positions.start, positions.stop, target)
    except OSError:
        unlink_if_exists(target)
        raise
    fsync_directory(os.path.dirname(target))
    logger.warning("%s: saved %d bytes from position %d in %s", records.path, len(positions), positions.start, target)


def salvage_segment(records: FileRecords) -> None:
    """Rename a segment file that is about to be deleted; the caller syncs the directory. Raises `OSError`."""
    if records.size:
        salvage_file(records.path, range(0))
