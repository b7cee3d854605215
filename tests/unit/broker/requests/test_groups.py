"""What the requests of a group share, and that errors and delays reach only the requests they concern."""

import errno
import os

import pytest

from odradek.broker.replication.leader import partition_reads
from odradek.broker.requests.fetch.readers import MAX_COPIED_BYTES
from odradek.broker.security.acl.bindings import (
    ALLOW,
    LITERAL,
    Binding,
    BindingFilter,
    Entry,
    EntryFilter,
    Pattern,
    PatternFilter,
)
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.log.segments import file_records
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.fetch import FetchPartition, FetchRequest, FetchTopic
from odradek.network.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
)
from odradek.network.protocol.messages.produce import PartitionProduceData
from odradek.network.server.connections.flow import THROTTLED
from tests.support.wire import batch, fresh_name, produce_request, records_of
from tests.unit.broker.requests.driven import driven_broker

SETTINGS = {
    "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
    "super.users": "User:ANONYMOUS;User:admin",
}


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with driven_broker(tmp_path_factory.mktemp("turns"), SETTINGS) as running:
        yield running


def new_topic(broker):
    """Two partitions with one record each."""
    name = fresh_name()
    broker.create_topic(name, 2)
    for partition in range(2):
        broker.call(produce_request(name, batch([b"first"]), partition=partition), 9)
    return name


@pytest.fixture
def topic(broker):
    return new_topic(broker)


@pytest.fixture
def writes(monkeypatch):
    sizes, write = [], file_records.pwrite_fully
    monkeypatch.setattr(
        file_records, "pwrite_fully", lambda fd, data, at: (sizes.append(len(data)), write(fd, data, at))
    )
    return sizes


def produce(client, topic, partition=0, acks=1, timeout_ms=30_000, client_id="client", value=b"v"):
    request = produce_request(topic, batch([value]), partition=partition, acks=acks)
    request.timeout_ms = timeout_ms
    client.send(request, 11, client_id)


def produced(client):
    (result,) = client.response().responses[0].partition_responses
    return ErrorCode(result.error_code), result.base_offset


def fetch(client, topic, offset, session=(0, -1), wait_ms=30_000, **options):
    partitions = [FetchPartition(partition=0, fetch_offset=offset, partition_max_bytes=1 << 20)]
    request = FetchRequest(
        max_wait_ms=wait_ms, min_bytes=1, session_id=session[0], session_epoch=session[1],
        topics=[FetchTopic(topic=topic, partitions=partitions)], **options,
    )  # fmt: skip
    client.send(request, 12)


def commit(client, group, topic, offset, **options):
    partitions = [OffsetCommitRequestPartition(partition_index=0, committed_offset=offset)]
    topics = [OffsetCommitRequestTopic(name=topic, partitions=partitions)]
    client.send(OffsetCommitRequest(group_id=group, topics=topics, **options), 9)


def committed(client):
    return ErrorCode(client.response().topics[0].partitions[0].error_code)


def follow(broker, topic, offset):
    """Broker 2 fetches from this offset."""
    follower = broker.client()
    fetch(follower, topic, offset, wait_ms=0, replica_id=2)
    broker.turn(follower)
    follower.response()


def test_each_partition_gets_one_write_also_from_requests_for_several(broker, topic, writes):
    clients = [broker.client() for _ in range(21)]
    for number, client in enumerate(clients[:20]):
        produce(client, topic, number % 2, acks=(1, -1)[number // 10])
    both = produce_request(topic, batch([b"v"]))
    both.topic_data[0].partition_data.append(PartitionProduceData(index=1, records=batch([b"v"])))
    clients[20].send(both, 11)
    broker.turn(*clients)
    assert writes == [11 * len(batch([b"v"]))] * 2
    assert [produced(client) for client in clients[:20]] == [(ErrorCode.NONE, 1 + number // 2) for number in range(20)]
    assert [each.base_offset for each in clients[20].response().responses[0].partition_responses] == [11, 11]


def test_requests_sent_ahead_keep_their_order(broker, topic):
    clients = [broker.client() for _ in range(3)]
    for client in clients:
        for number in range(100):
            produce(client, topic, value=b"%d" % number)
            if number == 50:
                fetch(client, topic, 0, wait_ms=0)
    broker.turn(*clients)
    for first, client in enumerate(clients, 1):
        offsets = [produced(client)[1] for _ in range(51)]
        assert records_of(client.response().responses[0].partitions[0])[offsets[-1]].value == b"50"
        offsets += [produced(client)[1] for _ in range(49)]
        assert offsets == list(range(first, 301, 3))


def test_a_revoked_acl_fails_only_its_principal_at_the_next_request(broker, topic):
    def grant(user, operation, resource, name):
        binding = Binding(Pattern(resource, name, LITERAL), Entry(user, "*", operation, ALLOW))
        assert broker.context.acls.create_acls([binding]) == [None]

    users = ["User:ann", "User:bob"]
    for user in users:
        grant(user, Operation.WRITE, ResourceType.TOPIC, topic)
        grant(user, Operation.READ, ResourceType.TOPIC, topic)
        grant(user, Operation.READ, ResourceType.GROUP, user)
    producers, fetchers, committers = ([broker.client(user) for user in users] for _ in range(3))

    def errors():
        for user, producer, fetcher, committer in zip(users, producers, fetchers, committers, strict=True):
            produce(producer, topic)
            fetch(fetcher, topic, 0)
            commit(committer, user, topic, 1)
        broker.turn(*producers, *fetchers, *committers)
        fetched = [each.response().responses[0].partitions[0] for each in fetchers]
        assert all(bool(each.error_code) != bool(each.records) for each in fetched)
        return (
            [produced(each)[0] for each in producers],
            [each.error_code for each in fetched],
            [*map(committed, committers)],
        )

    assert errors() == errors() == ([ErrorCode.NONE] * 2,) * 3
    broker.context.acls.delete_acls(
        [BindingFilter(PatternFilter(ResourceType.TOPIC, topic, LITERAL), EntryFilter("User:ann", None, 1, 1))]
    )
    assert errors() == ([ErrorCode.TOPIC_AUTHORIZATION_FAILED, ErrorCode.NONE],) * 3
    assert broker.partition(topic).log.log_end_offset == 1 + 2 + 2 + 1


def test_each_request_is_acknowledged_when_its_own_batch_is_replicated(broker, topic):
    broker.set_leader(topic, 0, 1, [1, 2])
    first, leader_only, second, hurried = clients = [broker.client() for _ in range(4)]
    produce(first, topic, acks=-1)
    produce(leader_only, topic, acks=1)
    produce(second, topic, acks=-1)
    produce(hurried, topic, acks=-1, timeout_ms=1)
    broker.turn(*clients)
    assert produced(leader_only) == (ErrorCode.NONE, 2)
    assert produced(hurried) == (ErrorCode.REQUEST_TIMED_OUT, 4)
    assert not first.has_response
    follow(broker, topic, 2)
    assert produced(first) == (ErrorCode.NONE, 1)
    assert not second.has_response
    follow(broker, topic, 4)
    assert produced(second) == (ErrorCode.NONE, 3)


def test_a_leader_change_fails_what_is_not_replicated_and_only_that_partition(broker, topic):
    for partition in range(2):
        broker.set_leader(topic, partition, 1, [1, 2] if partition == 0 else [1])
    replicated, lost, elsewhere = clients = [broker.client() for _ in range(3)]

    def turn():
        for client in clients:
            produce(client, topic, int(client is elsewhere), acks=-1)
        broker.turn(*clients)

    turn()
    follow(broker, topic, 2)
    broker.set_leader(topic, 0, 2, [2])
    assert [produced(each)[0] for each in clients] == [ErrorCode.NONE, ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.NONE]
    turn()
    assert produced(replicated) == produced(lost) == (ErrorCode.NOT_LEADER_OR_FOLLOWER, -1)
    assert produced(elsewhere) == (ErrorCode.NONE, 2)


def test_too_few_replicas_fail_only_the_requests_that_need_them(tmp_path):
    with driven_broker(tmp_path, {"min.insync.replicas": "2"}) as broker:
        topic = new_topic(broker)
        broker.set_leader(topic, 0, 1, [1])
        clients = [broker.client() for _ in range(3)]
        for client, acks in zip(clients, (1, -1, 1), strict=True):
            produce(client, topic, acks=acks)
        broker.turn(*clients)
        assert [*map(produced, clients)] == [
            (ErrorCode.NONE, 1),
            (ErrorCode.NOT_ENOUGH_REPLICAS, -1),
            (ErrorCode.NONE, 2),
        ]


def test_a_failed_write_fails_the_requests_in_it_and_no_others(broker, topic, monkeypatch):
    write, failing = file_records.pwrite_fully, broker.partition(topic, 1).log.active_segment.records.open().fd

    def fail_one_file(fd, data, at):
        if fd == failing:  # an error that leaves the log directory online
            raise OSError(errno.EMFILE, os.strerror(errno.EMFILE))
        write(fd, data, at)

    clients = [broker.client() for _ in range(4)]

    def turn():
        for number, client in enumerate(clients):
            produce(client, topic, number % 2)
        broker.turn(*clients)
        return [*map(produced, clients)]

    with monkeypatch.context() as patch:
        patch.setattr(file_records, "pwrite_fully", fail_one_file)
        failed = ErrorCode.KAFKA_STORAGE_ERROR, -1
        assert turn() == [(ErrorCode.NONE, 1), failed, (ErrorCode.NONE, 2), failed]
    assert [offset for _, offset in turn()] == [3, 1, 4, 2]


def test_a_quota_throttles_only_its_client(tmp_path):
    with driven_broker(tmp_path) as broker:
        topic = new_topic(broker)
        broker.context.quotas.on_client("greedy", {"producer_byte_rate": "10"})
        clients = {name: broker.client() for name in ("modest", "greedy")}
        for name, client in clients.items():
            produce(client, topic, client_id=name, value=bytes(5000))
        broker.turn(*clients.values())
        modest, greedy = (client.response() for client in clients.values())
        assert modest.throttle_time_ms == 0 < greedy.throttle_time_ms
        assert greedy.responses[0].partition_responses[0].base_offset == 2
        assert [bool(client.end.flow.pauses & THROTTLED) for client in clients.values()] == [False, True]


def test_commits_share_a_write_and_keep_their_own_errors(broker, topic, writes):
    clients = [broker.client() for _ in range(8)]
    for offset in (5, 6):
        writes.clear()
        for number, client in enumerate(clients):
            stranger = {"generation_id_or_member_epoch": 4, "member_id": "m"} if number == 3 else {}
            commit(client, f"{topic}-{number % 7}", topic, offset * 10 + number, **stranger)
        broker.turn(*clients)
        assert [bool(committed(client)) for client in clients] == [number == 3 for number in range(8)]
    assert len(writes) == 1
    found = [broker.context.group_coordinator.offsets.fetch(f"{topic}-{number}", None)[1] for number in range(4)]
    assert [[each.value.offset for each in offsets.values()] for offsets in found] == [[67], [61], [62], []]


@pytest.mark.parametrize("size", [10, MAX_COPIED_BYTES + 1])
def test_fetches_woken_by_one_append_share_the_read_and_keep_their_sessions(broker, topic, size, monkeypatch):
    clients, producer = [broker.client() for _ in range(10)], broker.client()
    for client in clients:
        fetch(client, topic, 0, session=(0, 0))
    broker.turn(*clients)
    sessions = [client.response().session_id for client in clients]
    assert len(set(sessions) - {0}) == 10
    for client, session in zip(clients, sessions, strict=True):
        fetch(client, topic, 1, session=(session, 7 if client is clients[0] else 1))
    broker.turn(*clients)
    assert clients[0].response().error_code == ErrorCode.INVALID_FETCH_SESSION_EPOCH
    assert not any(client.has_response for client in clients)
    reads, read = [], partition_reads.read_records
    monkeypatch.setattr(partition_reads, "read_records", lambda *a: (reads.append(a), read(*a))[1])
    produce(producer, topic, value=bytes(size))
    for _ in range(2):  # a large request takes two reads
        broker.turn(producer)
    assert produced(producer) == (ErrorCode.NONE, 1)
    for client, session in zip(clients[1:], sessions[1:], strict=True):
        response = client.response()
        assert response.session_id == session
        assert [len(record.value) for record in records_of(response.responses[0].partitions[0])] == [size]
    assert len(reads) == 1


def test_a_shared_wait_that_expires_answers_every_fetch(broker, topic):
    clients = [broker.client() for _ in range(3)]
    for client in clients:
        fetch(client, topic, 1, wait_ms=20)
    broker.turn(*clients)
    for client in clients:
        (partition,) = client.response().responses[0].partitions
        assert (partition.error_code, partition.high_watermark, len(partition.records)) == (0, 1, 0)


def test_the_meters_count_every_request_of_a_group(broker, topic):
    metrics, clients = broker.context.replica_manager.metrics, [broker.client() for _ in range(5)]
    for client in clients:
        produce(client, topic)
    broker.turn(*clients)
    for client in clients:
        produced(client)
        fetch(client, topic, 1)
    broker.turn(*clients)
    metrics.flush()
    meters, size = metrics.topic(topic), len(batch([b"v"]))
    assert (meters.total_produce.count, meters.messages_in.count) == (2 + 5, 2 + 5)
    assert (meters.total_fetch.count, meters.bytes_out.count) == (5, 5 * 5 * size)
