"""The producer of ``odradek produce``: idempotent, and able to say which records were stored."""

from __future__ import annotations

from bisect import bisect_right
from itertools import accumulate, groupby, repeat
from operator import itemgetter
from typing import Any

import click

from odradek.cli.produce_input import Headers
from odradek.client.cures import describe
from odradek.client.errors import CommandError
from odradek.client.java_hash import murmur2 as murmur2
from odradek.client.java_hash import partition_of_key
from odradek.dev.polling import wait_until
from odradek.log.records.batch import HEADER_SIZE, NO_SEQUENCE, increment_sequence
from odradek.log.records.record import BatchBuilder, encode_record
from odradek.log.records.varint import encode_varint, encode_varlong
from odradek.network.client.cluster_client import ClusterClient, ClusterUnavailable
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.init_producer_id import InitProducerIdRequest
from odradek.network.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic
from odradek.network.protocol.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from odradek.timer.chance import SystemChance
from odradek.timer.clock import SystemClock
from odradek.timer.plurals import counted

MAX_BATCH_BYTES = 512 * 1024
MAX_BUFFERED_BYTES = 8 * 1024 * 1024
"""In all partitions together."""
CREATION_TIMEOUT_MS = 10_000

_RECORD_OVERHEAD = 16  # length, attributes and deltas, unless the timestamps lie years apart
_SMALL_RECORD_BYTES = 1000  # taken to fit any topic
_TOO_LARGE = (ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.RECORD_LIST_TOO_LARGE)
_STORED = (ErrorCode.NONE, ErrorCode.DUPLICATE_SEQUENCE_NUMBER)

Pending = tuple[int, int, bytes]
"""A record's number in the input, its timestamp, and its encoded key, value and headers."""
_TIMESTAMP, _FIELDS = itemgetter(1), itemgetter(2)


class Sender:
    """Batches by partition, one request at a time, so the order of a partition is kept.

    `sent` records are acknowledged. If a call has raised, `uncertain` more may have been stored.
    """

    def __init__(self, client: ClusterClient, topic: str, partition: int | None, codec: int, acks: int) -> None:
        self._client = client
        self._topic = topic
        self._codec = codec
        self._acks = acks
        self._clock = SystemClock()
        count = partitions_of(client, topic)
        if partition is not None and partition >= count:
            raise CommandError(f"topic {topic} has no partition {partition}; it has {counted(count, 'partition')}")
        self._fixed = partition
        self._count = count
        self._sticky = SystemChance().randrange(count) if partition is None else partition
        # The topic's limit is learned from responses: reading its configs needs ZooKeeper and another ACL.
        self._limit = MAX_BATCH_BYTES - HEADER_SIZE
        self._known_to_fit = _SMALL_RECORD_BYTES
        self._producer = _producer_id(client) if acks == -1 else None
        self._sequences = [0] * count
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
        is_sticky = key is None or self._fixed is not None
        partition = self._sticky if is_sticky else partition_of_key(key or b"", self._count)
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
        records = self._pending[partition]
        count = len(records)
        while records:
            code, message = self._produce(partition, records[:count])
            size = sum(map(len, map(_FIELDS, records[:count])))
            if code in _TOO_LARGE and count > 1:
                self._limit = min(self._limit, (size + count * _RECORD_OVERHEAD) // 2)
                count //= 2
                continue
            if code not in _STORED:
                raise CommandError(f"{self._topic}-{partition}: {describe(code, message)}")
            self._known_to_fit = max(self._known_to_fit, size + _RECORD_OVERHEAD)
            self._sequences[partition] = increment_sequence(self._sequences[partition], count)
            self.sent, self.last_sent = self.sent + count, max(self.last_sent, records[count - 1][0])
            del records[:count]
            count = min(count, len(records))
        del self._pending[partition]
        self._buffered -= self._sizes[partition]
        self._sizes[partition] = 0
        if partition == self._sticky and self._fixed is None:
            self._sticky = (partition + 1) % self._count

    def _produce(self, partition: int, records: list[Pending]) -> tuple[ErrorCode, str | None]:
        data = PartitionProduceData(index=partition, records=self._batch(partition, records))
        topics = [TopicProduceData(name=self._topic, partition_data=[data])]
        self.uncertain = len(records)
        response = self._call(partition, ProduceRequest(acks=self._acks, timeout_ms=30_000, topic_data=topics))
        result = None if response is None else response.responses[0].partition_responses[0]
        code = ErrorCode.NONE if result is None else ErrorCode.of(result.error_code)
        if code in _STORED or code is ErrorCode.NOT_ENOUGH_REPLICAS or not code.retriable:
            self.uncertain = 0
        return code, None if result is None else result.error_message

    def _call(self, partition: int, request: ProduceRequest) -> Any:
        """Retry through the failover of a leader, unless no broker responds at all."""
        deadline = self._clock.monotonic_ms() + self._client.failover_timeout_ms
        while True:
            try:
                return self._client.call_leader(self._topic, partition, request)
            except (ClusterUnavailable, ApiError) as error:
                is_failover = not isinstance(error, ApiError) or error.code is ErrorCode.LEADER_NOT_AVAILABLE
                if not is_failover or self._clock.monotonic_ms() >= deadline:
                    raise
            self._client.metadata([self._topic])

    def _batch(self, partition: int, records: list[Pending]) -> bytearray:
        producer_id, epoch = self._producer or (-1, -1)
        sequence = NO_SEQUENCE if self._producer is None else self._sequences[partition]
        builder = BatchBuilder(codec=self._codec, producer_id=producer_id, producer_epoch=epoch, base_sequence=sequence)
        base, offset_deltas = records[0][1], self._offset_deltas
        offset_deltas += map(encode_varint, range(len(offset_deltas), len(records)))
        bodies: list[bytes] = []
        for timestamp, run in groupby(records, _TIMESTAMP):
            start = b"\0" + encode_varlong(timestamp - base)  # attributes and timestamp delta
            fields = list(map(_FIELDS, run))
            bodies += map(b"".join, zip(repeat(start), offset_deltas[len(bodies) : len(bodies) + len(fields)], fields))
        builder.append_encoded(_with_lengths(bodies), len(records), base, max(map(_TIMESTAMP, records)))
        return builder.build()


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


def _producer_id(client: ClusterClient) -> tuple[int, int] | None:
    """Id and epoch. None if there is none to be had, as without ZooKeeper, where producing still works."""
    response: Any = None

    def is_settled() -> bool:
        nonlocal response
        response = client.call_any(InitProducerIdRequest(transactional_id=None, transaction_timeout_ms=0))
        return not ErrorCode.of(response.error_code).retriable

    wait_until(is_settled, SystemClock(), CREATION_TIMEOUT_MS, interval_ms=20)
    code = ErrorCode.of(response.error_code)
    # A user who is denied an id may write to no topic, and the topic's own denial is the better message.
    if code not in (ErrorCode.NONE, ErrorCode.CLUSTER_AUTHORIZATION_FAILED):
        click.echo(f"odradek: no producer id ({code.name}); a retry may store records twice", err=True)
    return None if code else (response.producer_id, response.producer_epoch)


def partitions_of(client: ClusterClient, topic: str) -> int:
    """How many partitions the topic has; a missing one is made, where the brokers allow that.

    Raises ApiError with the reason when there is none and none can be made.
    """
    try:
        return len(client.topic(topic).partitions)
    except ApiError as error:
        if error.code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            raise
    request = MetadataRequest(topics=[MetadataRequestTopic(name=topic)], allow_auto_topic_creation=True)
    passing = (ErrorCode.LEADER_NOT_AVAILABLE, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    code = 0

    def settled() -> bool:
        nonlocal code
        (answer,) = client.call_any(request).topics
        code = answer.error_code
        return code not in passing and all(partition.leader_id >= 0 for partition in answer.partitions)

    wait_until(settled, SystemClock(), CREATION_TIMEOUT_MS, interval_ms=100)
    if code:
        raise ApiError(ErrorCode.of(code), topic)
    return len(client.topic(topic, refresh=True).partitions)
