"""What tiered storage needs of an object store."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import Executor
from typing import NamedTuple, Protocol

_NAME = re.compile(r"[A-Za-z0-9._=+-]{1,255}")
_MAX_LENGTH = 1024


class StoreError(Exception):
    """A request failed. A write that failed may still have happened, or may happen later."""


class NotFound(StoreError):
    """The store works and has no such object."""


class Conflict(StoreError):
    """A conditional write found another version, which may be the result of its own first attempt."""


class Damaged(StoreError):
    """An object is not what was written, or has a format that this release cannot read."""


class Archived(StoreError):
    """An object exists, in a storage class from which it has to be restored before it can be read."""

    def __init__(self, key: str, store: str) -> None:
        super().__init__(key, store)
        self.key = key

    def __str__(self) -> str:
        return "{} in {} is archived (InvalidObjectState); restore it to a readable storage class".format(*self.args)


class Stored(NamedTuple):
    """An object, and the version with which it can be replaced."""

    data: bytes
    version: str


class Store(Protocol):
    """Objects by key. Every call blocks until a deadline at most, may come from any thread, and raises `StoreError`."""

    def get(self, key: str) -> Stored:
        """A whole object. Raises `NotFound`."""

    def get_range(self, key: str, start: int, length: int) -> bytes | memoryview:
        """Part of an object, shorter than `length` only at the object's end. Raises `NotFound`."""

    def put(self, key: str, data: bytes | bytearray | memoryview) -> None:
        """Write an object durably, whole or not at all, in one request."""

    def add(self, key: str, data: bytes | bytearray | memoryview) -> None:
        """Write one of many new objects. It is whole or absent, but may be durable only after `sync_names`."""
        self.put(key, data)

    def sync_names(self, keys: Iterable[str], threads: Executor) -> None:
        """Make added objects durable. A store whose `add` is its `put` has nothing to do."""
        return

    def replace(self, key: str, data: bytes, version: str | None) -> str:
        """Write an object if it has `version`, or with None if it does not exist. Returns the new version.

        Raises `Conflict`, including if the object has been deleted.
        """

    def delete(self, keys: Sequence[str]) -> None:
        """Delete the objects that exist."""

    def keys(self, prefix: str) -> Iterator[str]:
        """The keys that start with `prefix`, which ends with a slash."""

    def folders(self, prefix: str) -> list[str]:
        """The names directly below `prefix` that have objects below them. Some servers add those that had."""

    def close(self) -> None:
        """Release connections."""


def is_name(name: str) -> bool:
    """Whether the text can stand between two slashes of a key."""
    return _NAME.fullmatch(name) is not None and name not in (".", "..")


def names_of(key: str) -> list[str]:
    """The names between a key's slashes. Raises `StoreError` if it could leave the store or reach its lock files.

    Keys are built from stored names, so a damaged manifest can supply any text.
    """
    names = key.split("/")
    if not all(map(is_name, names)) or key.startswith(".") or len(key) > _MAX_LENGTH:
        raise StoreError(f"{key[:200]!r} is not a valid key")
    return names


def names_of_prefix(prefix: str) -> list[str]:
    """The same for a prefix, which ends with a slash, or is empty for the whole store."""
    if prefix and not prefix.endswith("/"):
        raise StoreError(f"the prefix {prefix[:200]!r} does not end with a slash")
    return names_of(prefix[:-1]) if prefix else []
