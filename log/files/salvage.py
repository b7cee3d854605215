"""Keeps what recovery removes from a log, in `.salvaged` files that no broker serves."""

from __future__ import annotations

import itertools
import logging
import os
from pathlib import Path

from odradek.log._disk import watched
from odradek.log.files.checkpoint import fsync_directory
from odradek.log.files.file_records import FileRecords
from odradek.log.files.handles import unlink_if_exists
from odradek.log.files.split import copy_range
from odradek.log.records.batch import LOG_OVERHEAD

logger = logging.getLogger("log.files.salvage")

_READ_BYTES = 1 << 20


def is_torn_write(records: FileRecords, position: int, max_batch_bytes: int) -> bool:
    """Whether the file has at most one batch from `position` on, followed by nothing but zeros."""
    file = records.open()
    length = int.from_bytes(watched(os.pread, file.fd, LOG_OVERHEAD, position)[8:])
    end = position + LOG_OVERHEAD + (length if length <= max_batch_bytes else 0)
    chunks = (watched(os.pread, file.fd, _READ_BYTES, at) for at in range(end, records.size, _READ_BYTES))
    return all(chunk == bytes(len(chunk)) for chunk in chunks)


def salvage_tail(records: FileRecords, position: int) -> None:
    """Copy everything from `position` on, durably. Raises `OSError`; the segment must not be truncated then."""
    _salvage_range(records, range(position, records.size))


def _salvage_range(records: FileRecords, positions: range) -> None:
    target = _unused_path(records.path)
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
        target = _unused_path(records.path)
        watched(os.rename, records.path, target)
        logger.warning("removed %s from the log and saved it as %s", records.path, target)


def _unused_path(segment: str) -> str:
    # A name that began with the offset would be deleted together with its segment.
    path = Path(segment)
    candidates = (path.with_name(f"segment-{path.stem}-{number}.salvaged") for number in itertools.count())
    return str(next(each for each in candidates if not watched(Path.exists, each)))
