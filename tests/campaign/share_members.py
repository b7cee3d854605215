"""Members of the campaign's share group. Each is a thread that records its deliveries."""

from __future__ import annotations

import contextlib
import random
import threading
from collections.abc import Sequence

from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer

from odradek.network.client.connection import Connection
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic
from odradek.network.protocol.messages.offset_for_leader_epoch import (
    OffsetForLeaderEpochRequest,
    OffsetForLeaderPartition,
    OffsetForLeaderTopic,
)
from tests.campaign.share_checker import Action, Delivery, Fetch, Outcome, RecordId
from tests.support.cluster import CLOCK, Broker, Cluster
from tests.support.replication import QUIET
from tests.support.share_member import ShareSession, ranges

TYPES = {"accept": AcknowledgeType.ACCEPT, "release": AcknowledgeType.RELEASE, "reject": AcknowledgeType.REJECT}
LOCK_MS = 3_000
TIMEOUT_MS = 10_000
MAX_HOLD_S = 0.25
"""A raw member keeps its records for up to so long, so that others fetch while it holds them."""


def action_for(offset: int, count: int) -> Action:
    """All members treat a record alike, so one that is rejected or always released must become a dead letter."""
    if offset % 50 == 3:
        return "reject"
    if offset % 100 == 7 or (offset % 20 == 11 and count == 1):
        return "release"
    return "accept"


def _outcome(error_code: int) -> Outcome:
    if error_code == ErrorCode.NONE:
        return "confirmed"
    return "refused" if error_code == ErrorCode.INVALID_RECORD_STATE else "unknown"


class Member(threading.Thread):
    """Runs until `stopping` is set."""

    def __init__(self, name: str, cluster: Cluster, group: str, topic: str) -> None:
        super().__init__(name=name, daemon=True)
        self.deliveries: list[Delivery] = []
        self.failure: Exception | None = None
        self.stopping = threading.Event()
        self._cluster, self._group, self._topic = cluster, group, topic

    def run(self) -> None:
        try:
            self._consume()
        except Exception as error:
            self.failure = error
            raise

    def _consume(self) -> None:
        raise NotImplementedError


class ConfluentMember(Member):
    """confluent-kafka with explicit acknowledgement."""

    def _consume(self) -> None:
        settings = {"group.id": self._group, "share.acknowledgement.mode": "explicit", "socket.timeout.ms": TIMEOUT_MS}
        with ShareConsumer({"bootstrap.servers": self._cluster.bootstrap, **settings, **QUIET}) as consumer:
            consumer.subscribe([self._topic])
            while not self.stopping.is_set():
                try:
                    messages = [each for each in consumer.poll(0.5) if each.error() is None]
                except KafkaException as error:
                    if error.args[0].fatal():
                        raise
                    self.stopping.wait(0.1)
                else:
                    if messages:
                        self._acknowledge(consumer, messages)

    def _acknowledge(self, consumer, messages) -> None:
        received = CLOCK.monotonic_ns()
        actions = [action_for(each.offset(), each.delivery_count()) for each in messages]
        for message, action in zip(messages, actions, strict=True):
            consumer.acknowledge(message, TYPES[action])
        outcomes: dict[int, Outcome] = {}
        with contextlib.suppress(KafkaException):
            for place, error in consumer.commit_sync(TIMEOUT_MS / 1000).items():
                outcomes[place.partition] = _outcome(error.args[0].code() if error else ErrorCode.NONE)
        answered = CLOCK.monotonic_ns()
        for message, action in zip(messages, actions, strict=True):
            record = RecordId(message.partition(), message.offset())
            outcome = outcomes.get(record.partition, "unknown")
            self.deliveries.append(
                Delivery(self.name, record, message.delivery_count(), received, action, outcome, answered)
            )


class RawMember(Member):
    """Fetches one partition without an assignment, and stays with a broker for as long as that claims to lead it.

    It asks for the claim on the connection of its session: before a fetch, and before and after the acknowledgement.
    """

    def __init__(self, name: str, cluster: Cluster, group: str, topic: str, partition: int, seed: int) -> None:
        super().__init__(name, cluster, group, topic)
        self._partition = partition
        self._rng = random.Random(f"{seed} {name}")

    def _consume(self) -> None:
        while not self.stopping.is_set():
            with contextlib.suppress(OSError):
                self._follow_leader()
            self.stopping.wait(0.2)

    def _connect(self, broker: Broker) -> Connection:
        return Connection(broker.host, broker.port, self.name, CLOCK, 1_000, TIMEOUT_MS)

    def _follow_leader(self) -> None:
        request = MetadataRequest(topics=[MetadataRequestTopic(name=self._topic)], allow_auto_topic_creation=False)
        with self._connect(self._rng.choice(self._cluster.brokers)) as connection:
            (topic,) = connection.call(request, 12, 1_000).topics
        state = next((each for each in topic.partitions if each.partition_index == self._partition), None)
        if state is None or state.leader_id < 0:
            return
        with self._connect(self._cluster.brokers[state.leader_id]) as connection:
            session = ShareSession(connection, self._group, topic.topic_id)
            while not self.stopping.is_set() and self._take_turn(session, state.leader_id, state.leader_epoch):
                pass

    def _leads(self, session: ShareSession, epoch: int) -> bool:
        """Whether the broker leads in exactly this epoch. Unlike Metadata, this is answered by the replica itself."""
        asked = OffsetForLeaderPartition(partition=self._partition, current_leader_epoch=epoch, leader_epoch=epoch)
        topics = [OffsetForLeaderTopic(topic=self._topic, partitions=[asked])]
        try:
            response = session.connection.call(OffsetForLeaderEpochRequest(replica_id=-1, topics=topics), 4)
        except OSError:
            return False
        return not response.topics[0].partitions[0].error_code

    def _take_turn(self, session: ShareSession, broker: int, epoch: int) -> bool:
        """Fetch, hold and acknowledge. Returns whether the session can go on."""
        began = CLOCK.monotonic_ns()
        if not self._leads(session, epoch):
            return False
        response = session.send_fetch(partition=self._partition, max_wait_ms=500, max_records=50, batch_size=50)
        received = CLOCK.monotonic_ns()
        answers = [each for topic in response.responses for each in topic.partitions]
        acquired = [
            (offset, count, action_for(offset, count))
            for answer in answers
            for first, last, count in ranges(answer)
            for offset in range(first, last + 1)
        ]
        if not acquired:
            return not response.error_code and not any(answer.error_code for answer in answers)
        self.stopping.wait(self._rng.uniform(0, MAX_HOLD_S))
        # The broker's timers count whole milliseconds, so a lock may expire slightly early.
        held_until = min(CLOCK.monotonic_ns(), began + (LOCK_MS - 10) * 1_000_000)
        was_held = self._leads(session, epoch)
        outcome = self._acknowledge(session, acquired)
        answered = CLOCK.monotonic_ns()
        fetch = Fetch(began, broker, epoch, held_until if was_held else 0, self._leads(session, epoch))
        self.deliveries += [
            Delivery(self.name, RecordId(self._partition, offset), count, received, action, outcome, answered, fetch)
            for offset, count, action in acquired
        ]
        return fetch.kept_epoch

    def _acknowledge(self, session: ShareSession, acquired: Sequence[tuple[int, int, Action]]) -> Outcome:
        batches = [(offset, offset, int(TYPES[action])) for offset, _, action in acquired]
        try:
            return _outcome(session.acknowledge(*batches, partition=self._partition))
        except OSError:
            return "unknown"
