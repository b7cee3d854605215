"""Finds out from a topic's recent records whether copies of its keys would end up in other partitions."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from typing import NamedTuple
from zlib import crc32

from odradek.cli.records.consuming.fetcher import Fetcher
from odradek.client.errors import CommandError
from odradek.client.groups.offsets import list_offsets
from odradek.client.java_hash import partition_of_key
from odradek.client.offsets import EARLIEST, LATEST
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError

_HASHES: dict[str, Callable[[bytes, int], int]] = {
    "java": partition_of_key,
    "librdkafka": lambda key, partitions: crc32(key) % partitions,
}
_PARTITIONS, _OFFSETS = 16, 32
"""The size of a sample: so many of the last offsets of so many partitions."""
_TIMEOUT_MS = 3_000
_MANY = 0.25
"""A share of misplaced keys. Another hash misplaces at least half of them, and a few may have been placed by hand."""


class KeySample(NamedTuple):
    """Recent keys of a topic, each with the partition that it is in."""

    topic: str
    partitions: int
    places: set[tuple[bytes, int]]

    @classmethod
    def of(cls, client: ClusterClient, topic: str, partitions: int) -> KeySample:
        """Take a sample. It lacks what the login may not read, and what does not arrive soon."""
        sample, deadline = cls(topic, partitions, set()), client.clock.monotonic_ms() + _TIMEOUT_MS
        some = [TopicPartition(topic, number) for number in range(min(partitions, _PARTITIONS))]
        with contextlib.suppress(OSError, ApiError, CommandError):
            firsts, ends = list_offsets(client, some, EARLIEST), list_offsets(client, some, LATEST)
            starts = {each: max(at, ends[each] - _OFFSETS) for each, at in firsts.items() if at < ends.get(each, 0)}
            with contextlib.closing(fetcher := Fetcher(client, client.clock, 0, 0)):
                for results in fetcher.read_all(starts, ends):
                    for found in results:
                        keys = (each.key for batch in found.batches for each in found.records(batch))
                        sample.places.update((bytes(key), found.partition.partition) for key in keys if key)
                    if client.clock.monotonic_ms() >= deadline:
                        break
        return sample

    def defies(self, partitioner: str) -> bool:
        """Whether many of the keys are elsewhere than this partitioner puts them."""
        misplaced = sum(_HASHES[partitioner](key, self.partitions) != number for key, number in self.places)
        return misplaced > _MANY * len(self.places)

    @property
    def partitioner(self) -> str | None:
        """The only one that fits the keys, if there is such a one."""
        fitting = [each for each in _HASHES if not self.defies(each)]
        return fitting[0] if len(fitting) == 1 else None


def doubt_of_hashing(target: KeySample, partitioner: str) -> str | None:
    """A warning if records that `partitioner` places would not join their keys in the target."""
    if not target.defies(partitioner):
        return None
    cure = f"; add --partitioner {target.partitioner}" if target.partitioner else ""
    return _split(target, f"that of --partitioner {partitioner}") + cure


def doubt_of_keeping(target: KeySample, source: Callable[[], KeySample]) -> str | None:
    """The same for records that keep the partitions which they have in the source."""
    if (theirs := target.partitioner) is None or not (sample := source()).defies(theirs):
        return None
    return _split(target, f"those of {sample.topic}") + f"; add --ignore-partition --partitioner {theirs}"


def _split(target: KeySample, other: str) -> str:
    return (
        f"the recent keys of topic {target.topic} follow another hash than {other}, so a key's records may end up in "
        "two partitions"
    )
