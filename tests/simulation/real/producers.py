"""Producers by script, on the real protocol: what they were told is the history that `history.py` judges."""

from __future__ import annotations

import contextlib
from collections import deque
from random import Random
from typing import NamedTuple

from odradek.log.producers.entry import NUM_BATCHES_TO_RETAIN
from odradek.log.records.compression.codecs import Codec
from odradek.log.records.record import Record
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from odradek.network.protocol.messages.add_partitions_to_txn import AddPartitionsToTxnRequest, AddPartitionsToTxnTopic
from odradek.network.protocol.messages.end_txn import EndTxnRequest
from odradek.network.protocol.messages.init_producer_id import InitProducerIdRequest
from odradek.network.protocol.messages.produce import (
    PartitionProduceData,
    PartitionProduceResponse,
    ProduceRequest,
    TopicProduceData,
)
from odradek.network.protocol.messages.txn_offset_commit import (
    TxnOffsetCommitRequest,
    TxnOffsetCommitRequestPartition,
    TxnOffsetCommitRequestTopic,
)
from odradek.network.socket_wrappers import ConnectionFailed
from tests.simulation.invariants import Invariant
from tests.simulation.real.brokers import ACKS_UPGRADE, CONFIG, Cluster
from tests.simulation.real.client import GROUP, PARTITIONS, TRANSACTION, Client
from tests.simulation.real.history import History
from tests.support.batches import build_batch

TRANSACTION_MS = 8_000
TELLERS = "tellers"
"""The group whose offset is committed in transactions."""
Pairs = list[tuple[bytes | None, bytes | None]]
"""Keys and values."""


def _without_keys(values: list[bytes]) -> Pairs:
    return [(None, value) for value in values]


class Sent(NamedTuple):
    """A batch that is acknowledged."""

    sequence: int
    values: list[bytes]
    offset: int


class Producer(Client):
    """Idempotent: numbers its records, sends one batch at a time, each until it is acknowledged.

    In the end it sends the last ones of each partition again, as if it had had so many under way and no answer.
    Whatever has been stopped, killed, truncated or elected meanwhile, they are known (logs here are far smaller than
    what is looked back over).
    """

    codecs: tuple[Codec, ...] = (Codec.NONE,)
    produce_version = 9

    def __init__(self, cluster: Cluster, name: str, history: History, topic: str = "queue") -> None:
        super().__init__(cluster, name, history)
        self.shapes = Random(f"{cluster.seed} {name} shapes")
        is_upgraded = (CONFIG | cluster.config)[ACKS_UPGRADE] != "false"
        self.acks = Random(f"{cluster.seed} {name} acks").choice((-1, 1)) if is_upgraded else -1
        self.topic = topic
        self.sequences: dict[int, int] = {}
        self.count = 0
        self.recent: dict[int, deque[Sent]] = {}

    def work(self) -> None:
        self.id, self.epoch = self.until(self._init)
        while self.more():
            partition = self.rng.randrange(PARTITIONS)
            self.send(partition, self.rng.randint(1, 3))
            self.pause(self.rng.randint(1, 120))
        for partition, batches in sorted(self.recent.items()):
            for sent in batches:
                self.send_again(partition, sent)

    def _init(self) -> tuple[int, int] | None:
        request = InitProducerIdRequest(transactional_id=None, transaction_timeout_ms=0)
        answer = self.ask(self.any_broker(), request, 4)
        return None if answer.error_code else (answer.producer_id, answer.producer_epoch)

    def send(self, partition: int, count: int) -> None:
        self._deliver(partition, *self._number(partition, count))

    def _number(self, partition: int, count: int) -> tuple[int, list[bytes]]:
        """The first sequence and the values of the partition's next batch."""
        first = self.count
        self.count += count
        values = [b"%s:%d" % (self.name.encode(), first + at) for at in range(count)]
        sequence = self.sequences.get(partition, 0)
        self.sequences[partition] = sequence + count
        self.history.sent(self.topic, partition, values)
        return sequence, values

    def _deliver(self, partition: int, sequence: int, values: list[bytes], offset: int | None = None) -> None:
        if offset is None:
            offset = self.until(lambda: self.produce(partition, _without_keys(values), sequence))
        self.history.acknowledged(self.topic, partition, offset, values)
        recent = self.recent.setdefault(partition, deque(maxlen=NUM_BATCHES_TO_RETAIN))
        recent.append(Sent(sequence, values, offset))

    def send_again(self, partition: int, sent: Sent) -> None:
        offset = self.until(lambda: self.produce(partition, _without_keys(sent.values), sent.sequence))
        if offset != sent.offset:
            self.history.broken(
                Invariant.IDEMPOTENCE, f"{self.topic}-{partition} has {sent.values} at {sent.offset} and at {offset}"
            )

    def produce(self, partition: int, pairs: Pairs, sequence: int, transactional_id: str | None = None) -> int | None:
        return self._produce({partition: (pairs, sequence)}, transactional_id)[partition]

    def _produce(self, batches: dict[int, tuple[Pairs, int]], transactional_id: str | None) -> dict[int, int | None]:
        """One request to the leader of the first partition; the offset of each batch that it acknowledges."""
        now = self.clock.wall_ms()
        data = [
            PartitionProduceData(
                index=partition,
                records=build_batch(
                    [Record(at, now, key, value) for at, (key, value) in enumerate(pairs)],
                    codec=self.shapes.choice(self.codecs),
                    producer_id=self.id,
                    producer_epoch=self.epoch,
                    base_sequence=sequence,
                    transactional=transactional_id is not None,
                ),
            )
            for partition, (pairs, sequence) in batches.items()
        ]
        request = ProduceRequest(
            transactional_id=transactional_id,
            acks=self.acks,
            timeout_ms=2_000,
            topic_data=[TopicProduceData(name=self.topic, partition_data=data)],
        )
        leader = self.leader(self.topic, data[0].index)
        is_deposed = {each: not self.cluster.leads(TopicPartition(self.topic, each), leader) for each in batches}
        return {
            answer.index: self._offset(
                answer, batches[answer.index][0], leader, is_deposed[answer.index], transactional_id
            )
            for answer in self.ask(leader, request, self.produce_version).responses[0].partition_responses
        }

    def _offset(
        self,
        answer: PartitionProduceResponse,
        pairs: Pairs,
        leader: int,
        is_deposed: bool,
        transactional_id: str | None,
    ) -> int | None:
        partition, where = answer.index, TopicPartition(self.topic, answer.index)
        code = ErrorCode.of(answer.error_code)
        if code is ErrorCode.NONE:
            return int(answer.base_offset)
        if code is ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER and is_deposed and not self.cluster.leads(where, leader):
            return None  # it has not heard of its successor, and lacks what that one has acknowledged
        if transactional_id is None and code in (
            ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER,
            ErrorCode.UNKNOWN_PRODUCER_ID,
            ErrorCode.INVALID_PRODUCER_EPOCH,
        ):
            self.history.broken(
                Invariant.IDEMPOTENCE, f"{self.name} is told {code.name} for {pairs} in {self.topic}-{partition}"
            )
        self.refused(code)
        return None

    def refused(self, code: ErrorCode) -> None: ...


class WideProducer(Producer):
    """Compresses, and first tries to write to all partitions in one request. What that leaves is sent one by one."""

    codecs = tuple(Codec)

    def send(self, partition: int, count: int) -> None:
        others = [each for each in range(PARTITIONS) if each != partition and self.shapes.random() < 0.7]
        numbered = {each: self._number(each, count) for each in (partition, *others)}
        offsets: dict[int, int | None] = {}
        with contextlib.suppress(ConnectionFailed):
            batches = {each: (_without_keys(values), sequence) for each, (sequence, values) in numbered.items()}
            offsets = self._produce(batches, None)
        for each in sorted(numbered, key=lambda each: offsets.get(each) is None):
            self._deliver(each, *numbered[each], offsets.get(each))


class GiveUp(Exception):
    """This transaction can't go on."""


class Transactions(Producer):
    """Writes the same number into every partition in a transaction, at times as an offset too, and ends it."""

    codecs = tuple(Codec)
    offsets_version = 3
    offsets_chance = 0.5

    def __init__(self, cluster: Cluster, name: str, history: History) -> None:
        super().__init__(cluster, name, history, "bank")
        self.number = 0

    def work(self) -> None:
        while not self.is_over():
            self.id, self.epoch = self.until(self._init)
            self.sequences = {}
            try:
                while self.more():
                    self.one()
                    self.pause(self.rng.randint(10, 300))
            except GiveUp:
                pass

    def _init(self) -> tuple[int, int] | None:
        request = InitProducerIdRequest(transactional_id=self.name, transaction_timeout_ms=TRANSACTION_MS)
        answer = self.ask(self.coordinator(self.name, TRANSACTION), request, 4)
        return None if answer.error_code else (answer.producer_id, answer.producer_epoch)

    def one(self) -> None:
        self.number += 1
        value = b"%s:%d" % (self.name.encode(), self.number)
        self.history.begun(value)
        for partition in range(PARTITIONS):
            self.until(lambda at=partition: self._add(at))
            self.write(partition, value)
        has_offset = self.rng.random() < self.offsets_chance
        if has_offset:
            self.history.offsets[self.number] = value
            self.until(self._add_offsets)
            self.until(self._commit_offset)
        self.before_end()
        if self.is_over():
            return  # without a word: the coordinator has to end it
        if self.rng.random() < 0.05:
            raise GiveUp("begins anew")
        commit = self.rng.random() < 0.7
        self.history.ending(value, commit)
        self.until(lambda: self._end(commit))
        self.history.ended(value, commit)
        if has_offset:
            self.history.stable_offset(stable_offset(self), all_is_read=False)

    def write(self, partition: int, value: bytes) -> None:
        sequence = self.sequences.get(partition, 0)
        self.sequences[partition] = sequence + 1
        self.until(lambda: self.produce(partition, [(None, value)], sequence, self.name))

    def before_end(self) -> None:
        """More work in the open transaction."""

    def _add(self, partition: int) -> bool | None:
        request = AddPartitionsToTxnRequest(
            v3_and_below_transactional_id=self.name,
            v3_and_below_producer_id=self.id,
            v3_and_below_producer_epoch=self.epoch,
            v3_and_below_topics=[AddPartitionsToTxnTopic(name=self.topic, partitions=[partition])],
        )
        answer = self.ask(self.coordinator(self.name, TRANSACTION), request, 3)
        return self._is_done(answer.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code)

    def _add_offsets(self) -> bool | None:
        request = AddOffsetsToTxnRequest(
            transactional_id=self.name, producer_id=self.id, producer_epoch=self.epoch, group_id=TELLERS
        )
        return self._is_done(self.ask(self.coordinator(self.name, TRANSACTION), request, 3).error_code)

    def _commit_offset(self) -> bool | None:
        offset = TxnOffsetCommitRequestPartition(partition_index=0, committed_offset=self.number)
        request = TxnOffsetCommitRequest(
            transactional_id=self.name,
            group_id=TELLERS,
            producer_id=self.id,
            producer_epoch=self.epoch,
            topics=[TxnOffsetCommitRequestTopic(name="queue", partitions=[offset])],
        )
        answer = self.ask(self.coordinator(TELLERS, GROUP), request, self.offsets_version)
        return self._is_done(answer.topics[0].partitions[0].error_code)

    def _end(self, commit: bool) -> bool | None:
        request = EndTxnRequest(
            transactional_id=self.name, producer_id=self.id, producer_epoch=self.epoch, committed=commit
        )
        return self._is_done(self.ask(self.coordinator(self.name, TRANSACTION), request, 3).error_code)

    def _is_done(self, error_code: int) -> bool | None:
        code = ErrorCode.of(error_code)
        self.refused(code)
        return True if code is ErrorCode.NONE else None

    def refused(self, code: ErrorCode) -> None:
        if code in (
            ErrorCode.INVALID_PRODUCER_EPOCH,
            ErrorCode.PRODUCER_FENCED,
            ErrorCode.INVALID_TXN_STATE,
            ErrorCode.INVALID_PRODUCER_ID_MAPPING,
            ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER,
            ErrorCode.UNKNOWN_PRODUCER_ID,
        ):
            raise GiveUp(code.name)


def stable_offset(client: Client) -> int:
    return client.committed_offset(TELLERS, "queue", 0, stable=True)


class LastStableOffset(Client):
    """Asks for the offset of transactions when all records have been read."""

    def work(self) -> None:
        self.history.stable_offset(stable_offset(self), all_is_read=True)
