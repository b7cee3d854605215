"""The manifests that a broker has read, for all that use them."""

from __future__ import annotations

import threading
from collections.abc import Callable, Container

from odradek.log.partition.partition_log import PartitionLog
from odradek.log.remote.manifest import Manifest, Segment
from odradek.log.remote.manifest_format import load
from odradek.log.remote.reader import INDEX_CACHE_BYTES, Reader
from odradek.log.remote.store.interface import Store, StoreError
from odradek.log.remote.store.layout import Place, id_text


class RemoteLog:
    """The remote tier of one partition, as last seen."""

    def __init__(self, store: Store, place: Place) -> None:
        self.store = store
        self.place = place
        self.read_back: dict[str, int] = {}
        """By segment: the offset up to which this replica has read it back. Lock-free: one step."""
        self.manifest: Manifest | None = None
        """None if it has not been read, or does not exist. Lock-free for readers: it is replaced in one step."""
        self.missing: Segment | None = None
        """A segment that local retention found to lack an object, for the leader to upload again. Lock-free too."""
        self.damage: dict[str, Callable[[], object]] = {}
        """By error message: the reads for clients that have found damage. Lock-free: changed and copied in one step."""
        self._lock = threading.Lock()

    def refresh(self) -> Manifest | None:
        """Read the manifest again. Blocks, and raises `StoreError`."""
        before = self.manifest
        loaded = load(self.store, self.place, before)
        with self._lock:
            if self.manifest is before:  # then the store is right even if it has gone back
                self.manifest = None if loaded is None else loaded.manifest
        if loaded is not None:
            self.saw(loaded.manifest)
        return self.manifest

    def saw(self, manifest: Manifest) -> None:
        """Keep a manifest that was just read or committed, unless a later one is known."""
        with self._lock:
            if self.manifest is None or manifest.revision > self.manifest.revision:
                self.manifest = manifest


class RemoteLogs:
    """The `RemoteLog` of each of a broker's partitions. It is safe for several threads, and no method blocks."""

    def __init__(self, store: Store, cluster_id: str, index_cache_bytes: int = INDEX_CACHE_BYTES) -> None:
        self.store = store
        self.cluster_id = cluster_id
        self.reader = Reader(store, index_cache_bytes)
        self._lock = threading.Lock()
        self._logs: dict[Place, RemoteLog] = {}
        self._topics: dict[str, str] = {}

    def place_of(self, log: PartitionLog) -> Place:
        """The log's place in the store. Raises `StoreError` if the log has no topic id yet."""
        if log.topic_id is None:
            raise StoreError(f"{log.topic_partition} has no topic id, which tiered storage requires")
        return Place(self.cluster_id, log.topic_partition.topic, log.topic_id, log.topic_partition.partition)

    def of(self, log: PartitionLog) -> RemoteLog:
        """Return the log's `RemoteLog`, which is created at the first call. Raises as `place_of` does."""
        place = self.place_of(log)
        with self._lock:
            if place not in self._logs:
                self._logs[place] = RemoteLog(self.store, place)
                self._topics[id_text(place.topic_id)] = place.topic
            return self._logs[place]

    def keep_only(self, places: Container[Place]) -> None:
        """Forget the partitions that this broker no longer has."""
        with self._lock:
            self._logs = {place: remote for place, remote in self._logs.items() if place in places}
            self._topics = {id_text(place.topic_id): place.topic for place in self._logs}

    def topic_of(self, key: str) -> str | None:
        """The topic of an object, if this broker has a partition of it. Lock-free: single look-ups."""
        return next(filter(None, map(self._topics.get, key.split("/"))), None)
