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


def journal_size(file_system_bytes: int) -> int:
    """A quarter of the automatic reserve, which thus covers a file system that needs new blocks for an overwrite."""
    size = reserve_of(file_system_bytes, AUTOMATIC) // 4 if file_system_bytes else MAX_JOURNAL_BYTES
    return max(_LEAST_BYTES, min(size, MAX_JOURNAL_BYTES) // BLOCK * BLOCK)


def open_journal(
    directory: LogDir, head: Head | None, reserve_bytes: int, chance: Chance, report_failure: ReportFailure
) -> Journal | None:
    """Open the replayed journal that has `head`, or create one. Returns None if none can be created.

    `reserve_bytes` is the setting, whose space a new journal does not take. Raises `OSError`.
    """
    head = head or _create(directory.path, reserve_bytes, chance)
    return None if head is None else Journal(directory, head, chance.randrange(1, _IDS), report_failure)


def _create(path: str, reserve_bytes: int, chance: Chance) -> Head | None:
    try:
        space = watched(fs.statvfs, path)
        total, free = space.f_blocks * space.f_frsize, space.f_bavail * space.f_frsize
        head = Head(chance.randrange(1, _IDS), journal_size(total), 0, is_closed=True)
        if not total or free - head.size >= reserve_of(total, reserve_bytes):  # some file systems tell no size
            create_journal(path, head)
            return head
        reason = f"its {head.size} bytes would not leave the reserve free"
    except OSError as error:
        reason = str(error)
    logger.warning("%s: cannot create the journal, so each log syncs by itself until the next start: %s", path, reason)
    return None


def remove_journal(path: str) -> None:
    """Remove a replayed journal. Raises `OSError`."""
    unlink_if_exists(os.path.join(path, JOURNAL_FILE))
