"""A made-up cluster for the tests of planning."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field

from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.origin_tags import Origin
from odradek.spark_jobs.connector.offsets.sizes import Sample
from odradek.spark_jobs.options.read import EARLIEST, Partition, ReadOptions
from odradek.timer.clock import ManualClock

BASE = {"kafka.bootstrap.servers": "h:1"}


class PassingClock(ManualClock):
    """Time passes as soon as somebody waits for it."""

    def wait(self, condition: threading.Condition, timeout_ms: float | None) -> bool:
        self._now_ns += round((timeout_ms or 0) * 1_000_000)
        return False


def read_options(streaming: bool = False, **options: str) -> ReadOptions:
    """Options with a bootstrap server and the topic ``t``."""
    given = {**BASE, **options}
    if not {"subscribe", "subscribePattern", "assign"} & set(given):
        given["subscribe"] = "t"
    return ReadOptions.parse(given, streaming=streaming)


@dataclass
class MadeUpCluster:
    """First and end offsets by partition, and (timestamp, offset) pairs."""

    begins: dict[Partition, int] = field(default_factory=dict)
    ends: dict[Partition, int] = field(default_factory=dict)
    times: dict[Partition, list[tuple[int, int]]] = field(default_factory=dict)
    asked: int = 0
    group: dict[Partition, int] = field(default_factory=dict)
    ids: dict[str, bytes] = field(default_factory=dict)
    open_at: dict[Partition, int] = field(default_factory=dict)
    """Where an open transaction begins."""
    copies: dict[str, Origin] = field(default_factory=dict)
    size_at: Callable[[Partition, int], int] = lambda partition, offset: 100
    sampled: int = 0
    """The offsets that have been fetched for their sizes."""

    def partitions(self, options: ReadOptions, *, tolerate_missing: bool = False) -> list[Partition]:
        return sorted(p for p in self.ends if options.subscription.matches(p[0]))

    def offsets(self, wanted: Mapping[Partition, int]) -> dict[Partition, int]:
        self.asked += 1
        if not wanted.keys() <= self.ends.keys():
            raise ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        stable = self.ends | self.open_at
        return {p: self.begins.get(p, 0) if mark == EARLIEST else stable[p] for p, mark in wanted.items()}

    def log_ends(self, partitions):
        return {p: self.ends[p] for p in partitions}

    def topic_ids(self, topics):
        return {topic: self.ids[topic] for topic in topics if topic in self.ids}

    def origins(self, topics, *, is_optional=False):
        return {topic: self.copies[topic] for topic in topics if topic in self.copies}

    def samples(self, starts, fetch_bytes):
        """As in a fetch, the first record may exceed the size, and a later one that would is left out."""
        found = {}
        for partition, start in starts.items():
            samples, left = found.setdefault(partition, []), fetch_bytes
            for offset in range(start, self.ends[partition]):
                size = self.size_at(partition, offset)
                if (left := left - size) < 0 and samples:
                    break
                samples.append(Sample(offset + 1, size))
            self.sampled += len(samples)
        return found

    def missing(self, partitions, topic_ids):
        recreated = {topic for topic, known in topic_ids.items() if self.ids.get(topic, known) != known}
        return {p for p in partitions if p not in self.ends or p[0] in recreated}

    def committed(self, partitions: Iterable[Partition]) -> dict[Partition, int]:
        return {p: self.group[p] for p in partitions if p in self.group}

    def offsets_by_timestamp(self, wanted: Mapping[Partition, int]) -> dict[Partition, int | None]:
        return {
            p: next((offset for time, offset in self.times.get(p, []) if time >= timestamp), None)
            for p, timestamp in wanted.items()
        }


class MemoryFiles:
    """As much of a job's `Files` as its notes need."""

    def __init__(self):
        self._texts = {}
        self.read, self.write = self._texts.__getitem__, self._texts.__setitem__

    def children(self, directory):
        return sorted(name.rpartition("/")[2] for name in self._texts if name.startswith(f"{directory}/"))

    def change(self, moves, deletions):
        for name in deletions:
            del self._texts[name]
