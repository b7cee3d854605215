"""The load of ``odradek bench produce``."""

from __future__ import annotations

import sys
from collections.abc import Callable
from dataclasses import dataclass

from odradek.cli.records.latencies import Latencies
from odradek.client.errors import CommandError
from odradek.client.outgoing import Batch
from odradek.client.producer import ProduceError, Producer, ProducerSettings
from odradek.log.records.compression.codecs import codec_named
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.timer.clock import Clock
from odradek.timer.plurals import counted

MB = 1024 * 1024
_ALPHABET = bytes(range(65, 91))
_RECORD_OVERHEAD = 16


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
                    tell(_line(self.records - before, self._size, self._ended_ns - told_ns, self._part))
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
        """For programs; latencies in milliseconds."""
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
        line = _line(self.records, self._size, self._ended_ns - self._started_ns, self.latencies)
        shares = ((50, "50th"), (95, "95th"), (99, "99th"), (99.9, "99.9th"))
        percentiles = ", ".join(f"{self.latencies.percentile_ms(each):.2f} ms {name}" for each, name in shares)
        return f"{line.removesuffix('.')}, {percentiles}."


def _line(records: int, size: int, duration_ns: int, latencies: Latencies) -> str:
    seconds = max(1, duration_ns) / 1e9
    return (
        f"{records} records sent, {records / seconds:.1f} records/sec ({records * size / MB / seconds:.2f} MB/sec), "
        f"{latencies.mean_ms:.2f} ms avg latency, {latencies.max_ms:.2f} ms max latency."
    )
