"""Questions to the other replicas of a partition, whether they lead or not. Thread-safe; every call blocks."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from odradek.broker.cluster.metadata_cache import MetadataCache, Node
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.replication.partition import Partition
from odradek.network.client.connection import Connection, ConnectionFailed
from odradek.network.protocol._replica_tags import MARK, Holding, carried
from odradek.network.protocol.errors import ApiError, ProtocolError
from odradek.network.protocol.messages.offset_for_leader_epoch import (
    OffsetForLeaderEpochRequest,
    OffsetForLeaderPartition,
    OffsetForLeaderTopic,
)

NO_ANSWER = (OSError, ApiError, ProtocolError)
_FIRST_FLEXIBLE = 4


class Peers:
    """Questions are rare, so each has a connection of its own."""

    def __init__(self, config: KafkaConfig, cache: MetadataCache, connect: Callable[[Node], Connection]) -> None:
        self._config = config
        self._cache = cache
        self._connect = connect
        self._lock = threading.Lock()
        self._open: set[Connection] = set()
        self._is_closed = False

    def others(self, partition: Partition) -> list[int]:
        """The leader, then the ISR, then the rest."""
        isr = self.isr(partition)
        others = (each for each in partition.assignment if each != self._config.broker_id)
        return sorted(others, key=lambda each: (each != partition.leader_id, each not in isr))

    def isr(self, partition: Partition) -> tuple[int, ...]:
        """As the controller last told."""
        known = self._cache.partition_state(*partition.topic_partition)
        return () if known is None else tuple(known.isr)

    def holding(self, partition: Partition, broker: int) -> Holding | None:
        """None from Apache Kafka and earlier releases. Raises `NO_ANSWER`."""
        version, (topic, number) = (
            self._config.version.offset_for_leader_epoch_request_version,
            partition.topic_partition,
        )
        if version < _FIRST_FLEXIBLE:
            return None
        asked = OffsetForLeaderTopic(topic=topic, partitions=[OffsetForLeaderPartition(partition=number)])
        request = OffsetForLeaderEpochRequest(replica_id=self._config.broker_id, topics=[asked], unknown_tags=MARK)
        with self._connection(broker) as connection:
            return carried(connection.call(request, version).topics[0].partitions[0], Holding)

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
        connection = self._connect(node)
        try:
            with self._lock:
                if self._is_closed:
                    raise ConnectionFailed("this broker is stopping")
                self._open.add(connection)
            yield connection
        finally:
            with self._lock:
                self._open.discard(connection)
            connection.close()
