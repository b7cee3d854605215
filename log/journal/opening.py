"""Gives a log directory its journal at a start, or takes it away if syncs are turned off."""

from __future__ import annotations

import logging
import os
from typing import Final

from odradek.log.directory.log_dir import LogDir
from odradek.log.directory.space import AUTOMATIC, reserve_of
from odradek.log.files.handles import unlink_if_exists
from odradek.log.journal.layout import BLOCK, HEADS_BYTES, JOURNAL_FILE, Head
from odradek.log.journal.writer import Journal, ReportFailure, create_journal
from odradek.platform.chance import Chance
from odradek.platform.disk import watched
from odradek.platform.files import fs

logger = logging.getLogger("log.journal.opening")

MAX_JOURNAL_BYTES: Final = 64 << 20
_LEAST_BYTES: Final = HEADS_BYTES + 8 * BLOCK
_IDS: Final = 1 << 62
_STAT_BLOCK: Final = 512


def journal_size(file_system_bytes: int) -> int:
    """A quarter of the automatic reserve, which thus covers a file system that needs new blocks for an overwrite."""
    size = reserve_of(file_system_bytes, AUTOMATIC) // 4 if file_system_bytes else MAX_JOURNAL_BYTES
    return max(_LEAST_BYTES, min(size, MAX_JOURNAL_BYTES) // BLOCK * BLOCK)


def open_journal(
    directory: LogDir, head: Head | None, reserve_bytes: int, chance: Chance, report_failure: ReportFailure
) -> Journal | None:
    """Open the replayed journal that has `head`, or create one. Returns None if there is no room for it.

    `reserve_bytes` is the setting, whose space a journal does not take. Raises `OSError`.
    """
    path = directory.path
    try:
        head = _create(path, reserve_bytes, chance) if head is None else _with_blocks(path, head, reserve_bytes)
    except OSError as error:
        warn_of_no_journal(path, "create" if head is None else "use", str(error))
        return None
    return Journal(directory, head, chance.randrange(1, _IDS), report_failure)


def warn_of_no_journal(path: str, verb: str, reason: str) -> None:
    outcome = "each log syncs by itself until the next start"
    logger.warning("%s: cannot %s the journal, so %s: %s", path, verb, outcome, reason)


def _create(path: str, reserve_bytes: int, chance: Chance) -> Head:
    space = watched(fs.statvfs, path)
    head = Head(chance.randrange(1, _IDS), journal_size(space.f_blocks * space.f_frsize), 0, is_closed=True)
    _require_room(path, head.size, reserve_bytes)
    create_journal(path, head)
    return head


def _with_blocks(path: str, head: Head, reserve_bytes: int) -> Head:
    """The head for a journal that may have released blocks. Unless it is closed, its first emptying writes them all."""
    found = watched(os.stat, os.path.join(path, JOURNAL_FILE))
    if (missing := head.size - getattr(found, "st_blocks", head.size) * _STAT_BLOCK) <= 0:
        return head
    _require_room(path, missing, reserve_bytes)
    return head._replace(is_closed=False)


def _require_room(path: str, size: int, reserve_bytes: int) -> None:
    space = watched(fs.statvfs, path)
    total, free = space.f_blocks * space.f_frsize, space.f_bavail * space.f_frsize
    if total and free - size < reserve_of(total, reserve_bytes):  # some file systems tell no size
        raise OSError(f"its {size} bytes would not leave the reserve free")


def remove_journal(path: str) -> None:
    """Remove a replayed journal. Raises `OSError`."""
    unlink_if_exists(os.path.join(path, JOURNAL_FILE))
