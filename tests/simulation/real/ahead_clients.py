"""Producers and committers that send a burst of requests on one connection before they read its responses."""

from __future__ import annotations

from collections import Counter
from random import Random
from typing import Any, NamedTuple

from odradek.broker.requests.contract import LOOP
from odradek.log.producers.entry import NUM_BATCHES_TO_RETAIN
from odradek.log.records.compression.codecs import Codec
from odradek.log.records.record import Record
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.connection import RequestTimedOut
from odradek.network.protocol.errors import ErrorCode, ProtocolError
from odradek.network.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
)
from odradek.network.protocol.messages.offset_fetch import (
    OffsetFetchRequest,
    OffsetFetchRequestGroup,
    OffsetFetchRequestTopics,
)
from odradek.network.protocol.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from odradek.network.socket_wrappers import ConnectionFailed
from tests.simulation.invariants import Invariant
from tests.simulation.real.brokers import Cluster, partition_of_group
from tests.simulation.real.client import GROUP, PARTITIONS, Client
from tests.simulation.real.history import History
from tests.simulation.real.network import SimSocket
from tests.simulation.real.producers import Producer, Transactions
from tests.simulation.real.runtime import runtime
from tests.support.batches import build_batch

VERSION = 8
"""Of Produce, OffsetCommit and OffsetFetch."""
BURSTS = (2, 3, 4, 6, 6, 9, 12, 40)
PAUSE_MS = (1, 700)
TIMEOUTS_MS = (5, 300, *[2_000] * 10)
"""With a short one, a request fails while earlier ones still wait."""
COSTLY_KEY = bytes(LOOP.batch_bytes + 1)
"""The event loop leaves a batch to the handler pool if it decompresses to this much."""


class _Corked:
    """A socket that keeps what is sent until the client reads, and then sends it in pieces that end at any byte."""

    def __init__(self, socket: SimSocket, rng: Random) -> None:
        self._socket = socket
        self._rng = rng
        self._kept = b""

    def __getattr__(self, name: str) -> Any:
        return getattr(self._socket, name)

    def send(self, data: Any) -> int:
        self._kept += data
        return len(data)

    def sendmsg(self, parts: list[Any]) -> int:
        return self.send(b"".join(parts))

    def recv_into(self, buffer: memoryview) -> int:
        while self._kept:
            size = self._socket.send(self._kept[: self._rng.randint(1, 3 * len(self._kept))])
            self._kept = self._kept[size:]
            if self._kept:
                runtime().sleep(self._rng.choice((0, 2, 40)))
        return self._socket.recv_into(buffer)


class AheadClient(Client):
    target: TopicPartition | None = None
    """The partition to whose leader the last burst went."""
    is_calm = False
    """Whether the cluster is at rest, so that no request may time out."""

    def wrap(self, socket: SimSocket, host: str) -> Any:
        return _Corked(socket, self.rng)

    def burst(self, broker: int, target: TopicPartition, requests: list[Any]) -> list[Any]:
        """The response to each request, or None. Raises ConnectionFailed only if nothing was sent."""
        connection, self.target = self.connection(broker), target
        responses: list[Any] = [None] * len(requests)
        owed = [at for at, request in enumerate(requests) if getattr(request, "acks", -1) != 0]
        try:
            for at, request in enumerate(requests):
                connection.send_request(request, VERSION, answered=at in owed)
            for at in owed:
                responses[at] = connection.receive_response()
        except ProtocolError as error:
            self.history.broken(Invariant.CONNECTION_ORDER, f"{self.name}: {error}")
        except ConnectionFailed as error:
            if self.is_calm and isinstance(error, RequestTimedOut):
                self.history.broken(Invariant.CLIENTS_PROGRESS, f"{self.name}, at rest: {error}")
        return responses

    def led_by(self, broker: int, topic: str) -> list[int]:
        """The partitions that it leads, as far as this client knows."""
        return [each for (name, each), (leader, _) in self._leaders.items() if (name, leader) == (topic, broker)]

    def produce_request(self, where: TopicPartition, values: list[bytes], acks: int = -1, **producer: Any) -> Any:
        key, codec = (COSTLY_KEY, Codec.ZSTD) if self.rng.random() < 0.03 else (None, Codec.NONE)
        records = [Record(at, self.clock.wall_ms(), None if at else key, value) for at, value in enumerate(values)]
        data = PartitionProduceData(index=where.partition, records=build_batch(records, codec=codec, **producer))
        return ProduceRequest(
            transactional_id=self.name if producer.get("transactional") else None,
            acks=acks,
            timeout_ms=self.rng.choice(TIMEOUTS_MS),
            topic_data=[TopicProduceData(name=where.topic, partition_data=[data])],
        )


def _outcome(response: Any) -> tuple[ErrorCode, int]:
    """The error code and the offset of a Produce request's only batch."""
    if response is None:
        return ErrorCode.NETWORK_EXCEPTION, -1
    (result,) = response.responses[0].partition_responses
    return ErrorCode.of(result.error_code), result.base_offset


class PlainProducer(AheadClient):
    """Mixes all `acks`, and sends no record twice.

    Order holds only within a connection, so `History` is told of each connection as a producer of its own.
    """

    def __init__(self, cluster: Cluster, name: str, history: History) -> None:
        super().__init__(cluster, name, history)
        self._numbers: dict[object, int] = {}
        self._count = 0

    def work(self) -> None:
        while self.more():
            self.until(self.step)
            self.pause(self.rng.randint(*PAUSE_MS))

    def step(self) -> bool | None:
        target = TopicPartition("queue", self.rng.randrange(PARTITIONS))
        leader = self.leader(*target)
        number = self._numbers.setdefault(self.connection(leader), len(self._numbers))
        writes = []
        for acks in (*self.rng.choices((-1, 1, 0), (8, 1, 1), k=self.rng.choice(BURSTS) - 1), -1):
            self._count += 1
            where = TopicPartition("queue", self.rng.choice(self.led_by(leader, "queue"))) if writes else target
            values = [b"%s-%d:%d" % (self.name.encode(), number, self._count)]
            self.history.sent(*where, values)
            writes.append((where, values, acks))
        responses = self.burst(leader, target, [self.produce_request(*each) for each in writes])
        for (where, values, acks), (code, offset) in zip(writes, map(_outcome, responses), strict=True):
            if acks and code is ErrorCode.NONE:
                self.history.acknowledged(*where, offset, values)
        return True if code is ErrorCode.NONE else None


class Batch(NamedTuple):
    partition: int
    sequence: int
    values: list[bytes]


class IdempotentProducer(AheadClient, Producer):
    """Has up to five batches of each partition under way, and repeats those that fail, in order."""

    is_transactional = False

    def send(self, partition: int, count: int) -> None:
        partitions = [*range(PARTITIONS)] * NUM_BATCHES_TO_RETAIN
        chosen = self.rng.sample(partitions, self.rng.randint(2, len(partitions)))
        batches = [Batch(each, *self._number(each, count)) for each in chosen]
        for batch, offset in zip(batches, self.store(batches), strict=True):
            self._deliver(*batch, offset)
        self.pause(self.rng.randint(*PAUSE_MS))

    def store(self, batches: list[Batch]) -> list[int]:
        """Send the batches until each is acknowledged. Returns their offsets."""
        offsets: dict[int, int] = {}
        while len(offsets) < len(batches):
            self.until(lambda: self._attempt(batches, offsets))
        return [offsets[at] for at in range(len(batches))]

    def _attempt(self, batches: list[Batch], offsets: dict[int, int]) -> bool | None:
        """Send one leader its batches that are not in `offsets`, and add those that it acknowledges."""
        due = {at: batch for at, batch in enumerate(batches) if at not in offsets}
        target = TopicPartition(self.topic, due[min(due)].partition)
        leader = self.leader(*target)
        due = {at: batch for at, batch in due.items() if batch.partition in self.led_by(leader, self.topic)}
        # A sequence error is no fault after a failed batch, from a deposed leader, or if more than five are repeated.
        excused = {
            partition
            for partition, count in Counter(batch.partition for batch in batches).items()
            if count > NUM_BATCHES_TO_RETAIN or not self.cluster.leads(TopicPartition(self.topic, partition), leader)
        }
        failed = set()
        responses = self.burst(leader, target, [self._request(batch) for batch in due.values()])
        for (at, batch), (code, offset) in zip(due.items(), map(_outcome, responses), strict=True):
            if code is ErrorCode.NONE:
                offsets[at] = offset
            elif batch.partition not in failed:
                failed.add(batch.partition)
                if self._is_fatal(code, batch.partition in excused):
                    self.history.broken(Invariant.IDEMPOTENCE, f"{self.name} is told {code.name} for {batch}")
                self.refused(code)
        return None if failed else True

    def _is_fatal(self, code: ErrorCode, is_excused: bool) -> bool:
        if code is ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER:
            return not is_excused
        return not self.is_transactional and code in (ErrorCode.UNKNOWN_PRODUCER_ID, ErrorCode.INVALID_PRODUCER_EPOCH)

    def _request(self, batch: Batch) -> Any:
        return self.produce_request(
            TopicPartition(self.topic, batch.partition),
            batch.values,
            producer_id=self.id,
            producer_epoch=self.epoch,
            base_sequence=batch.sequence,
            transactional=self.is_transactional,
        )


class TransactionalProducer(IdempotentProducer, Transactions):
    """A burst goes to one partition, and its first batch awaits a verification. Some have more than five batches."""

    is_transactional = True
    offsets_chance = 0.2

    def one(self) -> None:
        self._stored: list[tuple[bytes, Batch, int]] = []
        try:
            super().one()
        finally:
            for transaction, batch, offset in self._stored:
                if self.history.transactions[transaction] == "committed":  # readers skip the others
                    self.history.acknowledged(self.topic, batch.partition, offset, batch.values)

    def write(self, partition: int, value: bytes) -> None:
        first, count = self.sequences.get(partition, 0), self.rng.choice((2, 3, 4, 5, 5, 8))
        self.sequences[partition] = first + count
        values = [b"%s/%d" % (value, at) for at in range(count)]
        self.history.sent(self.topic, partition, values)
        batches = [Batch(partition, first + at, [each]) for at, each in enumerate(values)]
        self._stored += [(value, *each) for each in zip(batches, self.store(batches), strict=True)]


class Committer(AheadClient):
    """Commits offsets that rise and fall at random, with fetches among them. Nobody else commits for its group."""

    def __init__(self, cluster: Cluster, name: str, history: History) -> None:
        super().__init__(cluster, name, history)
        self._latest = {partition: [-1] for partition in range(PARTITIONS)}
        """The last acknowledged commit, and the failed ones after it, which may be in the log."""
        self._unanswered: set[int] = set()
        """Commits on connections that were lost, which a broker may still read at any time."""

    def work(self) -> None:
        while self.more():
            self.until(self.step)
            self.pause(self.rng.randint(*PAUSE_MS))

    def step(self) -> bool | None:
        rng, coordinator = self.rng, self.coordinator(self.name, GROUP)
        among = [self._fetch() if rng.random() < 0.1 else self._commit() for _ in range(rng.choice(BURSTS))]
        requests = [self._fetch(), *among, self._fetch()]
        was_current = self.cluster.coordinates(self.name, coordinator)
        responses = self.burst(coordinator, partition_of_group(self.name), requests)
        for request, response in zip(requests, responses, strict=True):
            if isinstance(request, OffsetCommitRequest):
                self._note_commit(request.topics[0].partitions[0].committed_offset, response)
            elif response is not None and was_current and self.cluster.coordinates(self.name, coordinator):
                self._check_fetch(response.groups[0])
        return None if not was_current or response is None or response.groups[0].error_code else True

    def _commit(self) -> OffsetCommitRequest:
        """Most name all partitions, because a broker has a shorter path for commits that differ only in offsets."""
        indexes = range(PARTITIONS) if self.rng.random() < 0.9 else [self.rng.randrange(PARTITIONS)]
        offset = self.rng.randrange(1 << 30)
        partitions = [OffsetCommitRequestPartition(partition_index=each, committed_offset=offset) for each in indexes]
        topic = OffsetCommitRequestTopic(name="queue", partitions=partitions)
        return OffsetCommitRequest(group_id=self.name, topics=[topic])

    def _fetch(self) -> OffsetFetchRequest:
        topic = OffsetFetchRequestTopics(name="queue", partition_indexes=[*range(PARTITIONS)])
        return OffsetFetchRequest(groups=[OffsetFetchRequestGroup(group_id=self.name, topics=[topic])])

    def _note_commit(self, offset: int, response: Any) -> None:
        if response is None:
            self._unanswered.add(offset)
            return
        for each in response.topics[0].partitions:
            if not each.error_code:
                self._latest[each.partition_index].clear()
            self._latest[each.partition_index].append(offset)

    def _check_fetch(self, group: Any) -> None:
        for each in () if group.error_code else group.topics[0].partitions:
            offset, latest = each.committed_offset, self._latest[each.partition_index]
            if not (each.error_code or offset in latest or offset in self._unanswered):
                self.history.broken(
                    Invariant.COMMITTED_OFFSETS,
                    f"{self.name} is told {offset} for partition {each.partition_index} instead of one of {latest}",
                )
