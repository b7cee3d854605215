"""The producer of ``odradek produce`` and ``copy``: idempotent, and able to say which records were stored."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Callable, Iterator
from dataclasses import dataclass

import click

from odradek.cli.records.lines import Batcher
from odradek.cli.terminal.output import warn
from odradek.client.admin.topics import partition_count
from odradek.client.errors import CommandError
from odradek.client.key_placement import PARTITIONERS, Finding, KeySample
from odradek.client.outgoing import Batch, packed
from odradek.client.producer import Producer, ProducerSettings
from odradek.log.records.batch import HEADER_SIZE, RecordBatch
from odradek.log.records.record import record_bytes
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ErrorCode
from odradek.platform.chance import SystemChance
from odradek.reporting.plurals import counted

CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
MAX_BATCH_BYTES = 1_000_000
"""It fits the default `max.message.bytes` of every Kafka."""
CREATION_TIMEOUT_MS = 10_000

_SMALL_RECORD_BYTES = 1000  # taken to fit any topic
_UNATTENDED_MS = 1_000

partitioner_option = click.option(
    "--partitioner", type=click.Choice(list(PARTITIONERS)),
    help="Place keys as the Java client, kafka-python and aiokafka do (murmur2), or as confluent-kafka and kcat do "
    "(CRC32). Default: librdkafka if the topic's recent keys follow it, otherwise java.",
)  # fmt: skip


@dataclass(slots=True)
class _Lines(Batch):
    """A batch with the numbers of its records in the input, and their size before compression."""

    numbers: list[int]
    size: int
    on_split: Callable[[_Lines, _Lines], None]

    def split(self) -> tuple[Batch, Batch]:
        first, second = Batch.split(self)
        parts = self._part(first, self.numbers[: first.count]), self._part(second, self.numbers[first.count :])
        self.on_split(*parts)
        return parts

    def _part(self, it: Batch, numbers: list[int]) -> _Lines:
        size = len(record_bytes(RecordBatch(it.data)))
        return _Lines(it.data, it.count, it.codec, it.base_timestamp, it.max_timestamp, numbers, size, self.on_split)


class Sender:
    """Sends what its `batcher` is given. The next batch fills while one is on its way, so the order is kept.

    `sent` records are acknowledged. If a call has raised, `uncertain` more may have been stored. Unless it was
    told to `use` a partitioner, the topic's recent keys choose one when the first key has to be placed.
    """

    def __init__(self, client: ClusterClient, topic: str, partition: int | None, codec: int, acks: int) -> None:
        self.codec = codec
        self._acks = acks
        self._clock = client.clock
        count = partitions_of(client, topic)
        if partition is not None and partition >= count:
            raise CommandError(f"topic {topic} has no partition {partition}; it has {counted(count, 'partition')}")
        sticky = SystemChance().randrange(count) if partition is None else partition
        self.batcher = Batcher(count, sticky, partition is not None, self._send, self.flush)
        self.batcher.before_hashing = lambda: self._follow(client, topic)
        # The topic's limit is learned from responses: reading its configs needs ZooKeeper and another ACL.
        self.batcher.limit = MAX_BATCH_BYTES - HEADER_SIZE
        self.batcher.known_to_fit = _SMALL_RECORD_BYTES
        self._largest_stored = _SMALL_RECORD_BYTES
        """The size of the largest batch that the topic is known to take."""
        self._producer = _producer(client, acks, self._stored)
        self._target = topic, sticky
        self._sending: list[_Lines] = []
        """The unacknowledged batch for `_target`, or its parts."""
        self._sent_ms = 0
        self._dropped: int | None = None
        """After a failure, for which the producer has dropped them: how many of those records may be stored."""
        self.sent = 0
        self.last_sent = 0
        """The highest number of an acknowledged record."""

    @property
    def uncertain(self) -> int:
        return self._producer.uncertain if self._dropped is None else self._dropped

    @property
    def first_unsent(self) -> int | None:
        """The lowest number of a record that was added and is not acknowledged."""
        numbers = [each.numbers[0] for each in self.batcher.pending.values()]
        return min(numbers + [each.numbers[0] for each in self._sending], default=None)

    def use(self, partitioner: str) -> None:
        """Place the keys with this partitioner."""
        self.batcher.uses_crc32, self.batcher.before_hashing = partitioner == "librdkafka", None

    def outcome(self, place: str | None, items: str = "records") -> str:
        """Says what was stored before a failure. `place` is that of the first of the `items` that was not."""
        text = f"{counted(self.sent, 'record')} {'was' if self.sent == 1 else 'were'} "
        text += "stored" if self._acks else "sent"
        text += f" and {self.uncertain} more may have been" if self.uncertain else ""
        text += "" if place is None else f"; stopped at {place}"
        has_gap = self.first_unsent is not None and self.last_sent > self.first_unsent
        return text + (f", but some later {items} were stored too" if has_gap else "")

    def flush(self) -> None:
        """Send everything that is buffered, the oldest first, and wait until it is acknowledged."""
        for partition in list(self.batcher.pending):
            self._send(partition)
        self._wait()

    def attend(self) -> None:
        """Wait for the batches in flight if they have been unattended for a while.

        While the input is slow, the time for retries must not pass unused.
        """
        if self._sending and self._clock.monotonic_ms() - self._sent_ms >= _UNATTENDED_MS:
            self._wait()

    def _follow(self, client: ClusterClient, topic: str) -> None:
        self._wait()  # which frees the connection
        self.use(followed_partitioner(topic, KeySample.of(client, topic, self.batcher.partitions)))

    def _send(self, partition: int) -> None:
        pending = self.batcher.pending[partition]
        numbers, size, data = pending.numbers, pending.writer.size, packed(pending.writer.view(), self.codec)
        times = pending.base_timestamp, pending.max_timestamp
        self._wait(keeps_connection=bool(self._sending) and partition == self._target[1])
        self._target, self._sent_ms = (self._target[0], partition), self._clock.monotonic_ms()
        self._sending = [_Lines(data, len(numbers), self.codec, *times, numbers, size, self._split)]
        self.batcher.remove(partition)
        if not self._acks:  # only a response can tell that a batch has to be split
            is_untried = len(data) > self._largest_stored or size > self.batcher.known_to_fit  # a topic may recompress
            self._producer.settings = self._producer.settings._replace(acks=int(is_untried))
        with self._attempt():
            self._producer.send(self._target, self._sending[:])

    def _wait(self, *, keeps_connection: bool = False) -> None:
        with self._attempt():
            if self._dropped is not None:
                self._dropped = None
                self._producer.send(self._target, self._sending[:])
            self._producer.flush()
        if not keeps_connection:
            self._producer.close()  # a sender is never closed

    @contextlib.contextmanager
    def _attempt(self) -> Iterator[None]:
        try:
            yield
        except BaseException:
            self._dropped = self._producer.uncertain
            self._producer.close()
            raise

    def _stored(self, partition: TopicPartition, batch: Batch, offset: int) -> None:
        lines = self._sending.pop(0)
        self.batcher.known_to_fit = max(self.batcher.known_to_fit, lines.size)
        self._largest_stored = max(self._largest_stored, len(lines.data))
        self.sent, self.last_sent = self.sent + lines.count, max(self.last_sent, lines.numbers[-1])

    def _split(self, first: _Lines, second: _Lines) -> None:
        self.batcher.limit = min(self.batcher.limit, self._sending[0].size // 2)
        self._sending[:1] = first, second


def followed_partitioner(topic: str, sample: KeySample) -> str:
    """The partitioner for a topic with these keys. The user is told unless it is plainly Java's."""
    finding = sample.finding
    if (remark := finding.remark(topic)) is not None:
        if finding is Finding.LIBRDKAFKA:
            click.echo(f"odradek: {remark}", err=True)
        else:
            warn(remark)
    return finding.partitioner


def _producer(client: ClusterClient, acks: int, on_stored: Callable[[TopicPartition, Batch, int], None]) -> Producer:
    """Create the command's producer, which is idempotent with acks=all.

    If it gets no producer id, it goes without, so that producing still works without ZooKeeper.
    """

    def log(level: int, text: str) -> None:
        if level >= logging.WARNING:
            click.echo(f"odradek: {text}", err=True)

    settings = ProducerSettings(
        acks,
        acks == -1,
        delivery_timeout_ms=client.failover_timeout_ms,
        max_block_ms=CREATION_TIMEOUT_MS,
        fails_fast=True,
    )
    producer = Producer(client, client.clock, settings, on_stored=on_stored, log=log)
    # A user who is denied an id may write to no topic, and the topic's own denial is the better message.
    if (code := producer.try_idempotence()) not in (ErrorCode.NONE, ErrorCode.CLUSTER_AUTHORIZATION_FAILED):
        log(logging.WARNING, f"no producer id ({code.name}); a retry may store records twice")
    return producer


def partitions_of(client: ClusterClient, topic: str) -> int:
    """How many partitions the topic has; a missing one is made, where the brokers allow that.

    Raises ApiError with the reason when there is none and none can be made.
    """
    return partition_count(client, client.clock, topic, CREATION_TIMEOUT_MS)
