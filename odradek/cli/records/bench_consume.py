"""The load of ``odradek bench consume``."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Generator
from typing import Any

from odradek.cli.records.consuming.ranges import OffsetFinder, Range
from odradek.cli.records.latencies import Latencies
from odradek.cli.terminal.output import warn
from odradek.client.batches import fetched
from odradek.client.fetcher import Fetcher, FetchError, FetchSettings
from odradek.client.groups.offsets import EARLIEST, LATEST
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.timer.clock import Clock

MB = 1024 * 1024


class ConsumeLoad:
    """Fetches from the leaders, each one's partitions in at most `in_flight` requests at a time. `run` once."""

    def __init__(
        self, client: ClusterClient, clock: Clock, topic: str, *, fetch_bytes: int, from_latest: bool, in_flight: int
    ) -> None:
        self._client = client
        self._clock = clock
        self._topic = topic
        self._settings = FetchSettings(
            Range().isolation_level, partition_bytes=fetch_bytes, response_bytes=50 * MB, lanes=in_flight
        )
        self._topic_id, self._starts = self._locate(LATEST if from_latest else EARLIEST)
        self._active_ns = 0
        self._started_ns = self._ended_ns = 0
        self.latencies = Latencies()
        self.records = 0
        self.bytes = 0

    def run(self, records: int, timeout_ms: int, interval_ms: int, max_ms: int, tell: Callable[[str], None]) -> None:
        """Until so many records came or more, none for `timeout_ms`, or `max_ms` are over. Raises CommandError."""
        self._started_ns = self._ended_ns = self._active_ns = told_ns = self._clock.monotonic_ns()
        told_records = told_bytes = 0
        with contextlib.closing(self._read()) as polls:
            for counts in polls:
                now = self._clock.monotonic_ns()
                if counts:
                    self.records += sum(counts)
                    self._ended_ns = self._active_ns = now
                if self.records >= records:
                    return
                if now - self._active_ns >= timeout_ms * 1_000_000 or now - self._started_ns >= max_ms * 1_000_000:
                    return
                if now - told_ns >= interval_ms * 1_000_000:
                    tell(_line(self.records - told_records, self.bytes - told_bytes, now - told_ns))
                    told_ns, told_records, told_bytes = now, self.records, self.bytes

    def _locate(self, start: int) -> tuple[bytes, dict[TopicPartition, int]]:
        topic = self._client.topic(self._topic)
        partitions = [TopicPartition(self._topic, number) for number in topic.partitions]
        return topic.topic_id, OffsetFinder(self._client, self._clock, Range()).at(partitions, start)

    def _read(self) -> Generator[list[int], None, None]:
        """The record counts of each poll. A topic that was deleted and created again is read from its start."""
        while True:
            fetcher = Fetcher(self._client, self._clock, self._settings, self._count, on_response=self._add_latency)
            try:
                yield from fetcher.read_all(self._starts, {})
                return
            except FetchError:
                if self._client.topic(self._topic, refresh=True).topic_id == self._topic_id:
                    raise
            warn(f"topic {self._topic} was deleted and created again; continuing at its start")
            self._topic_id, self._starts = self._locate(EARLIEST)
            self._active_ns = self._clock.monotonic_ns()

    def _add_latency(self, latency_ns: int) -> None:
        self.latencies.add(latency_ns // 1000)

    def _count(self, partition: TopicPartition, data: Any, first: int, stop: int | None) -> tuple[int, int | None]:
        found = fetched(partition, data, first, stop)
        # The first batch may begin before what was asked for.
        count = sum(batch.last_offset + 1 - max(first, batch.base_offset) for batch in found.batches)
        self.bytes += len(data.records or b"")
        return found.end, count or None

    def facts(self) -> dict[str, object]:
        """For programs; latencies in milliseconds."""
        seconds = max(1, self._ended_ns - self._started_ns) / 1e9
        return {
            "topic": self._topic,
            "records": self.records,
            "mb": round(self.bytes / MB, 3),
            "seconds": round(seconds, 3),
            "records_per_second": round(self.records / seconds, 1),
            "mb_per_second": round(self.bytes / MB / seconds, 3),
            "fetch_latency_ms": self.latencies.facts(),
        }

    def text(self) -> str:
        """The last line."""
        found = self.latencies
        shares = ((50, "50th"), (95, "95th"), (99, "99th"))
        percentiles = ", ".join(f"{found.percentile_ms(each):.2f} ms {name}" for each, name in shares)
        return f"{_line(self.records, self.bytes, self._ended_ns - self._started_ns)}; fetches {percentiles}."


def _line(records: int, size: int, duration_ns: int) -> str:
    seconds = max(1, duration_ns) / 1e9
    return (
        f"{records} records received, {records / seconds:.1f} records/sec, {size / MB:.2f} MB "
        f"({size / MB / seconds:.2f} MB/sec)"
    )
