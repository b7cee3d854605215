"""Clients of tiered topics. The producer writes its own markers, so it can keep transactions open for long."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from odradek.log.records.record import Record
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.fetch import FetchPartition, FetchRequest, FetchTopic
from odradek.network.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic
from odradek.network.protocol.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from odradek.network.protocol.messages.write_txn_markers import (
    WritableTxnMarker,
    WritableTxnMarkerTopic,
    WriteTxnMarkersRequest,
)
from odradek.network.socket_wrappers import ConnectionFailed
from tests.simulation.invariants import Invariant
from tests.simulation.real.brokers import SimBroker
from tests.simulation.real.client import Client
from tests.simulation.real.history import History
from tests.simulation.tiered.histories import Node, Tree, markers_of, path, shown
from tests.simulation.tiered.judge import Judge
from tests.support.batches import build_batch, iter_batches

LEDGER, PASSING = "ledger", "passing"
"""The second one is deleted and created again."""
PARTITIONS = (TopicPartition(LEDGER, 0), TopicPartition(PASSING, 0), TopicPartition(PASSING, 1))
WEIGHTS = (8, 1, 1)


class TieredClient(Client):
    """Takes leaders from ZooKeeper, and stays with one until it fails, so deposed leaders get requests too."""

    def __init__(self, judge: Judge, name: str) -> None:
        super().__init__(judge.cluster, name, History(judge.cluster.note))
        self.judge = judge
        self._known: dict[TopicPartition, tuple[Tree, SimBroker, int]] = {}

    def any_partition(self) -> TopicPartition:
        return self.rng.choices(PARTITIONS, WEIGHTS)[0]

    def where(self, partition: TopicPartition) -> tuple[Tree, SimBroker, int]:
        """The partition's model, leader and leader epoch. Raises `ConnectionFailed`."""
        if partition not in self._known:
            tree, state = self.judge.current(partition), self.cluster.state_of(partition)
            if tree is None or state is None or state.leader < 0:
                raise ConnectionFailed("no leader")
            self._known[partition] = tree, self.cluster.brokers[state.leader], state.leader_epoch
        return self._known[partition]

    def forget(self) -> None:
        self._known.clear()

    def work(self) -> None:
        while self.more():
            is_done = False
            with suppress(ConnectionFailed):
                is_done = self.step()
            if not is_done:
                self.forget()
            self.pause(self.pause_ms() if is_done else self.rng.randint(20, 120))

    def step(self) -> bool:
        raise NotImplementedError

    def pause_ms(self) -> int:
        raise NotImplementedError


@dataclass
class _Sequence:
    """One producer id in one partition."""

    producer_id: int
    is_transactional: bool
    epoch: int = 0
    number: int = 0
    unacknowledged: tuple[bytes, int] | None = None


class Writer(TieredClient):
    """Four producer ids: a busy one, one so rare that its batches are only remote, and two transactional ones."""

    IDS = (1, 2, 3, 4)
    TRANSACTIONAL = (3, 4)

    def __init__(self, judge: Judge) -> None:
        super().__init__(judge, "writer")
        self.acknowledged: list[tuple[TopicPartition, set[bytes | None], int, bytes]] = []
        """The partition, the ids that its topic had around the request, the offset and the batch's payload."""
        self._weights = (10, 0.5, *self.rng.choice(((0, 0), (6, 1), (6, 6))))
        self._ending = self.rng.choice((0.15, 0.5))
        self._sequences = {
            (partition, each): _Sequence(each, each in self.TRANSACTIONAL)
            for partition in PARTITIONS
            for each in self.IDS
        }

    def pause_ms(self) -> int:
        return self.rng.randint(1, 40)

    def work(self) -> None:
        super().work()
        self.stopping = False
        for (partition, _), sequence in self._sequences.items():
            if sequence.is_transactional and (sequence.epoch or sequence.number or sequence.unacknowledged):
                while not self._try_to_abort(partition, sequence):
                    self.again()

    def _try_to_abort(self, partition: TopicPartition, sequence: _Sequence) -> bool:
        with suppress(ConnectionFailed):
            return self._abort_and_fence(partition, sequence)
        return False

    def _abort_and_fence(self, partition: TopicPartition, sequence: _Sequence) -> bool:
        sequence.epoch, sequence.number, sequence.unacknowledged = sequence.epoch + 1, 0, None
        return not sequence.is_transactional or self._end(partition, sequence, commit=False)

    def step(self) -> bool:
        partition = self.any_partition()
        sequence = self._sequences[partition, self.rng.choices(self.IDS, self._weights)[0]]
        if sequence.is_transactional and sequence.unacknowledged is None and self.rng.random() < self._ending:
            return self._end(partition, sequence, commit=self.rng.random() < 0.5)
        if sequence.unacknowledged is None:
            sequence.unacknowledged = self._batch(sequence)
        data, count = sequence.unacknowledged
        topics = [TopicProduceData(name=partition.topic, partition_data=[_produced(partition, data)])]
        request = ProduceRequest(
            transactional_id="t" if sequence.is_transactional else None, acks=-1, timeout_ms=300, topic_data=topics
        )
        tree, leader, _ = self.where(partition)
        [answer] = self.ask(leader.id, request, 9).responses[0].partition_responses
        if answer.error_code in (ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, ErrorCode.INVALID_TXN_STATE):
            self._abort_and_fence(partition, sequence)  # records were lost, or this leader is deposed
        if answer.error_code:
            return False
        ids = {tree.place.topic_id, self.judge.topic_id(partition.topic)}
        self.acknowledged.append((partition, ids, answer.base_offset, bytes(next(iter_batches(data)).payload)))
        sequence.number, sequence.unacknowledged = sequence.number + count, None
        return True

    def _batch(self, sequence: _Sequence) -> tuple[bytes, int]:
        count, timestamp = self.rng.randint(1, 3), self.clock.wall_ms() - self.rng.choice((0, 0, 300))
        padding = b"." * self.rng.choice((0, 30, 200))
        records = [Record(at, timestamp, None, b"%d:%d%b" % (self.steps, at, padding)) for at in range(count)]
        batch = build_batch(
            records,
            producer_id=sequence.producer_id,
            producer_epoch=sequence.epoch,
            base_sequence=sequence.number,
            transactional=sequence.is_transactional,
        )
        return bytes(batch), count

    def _end(self, partition: TopicPartition, sequence: _Sequence, commit: bool) -> bool:
        topics = [WritableTxnMarkerTopic(name=partition.topic, partition_indexes=[partition.partition])]
        marker = WritableTxnMarker(
            producer_id=sequence.producer_id, producer_epoch=sequence.epoch, transaction_result=commit, topics=topics
        )
        answer = self.ask(self.where(partition)[1].id, WriteTxnMarkersRequest(markers=[marker]), 1)
        return not answer.markers[0].topics[0].partitions[0].error_code


def _produced(partition: TopicPartition, data: bytes) -> PartitionProduceData:
    return PartitionProduceData(index=partition.partition, records=data)


class Consumer(TieredClient):
    """Reads from random offsets at both isolation levels, and searches by time. Every response must equal the model."""

    def __init__(self, judge: Judge, name: str) -> None:
        super().__init__(judge, name)
        self._position: tuple[TopicPartition, int] | None = None

    def pause_ms(self) -> int:
        return self.rng.randint(5, 150)

    def step(self) -> bool:
        partition, offset = self._position or (self.any_partition(), None)
        self._position = None
        tree, leader, epoch = self.where(partition)
        if offset is None:
            tip = self.judge.tip_of(tree, leader, epoch)
            offset = self.rng.randrange(max(0, tree.highest_log_start - 5), 1 + max(tree.highest_log_start, _end(tip)))
        answer, nodes = self.fetch(partition, offset, self.rng.randrange(2))
        if nodes and self.rng.random() < 0.5:
            self._position = partition, nodes[-1].end
        elif nodes:
            return self._search(partition, self.rng.choice(nodes))
        return answer.error_code in (ErrorCode.NONE, ErrorCode.OFFSET_OUT_OF_RANGE)

    def fetch(self, partition: TopicPartition, offset: int, isolation: int) -> tuple[Any, list[Node]]:
        judge, (tree, leader, epoch) = self.judge, self.where(partition)
        size = self.rng.choice((1, 600, 1 << 20))
        wanted = FetchPartition(
            partition=partition.partition, current_leader_epoch=epoch, fetch_offset=offset, partition_max_bytes=size
        )
        topics = [FetchTopic(topic_id=tree.place.topic_id, partitions=[wanted])]
        request = FetchRequest(max_wait_ms=50, min_bytes=1, isolation_level=isolation, topics=topics)
        before = judge.tip_of(tree, leader, epoch)
        is_remote = any(each is tree and offset < log.local_log_start_offset for each, log, _ in judge.replicas(leader))
        answer = self.ask(leader.id, request, 13).responses[0].partitions[0]
        judge.check_replicas()
        history = path(judge.tip_of(tree, leader, epoch), offset)
        name = f"a fetch of {partition} at {offset} from {leader.host} in epoch {epoch}"
        if not judge.exists(tree):
            return answer, []
        is_inside = (
            before in history and history[0].base <= offset and not tree.is_deletable(history[0], judge.now_ms())
        )
        if answer.error_code == ErrorCode.OFFSET_OUT_OF_RANGE and is_inside:
            judge.broken(Invariant.TIERED_READS, f"{name} is out of range")
        nodes = [tree.nodes.get(bytes(each.view)) for each in iter_batches(memoryview(bytes(answer.records or b"")))]
        if None in nodes:
            judge.broken(Invariant.TIERED_READS, f"{name} returns a batch that nobody appended")
        if nodes and history:
            self._compare(name, tree, nodes, history)
            judge.counts["remote reads"] += is_remote
            if isolation:
                self._check_isolation(name, tree, nodes, history, answer)
        return answer, nodes

    def _compare(self, name: str, tree: Tree, nodes: list[Node], history: list[Node]) -> None:
        expected = iter(history)
        for node in nodes:
            if node.base >= history[-1].end or (node.end <= history[0].base and history[0].parent is None):
                continue  # the model does not know this part of the leader's history
            for each in expected:
                if each is node:
                    break
                if each.end > node.base or not tree.may_be_missing(each, self.judge.now_ms()):
                    self.judge.broken(Invariant.TIERED_READS, f"{name} returns {node} in place of {each}")

    def _check_isolation(self, name: str, tree: Tree, nodes: list[Node], history: list[Node], answer: Any) -> None:
        markers, now_ms = markers_of(history), self.judge.now_ms()
        if nodes[-1].end > history[-1].end or any(tree.may_be_missing(each, now_ms) for each in history):
            return  # markers may be lost
        aborted = [(each.first_offset, each.producer_id) for each in answer.aborted_transactions or ()]
        for node, is_shown in shown(nodes, aborted):
            if node.base >= tree.highest_log_start and (node not in markers or is_shown == markers[node].is_abort):
                self.judge.broken(
                    Invariant.ISOLATION,
                    f"{name} {'shows' if is_shown else 'hides'} {node}, whose marker is at {markers.get(node)}",
                )

    def _search(self, partition: TopicPartition, node: Node) -> bool:
        """For the timestamp of a batch that this leader has just returned."""
        judge, (tree, leader, epoch) = self.judge, self.where(partition)
        timestamp = node.batch.max_timestamp
        wanted = ListOffsetsPartition(
            partition_index=partition.partition, current_leader_epoch=epoch, timestamp=timestamp
        )
        request = ListOffsetsRequest(
            replica_id=-1, topics=[ListOffsetsTopic(name=partition.topic, partitions=[wanted])]
        )
        [answer] = self.ask(leader.id, request, 7).topics[0].partitions
        judge.check_replicas()
        history = path(judge.tip_of(tree, leader, epoch))
        if answer.error_code or not judge.exists(tree) or node not in history:
            return False
        deleted = [each.batch.max_timestamp for each in history if each.base < tree.highest_log_start]
        if answer.offset == -1 and (max(deleted, default=-1) >= timestamp or any(each.is_lost for each in history)):
            return True  # as in Kafka, one local segment is searched: its records may be deleted, or lost in a crash
        for each in history:
            is_found, is_late_enough = each.base <= answer.offset < each.end, each.batch.max_timestamp >= timestamp
            if is_found and is_late_enough:
                break
            is_skipped = is_late_enough and not tree.is_deletable(each, judge.now_ms())
            if is_found or (is_skipped and each.end <= node.end):
                judge.broken(
                    Invariant.TIERED_READS, f"a search of {partition} for {timestamp} gives {answer.offset}; see {each}"
                )
        judge.counts["searches"] += 1
        return True


def _end(tip: Node | None) -> int:
    return 0 if tip is None else tip.end


class LastConsumer(Consumer):
    """Reads a partition from its log start offset to its end, at both isolation levels."""

    def __init__(self, judge: Judge, partition: TopicPartition) -> None:
        super().__init__(judge, f"last-{partition}")
        self.partition = partition
        self.offset = 0
        self.error = ErrorCode.NONE

    def work(self) -> None:
        for isolation in (0, 1):
            self.offset = 0
            while not self.until(lambda level=isolation: self._read_on(level)):
                pass

    def _read_on(self, isolation: int) -> bool | None:
        """Whether the end is reached; None after a failure."""
        tree, leader, epoch = self.where(self.partition)
        starts = [log.log_start_offset for each, log, _ in self.judge.replicas(leader) if each is tree]
        self.offset = max([self.offset, *starts])
        rest = path(self.judge.tip_of(tree, leader, epoch), self.offset)
        if all(tree.may_be_missing(node, self.judge.now_ms()) for node in rest):
            return True
        answer, nodes = self.fetch(self.partition, self.offset, isolation)
        self.error = ErrorCode.of(answer.error_code)
        if not nodes:
            return None
        self.offset = nodes[-1].end
        return False
