"""The libraries that Spark's Python processes need beside the zip, and what to do when one is missing."""

from __future__ import annotations

import importlib.util
import inspect
import sys
from collections.abc import Iterable

FOR_RECORDS = {
    "pyarrow": "pyarrow",
    "numpy": "numpy",
    "crc32c": "crc32c",
    "cramjam": "cramjam",
    "lz4": "lz4",
    **({"backports.zstd": "backports.zstd"} if sys.version_info < (3, 14) else {}),
    "zstandard": "zstandard",
    "click": "click",
}
"""Each module's name for pip."""
_FOR_SCHEMAS = {
    "fastavro": "fastavro",
    "google.protobuf": "protobuf",
    "grpc_tools": "grpcio-tools",
    "google.api": "googleapis-common-protos",
    "fastjsonschema": "fastjsonschema",
    "jsonschema": "jsonschema",
    "referencing": "referencing",
}
REMEDY = "on the driver and every executor, or set PYSPARK_PYTHON to a Python that has what is missing"


def advice(host: str, python: str, packages: Iterable[str]) -> str:
    """The message for a Python that lacks these packages."""
    names = list(packages)
    return f"{python} on {host} lacks {', '.join(names)}. Run `pip install {' '.join(names)}` {REMEDY}"


def explain_missing_libraries() -> None:
    """The zip calls this, because nothing has installed its dependencies."""
    if _LastFinder not in sys.meta_path:
        sys.meta_path.append(_LastFinder)


class _LastFinder:
    """Is asked for a module that no other finder has. It changes only the message, and only for Odradek's imports."""

    @staticmethod
    def find_spec(name: str, path: object = None, target: object = None) -> None:
        for group in (FOR_RECORDS, _FOR_SCHEMAS):
            if any(f"{module}.".startswith(f"{name}.") for module in group) and _is_our_import():
                import socket

                missing = [package for module, package in group.items() if not _is_installed(module)]
                raise ModuleNotFoundError(advice(socket.gethostname(), sys.executable, missing), name=name)


def _is_our_import() -> bool:
    """Whether an import statement of another of our modules has called the finder."""
    frame = inspect.currentframe()
    names = []
    while frame is not None:
        names.append(frame.f_globals.get("__name__", ""))
        frame = frame.f_back
    callers = [name for name in names[2:] if not name.startswith(("importlib._bootstrap", "_frozen_importlib"))]
    return bool(callers) and callers[0].startswith("odradek.") and callers[0] != __name__


def _is_installed(module: str) -> bool:
    try:
        return importlib.util.find_spec(module) is not None
    except ImportError:
        return False
