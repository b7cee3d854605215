"""Files that the Python workers of one driver or executor share. Spark removes them with its scratch directory."""

from __future__ import annotations

import hashlib
import os
from pathlib import Path


def scratch_directory() -> str:
    """Return Spark's scratch directory, or an empty string in a process that Spark has not started."""
    return os.environ.get("SPARK_LOCAL_DIRS", "").partition(",")[0]


def scratch_file(kind: str, *key: object) -> Path | None:
    """The path for a key. None without a scratch directory."""
    directory = scratch_directory()
    name = hashlib.sha256(ascii(key).encode()).hexdigest()
    return Path(directory, f"odradek-{kind}-{name}") if directory else None
