"""`missing-log-front`: the offsets at the front of a log whose files went missing, and which nothing has deleted.

It qualifies `recorded-log-start`, whose format earlier releases fix. Those releases move the start without regard to
this file, so it is void once the start lies beyond it. The functions raise `OSError`.
"""

from __future__ import annotations

import os

from odradek.log.files.checkpoint import fsync_directory, read_checked, write_checked
from odradek.log.files.handles import unlink_if_exists
from odradek.platform.disk import watched

MISSING_FRONT = "missing-log-front"
NO_FRONT = range(0)
"""One object for the thousands of logs that miss nothing."""


def read_missing_front(directory: str) -> range | None:
    """Read the missing offsets. The range is empty without the file, and None if the file is damaged."""
    path = os.path.join(directory, MISSING_FRONT)
    lines = read_checked(path)
    if lines is None:
        return None if watched(os.path.exists, path) else NO_FRONT
    return range(int(lines[0]), int(lines[1]))


def write_missing_front(directory: str, offsets: range) -> None:
    path = os.path.join(directory, MISSING_FRONT)
    if offsets:
        write_checked(path, [str(offsets.start), str(offsets.stop)])
    elif unlink_if_exists(path):
        fsync_directory(directory)
