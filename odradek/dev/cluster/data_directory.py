"""Checks of a dev cluster's data directory, made before anything in it changes."""

from __future__ import annotations

import os
import re
from pathlib import Path

from odradek.client.errors import CommandError
from odradek.dev.unmocked import random_hex
from odradek.platform.files import fs

_BROKER = re.compile(r"broker-([0-9]+)")
_PARTITION = re.compile(r".+-[0-9]+")


def prepare_directory(directory: Path, brokers: int) -> None:
    """Create it. Raises CommandError if it cannot be written, or has partitions of brokers that would not start."""
    try:
        directory.mkdir(parents=True, exist_ok=True)
        _probe(directory)
        needed = max(map(_brokers_needed, directory.iterdir()), default=0)
    except OSError as error:
        raise CommandError(f"--data-dir {directory} cannot be written: {error.strerror}") from None
    if needed > brokers:
        raise CommandError(
            f"{directory} has partitions on broker {needed - 1}, which could be offline with --brokers {brokers}; "
            f"start with --brokers {needed}, or choose another --data-dir",
            exit_code=2,
        )


def refuse_to_open(directory: Path, protocol: str) -> None:
    """Raise CommandError if the directory's cluster has had logins, and `protocol` has none."""
    if not protocol.startswith("SASL") and os.path.exists(directory / "security" / "passwords.properties"):
        raise CommandError(
            f"{directory} has the data of a secured cluster, which everybody could read with {protocol}; start with "
            "--secure or its earlier --security, or open it on purpose with --security PLAINTEXT",
            exit_code=2,
        )


def _probe(directory: Path) -> None:
    """Check that the directory is writable, by creating and removing a file.

    On Windows, `tempfile` would take a denial for a name that is in use, and try other names for hours.
    """
    file = directory / f".probe-{random_hex(8)}"
    os.close(fs.open(file, os.O_WRONLY | os.O_CREAT | os.O_EXCL))
    fs.unlink(file)


def _brokers_needed(path: Path) -> int:
    """The size of the smallest cluster that starts the broker of this directory; 0 if it has no partitions."""
    name = _BROKER.fullmatch(path.name)
    if name is None or not any(_PARTITION.fullmatch(each.name) and each.is_dir() for each in path.glob("data/*")):
        return 0
    return int(name[1]) + 1
