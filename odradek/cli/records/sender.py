"""The producer of ``odradek produce``: idempotent, and able to say which records were stored."""

from __future__ import annotations

import logging
from bisect import bisect_right
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from itertools import accumulate, groupby, repeat
from operator import itemgetter

import click

from odradek.cli.records.produce_input import Headers
from odradek.client.admin.topics import partition_count
from odradek.client.errors import CommandError
from odradek.client.java_hash import partition_of_key
from odradek.client.outgoing import Batch, packed
from odradek.client.producer import Producer, ProducerSettings
from odradek.log.records.batch import HEADER_SIZE
from odradek.log.records.record import encode_record
from odradek.log.records.varint import encode_varint, encode_varlong
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ErrorCode
from odradek.timer.chance import SystemChance
from odradek.timer.clock import SystemClock
from odradek.timer.plurals import counted

MAX_BATCH_BYTES = 512 * 1024
MAX_BUFFERED_BYTES = 8 * 1024 * 1024
"""In all partitions together."""
CREATION_TIMEOUT_MS = 10_000

_RECORD_OVERHEAD = 16  # length, attributes and deltas, unless the timestamps lie years apart
_SMALL_RECORD_BYTES = 1000  # taken to fit any topic

Pending = tuple[int, int, bytes]
"""A record's number in the input, its timestamp, and its encoded key, value and headers."""
_TIMESTAMP, _FIELDS = itemgetter(1), itemgetter(2)


class Sender:
    """Batches by partition, one request at a time, so the order of a partition is kept.

    `sent` records are acknowledged. If a call has raised, `uncertain` more may have been stored.
    """

    def __init__(self, client: ClusterClient, topic: str, partition: int | None, codec: int, acks: int) -> None:
        self._topic = topic
        self._codec = codec
        self._clock = SystemClock()
        count = partitions_of(client, topic)
        if partition is not None and partition >= count:
            raise CommandError(f"topic {topic} has no partition {partition}; it has {counted(count, 'partition')}")
        self._fixed = partition
        self.partition_count = count
        self._sticky = SystemChance().randrange(count) if partition is None else partition
        # The topic's limit is learned from responses: reading its configs needs ZooKeeper and another ACL.
        self._limit = MAX_BATCH_BYTES - HEADER_SIZE
        self._known_to_fit = _SMALL_RECORD_BYTES
        self._producer = _producer(client, acks, self._stored)
        self._pending: dict[int, list[Pending]] = {}
        self._sizes = [0] * count
        self._buffered = 0
        self._offset_deltas: list[bytes] = []
        """Encoded, for the largest batch so far."""
        self.sent = self.uncertain = 0
        self.last_sent = 0
        """The highest number of an acknowledged record."""

    @property
    def first_unsent(self) -> int | None:
        """The lowest number of a record that was added and is not acknowledged."""
        return min((records[0][0] for records in self._pending.values()), default=None)

    def add(
        self,
        key: bytes | None,
        value: bytes | None,
        headers: Headers = (),
        timestamp: int | None = None,
        number: int = 0,
        partition: int | None = None,
    ) -> None:
        """Buffer a record, after sending what has to make room for it. `number` is its place in the input."""
        if headers or key is not None or value is None:
            fields = _fields(key, value, headers)
        else:
            fields = b"\1%b%b\0" % (encode_varint(len(value)), value)
        size = len(fields) + _RECORD_OVERHEAD
        is_untried = size > self._known_to_fit
        if is_untried or self._buffered > MAX_BUFFERED_BYTES:
            self.flush()
        is_sticky = partition is None and (key is None or self._fixed is not None)
        if partition is None:
            partition = self._sticky if is_sticky else partition_of_key(key or b"", self.partition_count)
        if self._sizes[partition] + size > self._limit and partition in self._pending:
            self._send(partition)
            partition = self._sticky if is_sticky else partition
        record = number, self._clock.wall_ms() if timestamp is None else timestamp, fields
        self._pending.setdefault(partition, []).append(record)
        self._sizes[partition] += size
        self._buffered += size
        if is_untried:  # alone, so that nothing after it is stored if it is refused
            self._send(partition)

    def add_values(self, values: list[bytes], timestamp: int, number: int) -> None:
        """`add` for many values without keys and headers, numbered from `number` on. It fills batches in bulk."""
        lengths = list(map(len, values))
        heads = {length: b"\1" + encode_varint(length) for length in set(lengths)}  # a null key, the value's length
        sizes = {length: len(head) + length + 1 + _RECORD_OVERHEAD for length, head in heads.items()}
        if max(sizes.values(), default=0) > self._known_to_fit:
            for index, value in enumerate(values):
                self.add(None, value, (), timestamp, number + index)
            return
        fields = list(map(b"".join, zip(map(heads.__getitem__, lengths), values, repeat(b"\0"))))
        ends = list(accumulate(map(sizes.__getitem__, lengths)))
        index = 0
        while index < len(values):
            self.add(None, values[index], (), timestamp, number + index)  # sends the batch before if it is full
            stop = bisect_right(ends, ends[index] + self._limit - self._sizes[self._sticky], index + 1)
            numbers = range(number + index + 1, number + stop)
            self._pending[self._sticky] += zip(numbers, repeat(timestamp), fields[index + 1 : stop])
            self._sizes[self._sticky] += ends[stop - 1] - ends[index]
            self._buffered += ends[stop - 1] - ends[index]
            index = stop

    def flush(self) -> None:
        """Send everything that is buffered, the oldest first."""
        for partition in list(self._pending):
            self._send(partition)

    def _send(self, partition: int) -> None:
        try:
            self._producer.send((self._topic, partition), [self._batch(self._pending[partition])])
            self._producer.flush()
        finally:
            self.uncertain = self._producer.uncertain
            self._producer.close()  # a sender is never closed, and builds a batch that failed again
        del self._pending[partition]
        self._buffered -= self._sizes[partition]
        self._sizes[partition] = 0
        if partition == self._sticky and self._fixed is None:
            self._sticky = (partition + 1) % self.partition_count

    def _stored(self, partition: TopicPartition, batch: Batch, offset: int) -> None:
        records = self._pending[partition.partition]
        self._known_to_fit = max(self._known_to_fit, _size(records[: batch.count]) + _RECORD_OVERHEAD)
        self.sent, self.last_sent = self.sent + batch.count, max(self.last_sent, records[batch.count - 1][0])
        del records[: batch.count]

    def _halves(self, records: list[Pending]) -> tuple[Batch, Batch]:
        self._limit = min(self._limit, (_size(records) + len(records) * _RECORD_OVERHEAD) // 2)
        return self._batch(records[: len(records) // 2]), self._batch(records[len(records) // 2 :])

    def _batch(self, records: list[Pending]) -> Batch:
        base, offset_deltas = records[0][1], self._offset_deltas
        offset_deltas += map(encode_varint, range(len(offset_deltas), len(records)))
        bodies: list[bytes] = []
        for timestamp, run in groupby(records, _TIMESTAMP):
            start = b"\0" + encode_varlong(timestamp - base)  # attributes and timestamp delta
            fields = list(map(_FIELDS, run))
            bodies += map(b"".join, zip(repeat(start), offset_deltas[len(bodies) : len(bodies) + len(fields)], fields))
        data, latest = packed(_with_lengths(bodies), self._codec), max(map(_TIMESTAMP, records))
        return _Lines(data, len(records), self._codec, base, latest, partial(self._halves, records))


@dataclass(slots=True)
class _Lines(Batch):
    """A batch that is split without decoding it."""

    halves: Callable[[], tuple[Batch, Batch]]

    def split(self) -> tuple[Batch, Batch]:
        return self.halves()


def _size(records: list[Pending]) -> int:
    return sum(map(len, map(_FIELDS, records)))


def _with_lengths(bodies: list[bytes]) -> bytes:
    """The records of a batch, each after its length."""
    lengths = list(map(len, bodies))
    prefixes = {length: encode_varint(length) for length in set(lengths)}
    parts = bodies * 2
    parts[::2], parts[1::2] = map(prefixes.__getitem__, lengths), bodies
    return b"".join(parts)


def _fields(key: bytes | None, value: bytes | None, headers: Headers) -> bytes:
    """An encoded record without its length, attributes and deltas."""
    record = encode_record(0, 0, key, value, headers)
    return record[record.index(b"\0\0\0") + 3 :]  # no byte of the length is 0


def _producer(client: ClusterClient, acks: int, on_stored: Callable[[TopicPartition, Batch, int], None]) -> Producer:
    """Idempotent with acks=all, unless there is no producer id: without ZooKeeper, producing still works."""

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
