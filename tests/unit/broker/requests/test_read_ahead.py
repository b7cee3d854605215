"""Which writes let the next one of their connection start while they wait for a follower."""

import tracemalloc
from unittest import mock

import pytest

from odradek.broker.api import produce as handler
from odradek.broker.requests.produce import appending
from odradek.controller.topic_names import OFFSETS_TOPIC
from odradek.log.records.compression.codecs import Codec
from odradek.network.protocol.errors import ErrorCode as E
from odradek.network.protocol.messages.offset_fetch import OffsetFetchRequest
from odradek.network.server.limits.memory_pool import MemoryPool
from tests.support.polling import eventually
from tests.support.wire import batch, produce_request
from tests.unit.broker.requests.driven import driven_broker
from tests.unit.broker.requests.test_groups import commit, committed, follow, new_topic, produce, produced

DEPTH = 8
SETTINGS = {
    "odradek.max.in.flight.writes.per.connection": str(DEPTH),
    "offsets.topic.num.partitions": "1",
    "offsets.commit.timeout.ms": "600000",
    "replica.lag.time.max.ms": "3600000",
}


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with driven_broker(tmp_path_factory.mktemp("ahead"), SETTINGS) as running:
        running.set_leader(OFFSETS_TOPIC, 0, 1, [1, 2])
        yield running


@pytest.fixture
def topic(broker):
    """Partition 0 has a follower, and each partition has one record."""
    broker.set_leader(name := new_topic(broker), 0, 1, [1, 2])
    return name


def appended(broker, client, topic):
    for _ in range(4):
        broker.turn(client)
    return broker.partition(topic).log.log_end_offset - 1


def numbered(topic, sequence, value=b"v", **options):
    return produce_request(topic, batch([value], producer_id=7, producer_epoch=0, base_sequence=sequence, **options))


def test_the_setting_bounds_the_unanswered_writes(broker, topic):
    client, used = broker.client(), broker.context.read_ahead.memory.used
    for _ in range(DEPTH + 2):
        produce(client, topic, acks=-1)
    assert (appended(broker, client, topic), client.has_response) == (DEPTH, False)
    follow(broker, topic, 3)
    assert appended(broker, client, topic) == DEPTH + 2
    follow(broker, topic, DEPTH + 3)
    assert [produced(client) for _ in range(DEPTH + 2)] == [(E.NONE, 1 + each) for each in range(DEPTH + 2)]
    assert broker.context.read_ahead.memory.used == used


def test_every_unanswered_batch_of_an_idempotent_producer_is_recognized_in_a_retry(broker, topic):
    for client in (broker.client(), broker.client()):
        for sequence in range(DEPTH):
            client.send(numbered(topic, sequence), 9)
        assert appended(broker, client, topic) == 5
    follow(broker, topic, 6)
    assert [produced(client) for _ in range(5)] == [(E.NONE, 1 + each) for each in range(5)]


def test_a_write_that_goes_to_a_handler_is_not_overtaken(broker, topic):
    client = broker.client()
    for each in (numbered(topic, 0), numbered(topic, 1, bytes(2 << 20), codec=Codec.ZSTD), numbered(topic, 2)):
        client.send(each, 9)
    eventually(lambda: appended(broker, client, topic) == 2)
    follow(broker, topic, 3)
    assert [produced(client), produced(client)] == [(E.NONE, 1), (E.NONE, 2)]
    assert appended(broker, client, topic) == 3


def test_each_write_keeps_its_own_acks_and_timeout(broker, topic):
    client, waits = broker.client(), broker.context.replica_manager.delayed.produce
    before = waits.num_delayed
    for options in ({"acks": -1}, {"acks": 1}, {"acks": -1, "partition": 1}, {"acks": -1, "timeout_ms": 1}):
        produce(client, topic, **options)
    assert appended(broker, client, topic) == 3
    eventually(lambda: waits.num_delayed <= before + 1)
    assert not client.has_response
    follow(broker, topic, 2)
    assert [produced(client) for _ in range(4)] == [(E.NONE, 1), (E.NONE, 2), (E.NONE, 1), (E.REQUEST_TIMED_OUT, 3)]


def test_a_waiting_write_keeps_no_records(broker, topic):
    client, size = broker.client(), 100_000
    tracemalloc.start()
    try:
        for number in range(DEPTH):
            produce(client, topic, acks=-1, value=bytes(size))
            assert appended(broker, client, topic) == number + 1
        buffers = [each for each in tracemalloc.take_snapshot().traces if each.size >= size]
    finally:
        tracemalloc.stop()
    assert len(buffers) <= 1, "the reader keeps one for the next request"
    broker.set_leader(topic, 0, 2, [2])
    assert {produced(client)[0] for _ in range(DEPTH)} == {E.NOT_LEADER_OR_FOLLOWER}


def test_without_memory_each_connection_is_still_served_one_write_at_a_time(broker, topic, monkeypatch):
    monkeypatch.setattr(broker.context.read_ahead, "memory", MemoryPool(1))
    for client, total in ((broker.client(), 2), (broker.client(), 3)):
        for _ in range(4):
            produce(client, topic, acks=-1)
        assert appended(broker, client, topic) == total


def test_without_memory_no_write_is_checked_twice(broker, topic, monkeypatch):
    monkeypatch.setattr(broker.context.read_ahead, "memory", MemoryPool(1))
    client = broker.client()
    for _ in range(6):
        produce(client, topic)
    with mock.patch.object(handler, "admit", wraps=handler.admit) as admit:
        assert (appended(broker, client, topic), admit.call_count) == (6, 6)


@pytest.mark.parametrize("quota", ["producer_byte_rate", "request_percentage"])
def test_only_a_client_with_a_quota_is_not_read_ahead(broker, topic, quota):
    broker.context.quotas.on_client(quota, {quota: "1e9"})
    for client_id, total in ((quota, 1), ("other", 5)):
        client = broker.client()
        for _ in range(4):
            produce(client, topic, acks=-1, client_id=client_id)
        assert appended(broker, client, topic) == total


@pytest.mark.parametrize("expired", [0, 1, 2])
def test_the_later_commit_wins_whatever_becomes_of_earlier_ones(broker, topic, expired):
    client, start = broker.client(), broker.partition(OFFSETS_TOPIC).log.log_end_offset
    for offset in (30, 20, 10):
        commit(client, topic, topic, offset)
        broker.turn(client)  # each gets a wait of its own
    client.send(OffsetFetchRequest(group_id=topic, topics=None, require_stable=True), 7)
    assert appended(broker, client, OFFSETS_TOPIC) == start + 2
    key, waits = broker.partition(OFFSETS_TOPIC).topic_partition, broker.context.replica_manager.delayed.produce
    for wait in list(waits.by_key.get(key, ()))[:expired]:
        wait.run()
    follow(broker, OFFSETS_TOPIC, start + 3)
    assert [committed(client) for _ in range(3)] == [E.REQUEST_TIMED_OUT] * expired + [E.NONE] * (3 - expired)
    assert client.response().topics[0].partitions[0].committed_offset == 10


@pytest.fixture
def appends(broker):
    appender = broker.context.replica_manager.appender
    with mock.patch.object(appender, "_append_run", wraps=appender._append_run) as spy:
        yield spy


def test_writes_that_arrive_together_share_an_append_until_the_header_changes(broker, topic, appends):
    client = broker.client()
    for client_id in "aaabbb":
        produce(client, topic, acks=-1, client_id=client_id)
    assert (appended(broker, client, topic), appends.call_count) == (6, 2)
    follow(broker, topic, 7)
    assert [produced(client) for _ in range(6)] == [(E.NONE, 1 + each) for each in range(6)]


def test_commits_that_arrive_together_share_an_append_and_the_last_wins(broker, topic, appends):
    client, start = broker.client(), broker.partition(OFFSETS_TOPIC).log.log_end_offset
    for offset in (20, 30, 10):
        commit(client, topic, topic, offset)
    client.send(OffsetFetchRequest(group_id=topic, topics=None, require_stable=True), 7)
    assert (appended(broker, client, OFFSETS_TOPIC), appends.call_count) == (start + 2, 1)
    follow(broker, OFFSETS_TOPIC, start + 3)
    assert [committed(client) for _ in range(3)] == [E.NONE] * 3
    assert client.response().topics[0].partitions[0].committed_offset == 10


def test_a_handler_that_fails_after_its_first_response_leaves_no_successor_waiting(broker, topic, monkeypatch, caplog):
    def respond_to_one(context, produces, respond=appending.respond):
        respond(context, produces[:1])
        raise RuntimeError("a bug")

    client, used = broker.client(), broker.context.read_ahead.memory.used
    monkeypatch.setattr(appending, "respond", respond_to_one)
    for _ in range(3):
        produce(client, topic, partition=1)
    broker.turn(client)
    assert (produced(client), client.end.closed) == ((E.NONE, 1), True)
    assert broker.context.read_ahead.memory.used == used
    assert "a bug" in caplog.text


@pytest.mark.parametrize("is_commit", [False, True])
def test_nothing_is_read_ahead_from_the_expiry_of_the_session_until_the_new_roles(broker, topic, is_commit):
    """A demotion would refuse the appended writes, and a later election would keep them beside their retries."""
    client, isolation, written = broker.client(), broker.context.isolation, OFFSETS_TOPIC if is_commit else topic
    start = broker.partition(written).log.log_end_offset
    isolation.note_expiry(broker.context.broker_epoch)
    try:
        for offset in range(4):
            commit(client, topic, topic, offset) if is_commit else produce(client, topic, acks=-1)
        assert appended(broker, client, written) == start
    finally:
        isolation.note_roles(broker.context.broker_epoch + 1)
    follow(broker, written, start + 1)
    assert appended(broker, client, written) == start + 3
    follow(broker, written, start + 4)
