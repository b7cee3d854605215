"""Files that are their owner's alone."""

from __future__ import annotations

import os
from pathlib import Path

from odradek.platform.files import fs

_MODE = 0o600


def write_private(path: Path, data: bytes) -> None:
    """Replace a file atomically with one that others cannot read, not even for a moment."""
    fresh = path.with_name(f".{path.name}.new")
    fresh.unlink(missing_ok=True)
    with open(fs.open(fresh, os.O_WRONLY | os.O_CREAT | os.O_EXCL, _MODE), "wb") as file:
        file.write(data)
    fs.replace(fresh, path)
