"""The topics and offsets of a batch read that has only the store."""

from __future__ import annotations

import functools
from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from odradek.log.remote.manifest import Manifest
from odradek.log.remote.manifest_format import load
from odradek.log.remote.reader import Reader
from odradek.log.remote.store.interface import NotFound, is_name
from odradek.log.remote.store.layout import Place, clusters, id_text, manifests_prefix, places
from odradek.spark_jobs.connector.cluster import SubscriptionError
from odradek.spark_jobs.connector.offsets.planning import Range
from odradek.spark_jobs.connector.remote.record_sets import Uploaded
from odradek.spark_jobs.options.checks import OptionError
from odradek.spark_jobs.options.read import EARLIEST, Partition, ReadOptions
from odradek.spark_jobs.options.store import CLUSTER_ID, TOPIC_IDS

_CACHED_MANIFESTS = 16
_SEARCH_ATTEMPTS = 3


class _Extent(NamedTuple):
    start: int = 0
    end: int = 0
    partition_count: int = 0
    log_end: int = 0


class WithoutBrokers:
    """The `TopicMetadata` and `Uploads` of a query that has only the store.

    A partition without a manifest is empty. Raises `StoreError`.
    """

    def __init__(self, options: ReadOptions) -> None:
        assert options.store is not None
        self.reader = Reader(options.store.open())
        self._store_options = options.store
        self._read_committed = options.read_committed
        self._topics: dict[str, dict[int, Place]] = {}
        self._extents: dict[Partition, _Extent] = {}
        self._manifest = functools.lru_cache(_CACHED_MANIFESTS)(self._load)

    def close(self) -> None:
        self.reader.store.close()

    @functools.cached_property
    def _cluster_id(self) -> str:
        found, wanted = clusters(self.reader.store), self._store_options.cluster_id
        if not found:
            raise SubscriptionError("the store has no manifests")
        if wanted in found or (wanted is None and len(found) == 1):
            return wanted or found[0]
        problem = "several clusters" if wanted is None else f"no cluster {wanted}"
        raise OptionError(f"the store holds {problem}; set {CLUSTER_ID} to one of {', '.join(found)}")

    def _places(self, topic: str) -> dict[int, Place]:
        """The partitions that have a manifest."""
        if topic not in self._topics:
            cluster_id = self._cluster_id
            found = places(self.reader.store, cluster_id, topic) if is_name(topic) else []
            ids = {id_text(each.topic_id) for each in found}
            chosen = ids & self._store_options.topic_ids or ids
            if len(chosen) > 1:
                raise OptionError(
                    f"the store holds several topics named {topic}; put one of {', '.join(sorted(ids))} in {TOPIC_IDS}"
                )
            self._topics[topic] = {each.partition: each for each in found if id_text(each.topic_id) in chosen}
        return self._topics[topic]

    def _load(self, partition: Partition) -> Manifest | None:
        place = self._places(partition[0]).get(partition[1])
        loaded = None if place is None else load(self.reader.store, place)
        return None if loaded is None else loaded.manifest

    def _end(self, manifest: Manifest) -> int:
        return manifest.stable_offset if self._read_committed else manifest.end_offset

    def _extent(self, partition: Partition) -> _Extent:
        if partition not in self._extents:
            found = self._manifest(partition)
            self._extents[partition] = (
                _Extent()
                if found is None
                else _Extent(found.log_start_offset, self._end(found), found.partition_count, found.end_offset)
            )
        return self._extents[partition]

    def _partition_count(self, topic: str) -> int:
        return max((max(n + 1, self._extent((topic, n)).partition_count) for n in self._places(topic)), default=0)

    def partitions(self, options: ReadOptions, *, tolerate_missing: bool = False) -> list[Partition]:
        subscription = options.subscription
        names = list(subscription.topics or subscription.assignment)
        if subscription.pattern is not None:
            stored = self.reader.store.folders(manifests_prefix(self._cluster_id))
            names = [name for name in stored if subscription.matches(name) and self._places(name)]
        found: list[Partition] = []
        for name in names:
            count = self._partition_count(name)
            wanted = subscription.assignment.get(name, range(count))
            if not tolerate_missing and (not count or max(wanted, default=0) >= count):
                problem = f"has {count} partition(s), so none numbered {max(wanted)}" if count else "is not there"
                raise SubscriptionError(f"in the store, topic {name} {problem}")
            found += [(name, number) for number in wanted if number < count]
        if unused := self._store_options.topic_ids - set(map(id_text, self.topic_ids(names).values())):
            raise OptionError(f"option {TOPIC_IDS}: no topic of the query has the id {min(unused)} in the store")
        return sorted(found)

    def offsets(self, wanted: Mapping[Partition, int]) -> dict[Partition, int]:
        extents = {partition: self._extent(partition) for partition in wanted}
        return {each: extent.start if wanted[each] == EARLIEST else extent.end for each, extent in extents.items()}

    def log_ends(self, partitions: Iterable[Partition]) -> dict[Partition, int]:
        return {partition: self._extent(partition).log_end for partition in partitions}

    def offsets_by_timestamp(self, wanted: Mapping[Partition, int]) -> dict[Partition, int | None]:
        return {partition: self._search(partition, timestamp) for partition, timestamp in wanted.items()}

    def _search(self, partition: Partition, timestamp: int, attempts: int = _SEARCH_ATTEMPTS) -> int | None:
        if (manifest := self._manifest(partition)) is None:
            return None
        place, end = self._places(partition[0])[partition[1]], self._extent(partition).log_end
        try:
            found = self.reader.find_by_timestamp(place, manifest, timestamp, manifest.log_start_offset, end)
        except NotFound:
            if attempts == 1:
                raise
            self._manifest.cache_clear()  # retention has run
            return self._search(partition, timestamp, attempts - 1)
        return None if found is None else found.offset

    def committed(self, partitions: Iterable[Partition]) -> dict[Partition, int]:
        raise OptionError("the store has no offsets of consumer groups")

    def topic_ids(self, topics: Iterable[str]) -> dict[str, bytes]:
        return {topic: place.topic_id for topic in topics for place in self._places(topic).values()}

    def missing(self, partitions: Iterable[Partition], topic_ids: Mapping[str, bytes]) -> set[Partition]:
        return {(topic, number) for topic, number in partitions if number not in self._places(topic)}

    def leader(self, topic: str, partition: int) -> None:
        """Return no leader, since there are no brokers."""

    def manifests(self, ranges: Iterable[Range]) -> Iterator[tuple[Range, Manifest | None]]:
        return ((each, self._manifest((each.topic, each.partition))) for each in ranges)

    def uploaded(self, range_: Range, topic_id: bytes | None) -> Uploaded | None:
        partition = range_.topic, range_.partition
        manifest = self._manifest(partition)
        self._manifest.cache_clear()  # a second call means that this one is out of date
        if manifest is None:
            return None
        place = self._places(range_.topic)[range_.partition]
        return Uploaded(place, manifest, manifest.log_start_offset, self._end(manifest))
