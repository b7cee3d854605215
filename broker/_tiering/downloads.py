"""Counts every download from the store towards `remote.log.manager.fetch.max.bytes.per.second` and the metrics."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from odradek.log._remote.store import Store, Stored


class CountedStore:
    """See `Store`. `on_download` is told the key and the size, on the thread that has read it."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self.on_download: Callable[[str, int], None] = lambda key, size: None

    def __repr__(self) -> str:
        return repr(self._store)

    def get(self, key: str) -> Stored:
        stored = self._store.get(key)
        self.on_download(key, len(stored.data))
        return stored

    def get_range(self, key: str, start: int, length: int) -> bytes | memoryview:
        data = self._store.get_range(key, start, length)
        self.on_download(key, len(data))
        return data

    def put(self, key: str, data: bytes | bytearray | memoryview) -> None:
        self._store.put(key, data)

    def replace(self, key: str, data: bytes, version: str | None) -> str:
        return self._store.replace(key, data, version)

    def delete(self, keys: Sequence[str]) -> None:
        self._store.delete(keys)

    def keys(self, prefix: str) -> Iterator[str]:
        return self._store.keys(prefix)

    def folders(self, prefix: str) -> list[str]:
        return self._store.folders(prefix)

    def close(self) -> None:
        self._store.close()
