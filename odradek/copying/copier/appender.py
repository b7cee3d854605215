"""Sends copied batches to the leaders of their partitions, and goes on with other work while those replicate them."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple, cast

from odradek.client.admin.topics import described_topics
from odradek.client.cures import describe
from odradek.client.routing import Channel, Failure, is_retriable, leader_of, note_wait, receive
from odradek.copying.copier.sides import Piece, TopicFailure
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.connection_pool import choose_version
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.produce import (
    PartitionProduceData,
    ProduceRequest,
    ProduceResponse,
    TopicProduceData,
)
from odradek.network.protocol.origin_tags import FILL_ACKS, FILL_PREFIX
from odradek.network.socket_wrappers import AuthenticationFailed
from odradek.timer.clock import pause

_BY_NAME_VERSION = 11
_REQUESTS_PER_BROKER = 2
"""A broker appends one while the other waits for the replicas."""


class _Sent(NamedTuple):
    """A request in flight, on a connection of its own."""

    leader: int
    channel: Channel
    pieces: dict[TopicPartition, Piece]


class PieceAppender:
    """Appends pieces with `acks=all`, of which each partition has at most one under way.

    A piece that fails is repeated for as long as a failover takes; brokers skip what they have. The methods raise
    AuthenticationFailed, and what `described_topics` raises.
    """

    def __init__(self, client: ClusterClient) -> None:
        self._client = client
        self._sent: list[_Sent] = []
        """The oldest comes first."""
        self._refused: list[tuple[Piece, Failure]] = []
        self._failures: dict[str, str] = {}

    def append(self, pieces: Sequence[Piece]) -> list[TopicFailure]:
        """Send pieces of different partitions. Returns the topics that have failed since the last call."""
        partitions = {each.partition for each in pieces}
        for sent in [each for each in self._sent if not partitions.isdisjoint(each.pieces)]:
            self._receive(sent)
        if self._refused:
            self._settle()
        self._send([each for each in pieces if each.partition.topic not in self._failures])
        return self._take_failures()

    def flush(self) -> list[TopicFailure]:
        """Wait until the replicas have all pieces. Returns the topics that have failed since the last call."""
        self._settle()
        return self._take_failures()

    def _take_failures(self) -> list[TopicFailure]:
        failures, self._failures = self._failures, {}
        return [TopicFailure(*each) for each in failures.items()]

    def _settle(self) -> None:
        """Receive all responses, and repeat the refused pieces until each is stored or has failed."""
        client, began_ms = self._client, self._client.clock.monotonic_ms()
        while True:
            while self._sent:
                self._receive(self._sent[0])
            refused, self._refused, again = self._refused, [], []
            waited_ms = client.clock.monotonic_ms() - began_ms
            for piece, failure in refused:
                if isinstance(failure, AuthenticationFailed):
                    raise failure
                if is_retriable(failure) and waited_ms < client.failover_timeout_ms:
                    note_wait(client, piece.partition.topic, failure, waited_ms)
                    again.append(piece)
                else:
                    self._failures.setdefault(piece.partition.topic, refusal_text(piece.partition, failure))
            if not again:
                return
            pause(client.clock, client.retry_backoff_ms)
            client.forget_topics({each.partition.topic for each in again})
            self._send(again)

    def _send(self, pieces: Sequence[Piece]) -> None:
        by_partition = {each.partition: each for each in pieces}
        led, leaderless = by_leader(self._client, by_partition)
        self._refused += [(by_partition[partition], failure) for partition, failure in leaderless.items()]
        for leader, partitions in led.items():
            if len(earlier := [each for each in self._sent if each.leader == leader]) >= _REQUESTS_PER_BROKER:
                self._receive(earlier[0])
            own, channel = {each: by_partition[each] for each in partitions}, None
            try:
                channel = Channel.open(self._client, leader)
                request = _request_for(own.values(), self._client.request_timeout_ms // 2)
                version = choose_version(request.API_KEY, channel.versions, _BY_NAME_VERSION)
                channel.connection.send_request(request, version)
            except (OSError, ApiError) as error:
                self._refused += [(each, error) for each in own.values()]
                if channel is not None:
                    channel.close()
            else:
                self._sent.append(_Sent(leader, channel, own))

    def _receive(self, sent: _Sent) -> None:
        self._sent = [each for each in self._sent if each is not sent]
        try:
            response = receive(self._client, sent.channel.connection, self._client.request_timeout_ms)
        except OSError as error:
            self._refused += [(each, error) for each in sent.pieces.values()]
            return
        finally:
            sent.channel.close()
        for topic in cast(ProduceResponse, response).responses:
            for each in topic.partition_responses:
                if each.error_code:
                    refusal = ApiError(ErrorCode.of(each.error_code), each.error_message)
                    self._refused.append((sent.pieces[TopicPartition(topic.name, each.index)], refusal))


def by_leader(
    client: ClusterClient, partitions: Iterable[TopicPartition]
) -> tuple[dict[int, list[TopicPartition]], dict[TopicPartition, Failure]]:
    """Return the partitions by their leaders as last heard of, and why the others have none."""
    partitions, topics = list(partitions), client.known_topics()
    if unknown := sorted({each.topic for each in partitions} - topics.keys()):
        topics |= described_topics(client, client.clock, unknown, client.failover_timeout_ms)
    led: dict[int, list[TopicPartition]] = {}
    leaderless: dict[TopicPartition, Failure] = {}
    for partition in partitions:
        try:
            led.setdefault(leader_of(topics, partition), []).append(partition)
        except ApiError as error:
            leaderless[partition] = error
    return led, leaderless


def refusal_text(partition: TopicPartition, failure: Failure) -> str:
    """Say why the target has not taken a change of a partition."""
    reason = describe(failure.code, failure.message) if isinstance(failure, ApiError) else failure
    return f"{partition} on the target: {reason}"


def _request_for(pieces: Iterable[Piece], timeout_ms: int) -> ProduceRequest:
    topics: dict[str, list[PartitionProduceData]] = {}
    for (topic, number), first, _, data, _ in pieces:
        topics.setdefault(topic, []).append(PartitionProduceData(index=number, records=FILL_PREFIX.pack(first) + data))
    listed = [TopicProduceData(name=name, partition_data=data) for name, data in topics.items()]
    return ProduceRequest(acks=FILL_ACKS, timeout_ms=timeout_ms, topic_data=listed)
