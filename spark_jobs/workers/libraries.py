"""The libraries that Spark's Python processes need beside the zip, and what to do when one is missing."""

from __future__ import annotations

import importlib.util
import socket
import sys
from collections.abc import Iterable

FOR_RECORDS = {
    "pyarrow": "pyarrow",
    "numpy": "numpy",
    "crc32c": "crc32c",
    "cramjam": "cramjam",
    "lz4": "lz4",
    "zstandard": "zstandard",
    "click": "click",
}
"""Each module's name for pip."""
REMEDY = "on the driver and every executor, or set PYSPARK_PYTHON to a Python that has what is missing"


def advice(host: str, python: str, packages: Iterable[str]) -> str:
    """The message for a Python that lacks these packages."""
    names = list(packages)
    return f"{python} on {host} lacks {', '.join(names)}. Run `pip install {' '.join(names)}` {REMEDY}"


def lacking() -> str | None:
    """The `advice` for this Python, if it cannot run a job. No installer has checked that for the zip."""
    missing = [package for module, package in FOR_RECORDS.items() if not _is_installed(module)]
    return advice(socket.gethostname(), sys.executable, missing) if missing else None


def _is_installed(module: str) -> bool:
    try:
        return importlib.util.find_spec(module) is not None
    except ImportError:
        return False
