"""Deletes the objects of a partition that its manifest does not name: expired segments and abandoned uploads.

An object that a committed manifest does not name can never be named again, unless its writer has a later epoch or is
still uploading. So a leader sweeps only between its own uploads, and only objects of its own or earlier epochs.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator
from itertools import islice

from odradek.log._remote.layout import Place, writer_epoch
from odradek.log._remote.manifest import Manifest
from odradek.log._remote.manifest_format import load_displaced
from odradek.log._remote.store import Store
from odradek.log.config import LogConfig

DISPLACED_RETENTION_MS = 7 * 86_400_000
_KEYS_AT_ONCE = 1_000


def displaced_retention_ms(config: LogConfig) -> float:
    """Displaced segments may be a topic's whole history, so they do not go before its retention time."""
    return math.inf if config.retention_ms < 0 else max(config.retention_ms, DISPLACED_RETENTION_MS)


def unlisted(store: Store, place: Place, manifest: Manifest, displaced_since_ms: float) -> list[str]:
    """The names that may be deleted. Segments displaced at or after `displaced_since_ms` are kept."""
    names = store.folders(place.data_prefix)
    listed = {each.name for each in manifest.segments} | {each.name for each in manifest.pages}
    for name, displaced in load_displaced(store, place, names).items():
        if displaced.written_ms >= displaced_since_ms:
            listed |= {name, *(each.name for each in displaced.segments)}
    epochs = ((name, writer_epoch(name)) for name in names if name not in listed)
    return [name for name, epoch in epochs if epoch is not None and epoch <= manifest.leader_epoch]


def delete_keys(store: Store, keys: Iterable[str]) -> Iterator[None]:
    """Delete objects, and yield after each request."""
    remaining = iter(keys)
    while some := list(islice(remaining, _KEYS_AT_ONCE)):
        store.delete(some)
        yield


class Grace:
    """Delays deletions, so that readers of an older manifest can finish."""

    def __init__(self) -> None:
        self._since_ms: dict[str, int] = {}

    def expired(self, names: Iterable[str], now_ms: int, delay_ms: int) -> list[str]:
        """Those of `names` that every call has had for at least `delay_ms`."""
        self._since_ms = {name: self._since_ms.get(name, now_ms) for name in names}
        return [name for name, since_ms in self._since_ms.items() if now_ms - since_ms >= delay_ms]
