"""Produces and consumes the records of a test, in the caller's process and within a deadline."""

from __future__ import annotations

import heapq
import itertools
import json
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from typing import TypeVar

from odradek.client.admin.topics import partition_count
from odradek.client.batches import visible_records
from odradek.client.cures import describe
from odradek.client.errors import CommandError
from odradek.client.fetcher import Fetcher, FetchError, FetchSettings
from odradek.client.key_placement import PARTITIONERS
from odradek.client.offsets import EARLIEST, LATEST, find_offsets
from odradek.client.outgoing import Batch
from odradek.client.producer import ProduceError, Producer, ProducerSettings
from odradek.client.routing import Failure, is_retriable
from odradek.cluster.advice import for_python
from odradek.cluster.produce_order import ProduceOrder
from odradek.cluster.spare_connections import SpareConnections
from odradek.cluster.values import Record
from odradek.cluster.waiting import is_abandoned
from odradek.errors import ClusterError, ClusterTimeoutError
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.cluster_metadata import TopicMetadata
from odradek.network.client.security import client_security
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.reporting.plurals import counted
from odradek.timer.clock import UnfrozenClock, pause

T = TypeVar("T")

_READ_COMMITTED = 1
_BACKOFF_MS = 20
_REQUEST_MS = (1_000, 5_000)
"""The bounds of a request's timeout. The upper one leaves time to try another broker after a paused one."""
_BATCH_BYTES = 64 * 1024
_RECORD_OVERHEAD = 16


class TimedCall:
    """One call of a `Cluster`, with a deadline, and a client of its own on the connections of earlier calls."""

    def __init__(self, settings: Mapping[str, str], spares: SpareConnections, timeout_s: float) -> None:
        self._clock = UnfrozenClock()
        self._timeout_s = timeout_s
        timeout_ms = int(min(timeout_s, 1e9) * 1000)
        self._deadline_ms = self._clock.monotonic_ms() + timeout_ms
        request_ms = min(max(timeout_ms, _REQUEST_MS[0]), _REQUEST_MS[1])
        self._client = ClusterClient(
            settings["bootstrap.servers"],
            "odradek-cluster",
            self._clock,
            request_timeout_ms=request_ms,
            connect_timeout_ms=request_ms,
            topic_patience_ms=0,
            wrap=client_security(settings, self._clock),
            spares=spares,
        )

    def _left_ms(self) -> int:
        return 0 if is_abandoned() else max(0, self._deadline_ms - self._clock.monotonic_ms())


class Exchange(TimedCall):
    """One `produce` or `consume` of a topic. Both raise ClusterError."""

    def __init__(
        self, settings: Mapping[str, str], spares: SpareConnections, order: ProduceOrder, topic: str, timeout_s: float
    ) -> None:
        if not isinstance(topic, str):
            raise TypeError(f"the topic must be a str, not {type(topic).__name__}")
        super().__init__(settings, spares, timeout_s)
        self._order = order
        self._topic = topic

    def produce(
        self,
        values: Sequence[object],
        key: object,
        headers: Sequence[tuple[str, object]],
        partition: int | None,
        timestamp: object,
        partitioner: str,
    ) -> list[Record]:
        """Store the values in one partition, in order and once each."""
        encoded_key = _encoded(key, "the key")
        encoded_headers = tuple((name, _encoded(value, f"header {name}")) for name, value in headers)
        now = self._clock.wall_ms() if timestamp is None else _milliseconds(timestamp)
        records = [Record(_encoded(each, "a value"), encoded_key, encoded_headers, 0, 0, now) for each in values]
        offsets: list[int] = []
        settings = ProducerSettings(
            request_timeout_ms=self._client.request_timeout_ms,
            delivery_timeout_ms=self._left_ms(),
            max_block_ms=self._left_ms(),
        )
        producer = Producer(
            self._client,
            self._clock,
            settings,
            on_stored=lambda _, batch, base: offsets.extend(range(base, base + batch.count)),
        )

        def progress() -> str:
            return f"the brokers acknowledged {len(offsets)} of {counted(len(records), 'record')}"

        with self._client:
            number = self._retried(lambda: self._partition(encoded_key, partition, partitioner), progress)
            self._retried(producer.try_idempotence, progress)
            producer.settings = producer.settings._replace(delivery_timeout_ms=self._left_ms())
            try:
                producer.send((self._topic, number), _batches(records))
                producer.flush()
            except (ProduceError, OSError, ApiError) as error:
                raise self._error(error, progress()) from None
            finally:
                producer.close()
        if (topic := self._client.known_topics().get(self._topic)) is not None:
            self._order.add(topic.topic_id, number, offsets[0])
        return [each._replace(partition=number, offset=offset) for each, offset in zip(records, offsets, strict=True)]

    def consume(self, count: int | None) -> list[Record]:
        """The first `count` committed records, or all that are stored now."""
        reading = _Reading(self._client, self._topic, count, self._left_ms)

        def progress() -> str:
            return f"{reading.found} of {counted(count, 'record')} arrived" if count else "it was not read to its end"

        with self._client:
            self._retried(reading.catch_up, progress, waits_for_topic=bool(count))
            while count is not None and reading.found < count:
                if not self._left_ms():
                    raise self._timeout(f"{progress()}{reading.obstacle()}")
                pause(self._clock, _BACKOFF_MS)
                self._retried(reading.catch_up, progress)
        return reading.records(self._order)

    def _partition(self, key: bytes | None, partition: int | None, partitioner: str) -> int:
        count = partition_count(self._client, self._clock, self._topic, self._left_ms())
        if partition is None:
            return 0 if key is None else PARTITIONERS[partitioner](key, count)
        if not 0 <= partition < count:
            raise ClusterError(f"topic {self._topic} has no partition {partition}: its numbers are 0 to {count - 1}")
        return partition

    def _retried(self, step: Callable[[], T], progress: Callable[[], str], *, waits_for_topic: bool = True) -> T:
        while True:
            try:
                return step()
            except (CommandError, OSError, ApiError) as error:
                cause = _cause(error)
                if _is_unknown_topic(cause) and not waits_for_topic:
                    raise ClusterError(f"topic {self._topic} does not exist") from None
                if not _may_pass(cause) or not self._left_ms():
                    raise self._error(error, progress()) from None
            pause(self._clock, _BACKOFF_MS)

    def _error(self, error: Exception, progress: str) -> ClusterError:
        cause = _cause(error)
        if _is_unknown_topic(cause):
            reason = "the topic does not exist"
        else:
            reason = for_python(describe(cause.code, cause.message) if isinstance(cause, ApiError) else str(error))
        if _may_pass(cause) and not self._left_ms():
            return self._timeout(f"{progress}; {reason}")
        return ClusterError(f"topic {self._topic}: {progress}; {reason}")

    def _timeout(self, state: str) -> ClusterTimeoutError:
        return ClusterTimeoutError(f"topic {self._topic}: timed out after {self._timeout_s:g} s: {state}")


class _Reading:
    """The committed records of a topic that have been read so far, at most `limit` of each partition."""

    def __init__(self, client: ClusterClient, topic: str, limit: int | None, left_ms: Callable[[], int]) -> None:
        self._client = client
        self._topic = topic
        self._limit = limit
        self._left_ms = left_ms
        self._metadata: TopicMetadata | None = None
        self._positions: dict[TopicPartition, int] = {}
        self._records: dict[TopicPartition, list[Record]] = {}

    @property
    def found(self) -> int:
        return sum(map(len, self._records.values()))

    def records(self, order: ProduceOrder) -> list[Record]:
        """Merge the partitions' records into one list, up to the limit.

        Each partition keeps its order. Between partitions, timestamps decide, and then the order of the calls.
        """
        assert self._metadata is not None
        topic_id = self._metadata.topic_id

        def place(record: Record) -> tuple[int, int]:
            return record.timestamp, order.rank(topic_id, record.partition, record.offset)

        partitions = [self._records[each] for each in sorted(self._records)]
        return list(itertools.islice(heapq.merge(*partitions, key=place), self._limit))

    def catch_up(self) -> None:
        """Read up to the last stable offsets. A recreated topic is read from its start."""
        metadata = self._client.topic(self._topic, refresh=True)
        if self._metadata is not None and self._metadata.topic_id != metadata.topic_id:
            self._positions, self._records = {}, {}
        self._metadata = metadata
        starts = {each: max(first, self._positions.get(each, 0)) for each, first in self._offsets(EARLIEST).items()}
        stops = {each: end for each, end in self._offsets(LATEST).items() if end > starts[each]}
        settings = FetchSettings(_READ_COMMITTED, timeout_ms=self._client.request_timeout_ms)
        fetcher = Fetcher(self._client, self._client.clock, settings, visible_records)
        for results in fetcher.read_all({each: starts[each] for each in stops}, stops):
            for each in results:
                records = self._records.setdefault(each.partition, [])
                records += [
                    Record(one.value, one.key, one.headers, each.partition.partition, one.offset, one.timestamp)
                    for batch in each.batches
                    for one in each.records(batch)
                ]
                self._positions[each.partition] = each.end
                if self._limit is not None and len(records) >= self._limit:
                    fetcher.unassign([each.partition])

    def obstacle(self) -> str:
        """A clause for the timeout's message, if an open transaction hides records."""
        try:
            stable, ends = self._offsets(LATEST), self._offsets(LATEST, isolation_level=0)
        except (OSError, ApiError):
            return ""
        return "; an open transaction hides later records" if stable != ends else ""

    def _offsets(self, timestamp: int, isolation_level: int = _READ_COMMITTED) -> dict[TopicPartition, int]:
        assert self._metadata is not None
        return offsets_of(self._client, self._metadata, timestamp, isolation_level)


def offsets_of(
    client: ClusterClient, topic: TopicMetadata, timestamp: int, isolation_level: int
) -> dict[TopicPartition, int]:
    """Those of all partitions, without retries. Raises OSError and ApiError."""
    found, failures = find_offsets(
        client,
        client.clock,
        {TopicPartition(topic.name, number): timestamp for number in topic.partitions},
        isolation_level,
        should_retry=lambda failure, retries, elapsed_ms: False,
        topics={topic.name: topic},
        timeout_ms=client.request_timeout_ms,
    )
    if failures:
        raise next(iter(failures.values()))
    return found


def _encoded(value: object, subject: str) -> bytes | None:
    if isinstance(value, str):
        return value.encode()
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value)
    if isinstance(value, dict):
        return json.dumps(value, allow_nan=False).encode()
    if value is None:
        return None
    raise TypeError(f"{subject} must be bytes, str, dict or None, not {type(value).__name__}")


def _milliseconds(timestamp: object) -> int:
    found = round(timestamp.timestamp() * 1000) if isinstance(timestamp, datetime) else timestamp
    if type(found) is not int:
        raise TypeError(f"timestamp must be a datetime or an int of milliseconds, not {type(timestamp).__name__}")
    if not 0 <= found < 2**63:
        raise ValueError(f"timestamp must be from 0 to 2**63 - 1 milliseconds since the epoch, not {found}")
    return found


def _batches(records: Sequence[Record]) -> list[Batch]:
    groups: list[list[Record]] = []
    room = 0
    for each in records:
        room -= _RECORD_OVERHEAD + len(each.value or b"")
        if room < 0:
            groups.append([])
            room = _BATCH_BYTES
        groups[-1].append(each)
    return [Batch.of([(each.timestamp, each.key, each.value, each.headers) for each in group]) for group in groups]


def _cause(error: Exception) -> Failure | None:
    if isinstance(error, ProduceError | FetchError):
        return error.cause
    return error if isinstance(error, OSError | ApiError) else None


def _is_unknown_topic(cause: Failure | None) -> bool:
    return isinstance(cause, ApiError) and cause.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def _may_pass(cause: Failure | None) -> bool:
    """Whether a read is worth repeating after this failure.

    An offset is out of range if retention has overtaken the read, which then starts at the new log start.
    """
    is_overtaken = isinstance(cause, ApiError) and cause.code is ErrorCode.OFFSET_OUT_OF_RANGE
    return cause is not None and (is_overtaken or is_retriable(cause))
