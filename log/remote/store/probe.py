"""The check that a store has conditional writes. It cannot prove that they are atomic."""

from __future__ import annotations

from contextlib import suppress

from odradek.log.remote.store.interface import Conflict, NotFound, Store, Stored, StoreError

_ATTEMPTS = 3


class UnsuitableStore(Exception):
    """The store works, but cannot keep a deposed leader from overwriting a manifest."""


class Unsupported(StoreError):
    """The server says that it does not implement conditional writes."""


def probe(store: Store, name: str) -> None:
    """Raise `UnsuitableStore` if `conditional_write_fault` finds one."""
    if fault := conditional_write_fault(store, name, after_deletions=True):
        needed = "conditional writes (If-Match and If-None-Match)"
        raise UnsuitableStore(f"tiered storage needs {needed}, but {store} {fault}")


def conditional_write_fault(store: Store, name: str, *, after_deletions: bool) -> str | None:
    """Return what the store does wrong, as the rest of a sentence about it, or None.

    With `after_deletions`, it must also refuse the version of an object that has since been deleted.

    It writes and deletes the object `probes/<name>`. No other running process may use the same name. Raises
    `StoreError` if the store failed and the probe is to be repeated.
    """
    key = f"probes/{name}"
    try:
        # A late request of an earlier probe can spoil one attempt, so a store is refused only if it fails every time.
        for _ in range(_ATTEMPTS):
            store.delete([key])
            fault = _fault(store, key, after_deletions)
            if fault is None:
                break
    except Unsupported:
        fault = "does not implement them"
    finally:
        with suppress(StoreError):  # the next probe deletes it
            store.delete([key])
    return fault


def _fault(store: Store, key: str, after_deletions: bool) -> str | None:
    first = _written(store, key, b"first", None)
    if first is None:
        return "refused to create an object, or did not return it afterwards"
    if not _is_refused(store, key, None, first):
        return "let a create-only write replace an object"
    second = _written(store, key, b"second", first.version)
    if second is None:
        return "refused a write with the current version, or did not return it afterwards"
    if not _is_refused(store, key, first.version, second):
        return "accepted a write with an outdated version"
    store.delete([key])
    if after_deletions and not _is_refused(store, key, second.version, None):
        return "accepted a write with the version of a deleted object"
    return None


def _read(store: Store, key: str) -> Stored | None:
    try:
        return store.get(key)
    except NotFound:
        return None


def _written(store: Store, key: str, data: bytes, version: str | None) -> Stored | None:
    with suppress(Conflict):  # a retry may have met its own first attempt
        store.replace(key, data, version)
    found = _read(store, key)
    return found if found is not None and found.data == data and found.version else None


def _is_refused(store: Store, key: str, version: str | None, expected: Stored | None) -> bool:
    try:
        store.replace(key, b"to be refused", version)
    except Conflict:
        return _read(store, key) == expected
    return False
