"""The names of `.salvaged` files. The functions raise `OSError`.

A file with committed records has their first and last offset in its name: `segment-BASE-N.committed-5-9.salvaged`. So
one rename both saves and counts them, and the count follows the file through restarts, moves and its removal.
"""

from __future__ import annotations

import itertools
import logging
import re
from pathlib import Path

from odradek.log.files.handles import file_names
from odradek.platform.disk import watched
from odradek.platform.files import os

logger = logging.getLogger("log.files.salvage")

SALVAGED_SUFFIX = ".salvaged"
_COMMITTED = re.compile(r"\.committed-([0-9]+)-([0-9]+)\.salvaged$")


def salvaged_names(directory: str) -> list[str]:
    return sorted(name for name in file_names(directory) if name.endswith(SALVAGED_SUFFIX))


def committed_in(path: str) -> int:
    """The number of committed offsets that a file is named for."""
    found = _COMMITTED.search(path)
    return 0 if found is None else int(found[2]) + 1 - int(found[1])


def unused_path(segment: str, committed: range) -> str:
    # A name that began with the offset would be deleted together with its segment.
    path = Path(segment)
    suffix = (f".committed-{committed[0]}-{committed[-1]}" if committed else "") + SALVAGED_SUFFIX
    candidates = (path.with_name(f"segment-{path.stem}-{number}{suffix}") for number in itertools.count())
    return str(next(each for each in candidates if not watched(Path.exists, each)))


def salvage_file(segment: str, committed: range) -> None:
    """Rename the `.log` file at this path. The caller syncs the directory."""
    target = unused_path(segment, committed)
    watched(os.rename, segment, target)
    logger.warning("removed %s from the log and saved it as %s", segment, target)
