"""Checks of a dev cluster's data directory, made before anything in it changes."""

from __future__ import annotations

import re
import tempfile
from pathlib import Path

from odradek.client.errors import CommandError

_BROKER = re.compile(r"broker-([0-9]+)")
_PARTITION = re.compile(r".+-[0-9]+")


def prepare_directory(directory: Path, brokers: int) -> None:
    """Create it. Raises CommandError if it cannot be written, or has partitions of brokers that would not start."""
    try:
        directory.mkdir(parents=True, exist_ok=True)
        tempfile.TemporaryFile(dir=directory).close()
        needed = max(map(_brokers_needed, directory.iterdir()), default=0)
    except OSError as error:
        raise CommandError(f"--data-dir {directory} cannot be written: {error.strerror}") from None
    if needed > brokers:
        raise CommandError(
            f"{directory} has partitions on broker {needed - 1}, which could be offline with --brokers {brokers}; "
            f"start with --brokers {needed}, or choose another --data-dir",
            exit_code=2,
        )


def _brokers_needed(path: Path) -> int:
    """The size of the smallest cluster that starts the broker of this directory; 0 if it has no partitions."""
    name = _BROKER.fullmatch(path.name)
    if name is None or not any(_PARTITION.fullmatch(each.name) and each.is_dir() for each in path.glob("data/*")):
        return 0
    return int(name[1]) + 1
