"""Telling local paths from URIs, so that ``s3a://bucket/name`` is never taken for a directory named ``s3a:``."""

from __future__ import annotations

import re
from pathlib import Path
from urllib.parse import unquote

_URI = re.compile(r"([A-Za-z][A-Za-z0-9+.-]*):(?=/)(?://([^/]*))?(.*)", re.DOTALL)


def local_path(location: str) -> Path | None:
    """The path of a plain path or a ``file:`` URI on this machine; None for any other URI.

    Hadoop takes the path of a URI literally while `Path.as_uri` percent-encodes it, so the decoded path is used unless
    the literal one exists.
    """
    match = _URI.fullmatch(location)
    if match is None:
        return Path(location)
    scheme, host, path = match.groups()
    if scheme.lower() != "file" or host not in (None, "", "localhost"):
        return None
    return Path(path) if Path(path).exists() else Path(unquote(path))
