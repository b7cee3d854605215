"""What the Fetch requests of a turn share, what stays their own, and which of them are left to the handler pool."""

from dataclasses import asdict

import pytest

from odradek.broker.replication.leader import partition_reads
from odradek.broker.requests.contract import LOOP
from odradek.broker.requests.fetch import readers
from odradek.broker.requests.fetch.sessions import SessionReader
from odradek.broker.requests.quota_call import QuotaCall
from odradek.log.records.append_types import AppendOrigin
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.fetch import FetchPartition, FetchRequest, FetchTopic
from odradek.network.server.connections import outbox
from tests.support.wire import batch, fresh_name, records_of
from tests.unit.broker.requests.driven import driven_broker

PARTITIONS = 6


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with driven_broker(tmp_path_factory.mktemp("fetches")) as running:
        running.context.quotas.on_client("greedy", {"consumer_byte_rate": "1000"})
        yield running


@pytest.fixture
def topic(broker):
    name = fresh_name()
    broker.create_topic(name, PARTITIONS)
    return name


@pytest.fixture
def reads(monkeypatch):
    """The numbers of the partitions that are read from now on."""
    numbers, read = [], partition_reads.read_records

    def noted(partition, *arguments):
        numbers.append(partition.topic_partition.partition)
        return read(partition, *arguments)

    monkeypatch.setattr(partition_reads, "read_records", noted)
    return numbers


@pytest.fixture
def queued(broker, monkeypatch):
    """The requests that go to the handler pool from now on."""
    requests, channel = [], broker.server.socket_server.request_channel
    put = type(channel).put
    monkeypatch.setattr(type(channel), "put", lambda self, request: requests.append(request) or put(self, request))
    return requests


@pytest.fixture
def lower_budget():
    def change(**limits):
        for name, limit in limits.items():
            object.__setattr__(LOOP, name, limit)

    usual = asdict(LOOP)
    yield change
    change(**usual)


def write(broker, topic, *numbers, size=1, acks=1, done=lambda _: None):
    entries = {TopicPartition(topic, number): batch([bytes(size)]) for number in numbers}
    broker.context.replica_manager.append_records(30_000, acks, entries, AppendOrigin.CLIENT, done)
    broker.context.action_queue.run()


def fetch(client, topic, offsets, session=(0, -1), wait_ms=0, version=12, client_id="client", replica_id=-1):
    partitions = [
        FetchPartition(partition=n, fetch_offset=at, partition_max_bytes=1 << 20) for n, at in offsets.items()
    ]
    request = FetchRequest(
        replica_id=replica_id, max_wait_ms=wait_ms, min_bytes=1, session_id=session[0], session_epoch=session[1],
        topics=[FetchTopic(topic=topic, partitions=partitions)],
    )  # fmt: skip
    client.send(request, version, client_id)


def counts(response):
    return {each.partition_index: len(records_of(each)) for topic in response.responses for each in topic.partitions}


def from_start(count=PARTITIONS):
    return dict.fromkeys(range(count), 0)


def test_consumers_of_several_partitions_share_a_read_of_those_that_changed(broker, topic, reads):
    clients = [broker.client() for _ in range(5)]
    for client in clients:
        fetch(client, topic, from_start(), (0, 0))
    broker.turn(*clients)
    sessions = [client.response().session_id for client in clients]
    for epoch, (offsets, number) in enumerate([({}, 2), ({2: 1}, 4), ({4: 1}, 0)], 1):
        reads.clear()
        for client, session in zip(clients, sessions, strict=True):
            fetch(client, topic, offsets, (session, epoch), 30_000)
        broker.turn(*clients)
        write(broker, topic, number)
        assert [counts(client.response()) for client in clients] == [{number: 1}] * 5
    assert reads == [4, 0]


def test_equal_requests_of_different_sessions_get_their_own_partitions(broker, topic):
    clients = [broker.client() for _ in range(3)]
    for number, client in enumerate(clients, 1):
        fetch(client, topic, {0: 0, number: 0}, (0, 0))
    broker.turn(*clients)
    for client in clients:
        fetch(client, topic, {}, (client.response().session_id, 1))
    write(broker, topic, 1, 2, 3)
    broker.turn(*clients)
    assert [counts(client.response()) for client in clients] == [{1: 1}, {2: 1}, {3: 1}]


def test_a_quota_withholds_only_the_records_of_its_client(broker, topic, queued):
    write(broker, topic, 0, size=50_000)
    clients = {name: broker.client() for name in ("modest", "greedy", "other")}
    for name, client in clients.items():
        fetch(client, topic, {0: 0}, client_id=name)
    broker.turn(*clients.values())
    responses = [client.response() for client in clients.values()]
    assert [(counts(each), each.throttle_time_ms > 0) for each in responses] == [
        ({0: 1}, False), ({}, True), ({0: 1}, False),
    ]  # fmt: skip
    assert not queued


def test_each_session_is_charged_for_what_it_is_told_and_loses_nothing_while_it_is_throttled(
    broker, topic, monkeypatch
):
    sizes, withheld = [], set()

    def withholds(call, size):
        sizes.append(size)
        return call.header.client_id in withheld

    def ask(epoch, offsets):
        sizes.clear()
        for name, client in clients.items():
            fetch(client, topic, offsets, (sessions.get(name, 0), epoch), client_id=name)
        broker.turn(*clients.values())
        return {name: client.response() for name, client in clients.items()}

    monkeypatch.setattr(QuotaCall, "withholds", withholds)
    clients, sessions = {name: broker.client() for name in ("first", "second", "third")}, {}
    sessions = {name: response.session_id for name, response in ask(0, from_start()).items()}
    assert sizes == [40 + 50 * PARTITIONS] * 3
    ask(1, {})
    assert sizes == [40] * 3
    write(broker, topic, 2)
    withheld.add("second")
    assert [counts(each) for each in ask(2, {2: 1}).values()] == [{2: 0}, {}, {2: 0}]
    assert sizes == [90] * 3
    withheld.clear()
    assert [counts(each) for each in ask(3, {}).values()] == [{}, {2: 0}, {}]
    assert sorted(sizes) == [40, 40, 90]


@pytest.mark.parametrize("step", ["state", "settle"])
def test_an_exception_fails_only_its_request(broker, topic, monkeypatch, step):
    write(broker, topic, 0)
    calls, real = [], getattr(SessionReader, step)

    def second_is_broken(*arguments):
        calls.append(arguments)
        return real(*arguments) if len(calls) != 2 else 1 // 0

    monkeypatch.setattr(SessionReader, step, second_is_broken)
    clients = [broker.client() for _ in range(3)]
    for client in clients:
        fetch(client, topic, {0: 0}, (0, 0))
    broker.turn(*clients)
    responses = [client.response() for client in clients]
    assert [(each.error_code, counts(each)) for each in responses] == [
        (0, {0: 1}), (ErrorCode.UNKNOWN_SERVER_ERROR, {}), (0, {0: 1}),
    ]  # fmt: skip


def test_a_followers_progress_wakes_a_consumer_once_for_all_partitions(broker, topic):
    for number in range(PARTITIONS):
        broker.set_leader(topic, number, 1, [1, 2])
    consumer, follower, acknowledged = broker.client(), broker.client(), []
    write(broker, topic, *range(PARTITIONS), acks=-1, done=acknowledged.append)
    fetch(consumer, topic, from_start(), wait_ms=30_000)
    broker.turn(consumer)
    assert not acknowledged
    fetch(follower, topic, dict.fromkeys(range(PARTITIONS), 1), replica_id=2)
    broker.turn(follower)
    assert counts(consumer.response()) == dict.fromkeys(range(PARTITIONS), 1)
    assert len(acknowledged) == 1


def test_only_expensive_requests_go_to_the_handler_pool(broker, topic, queued, lower_budget):
    lower_budget(fetch_partitions=5, turn_partitions=10)
    clients = [broker.client() for _ in range(4)]
    fetch(clients[0], topic, from_start(6), (0, 0))
    fetch(clients[1], topic, from_start(1), version=3)
    fetch(clients[2], topic, from_start(5), version=4)
    broker.turn(*clients[:3])
    session, _, _ = (client.response().session_id for client in clients[:3])
    assert [request.link for request in queued] == [clients[0].end, clients[1].end]
    queued.clear()
    write(broker, topic, *range(6))
    fetch(clients[0], topic, {}, (session, 1))
    for client in clients[1:]:
        fetch(client, topic, from_start(5))
    broker.turn(*clients)
    assert [len(counts(client.response())) for client in clients] == [6, 5, 5, 5]
    assert [request.link for request in queued] == [clients[0].end, clients[3].end]


def test_the_handler_pool_responds_to_the_consumer_of_one_partition(broker, topic, lower_budget):
    lower_budget(turn_partitions=0)
    client = broker.client()
    fetch(client, topic, {0: 0}, wait_ms=30_000)
    broker.turn(client)
    write(broker, topic, 0)
    assert counts(client.response()) == {0: 1}


def test_records_that_have_left_the_page_cache_are_sent(broker, topic, monkeypatch):
    write(broker, topic, 0, 1, size=40_000)
    write(broker, topic, 0, 1, size=40_000)
    probed = []
    for module in (readers, outbox):
        monkeypatch.setattr(module, "read_cached", lambda *_: None)
    monkeypatch.setattr(outbox, "in_page_cache", lambda *place: bool(probed.append(place)))
    client = broker.client()
    fetch(client, topic, from_start(2))
    broker.turn(client)
    assert counts(client.response()) == {0: 2, 1: 2}
    assert probed
