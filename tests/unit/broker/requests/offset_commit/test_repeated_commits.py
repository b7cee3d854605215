"""The decision about a commit outlives its turn, and no change that it rests on."""

import logging
import tracemalloc
from random import Random

import pytest

from odradek.broker.coordinators.groups.group_offsets import (
    CommittedOffset,
    Committer,
    GroupOffsets,
    OffsetAndMetadata,
)
from odradek.broker.coordinators.groups.records.commit_series import CommitSeries, SeriesOffsets
from odradek.broker.coordinators.groups.records.offset_batches import offsets_batch
from odradek.broker.requests.caches import decisions
from odradek.broker.requests.offset_commit.admission import row_of
from odradek.broker.requests.offset_commit.storing import Commits
from odradek.broker.security.acl import authorizer
from odradek.broker.security.acl.bindings import ALLOW, DENY, LITERAL, Binding, Entry, Pattern
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.header import RequestHeader, encode_request
from odradek.network.protocol.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from odradek.network.protocol.messages.delete_topics import DeleteTopicsRequest
from odradek.network.protocol.messages.offset_commit import OffsetCommitRequest
from tests.support.polling import eventually
from tests.support.versions import versions_of
from tests.support.wire import fresh_name
from tests.unit.broker.requests.driven import driven_broker
from tests.unit.broker.requests.offset_commit.test_same_commits import SETTINGS, request_of, simple_commit, stored


def no_decisions(broker):
    return decisions.Decisions(broker.context.metadata_cache, broker.context.group_coordinator.owned)


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with driven_broker(tmp_path_factory.mktemp("repeated"), SETTINGS) as running:
        for resource in (ResourceType.TOPIC, ResourceType.GROUP):
            add_acl(running, resource, "*", ALLOW)
        owned = running.context.group_coordinator.owned
        eventually(lambda: not any(map(owned.ownership_error, "abc")), "the three coordinators")
        yield running


def add_acl(broker, resource, name, permission):
    binding = Binding(Pattern(resource, name, LITERAL), Entry("User:ann", "*", Operation.READ, permission))
    assert not any(broker.context.acls.create_acls([binding]))


class Consumer:
    """Its group and its topic have the same name."""

    def __init__(self, broker, monkeypatch):
        self.broker, self.name, self.client, self.repeats = broker, fresh_name(), broker.client("User:ann"), 0
        broker.create_topic(self.name, 3)
        self.message = simple_commit(self.name, (2, 0))
        self.message.topics[0].name = self.name
        self.message.topics[0].topic_id = broker.context.metadata_cache.topic_id(self.name)
        add = Commits.add

        def counted(commits, commit):
            add(commits, commit)
            self.repeats += commit.decision is not None

        monkeypatch.setattr(Commits, "add", counted)

    def commit(self, version=9):
        for each in self.message.topics[0].partitions:
            each.committed_offset += 1 + each.partition_index
        self.client.send(self.message, version)
        self.broker.turn(self.client)
        (error,) = {each.error_code for each in self.client.response().topics[0].partitions}
        return error

    def settle(self, version=9):
        """Metadata that follows the topic's creation may end the first decisions."""
        before = self.repeats
        eventually(
            lambda: not any(self.commit(version) for _ in range(10)) and self.repeats > before + 8, "repeated commits"
        )

    @property
    def is_stored(self):
        found = stored(self.broker, self.name)
        return all(
            found.get((self.name, each.partition_index))
            == (each.committed_offset, each.committed_leader_epoch, each.committed_metadata, True)
            for each in self.message.topics[0].partitions
        )


@pytest.fixture
def consumer(broker, monkeypatch):
    made = Consumer(broker, monkeypatch)
    made.settle()
    return made


def test_any_change_of_the_request_is_stored(consumer):
    for version in versions_of(consumer.message, 2):
        consumer.settle(version)
        assert consumer.is_stored
    for field, value in (("committed_leader_epoch", 7), ("committed_metadata", "a"), ("committed_metadata", "b")):
        setattr(consumer.message.topics[0].partitions[1], field, value)
        assert (consumer.commit(10), consumer.is_stored, consumer.commit(10), consumer.is_stored) == (0, True, 0, True)
    consumer.message.topics[0].partitions[0].partition_index = 1
    assert (consumer.commit(10), consumer.is_stored) == (0, True)


@pytest.mark.parametrize("version", versions_of(OffsetCommitRequest, 2))
def test_a_request_repeats_a_decision_only_if_nothing_but_its_offsets_differs(version):
    header, message = RequestHeader(8, version, 1, "c"), simple_commit("g", (3, 1), metadata="note")
    request = request_of(header, frame := encode_request(header, message))
    offsets = {TopicPartition("a", index): OffsetAndMetadata(5) for index in (3, 1)}
    decision, repeated = decisions.Decision(request, row_of(request), Committer("g"), 0, offsets), 0
    for at in range(request.body_offset + 4, len(frame)):
        other = request_of(header, frame[:at] + bytes([frame[at] ^ 0x81]) + frame[at + 1 :])
        if (numbers := decision.offsets_in(other)) is not None:
            repeated += 1
            for each, number in zip(message.topics[0].partitions, numbers, strict=True):
                each.committed_offset = number
            assert encode_request(header, message)[4:] == other.frame
    assert repeated == 16
    assert decision.offsets_in(request_of(header, frame[:-1])) is None


@pytest.mark.parametrize("indexes", [(0, 0), (0, 99)], ids=["repeated", "unknown"])
def test_a_commit_that_stores_fewer_offsets_than_it_names_is_checked_each_time(consumer, indexes):
    partitions = consumer.message.topics[0].partitions = simple_commit("", indexes).topics[0].partitions
    before = consumer.repeats
    for offset in range(3):
        partitions[0].committed_offset, partitions[1].committed_offset = offset, offset + 10
        consumer.client.send(consumer.message, 9)
        consumer.broker.turn(consumer.client)
        errors = {each.partition_index: each.error_code for each in consumer.client.response().topics[0].partitions}
        assert errors == {index: ErrorCode.UNKNOWN_TOPIC_OR_PARTITION if index else 0 for index in indexes}
        assert stored(consumer.broker, consumer.name)[consumer.name, 0][0] == offset + (0 if indexes[1] else 10)
    assert consumer.repeats == before


def test_commits_that_arrive_together_all_repeat_the_decision(consumer):
    before = consumer.repeats
    for offset in (20, 30, 10):
        consumer.message.topics[0].partitions[0].committed_offset = offset
        consumer.client.send(consumer.message, 9)
    consumer.broker.turn(consumer.client)
    errors = {each.error_code for _ in range(3) for each in consumer.client.response().topics[0].partitions}
    assert (errors, consumer.repeats - before, consumer.is_stored) == ({0}, 3, True)


def test_metadata_that_is_too_long_is_refused_every_time(consumer):
    partitions = consumer.message.topics[0].partitions
    del partitions[1:]
    partitions[0].committed_metadata = "n" * 151
    assert [consumer.commit(7) for _ in range(3)] == [ErrorCode.OFFSET_METADATA_TOO_LARGE] * 3


@pytest.mark.parametrize("resource", [ResourceType.TOPIC, ResourceType.GROUP])
def test_a_new_acl_holds_from_the_next_commit_on(broker, consumer, resource):
    add_acl(broker, resource, consumer.name, DENY)
    assert (consumer.commit(), consumer.is_stored) == (ErrorCode[f"{resource.name}_AUTHORIZATION_FAILED"], False)


def test_a_denied_consumer_is_logged_once_for_each_commit(broker, consumer, caplog):
    add_acl(broker, ResourceType.TOPIC, consumer.name, DENY)
    consumer.commit()
    with caplog.at_level(logging.INFO, authorizer.logger.name):
        caplog.clear()
        assert [consumer.commit() for _ in range(3)] == [ErrorCode.TOPIC_AUTHORIZATION_FAILED] * 3
    assert sum("is Denied" in line for line in caplog.messages) == 3


@pytest.mark.parametrize(
    ("run", "limit", "counts"),
    [(2, 1 << 20, range(1, 12)), (4, 1 << 20, range(1, 12)), (20, 1 << 20, [10]), (200, 0, [1])],
    ids=["pairs", "fours", "long runs", "no room"],
)
def test_few_decisions_are_made_that_do_not_pay(broker, consumer, monkeypatch, run, limit, counts):
    made, keep, kept = [], decisions.Decisions.keep, no_decisions(broker)
    monkeypatch.setattr(decisions, "MAX_KEPT_BYTES", limit)
    monkeypatch.setattr(decisions.Decisions, "current", lambda _: kept)
    monkeypatch.setattr(decisions.Decisions, "keep", lambda *arguments: made.append(keep(*arguments)))
    for number in range(200):
        consumer.message.topics[0].partitions[1].partition_index = number // run % 2
        assert consumer.commit() == 0
    assert len(made) in counts
    assert consumer.is_stored


def test_a_connection_with_another_principal_is_authorized_again(consumer):
    consumer.client.end.info.principal = "User:bob"
    assert (consumer.commit(), consumer.is_stored) == (ErrorCode.GROUP_AUTHORIZATION_FAILED, False)


def test_a_member_that_has_left_is_fenced(broker, consumer):
    join = ConsumerGroupHeartbeatRequest(
        group_id=consumer.name, member_id="m", rebalance_timeout_ms=60_000, subscribed_topic_names=[consumer.name],
        topic_partitions=[],
    )  # fmt: skip
    epoch = broker.call(join, 1).member_epoch
    assert consumer.commit() == ErrorCode.UNKNOWN_MEMBER_ID
    consumer.message.member_id, consumer.message.generation_id_or_member_epoch = "m", epoch
    consumer.settle()
    leave = ConsumerGroupHeartbeatRequest(group_id=consumer.name, member_id="m", member_epoch=-1)
    assert not broker.call(leave, 1).error_code
    assert (consumer.commit(), consumer.is_stored) == (ErrorCode.UNKNOWN_MEMBER_ID, False)


def test_a_topic_that_is_created_again_gets_a_new_decision(broker, consumer):
    deletion = DeleteTopicsRequest(topic_names=[consumer.name], timeout_ms=30_000)
    assert not broker.call(deletion, 5).responses[0].error_code
    eventually(lambda: not broker.context.zk.exists(f"/brokers/topics/{consumer.name}"), "the deletion")
    broker.create_topic(consumer.name, 3)
    assert (consumer.commit(), consumer.is_stored) == (0, True)  # an offset with the old topic id would be hidden


def test_a_former_coordinator_refuses(broker, consumer):
    owned = broker.context.group_coordinator.owned
    partition = owned.partition_of(consumer.name)
    owned.unload(partition, None)
    try:
        assert consumer.commit() == ErrorCode.NOT_COORDINATOR
    finally:
        owned.load(partition, 0)
    consumer.commit()
    assert consumer.is_stored


@pytest.mark.parametrize(("group", "count"), [("g", 1), ("g", 300), ("é" * 60, 50)])
def test_the_decisions_stay_within_their_memory(broker, monkeypatch, group, count):
    monkeypatch.setattr(decisions, "MAX_KEPT_BYTES", limit := 1 << 20)
    header, kept = RequestHeader(8, 9, 1, "c"), no_decisions(broker)
    request = request_of(header, encode_request(header, simple_commit(group, range(count))))
    tracemalloc.start()
    try:
        while kept._cost < 2 * limit:
            offsets = {TopicPartition("a", n): OffsetAndMetadata(1, 1, "", 1, None, b"i" * 16) for n in range(count)}
            decision = decisions.Decision(request, row_of(request), Committer(group), 0, offsets)
            decision.success = bytes(7 * count), (0,) * count
            decision.series.batch(group, SeriesOffsets(decision.series, range(count), 0), 4, 0, 0)
            kept.keep(object(), decision)
        used = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    assert limit / 4 < used < limit * 1.25  # with the last decision, which is not kept
    kept._cost = decisions._MAX_OFFERED_BYTES + 1
    assert not kept.current().by_connection


@pytest.mark.parametrize("count", [1, 2, 65, 200])
def test_a_kept_batch_equals_a_new_one(count):
    random = Random(count)
    first = {
        TopicPartition(random.choice(("a", "b" * 200)), index): OffsetAndMetadata(
            0, random.randrange(-1, 9), random.choice(("", "", "é", "n" * 130)), 0, None,
            random.choice((b"\xff" * 16, bytes(16))),
        )
        for index in range(count)
    }  # fmt: skip
    series = CommitSeries(first)
    for now, (version, codec) in enumerate([(3, 0), (3, 0), (4, 0), (4, 1), (2, 3), (1, 0)]):
        numbers = [random.randrange(-1, 1 << 63) for _ in first]
        commit = SeriesOffsets(series, numbers, now)
        assert [OffsetAndMetadata(*each[:5]) for each in commit.values()] == [
            OffsetAndMetadata(number, each.leader_epoch, each.metadata, now)
            for number, each in zip(numbers, first.values(), strict=True)
        ]
        assert series.batch("g", commit, version, 9, codec) == offsets_batch("g", commit, version, 9, codec)


@pytest.mark.parametrize("seed", range(5))
def test_offsets_that_are_noted_whole_equal_those_that_are_entered(seed):
    random, (noted, entered), flying = Random(seed), (GroupOffsets("g") for _ in range(2)), []
    partitions = [TopicPartition("a", index) for index in range(6)]

    def a_series():
        value = OffsetAndMetadata(0, random.randrange(9), "", 0, None, b"i" * 16)
        return CommitSeries(dict.fromkeys(random.sample(partitions, random.randint(1, 3)), value))

    series, were_noted = [a_series() for _ in range(3)], 0
    for at in range(3000):
        draw = random.random()
        if draw < 0.02:
            series[random.randrange(3)] = a_series()
        elif draw < 0.04:
            assert noted.remove(gone := random.sample(partitions, 2)) == entered.remove(gone)
        elif draw < 0.06:
            assert (noted.committed, noted.pending) == (entered.committed, entered.pending)
        elif draw < 0.08:
            for each in (noted, entered):
                each.prepare_txn(1, {partitions[0]: (value := OffsetAndMetadata(at))})
                each.appended_txn(1, partitions[0], CommittedOffset(at, value))
                each.complete_txn(1, True)
        elif draw < 0.15 or not flying:
            one = random.choice(series)
            commit = SeriesOffsets(one, [random.randrange(3) for _ in one.successes], 0)
            flying.append((at, commit, one.values(commit.numbers, 0)))
            noted.prepare(commit)
            entered.prepare(flying[-1][2])
        else:
            batch_offset, *commits = flying.pop(random.randrange(len(flying)))
            for each, commit in zip((noted, entered), commits, strict=True):
                if draw < 0.95:
                    each.all_appended(commit, batch_offset)
                else:
                    for partition, value in commit.items():
                        each.failed(partition, value, batch_offset)
                    each.confirm()
            were_noted += commits[0]._values is None
        assert (len(noted), noted.is_empty) == (len(entered), entered.is_empty)
        assert noted._noted <= 6 + 3
    assert were_noted > 200
