"""The file that says why a log's leader epochs are not known to be its partition's.

Without it, the next start would trust them, or take them for a sign that ZooKeeper has gone back. The file names
the end of the log, so it is void once other software has changed the log.
"""

from __future__ import annotations

import os

from odradek.log.files.checkpoint import fsync_directory, read_checked, write_checked
from odradek.log.files.handles import unlink_if_exists
from odradek.log.partition.partition_log import PartitionLog

HISTORY_MARK = "unproven-history"


def read_history_mark(log: PartitionLog) -> str | None:
    """Return the reason that the file gives, or None if it is missing or void. Raises `StorageError`."""
    if not log.notes.has_history_mark:
        return None
    lines = log.access.reading(lambda: read_checked(os.path.join(log.directory, HISTORY_MARK)))
    return lines[0] if lines and lines[1:] == [str(log.log_end_offset)] else None


def store_history_mark(log: PartitionLog, reason: str | None) -> None:
    """Store the reason durably with the log's end offset. None removes the file. Raises `StorageError`."""
    if reason == read_history_mark(log) and log.notes.has_history_mark == (reason is not None):
        return
    with log.access.io(f"marking the history of {log.topic_partition}"), log.files_lock:
        path = os.path.join(log.directory, HISTORY_MARK)
        if reason is not None:
            write_checked(path, [reason, str(log.log_end_offset)])
        elif unlink_if_exists(path):
            fsync_directory(log.directory)
        log.notes.has_history_mark = reason is not None
