"""Where the further processes of `odradek server --processes` keep their data: inside each configured log directory."""

from __future__ import annotations

import os
import re
from pathlib import Path

from odradek.platform.disk import watched

PROCESSES = "odradek-processes"
"""This is no name of a partition, so software that would strand the data in it refuses to start."""


def process_directory(log_dir: str | os.PathLike[str], number: int) -> Path:
    """The log directory of a process. The first process has the number 0, and the configured directory itself."""
    return Path(log_dir, PROCESSES, str(number)) if number else Path(log_dir)


def process_directories(log_dir: str | os.PathLike[str]) -> dict[int, Path]:
    """The existing log directories of further processes, by process number. Raises `OSError`."""
    parent = Path(log_dir, PROCESSES)
    names = watched(os.listdir, str(parent)) if parent.is_dir() else []
    return {int(name): parent / name for name in sorted(names) if re.fullmatch("[1-9][0-9]*", name)}
