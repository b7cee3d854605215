"""Finds the objects of a partition that are to be deleted: those that its intent has doomed. All others stay.

A page is doomed here, since it holds no records. One that existed before a commit that does not name it can never be
named again, unless its writer has a later epoch.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator
from itertools import islice

from odradek.log.config import LogConfig
from odradek.log.remote.leader.writer import ManifestWriter
from odradek.log.remote.manifest_format import load_displaced
from odradek.log.remote.store.interface import Store
from odradek.log.remote.store.layout import PAGE, writer_epoch

DISPLACED_RETENTION_MS = 7 * 86_400_000
_KEYS_AT_ONCE = 1_000


def displaced_retention_ms(config: LogConfig) -> float:
    """How long displaced segments are kept. They may be a topic's whole history, so at least its retention time."""
    return math.inf if config.retention_ms < 0 else max(config.retention_ms, DISPLACED_RETENTION_MS)


def deletable(writer: ManifestWriter, displaced_since_ms: float) -> tuple[list[str], set[str]]:
    """The names that may be deleted, and those of them that were displaced before `displaced_since_ms`.

    The latter have yet to be doomed. Raises `Deposed` and `StoreError`.
    """
    store, place, manifest = writer.remote.store, writer.remote.place, writer.manifest
    names = store.folders(place.data_prefix)
    writer.forget_all_but(set(names))
    needed, expired = {*manifest.names, *(page.name for page in manifest.pages)}, set()
    for name, displaced in load_displaced(store, place, names).items():
        if (writer_epoch(name) or 0) <= manifest.leader_epoch and displaced.written_ms < displaced_since_ms:
            expired |= {name, *displaced.names}
        else:
            needed |= {name, *displaced.names}
    pages = (name for name in names if name.startswith(PAGE) and name not in needed)
    spare = {name for name in pages if (epoch := writer_epoch(name)) is not None and epoch <= manifest.leader_epoch}
    if spare.difference(writer.intent.doomed):
        writer.commit(manifest)  # fails if a rebuild has replaced the manifest, and these are its pages
        writer.doom(spare)
    doomed = {*writer.intent.doomed, *expired} - needed
    return [name for name in names if name in doomed], expired - needed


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
