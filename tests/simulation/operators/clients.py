"""The producer and the consumer. The producer writes its own markers, so no internal topic is needed."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from odradek.log.records.record import Record
from odradek.network.protocol.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from odradek.network.protocol.messages.write_txn_markers import (
    WritableTxnMarker,
    WritableTxnMarkerTopic,
    WriteTxnMarkersRequest,
)
from odradek.network.socket_wrappers import ConnectionFailed
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.operators.model import ACKS_HEADER, Batch, Topic, records_of
from tests.simulation.operators.replicas import Replicas
from tests.simulation.real.client import Client
from tests.simulation.real.history import History
from tests.simulation.real.readers import fetch_request
from tests.support.batches import build_batch, iter_batches

DAY_MS = 86_400_000
_TIMEOUT_MS = 150


class SteppingClient(Client):
    """Takes leaders from ZooKeeper."""

    def __init__(self, replicas: Replicas, name: str) -> None:
        super().__init__(replicas.cluster, name, History(replicas.cluster.note))
        self.replicas = replicas

    def leader_of(self, topic: Topic) -> int:
        """Raises `ConnectionFailed`."""
        state = self.cluster.state_of(topic.tp)
        if state is None or state.leader < 0:
            raise ConnectionFailed("no leader")
        return state.leader

    def work(self) -> None:
        while self.more():
            with suppress(ConnectionFailed):
                self.step()
            self.pause(self.pause_ms())

    def step(self) -> None:
        raise NotImplementedError

    def pause_ms(self) -> int:
        raise NotImplementedError


@dataclass
class _Transactional:
    producer_id: int
    epoch: int = 0
    sequence: int = 0
    batches: list[Batch] = field(default_factory=list)
    is_open: bool = False
    has_failed: bool = False
    commits: bool | None = None
    """The decision, until its marker is acknowledged."""


class Writer(SteppingClient):
    """Values and tombstones, plain and in two transactions. The seed chooses its `acks` and its timestamps."""

    def __init__(self, replicas: Replicas, topic: Topic) -> None:
        super().__init__(replicas, f"writer-{topic.tp.topic}")
        self.topic = topic
        self.acknowledged = 0
        rng = self.rng
        self._acks = rng.choice(((-1,), (1,), (1, 1, 0), (-1, 1), (-1, 1, 1, 0)))
        self._shifts = rng.choice(((0,), (-30 * DAY_MS,), (-30 * DAY_MS,), (DAY_MS,), (0, 0, -30 * DAY_MS, DAY_MS)))
        self._transactional_share = rng.choice((0, 0.3, 0.7))
        self._keys = rng.choice((3, 8, 30))
        self._producers = [_Transactional(1), _Transactional(2)]

    def pause_ms(self) -> int:
        return self.rng.randint(5, 90)

    def work(self) -> None:
        super().work()
        self.stopping = False
        for producer in self._producers:
            self.until(lambda producer=producer: not producer.is_open or self._end(producer) or None)
        self.until(lambda: self._produce(-1) or None)

    def step(self) -> None:
        producer = self.rng.choice(self._producers)
        if self.rng.random() >= self._transactional_share:
            self._produce(self.rng.choice(self._acks))
        elif producer.is_open and (producer.has_failed or producer.commits is not None or self.rng.random() < 0.6):
            self._end(producer)
        else:
            producer.is_open = producer.has_failed = True
            producer.has_failed = not self._produce(-1, producer)

    def _end(self, producer: _Transactional) -> bool:
        """As a coordinator does: a decision is final, and after a failure it aborts with a new epoch."""
        if producer.commits is None:
            producer.commits = not producer.has_failed and self.rng.random() < 0.5
            if producer.has_failed:
                producer.epoch, producer.sequence = producer.epoch + 1, 0
            for batch in producer.batches if producer.commits else ():
                batch.is_visible = True
        topics = [WritableTxnMarkerTopic(name=self.topic.tp.topic, partition_indexes=[0])]
        marker = WritableTxnMarker(
            producer_id=producer.producer_id,
            producer_epoch=producer.epoch,
            transaction_result=producer.commits,
            topics=topics,
        )
        answer = self.ask(self.leader_of(self.topic), WriteTxnMarkersRequest(markers=[marker]), 1)
        if not answer.markers[0].topics[0].partitions[0].error_code:
            producer.is_open, producer.has_failed, producer.commits, producer.batches = False, False, None, []
        return not producer.is_open

    def _produce(self, acks: int, producer: _Transactional | None = None) -> bool:
        leader, records = self.leader_of(self.topic), self._records(acks)
        identity = producer and {
            "producer_id": producer.producer_id,
            "producer_epoch": producer.epoch,
            "base_sequence": producer.sequence,
            "transactional": True,
        }
        data = PartitionProduceData(index=0, records=bytes(build_batch(records, **identity or {})))
        topics = [TopicProduceData(name=self.topic.tp.topic, partition_data=[data])]
        request = ProduceRequest(
            transactional_id=producer and "t", acks=acks, timeout_ms=_TIMEOUT_MS, topic_data=topics
        )
        if acks == 0:
            self.connection(leader).send_request(request, 9, answered=False)
            return False
        [answer] = self.ask(leader, request, 9).responses[0].partition_responses
        if answer.error_code:
            return False
        batch = self._acknowledged(answer.base_offset, records, acks)
        if producer is not None:
            producer.sequence += len(records)
            producer.batches.append(batch)
        return True

    def _records(self, acks: int) -> list[Record]:
        rng, timestamp = self.rng, self.clock.wall_ms() + self.rng.choice(self._shifts)
        headers = (ACKS_HEADER, b"%d" % acks), ("step", b"%d" % self.steps)
        values = [None if rng.random() < 0.25 else b"%d" % self.steps for _ in range(rng.randint(1, 3))]
        return [
            Record(at, timestamp, b"%d" % rng.randrange(self._keys), each, headers) for at, each in enumerate(values)
        ]

    def _acknowledged(self, offset: int, records: list[Record], acks: int) -> Batch:
        self.replicas.look()
        self.acknowledged += 1
        found = (each for each in reversed(self.topic.appended.values()) if each.base == offset)
        batch = next((each for each in found if [it[2:5] for it in each.records] == [it[2:5] for it in records]), None)
        if batch is None or (acks == -1 and not self.topic.is_committed(batch)):
            raise InvariantBroken(Invariant.DURABILITY, f"{self.topic} acknowledges offset {offset} without having it")
        batch.is_acknowledged = True
        return batch


class Consumer(SteppingClient):
    """Reads whole replicas with `read_committed`, and compares them with the history."""

    def __init__(self, replicas: Replicas, name: str = "consumer") -> None:
        super().__init__(replicas, name)
        self.reads = 0

    def pause_ms(self) -> int:
        return self.rng.randint(300, 1_500)

    def step(self) -> None:
        topic = self.rng.choice(list(self.replicas.topics.values()))
        self.read(topic, self.rng.choice(self.cluster.state_of(topic.tp).isr))

    def read(self, topic: Topic, broker: int) -> int | None:
        """Returns the offset that it has reached; None after an error."""
        log = self.replicas.log(self.cluster.brokers[broker], topic)
        if log is None:
            return None
        position, found, name = log.log_start_offset, dict[int, Record](), f"{topic} on broker {broker}"
        start = position
        while True:
            answer = self._fetch(topic, broker, position)
            if answer.error_code:
                return None
            following = _consume(answer, position, found)
            if following == position and position < answer.last_stable_offset and not answer.records:
                return None
            if following == position or following >= answer.last_stable_offset:
                break
            position = following
        self.replicas.look()
        self._compare(name, topic, found, range(start, following))
        self._check_deleted_keys(name, topic, broker, found, following)
        self.reads += 1
        return following

    def _fetch(self, topic: Topic, broker: int, offset: int) -> Any:
        request = fetch_request(*topic.tp, -1, offset, 1 << 20, isolation=1)
        request.rack_id = "operators"  # or a follower would refuse it
        return self.ask(broker, request, 11).responses[0].partitions[0]

    def _compare(self, name: str, topic: Topic, found: dict[int, Record], offsets: range) -> None:
        expected = {record.offset: record for record in topic.visible()}
        for offset, record in found.items():
            if offset not in expected:
                raise InvariantBroken(Invariant.ISOLATION, f"{name} serves {record}")
            if record[:5] != expected[offset][:5]:
                raise InvariantBroken(Invariant.DURABILITY, f"{name} serves {record} in place of {expected[offset]}")
        newest, now_ms = {record.key: offset for offset, record in expected.items()}, self.clock.wall_ms()
        for offset, record in expected.items():
            is_removable = topic.may_be_compacted and (record.value is None or newest[record.key] > offset)
            if offset in found or offset >= offsets.stop or is_removable:
                continue
            if not topic.may_expire(record, now_ms):
                invariant = Invariant.JUSTIFIED_START if offset < offsets.start else Invariant.DURABILITY
                raise InvariantBroken(invariant, f"{name} starts at {offsets.start} and lacks {record}")
            if offset in offsets:
                raise InvariantBroken(Invariant.DURABILITY, f"{name} skips {record}")

    def _check_deleted_keys(self, name: str, topic: Topic, broker: int, found: dict[int, Record], end: int) -> None:
        """A value that is read a second time was not merely fetched before a cleaning, and its tombstone after it."""
        served = {record.key: record for record in found.values()}
        tombstones = {each.key: each.offset for each in topic.visible() if each.value is None and each.offset < end}
        for key, record in served.items():
            if record.value is not None and record.offset < tombstones.get(key, -1):
                again: dict[int, Record] = {}
                _consume(self._fetch(topic, broker, record.offset), record.offset, again)
                if record.offset in again:
                    what = f"{name} serves {record} without its tombstone at {tombstones[key]}"
                    raise InvariantBroken(Invariant.COMPACTION, what)


def _consume(answer: Any, position: int, found: dict[int, Record]) -> int:
    """As the Java consumer does. Returns the next position."""
    aborted = sorted((each.first_offset, each.producer_id) for each in answer.aborted_transactions or ())
    skipped = set()
    for batch in iter_batches(bytes(answer.records or b"")):
        while aborted and aborted[0][0] <= batch.last_offset:
            skipped.add(aborted.pop(0)[1])
        records = records_of(batch)
        if batch.is_control:
            if records and records[0].key == bytes(4):
                skipped.discard(batch.producer_id)
        elif batch.producer_id not in skipped:
            found |= {each.offset: each for each in records if each.offset >= position}
        position = max(position, batch.next_offset)
    return position


class LastConsumer(Consumer):
    """Reads every replica to the end of the history."""

    def work(self) -> None:
        for topic in self.replicas.topics.values():
            for broker in topic.replicas:
                self.until(lambda topic=topic, broker=broker: self.read(topic, broker) == topic.end or None)
