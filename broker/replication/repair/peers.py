"""Questions to the other replicas of a partition, whether they lead or not. Thread-safe; every call blocks."""

from __future__ import annotations

import threading
from collections.abc import Callable, Generator, Iterator
from contextlib import contextmanager, suppress
from typing import NamedTuple

from odradek.broker.cluster.metadata_cache import MetadataCache, Node
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.results import DEBUGGING_REPLICA_ID, FUTURE_REPLICA_ID
from odradek.log.errors import CorruptRecordError
from odradek.log.records.batch import Buffer, RecordBatch
from odradek.log.records.old_formats import LegacyBatch, iter_entries
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.connection import Connection
from odradek.network.protocol.errors import ApiError, ErrorCode, ProtocolError
from odradek.network.protocol.messages.fetch import FetchPartition, FetchRequest, FetchTopic
from odradek.network.protocol.messages.offset_for_leader_epoch import (
    EpochEndOffset,
    OffsetForLeaderEpochRequest,
    OffsetForLeaderPartition,
    OffsetForLeaderTopic,
)
from odradek.network.protocol.replica_tags import MARK, LogSummary, carried
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.network.socket_wrappers import ConnectionFailed
from odradek.timer.clock import Clock

NO_ANSWER = (OSError, ApiError, ProtocolError)
Batches = Generator[RecordBatch | LegacyBatch, None, None]
_EPOCHS_VERSION = 4
_LAST_FETCH_BY_NAME, _LAST_WITH_REPLICA_ID = 12, 14
_WAIT_MS = 500
_REUSE_MS = 200


class FormerReplica(NamedTuple):
    """What a fetch needs to know of a partition that is no longer assigned to this broker."""

    topic_partition: TopicPartition
    topic_id: bytes
    leader_id: int


class Peers:
    """Asks the other replicas of partitions about their logs.

    Questions are rare, but may come for thousands of partitions in a row. Those share a connection.
    """

    def __init__(
        self, config: KafkaConfig, cache: MetadataCache, connect: Callable[[Node], Connection], clock: Clock
    ) -> None:
        self._clock = clock
        self._idle: dict[int, tuple[Connection, int]] = {}
        self._config = config
        self._cache = cache
        self._connect = connect
        self._lock = threading.Lock()
        self._open: dict[Connection, None] = {}
        self._is_closed = False

    def others(self, partition: Partition) -> list[int]:
        """The partition's other replicas: the leader, then the ISR, then the rest."""
        isr = self.isr(partition)
        others = (each for each in partition.assignment if each != self._config.broker_id)
        return sorted(others, key=lambda each: (each != partition.leader_id, each not in isr))

    def isr(self, partition: Partition) -> tuple[int, ...]:
        """The partition's ISR, as the controller last told."""
        known = self._cache.partition_state(*partition.topic_partition)
        return () if known is None else tuple(known.isr)

    def summary(self, partition: Partition, broker: int) -> LogSummary | None:
        """Ask a broker for the summary of its log.

        None from Apache Kafka and earlier releases. Raises `NO_ANSWER` if the broker is away or cannot read its log.
        """
        topic, number = partition.topic_partition
        asked = OffsetForLeaderTopic(topic=topic, partitions=[OffsetForLeaderPartition(partition=number)])
        request = OffsetForLeaderEpochRequest(replica_id=self._config.broker_id, topics=[asked], unknown_tags=MARK)
        with self._connection(broker) as connection:
            summary = carried(connection.call(request, _EPOCHS_VERSION).topics[0].partitions[0], LogSummary)
        if summary is not None and not summary.is_readable:
            raise ApiError(ErrorCode.REPLICA_NOT_AVAILABLE)
        return summary

    def epoch_end(self, tp: TopicPartition, leader: int, leader_epoch: int, epoch: int) -> EpochEndOffset:
        """Where `epoch` ends in the leader's log, with its `LogSummary` if it tells one. Raises `NO_ANSWER`."""
        wanted = OffsetForLeaderPartition(partition=tp.partition, current_leader_epoch=leader_epoch, leader_epoch=epoch)
        topics = [OffsetForLeaderTopic(topic=tp.topic, partitions=[wanted])]
        request = OffsetForLeaderEpochRequest(replica_id=self._config.broker_id, topics=topics, unknown_tags=MARK)
        with self._connection(leader) as connection:
            answer: EpochEndOffset = connection.call(request, _EPOCHS_VERSION).topics[0].partitions[0]
        if answer.error_code:
            raise ApiError(ErrorCode.of(answer.error_code))
        return answer

    def batches(
        self, partition: Partition | FormerReplica, broker: int, offsets: range, *, to_log_end: bool = False
    ) -> Batches:
        """Fetch a broker's batches at these offsets.

        See `Copy.read`. Raises `NO_ANSWER`, also at its high watermark, and `CorruptRecordError`.

        Fetches start with one batch and double, so at most about twice the bytes of the offsets are transferred. With
        `to_log_end`, the broker also returns uncommitted batches.
        """
        position, max_bytes = offsets.start, 1
        # A caller that has read enough leaves no request unanswered, so the connection can be used again.
        with self._connection(broker) as connection, suppress(GeneratorExit):
            while position < offsets.stop:
                data, start = self._fetch(connection, partition, broker, position, max_bytes, to_log_end), position
                for batch in iter_entries(data, strict_magic=True):
                    batch.ensure_valid()
                    if batch.last_offset < position:
                        raise CorruptRecordError(f"offset {batch.last_offset} is out of order")
                    yield batch
                    position = batch.last_offset + 1
                    if position >= offsets.stop:
                        return
                if position == start:
                    # This fetch is out of range if its log ends here.
                    self._fetch(connection, partition, broker, start + 1, 1, to_log_end)
                    raise ApiError(ErrorCode.OFFSET_NOT_AVAILABLE, f"it has offset {start}, but not as committed")
                max_bytes = min(2 * len(data), self._config.get_int("replica.fetch.max.bytes"))

    def batch_at(self, partition: Partition, broker: int, offset: int) -> RecordBatch | LegacyBatch | None:
        """The batch that holds `offset` or follows it, if the broker has it intact, committed or not.

        Raises `OSError` and `ProtocolError`.
        """
        with self._connection(broker) as connection, suppress(ApiError, CorruptRecordError):
            data = self._fetch(connection, partition, broker, offset, 1, to_log_end=True)
            for batch in iter_entries(data, strict_magic=True):
                batch.ensure_valid()
                return batch
        return None

    def _fetch(
        self,
        connection: Connection,
        partition: Partition | FormerReplica,
        broker: int,
        offset: int,
        max_bytes: int,
        to_log_end: bool,
    ) -> Buffer:
        """Reads as the debugging replica, which followers serve too, or as a future one, which reads to the log end.

        Apache Kafka and earlier releases ask these for the permission to read, so a refusal leads to the next id.
        """
        readers, wait_ms = ([FUTURE_REPLICA_ID], 0) if to_log_end else ([], _WAIT_MS)
        topic, number = partition.topic_partition
        version = _LAST_FETCH_BY_NAME if partition.topic_id == ZERO_UUID else _LAST_WITH_REPLICA_ID
        wanted = FetchPartition(partition=number, fetch_offset=offset, partition_max_bytes=max_bytes)
        topics = [FetchTopic(topic=topic, topic_id=partition.topic_id, partitions=[wanted])]
        for replica_id in (*readers, DEBUGGING_REPLICA_ID, self._config.broker_id):
            request = FetchRequest(replica_id=replica_id, max_wait_ms=wait_ms, min_bytes=1, topics=topics)
            response = connection.call(request, version)
            if not response.responses:
                raise ApiError(ErrorCode.of(response.error_code or ErrorCode.THROTTLING_QUOTA_EXCEEDED))
            answer = response.responses[0].partitions[0]
            if answer.error_code != ErrorCode.TOPIC_AUTHORIZATION_FAILED or broker != partition.leader_id:
                break
        if answer.error_code:
            raise ApiError(ErrorCode.of(answer.error_code))
        return answer.records or b""

    def close(self) -> None:
        """Wakes the calls that are blocked, and fails later ones."""
        with self._lock:
            connections, self._is_closed = list(self._open), True
        for connection in connections:
            connection.close()

    @contextmanager
    def _connection(self, broker: int) -> Iterator[Connection]:
        node = self._cache.broker_node(broker, self._config.inter_broker_listener_name)
        if node is None:
            raise ConnectionFailed(f"broker {broker} is not running")
        with self._lock:
            connection, used_ms = self._idle.pop(broker, (None, 0))
        if connection is None or self._clock.monotonic_ms() - used_ms > _REUSE_MS:
            self._drop(connection)
            connection = self._connect(node)
        try:
            with self._lock:
                if self._is_closed:
                    raise ConnectionFailed("this broker is stopping")
                self._open[connection] = None
            yield connection
            with self._lock:
                idle = connection, self._clock.monotonic_ms()
                if self._idle.setdefault(broker, idle) is idle:
                    connection = None
        finally:
            self._drop(connection)

    def _drop(self, connection: Connection | None) -> None:
        if connection is not None:
            with self._lock:
                self._open.pop(connection, None)
            connection.close()
