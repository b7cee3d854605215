"""An empty file that exists while a missing index of a flushed segment is rebuilt.

Recovery does not read such a segment. Without a seal, an empty offset index and a lost transaction index pass every
check, so a crash during the rebuild could make aborted records visible. All functions raise `OSError`.
"""

from __future__ import annotations

import os

from odradek.log.files.checkpoint import fsync_directory
from odradek.log.files.handles import unlink_if_exists
from odradek.log.files.names import DELETED_SUFFIX, INDEX_SUFFIX, is_of_segment, offset_file, offset_of
from odradek.platform.disk import watched, watched_close
from odradek.platform.files import fs

# Kafka and earlier releases remove `.deleted` files when they start.
_SUFFIX = ".rebuild" + DELETED_SUFFIX


def begin_rebuild(directory: str, base_offset: int) -> None:
    """Create the segment's marker durably. Call this before any index of the segment is created or changed."""
    watched_close(watched(fs.open, offset_file(directory, base_offset, _SUFFIX), os.O_WRONLY | os.O_CREAT, 0o666))
    fsync_directory(directory)


def end_rebuild(directory: str, base_offset: int) -> None:
    """Remove the segment's marker. Call this after the indexes are flushed."""
    fsync_directory(directory)  # the transaction index may be a new file
    unlink_if_exists(offset_file(directory, base_offset, _SUFFIX))


def is_rebuild_marker(name: str) -> bool:
    return name.endswith(_SUFFIX) and is_of_segment(name)


def discard_rebuild(directory: str, marker: str) -> None:
    """Remove a marker that a crash left, and its segment's offset index, so that the rebuild runs again."""
    base_offset = offset_of(marker)
    unlink_if_exists(offset_file(directory, base_offset, INDEX_SUFFIX))
    end_rebuild(directory, base_offset)
