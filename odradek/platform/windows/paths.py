r"""Paths that begin with `\\?\`. They may exceed 260 characters, and a name such as `aux.x-0` in them is no device.

Windows takes such a path literally, so whatever is joined to it must use backslashes.
"""

from __future__ import annotations

import os
import sys

assert sys.platform == "win32"

LOCAL, _SHARE = "\\\\?\\", "\\\\?\\UNC\\"


def long_path(path: str | os.PathLike[str]) -> str:
    if (path := os.fspath(path)).startswith(LOCAL):
        return path
    path = os.path.abspath(path)
    return _SHARE + path[2:] if path.startswith("\\\\") else LOCAL + path


def plain_path(path: str) -> str:
    return "\\\\" + path.removeprefix(_SHARE) if path.startswith(_SHARE) else path.removeprefix(LOCAL)
