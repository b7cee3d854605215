"""Keeps what recovery removes from a log, in `.salvaged` files that no broker serves.

A file with committed records has their first and last offset in its name: `segment-BASE-N.committed-5-9.salvaged`. So
one rename both saves and counts them, and the count follows the file through restarts, moves and its removal.
"""

from __future__ import annotations

import itertools
import logging
import os
import re
from pathlib import Path

from odradek.log.files.checkpoint import fsync_directory
from odradek.log.files.handles import file_names, unlink_if_exists
from odradek.log.records.batch import LOG_OVERHEAD
from odradek.log.segments.file_records import FileRecords
from odradek.log.segments.split import copy_range
from odradek.platform.disk import watched, watched_read
from odradek.platform.files import fs

logger = logging.getLogger("log.segments.salvage")

SALVAGED_SUFFIX = ".salvaged"
_COMMITTED = re.compile(r"\.committed-([0-9]+)-([0-9]+)\.salvaged$")
_READ_BYTES = 1 << 20


def salvaged_names(directory: str) -> list[str]:
    return sorted(name for name in file_names(directory) if name.endswith(SALVAGED_SUFFIX))


def committed_in(path: str) -> int:
    """The number of committed offsets that a file is named for."""
    found = _COMMITTED.search(path)
    return 0 if found is None else int(found[2]) + 1 - int(found[1])


def _unused_path(segment: str, committed: range) -> str:
    # A name that began with the offset would be deleted together with its segment.
    path = Path(segment)
    suffix = (f".committed-{committed[0]}-{committed[-1]}" if committed else "") + SALVAGED_SUFFIX
    candidates = (path.with_name(f"segment-{path.stem}-{number}{suffix}") for number in itertools.count())
    return str(next(each for each in candidates if not watched(Path.exists, each)))


def salvage_file(segment: str, committed: range) -> None:
    """Rename the `.log` file at this path. The caller syncs the directory."""
    target = _unused_path(segment, committed)
    watched(fs.rename, segment, target)
    logger.warning("removed %s from the log and saved it as %s", segment, target)


def is_torn_write(records: FileRecords, position: int, max_batch_bytes: int) -> bool:
    """Whether the file has at most one batch from `position` on, followed by nothing but zeros."""
    file = records.open()
    length = int.from_bytes(watched_read(fs.pread, file.fd, LOG_OVERHEAD, position)[8:])
    end = position + LOG_OVERHEAD + (length if length <= max_batch_bytes else 0)
    chunks = (watched_read(fs.pread, file.fd, _READ_BYTES, at) for at in range(end, records.size, _READ_BYTES))
    return all(chunk == bytes(len(chunk)) for chunk in chunks)


def salvage_tail(records: FileRecords, position: int) -> None:
    """Copy everything from `position` on, durably. Raises `OSError`; the segment must not be truncated then."""
    salvage_range(records, range(position, records.size))


def salvage_range(records: FileRecords, positions: range, committed: range = range(0)) -> None:
    target = _unused_path(records.path, committed)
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
