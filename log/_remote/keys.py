"""The keys that every store accepts. Keys are built from stored names, so a damaged manifest can supply any text."""

from __future__ import annotations

import re

from odradek.log._remote.store import StoreError

_NAME = re.compile(r"[A-Za-z0-9._=+-]{1,255}")
_MAX_LENGTH = 1024


def is_name(name: str) -> bool:
    """Whether the text can stand between two slashes of a key."""
    return _NAME.fullmatch(name) is not None and name not in (".", "..")


def names_of(key: str) -> list[str]:
    """The names between a key's slashes. Raises `StoreError` if it could leave the store or reach its lock files."""
    names = key.split("/")
    if not all(map(is_name, names)) or key.startswith(".") or len(key) > _MAX_LENGTH:
        raise StoreError(f"{key[:200]!r} is not a valid key")
    return names


def names_of_prefix(prefix: str) -> list[str]:
    """The same for a prefix, which ends with a slash, or is empty for the whole store."""
    if prefix and not prefix.endswith("/"):
        raise StoreError(f"the prefix {prefix[:200]!r} does not end with a slash")
    return names_of(prefix[:-1]) if prefix else []
