"""Finds out from a topic's recent records which hash places its keys, so that new records join the old ones.

Java's clients hash a key with murmur2, and librdkafka with CRC32. A key whose records are in two partitions loses their
order, and its tombstone deletes nothing.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from enum import StrEnum
from itertools import islice
from zlib import crc32

from odradek.client.batches import Batch, Fetched, visible_records
from odradek.client.errors import CommandError
from odradek.client.fetcher import Fetcher, FetchSettings
from odradek.client.java_hash import partition_of_key
from odradek.client.offsets import EARLIEST, LATEST, find_offsets
from odradek.client.routing import is_retriable
from odradek.log.errors import LogError
from odradek.log.records.record import iter_records
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.timer.polling import wait_until

PARTITIONERS: dict[str, Callable[[bytes, int], int]] = {
    "java": partition_of_key,
    "librdkafka": lambda key, partitions: crc32(key) % partitions,
}

_CONVINCING = 16
"""So many distinct keys fit a hash by chance once in 65,536 topics of two partitions."""
_WIDTHS = (32, 1024)
"""How many of a partition's last offsets are read. The second applies if the first gave too few keys."""
_PARTITIONS = 16
"""So many are read at a time."""
_MAX_BYTES = 32 * 1024 * 1024
_TIMEOUT_MS = 10_000
_RETRY_MS = 200
_MANY = 0.25
"""A share of misplaced keys. Another hash misplaces at least half of them, and a few may have been placed by hand."""

ReadKeys = Callable[[Batch], Iterable[bytes | None]]
_Fail = Callable[[Exception], None]


class Finding(StrEnum):
    """What a topic's recent keys say about its hash."""

    JAVA = "java"
    """They fit Java's hash, or they say nothing."""
    LIBRDKAFKA = "librdkafka"
    PERHAPS_LIBRDKAFKA = "perhaps-librdkafka"
    """They fit librdkafka's hash and not Java's, but they are few, or some fit neither."""
    OTHER = "other"
    UNREAD = "unread"
    """They could not be read, although the login may read them."""

    @property
    def partitioner(self) -> str:
        """The one to use, unless the user has chosen one."""
        return "librdkafka" if self is Finding.LIBRDKAFKA else "java"

    def remark(self, topic: str, option: str = "--partitioner {}") -> str | None:
        """What to tell the user; for all but LIBRDKAFKA it is a warning. `option` formats a partitioner's name."""
        keys = f"the recent keys of topic {topic}"
        risk = (
            "so Java's is used and a key's records may end up in two partitions; if its producers use confluent-kafka "
            f"or kcat, add {option.format('librdkafka')}"
        )
        return {
            Finding.LIBRDKAFKA: f"{keys} follow librdkafka's hash, so the new ones are placed by it too",
            Finding.PERHAPS_LIBRDKAFKA: f"{keys} suggest librdkafka's hash, but do not prove it, {risk}",
            Finding.UNREAD: f"{keys} could not be read to find their hash, {risk}",
            Finding.OTHER: split_warning(topic, "Java's or librdkafka's"),
        }.get(self)


def split_warning(topic: str, than: str) -> str:
    """Say that a topic's keys are not where another placement puts them."""
    return (
        f"the recent keys of topic {topic} follow another hash than {than}, so a key's records may end up in two "
        "partitions"
    )


def _keys(batch: Batch) -> Iterator[bytes | None]:
    batch.ensure_valid()
    return (each.key for each in iter_records(batch))


@dataclass
class KeySample:
    """Recent keys of a topic, each as its checksum and its partition, with the partitioners that put it elsewhere."""

    partitions: int
    places: dict[tuple[int, int], list[str]] = field(default_factory=dict)
    has_failed: bool = False
    """Whether keys that could have decided the hash were not read, for another reason than a denial."""

    @classmethod
    def of(cls, client: ClusterClient, topic: str, partitions: int, read_keys: ReadKeys = _keys) -> KeySample:
        """Take a sample. While it decides nothing, it waits for partitions that fail, as during an election."""
        sample, deadline_ms = cls(partitions), client.clock.monotonic_ms() + _TIMEOUT_MS

        def is_final() -> bool:
            failures: list[Exception] = []
            try:
                sample._read(client, topic, read_keys, deadline_ms, failures.append)
            except (OSError, ApiError, CommandError, LogError) as error:
                failures.append(error)
            sample.has_failed = not (sample._is_large or sample._misplaced("librdkafka") or all(map(_denies, failures)))
            if sample.has_failed:
                client.forget_topics([topic])
            may_recover = any(isinstance(each, OSError | ApiError) and is_retriable(each) for each in failures)
            return not (sample.has_failed and may_recover)

        if partitions > 1:
            wait_until(is_final, client.clock, _TIMEOUT_MS, _RETRY_MS)
        return sample

    def _read(self, client: ClusterClient, topic: str, read_keys: ReadKeys, deadline_ms: int, fail: _Fail) -> None:
        size, settings = 0, FetchSettings(wait_ms=0)
        for starts, ends in _ranges(client, topic, self.partitions, fail):
            fetcher = Fetcher(client, client.clock, settings, visible_records, on_error=lambda error: fail(error.cause))
            with contextlib.closing(fetcher):
                for results in fetcher.read_all(starts, ends):
                    size += sum(self._add(found, read_keys) for found in results)
                    if size > _MAX_BYTES or (self._is_large and not results):  # it need not wait for a slow leader
                        return
                    if client.clock.monotonic_ms() >= deadline_ms:
                        raise TimeoutError
            if self._is_large:
                return

    def _add(self, found: Fetched, read_keys: ReadKeys) -> int:
        """Add the keys of a response, and return its size."""
        # The first records of a large batch are as recent as its last, and are reached much sooner.
        keys = (key for batch in found.batches for key in islice(read_keys(batch), found.end - found.first))
        number = found.partition.partition
        for key in filter(None, keys):  # librdkafka places an empty key at random
            wrong = [name for name, place in PARTITIONERS.items() if place(key, self.partitions) != number]
            self.places[crc32(key), number] = wrong
        return sum(batch.size_in_bytes for batch in found.batches)

    @property
    def _is_large(self) -> bool:
        return len({checksum for checksum, _ in self.places}) >= _CONVINCING

    def _misplaced(self, partitioner: str) -> int:
        return sum(partitioner in wrong for wrong in self.places.values())

    def defies(self, partitioner: str) -> bool:
        """Whether many of the keys are elsewhere than this partitioner puts them."""
        return self._misplaced(partitioner) > _MANY * len(self.places)

    @property
    def partitioner(self) -> str | None:
        """The only one that fits most of the keys, if there is such a one."""
        fitting = [each for each in PARTITIONERS if not self.defies(each)]
        return fitting[0] if len(fitting) == 1 else None

    @property
    def finding(self) -> Finding:
        if self._misplaced("java") and not self._misplaced("librdkafka"):
            return Finding.LIBRDKAFKA if self._is_large else Finding.PERHAPS_LIBRDKAFKA
        if self.partitioner == "librdkafka":
            return Finding.PERHAPS_LIBRDKAFKA
        if self.has_failed:
            return Finding.UNREAD
        return Finding.OTHER if self._is_large and self.defies("java") else Finding.JAVA


def _ranges(
    client: ClusterClient, topic: str, partitions: int, fail: _Fail
) -> Iterator[tuple[dict[TopicPartition, int], dict[TopicPartition, int]]]:
    """Starts and stops to fetch: the last records of the partitions that have any, and then earlier ones."""

    def offsets(timestamp: int) -> dict[TopicPartition, int]:
        wanted = {TopicPartition(topic, number): timestamp for number in range(partitions)}
        known = client.known_topics()
        found, failures = find_offsets(client, client.clock, wanted, 0, should_retry=lambda *_: False, topics=known)
        for failure in failures.values():
            fail(failure)
        return found

    firsts, ends = offsets(EARLIEST), offsets(LATEST)
    for width in _WIDTHS:
        starts = [(each, max(at, ends[each] - width)) for each, at in sorted(firsts.items()) if at < ends.get(each, 0)]
        for index in range(0, len(starts), _PARTITIONS):
            some = dict(starts[index : index + _PARTITIONS])
            yield some, {each: ends[each] for each in some}
        ends = dict(starts)


def _denies(failure: Exception) -> bool:
    return isinstance(failure, ApiError) and failure.code is ErrorCode.TOPIC_AUTHORIZATION_FAILED
