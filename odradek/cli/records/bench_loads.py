"""The loads of ``odradek bench produce`` and ``odradek bench consume``, and their latencies."""

from __future__ import annotations

import contextlib
import sys
from collections import Counter
from collections.abc import Callable, Generator
from dataclasses import dataclass
from typing import Any

from odradek.cli.records.consuming.ranges import OffsetFinder, Range
from odradek.cli.terminal.output import warn
from odradek.client.batches import fetched
from odradek.client.errors import CommandError
from odradek.client.fetcher import Fetcher, FetchError, FetchSettings
from odradek.client.offsets import EARLIEST, LATEST
from odradek.client.outgoing import Batch
from odradek.client.producer import ProduceError, Producer, ProducerSettings
from odradek.log.records.compression.codecs import codec_named
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.reporting.plurals import counted
from odradek.timer.clock import Clock

MB = 1024 * 1024
_ALPHABET = bytes(range(65, 91))
_RECORD_OVERHEAD = 16
_DIGITS = 1_000


class Latencies:
    """Counts latencies in microseconds, kept to three digits, so that it holds at most some thousands of values."""

    def __init__(self) -> None:
        self._counts: Counter[int] = Counter()
        self._total_us = 0
        self.count = 0
        self.max_us = 0

    def add(self, us: int, times: int = 1) -> None:
        """One latency, or one that `times` records have in common."""
        us = max(0, us)
        self.count += times
        self._total_us += us * times
        self.max_us = max(self.max_us, us)
        unit = 1
        while us >= _DIGITS * unit:
            unit *= 10
        self._counts[us // unit * unit] += times

    @property
    def mean_ms(self) -> float:
        """The mean latency, or 0 if there is none."""
        return self._total_us / self.count / 1000 if self.count else 0.0

    @property
    def max_ms(self) -> float:
        return self.max_us / 1000

    def percentile_ms(self, percent: float) -> float:
        """The latency that so many percent do not exceed; 0 without any."""
        wanted, seen = self.count * percent / 100, 0
        for us, times in sorted(self._counts.items()):
            seen += times
            if seen >= wanted:
                return us / 1000
        return 0.0

    def facts(self) -> dict[str, float]:
        """Return the mean, the maximum and the percentiles that Kafka's perf tools show."""
        return {
            "avg": round(self.mean_ms, 3),
            "max": self.max_ms,
            "p50": self.percentile_ms(50),
            "p95": self.percentile_ms(95),
            "p99": self.percentile_ms(99),
            "p99.9": self.percentile_ms(99.9),
        }


@dataclass(slots=True)
class _Batch(Batch):
    first: int = 0
    """The number of its first record."""
    begun_ns: int = 0

    def split(self) -> tuple[Batch, Batch]:
        raise ProduceError(f"a batch of {len(self.data)} bytes is too large for the topic; lower batch.size")


class ProduceLoad:
    """Sends batches round the partitions, at most `in_flight` requests at a time. `run` once.

    A batch goes when it is full or when its first record has been due for `linger_ms`.
    """

    def __init__(
        self,
        client: ClusterClient,
        clock: Clock,
        topic: str,
        *,
        record_size: int,
        batch_bytes: int,
        codec: str,
        acks: int,
        in_flight: int,
        linger_ms: int,
    ) -> None:
        self._clock = clock
        self._topic = topic
        self._codec = codec_named(codec)
        self._linger_ns = linger_ms * 1_000_000
        self._partitions = sorted(client.topic(topic).partitions)
        self._payload = bytes(_ALPHABET[n * 7 % 26] for n in range(record_size))
        self._in_a_batch = max(1, batch_bytes // (record_size + _RECORD_OVERHEAD))
        settings = ProducerSettings(
            acks,
            idempotent=False,
            max_in_flight=in_flight,
            buffer_bytes=sys.maxsize,
            delivery_timeout_ms=client.failover_timeout_ms,
            fails_fast=True,
        )
        self._producer = Producer(client, clock, settings, on_stored=self._acknowledged)
        self._throughput = -1
        self._sent = 0
        self._part = Latencies()
        self._started_ns = self._ended_ns = 0
        self.latencies = Latencies()
        self.records = 0
        """Acknowledged ones; with acks=0 those that were sent."""

    def run(self, records: int, throughput: int, interval_ms: int, max_ms: int, tell: Callable[[str], None]) -> None:
        """Send so many records, at so many a second unless it is -1, and end after `max_ms`. Raises CommandError with
        the first error of a broker."""
        self._throughput = throughput
        self._started_ns = self._ended_ns = told_ns = self._clock.monotonic_ns()
        before = turn = 0
        try:
            while self._sent < records and self._clock.monotonic_ns() - self._started_ns < max_ms * 1_000_000:
                count = self._wait_for_batch(records - self._sent)
                self._send(self._partitions[turn % len(self._partitions)], count)
                turn += 1
                if self._ended_ns - told_ns >= interval_ms * 1_000_000:
                    tell(_sent_line(self.records - before, self._size, self._ended_ns - told_ns, self._part))
                    told_ns, self._part, before = self._ended_ns, Latencies(), self.records
            self._producer.flush()
        except ProduceError as error:
            raise CommandError(f"{error}; {counted(self.records, 'record')} sent before the error") from None
        finally:
            self._producer.close()

    @property
    def _size(self) -> int:
        return len(self._payload)

    def _due_ns(self, number: int) -> int:
        """When a record is due."""
        return self._started_ns + number * 1_000_000_000 // self._throughput

    def _wait_for_batch(self, left: int) -> int:
        """How many of the records that are left go now, at least one."""
        most = min(left, self._in_a_batch)
        if self._throughput < 0:
            return most
        goes_ns = min(self._due_ns(self._sent + most - 1), self._due_ns(self._sent) + self._linger_ns)
        while (now := self._clock.monotonic_ns()) < goes_ns:
            self._producer.wait((goes_ns - now) / 1_000_000)
        due = (now - self._started_ns) * self._throughput // 1_000_000_000 + 1
        return max(1, min(most, due - self._sent))

    def _send(self, partition: int, count: int) -> None:
        batch = _Batch.of([(self._clock.wall_ms(), None, self._payload, ())] * count, self._codec)
        batch.first, batch.begun_ns = self._sent, self._clock.monotonic_ns()
        self._sent += count
        self._producer.flush(leaving=self._producer.settings.max_in_flight - 1)
        self._producer.send((self._topic, partition), [batch])

    def _acknowledged(self, partition: TopicPartition, batch: _Batch, offset: int) -> None:
        self._ended_ns = self._clock.monotonic_ns()
        if self._throughput < 0:  # all were due when there was room for them
            took = [((self._ended_ns - batch.begun_ns) // 1000, batch.count)]
        else:
            took = [((self._ended_ns - self._due_ns(batch.first + n)) // 1000, 1) for n in range(batch.count)]
        for us, times in took:
            self._part.add(us, times)
            self.latencies.add(us, times)
        self.records += batch.count

    def facts(self) -> dict[str, object]:
        """Return the results for JSON or YAML output, with latencies in milliseconds."""
        seconds = max(1, self._ended_ns - self._started_ns) / 1e9
        return {
            "topic": self._topic,
            "records": self.records,
            "seconds": round(seconds, 3),
            "records_per_second": round(self.records / seconds, 1),
            "mb_per_second": round(self.records * self._size / MB / seconds, 3),
            "latency_ms": self.latencies.facts(),
        }

    def text(self) -> str:
        """The last line, in the words of Kafka's tool."""
        line = _sent_line(self.records, self._size, self._ended_ns - self._started_ns, self.latencies)
        shares = ((50, "50th"), (95, "95th"), (99, "99th"), (99.9, "99.9th"))
        percentiles = ", ".join(f"{self.latencies.percentile_ms(each):.2f} ms {name}" for each, name in shares)
        return f"{line.removesuffix('.')}, {percentiles}."


def _sent_line(records: int, size: int, duration_ns: int, latencies: Latencies) -> str:
    seconds = max(1, duration_ns) / 1e9
    return (
        f"{records} records sent, {records / seconds:.1f} records/sec ({records * size / MB / seconds:.2f} MB/sec), "
        f"{latencies.mean_ms:.2f} ms avg latency, {latencies.max_ms:.2f} ms max latency."
    )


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
        """Consume until at least `records` have come, none has come for `timeout_ms`, or `max_ms` are over.

        Raises CommandError.
        """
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
                    tell(_received_line(self.records - told_records, self.bytes - told_bytes, now - told_ns))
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
        """Return the results for JSON or YAML output, with latencies in milliseconds."""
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
        return f"{_received_line(self.records, self.bytes, self._ended_ns - self._started_ns)}; fetches {percentiles}."


def _received_line(records: int, size: int, duration_ns: int) -> str:
    seconds = max(1, duration_ns) / 1e9
    return (
        f"{records} records received, {records / seconds:.1f} records/sec, {size / MB:.2f} MB "
        f"({size / MB / seconds:.2f} MB/sec)"
    )
