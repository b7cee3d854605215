"""Finds the leaders of partitions, and holds connections to them."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from typing import Any, NamedTuple

from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.cluster_metadata import BrokerAddress, TopicMetadata
from odradek.network.client.connection import Connection
from odradek.network.client.connection_pool import Versions
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.socket_wrappers import AuthenticationFailed

Failure = ApiError | OSError
_SILENCE_MS = 1_000


def leader_of(topics: Mapping[str, TopicMetadata], partition: TopicPartition) -> int:
    """Return the id of a partition's leader.

    Raises ApiError if the partition does not exist, may not be described or has no leader.
    """
    topic = topics.get(partition.topic)
    if topic is not None and topic.error:
        raise ApiError(topic.error, topic.name)
    found = None if topic is None else topic.partitions.get(partition.partition)
    if found is None:
        raise ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, str(partition))
    if found.leader < 0:
        raise ApiError(ErrorCode.LEADER_NOT_AVAILABLE, f"{partition} has no leader at the moment")
    return found.leader


def is_retriable(failure: Failure) -> bool:
    """Whether the same request may succeed later. Corrupt records stay corrupt, although Kafka would retry them."""
    if not isinstance(failure, ApiError):
        return not isinstance(failure, AuthenticationFailed)
    code = failure.code
    return code is ErrorCode.BROKER_NOT_AVAILABLE or (code.retriable and code is not ErrorCode.CORRUPT_MESSAGE)


def note_wait(client: ClusterClient, topic: str, failure: Failure, waited_ms: int) -> None:
    """Report a retry after a broker's error. After a network error, the client has noted the address already."""
    if isinstance(failure, ApiError):
        client.waits.note(f"topic {topic}", f"{failure} ({failure.code.name})", waited_ms)


def address_of(connection: Connection) -> BrokerAddress:
    return BrokerAddress(-1, connection.host, connection.port)


def has_left(client: ClusterClient, broker_id: int, connection: Connection, silent_ms: float) -> bool:
    """Whether a silent broker has left, so that a caller who waits on the connection's descriptor does so in vain."""
    broker = BrokerAddress(broker_id, connection.host, connection.port)
    return silent_ms > _SILENCE_MS and client.lookout.has_left(broker)


def receive(client: ClusterClient, connection: Connection, timeout_ms: int) -> Any:
    """Return the next response on a borrowed connection, and report a long wait. Raises as `receive_response`."""
    address = address_of(connection)
    with client.waits.on(address):
        response = connection.receive_response(timeout_ms)
    client.waits.responded(address)
    return response


class Channel(NamedTuple):
    """A connection that is borrowed from the client's pool until `close`."""

    connection: Connection
    versions: Versions
    borrowing: contextlib.ExitStack

    @classmethod
    def open(cls, client: ClusterClient, broker: int | BrokerAddress, timeout_ms: int | None = None) -> Channel:
        """Connect to a broker. Raises ConnectionFailed, and ApiError for an unknown broker."""
        stack = contextlib.ExitStack()
        return cls(*stack.enter_context(client.broker_connection(broker, timeout_ms)), stack)

    def close(self) -> None:
        """Give the connection back. The pool keeps the connection if it is open and has no request in flight."""
        self.borrowing.close()
