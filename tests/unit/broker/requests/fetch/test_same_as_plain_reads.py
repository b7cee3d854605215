"""Whatever happens, a reader ends its waits and responds as a reference does that reads every partition's files."""

from collections import Counter
from itertools import count
from random import Random

import pytest

from odradek.broker.replication.become_leader_or_follower import RoleChanges
from odradek.broker.replication.leader.awaited_followers import AwaitedFollowers
from odradek.broker.replication.leader.isr_changes import maybe_shrink_isr
from odradek.broker.replication.results import FetchPartitionData, LogReadResult
from odradek.broker.requests import fetch_session_cache
from odradek.broker.requests.fetch.parsing import parse
from odradek.broker.requests.fetch.readers import ANY_CLIENT, params_of
from odradek.broker.requests.fetch.reads import read_entries
from odradek.broker.requests.fetch.subscriptions import has_enough
from odradek.log.records.append_types import AppendOrigin
from odradek.log.records.record import ControlType, EndTxnMarker, build_end_txn_marker
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.fetch import (
    FetchPartition,
    FetchRequest,
    FetchTopic,
    ForgottenTopic,
    ReplicaState,
)
from odradek.network.protocol.messages.stop_replica import (
    StopReplicaPartitionState,
    StopReplicaRequest,
    StopReplicaTopicState,
)
from odradek.network.protocol.uuids import ZERO_UUID
from tests import sized
from tests.support.batches import iter_batches
from tests.support.wire import batch
from tests.unit.broker.harness import TOPIC_ID
from tests.unit.broker.requests.fetch.serving import Link, Server, request_of

PARTITIONS = 5
WAIT_MS = 500
_USERS = count()
"""Each test has nine consumers."""


class Reference:
    """A session and a wait that look at every partition each time."""

    def __init__(self, server):
        self.server, self.manager = server, server.manager
        self.wanted, self.told = {}, {}
        """By partition number: what the session reads, in order, and the offsets that the fetcher knows."""

    def begin(self, request, version, principal):
        self.answer, self.until_ms = None, self.server.clock.monotonic_ms() + request.max_wait_ms
        self.params = params_of(parse(request_of(Link(), request, version), 100)[0], 1 << 20, ANY_CLIENT)
        self.params.only_leader_without_epoch = self.params.replica_id < 0
        self._update_session(request, TOPIC_ID if version >= 13 else ZERO_UUID)
        known = () if principal in self.server.denied else self.server.snapshot.topics["t"]
        error = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION if known else ErrorCode.TOPIC_AUTHORIZATION_FAILED
        self.refused = [(TopicPartition("t", n), LogReadResult(error)) for n in self.wanted if n not in known]
        self.entries = [(TopicPartition("t", n), data) for n, data in self.wanted.items() if n in known]
        results = self._read()
        found = [result for _, result in results]
        self.places = [each.fetch_offset_metadata for each in found]
        is_urgent = not found or any(not (each.size or each.is_nothing) for each in found)
        if is_urgent or not request.max_wait_ms or sum(each.size for each in found) >= request.min_bytes:
            self._respond(results)

    def _read(self):
        return read_entries(self.manager, self.manager.selector, self.params, self.entries, False, 0, False)

    def _update_session(self, request, topic_id):
        self.is_incremental = request.session_epoch > 0
        if not self.is_incremental:
            self.wanted, self.told = {}, {}
        for each in request.topics[0].partitions:
            self.wanted[each.partition] = FetchPartitionData(
                topic_id, each.fetch_offset, each.log_start_offset, each.partition_max_bytes,
                each.current_leader_epoch, each.last_fetched_epoch,
            )  # fmt: skip
        for number in (n for topic in request.forgotten_topics_data for n in topic.partitions):
            self.wanted.pop(number, None)
            self.told.pop(number, None)

    def look(self):
        if self.answer is None and (
            self.server.clock.monotonic_ms() >= self.until_ms
            or has_enough(self.manager, self.params, zip(self.entries, self.places, strict=True))
        ):
            self._respond(self._read())

    def _respond(self, results):
        self.answer = []
        for tp, result in (*self.refused, *results):
            offsets = result.high_watermark, result.log_start_offset
            if not result.size and result.is_nothing and self.told.get(tp.partition) == offsets:
                continue
            self.told[tp.partition] = None if result.error or result.diverging_epoch else offsets
            # A new session has the order of its response. Later, what has records goes last, and starves no other.
            if result.size or not self.is_incremental:
                self.wanted[tp.partition] = self.wanted.pop(tp.partition)
            aborted = [(each.producer_id, each.first_offset) for each in result.aborted_transactions or ()]
            offsets = result.high_watermark, result.last_stable_offset, result.log_start_offset
            diverging, records = result.diverging_epoch or (-1, -1), result.records.read() if result.size else b""
            self.answer.append((tp.partition, result.error, offsets, aborted, diverging, records))


def plain(answer):
    aborted = [(each.producer_id, each.first_offset) for each in answer.aborted_transactions or ()]
    offsets = answer.high_watermark, answer.last_stable_offset, answer.log_start_offset
    diverging = answer.diverging_epoch.epoch, answer.diverging_epoch.end_offset
    return answer.partition_index, answer.error_code, offsets, aborted, diverging, bytes(answer.records)


class Fetcher:
    """It follows its partitions, changes which ones it wants, and makes mistakes. Equal seeds make equal fetchers."""

    def __init__(self, server, seed, version, has_session, isolation=0, is_follower=False):
        self.server, self.random, self.version, self.isolation = server, Random(seed), version, isolation
        self.link = Link("User:broker" if is_follower else f"User:{next(_USERS) % 9}")
        self.reference, self.is_follower = Reference(server), is_follower
        self.session_id, self.epoch, self.is_waiting = 0, 0 if has_session else -1, False
        self.offsets, self.sent, self.numbers = Counter(), {}, list(range(PARTITIONS))

    def request(self):
        random, forgotten = self.random, []
        self.numbers.append(self.numbers.pop(0))
        if random.random() < 0.05 and len(self.numbers) > 1:
            self.sent.pop(self.numbers[-1], None)
            forgotten = [ForgottenTopic(topic="t", topic_id=TOPIC_ID, partitions=[self.numbers.pop()])]
        elif random.random() < 0.1:
            self.numbers += [each for each in range(PARTITIONS) if each not in self.numbers]
        if self.epoch > 0 and random.random() < 0.01:
            self.epoch = 0
        rows = [row for row in map(self._row, self.numbers) if self.epoch <= 0 or self.sent.get(row.partition) != row]
        self.sent.update({row.partition: row for row in rows})
        request = FetchRequest(
            max_wait_ms=random.choice((0, WAIT_MS, WAIT_MS, WAIT_MS)), min_bytes=random.choice((1, 1, 1, 300)),
            max_bytes=random.choice((1 << 20, 1 << 20, 400)), isolation_level=self.isolation,
            session_id=self.session_id, session_epoch=self.epoch,
            topics=[FetchTopic(topic="t", topic_id=TOPIC_ID, partitions=rows)],
            forgotten_topics_data=forgotten if self.epoch > 0 else [],
            replica_state=ReplicaState(replica_id=2 if self.is_follower else -1),
        )  # fmt: skip
        self.reference.begin(request, self.version, self.link.info.principal)
        self.is_waiting = True
        return self.link, request, self.version

    def _row(self, number):
        row = FetchPartition(partition=number, fetch_offset=self.offsets[number], partition_max_bytes=1 << 20)
        if (partition := self.server.at(number)) is not None and self.version >= 12 and not self.is_follower:
            row.current_leader_epoch = partition.leader_epoch
        if self.random.random() < 0.01:
            row.fetch_offset = self.random.choice((0, row.fetch_offset + 1))
            row.last_fetched_epoch = self.random.choice((-1, 1)) if self.version >= 12 else -1
        return row

    def compare(self, seen):
        if not self.is_waiting:
            return
        self.reference.look()
        assert bool(self.link.said) == (self.reference.answer is not None)
        if not self.link.said:
            return
        response, self.is_waiting = self.link.said.pop(), False
        answers = [each for topic in response.responses for each in topic.partitions]
        assert (response.error_code, [plain(each) for each in answers]) == (0, self.reference.answer)
        self.session_id, self.epoch = response.session_id, self.epoch + (self.epoch >= 0)
        for each in answers:
            seen[ErrorCode(each.error_code).name, bool(each.records), bool(each.aborted_transactions)] += 1
            if each.error_code == ErrorCode.OFFSET_OUT_OF_RANGE and (partition := self.server.at(each.partition_index)):
                self.offsets[each.partition_index] = partition.log.high_watermark
            for found in iter_batches(memoryview(each.records)):
                self.offsets[each.partition_index] = found.last_offset + 1


class Events:
    """Each method is one kind of change that a fetch can observe."""

    def __init__(self, server, random):
        self.server, self.random, self.epoch, self.open = server, random, 1, {}

    def any(self):
        kinds = [self.append] * 8 + [self.transaction] * 4 + [self.follow] * 2
        kinds += [self.delete_records, self.retain, self.roll, self.role, self.delete, self.access, self.wait]
        number = self.random.randrange(PARTITIONS)
        if (partition := self.server.at(number)) is None or (not partition.is_leader and self.random.random() < 0.3):
            self._assign(number, 1)
        else:
            (kind := self.random.choice(kinds))(number, partition)
            if kind in (self.follow, self.delete_records, self.retain, self.roll):  # these end no wait by themselves
                self.server.delayed.check_all(partition.topic_partition)
        self.server.settle()

    def _assign(self, number, leader):
        self.epoch += 1
        self.open.pop(number, None)
        self.server.assign(number, leader, self.random.choice(([1, 2], [leader])), self.epoch)

    def append(self, number, partition):
        self.server.write(number, batch([bytes(self.random.choice((1, 1, 200, 20_000)))]))

    def transaction(self, number, partition):
        if (producer := self.open.pop(number, None)) is None:
            producer = self.open[number] = self.random.randrange(1 << 30)
            records = batch([b"x"], producer_id=producer, producer_epoch=0, base_sequence=0, transactional=True)
            guard = partition.log.maybe_start_transaction_verification(producer, 0, 0)
            tp = partition.topic_partition
            self.server.manager.append_records(1, 1, {tp: records}, AppendOrigin.CLIENT, len, guards={tp: guard})
        else:
            marker = EndTxnMarker(self.random.choice((ControlType.ABORT, ControlType.COMMIT)), 0)
            self.server.write(number, build_end_txn_marker(producer, 0, marker, 1), AppendOrigin.COORDINATOR)

    def follow(self, number, partition):
        """What a fetcher does to a follower's log."""
        log = partition.log
        if partition.is_leader:
            return
        if (kind := self.random.random()) < 0.5:
            partition.append_as_follower(log.log_end_offset.to_bytes(8) + bytes(batch([b"x"]))[8:])
        elif kind < 0.8:
            log.offsets.update_high_watermark(log.log_end_offset)
        else:
            partition.truncate_to(max(log.log_start_offset, log.log_end_offset - 2))

    def delete_records(self, number, partition):
        self.server.manager.delete_records(1, {partition.topic_partition: -1}, lambda _: None)

    def retain(self, number, partition):
        log = partition.log
        log.offsets.maybe_increment_log_start_offset(min(log.log_start_offset + 1, log.high_watermark), "retention")

    def roll(self, number, partition):
        partition.log.roll()

    def role(self, number, partition):
        self._assign(number, self.random.choice((1, 1, 2)))

    def delete(self, number, partition):
        state = StopReplicaPartitionState(partition_index=number, leader_epoch=-2, delete_partition=True)
        topic = StopReplicaTopicState(topic_name="t", partition_states=[state])
        request = StopReplicaRequest(controller_id=1, controller_epoch=1, topic_states=[topic])
        RoleChanges(self.server.manager).stop_replicas(request, 3, lambda tp, epoch: None)

    def access(self, number, partition):
        """These count from the next fetch on."""
        self.server.denied = {f"User:{self.random.randrange(18)}"}
        self.server.snapshot.topics = {"t": set(range(PARTITIONS - (number == 0)))}
        self.server.snapshot.layout_version += 1

    def wait(self, number, partition):
        self.server.pass_time(self.random.choice((100, WAIT_MS)))
        maybe_shrink_isr(partition)


@pytest.mark.parametrize("seed", sized.seeds(30, always=(0, 1, 2, 5, 25)))
def test_every_kind_of_change_with_waiting_fetches(tmp_path, monkeypatch, seed):
    monkeypatch.setattr(AwaitedFollowers, "expect", lambda *_: [])  # it shortens waits, which has its own test
    monkeypatch.setattr(fetch_session_cache, "MAX_SUBSCRIPTIONS", 8 if seed % 3 == 2 else 1000)
    random, server, seen = Random(seed), Server(tmp_path, PARTITIONS), Counter()
    events = Events(server, random)
    for number in range(PARTITIONS):
        server.assign(number, 1, [1, 2], 1)
    turns = [
        [Fetcher(server, 1000 + seed, 17, True, is_follower=True)],
        [Fetcher(server, 2000 + seed, 17, True) for _ in range(3)],
        [Fetcher(server, 3000 + seed, 16, False, isolation=1) for _ in range(3)],
        *([Fetcher(server, seed * 10 + n, *kind)] for n, kind in enumerate([(12, True, 1), (11, False), (10, True)])),
    ]
    fetchers = [each for turn in turns for each in turn]
    for step in range(400):
        if step == 380:
            server.manager.handle_log_dir_failure(server.directory)
        elif step < 380:
            events.any()
        for turn in [[], *random.sample(turns, 4)]:
            if ready := [each for each in turn if not each.is_waiting and random.random() < 0.95]:
                server.ask(*(each.request() for each in ready))
            for each in fetchers:
                each.compare(seen)
    assert {name for name, _, _ in seen} >= {"NONE", "OFFSET_OUT_OF_RANGE", "KAFKA_STORAGE_ERROR"}
    assert seen["NONE", True, False] > 300
