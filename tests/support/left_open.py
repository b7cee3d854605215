"""What a test has open, and which clients run on. A worker's other threads open and close files of their own meanwhile,
so a bare count of descriptors fails now and then."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

from tests.support.platforms import path_of

_IN_MEMORY = "/memfd:"
_TASKS = Path("/proc/self/task")


def open_files(folder: Path) -> set[tuple[int, str]]:
    """Descriptors of this process for files below `folder` and for files in memory, each with what it is: kinds that no
    client has. What `later - before` holds has been opened in between."""
    found = set()
    for name in os.listdir("/dev/fd"):
        with suppress(OSError):  # it is closed meanwhile, or on macOS has no path
            target = str(path_of(int(name)))
            if target.startswith((f"{folder}/", _IN_MEMORY)):
                found.add((int(name), target))
    return found


def librdkafka_threads() -> set[tuple[int, str]]:
    """Thread ids and names: each client has its own, until it is destroyed. Empty where the system doesn't tell."""
    found: set[tuple[int, str]] = set()
    if not _TASKS.is_dir():
        return found
    for task in _TASKS.iterdir():
        with suppress(FileNotFoundError, ProcessLookupError):  # it has ended meanwhile
            name = (task / "comm").read_text().rstrip()
            if name.startswith("rdk:"):
                found.add((int(task.name), name))
    return found
