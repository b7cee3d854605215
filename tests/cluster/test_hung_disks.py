"""A log directory whose system calls hang stops neither the other directories nor the cluster.

The calls hang until a test ends them, so whatever is served before that did not wait for them.
"""

import json
import re

import pytest

from odradek.broker.requests.parking import MAX_BYTES, REQUEST_BYTES
from odradek.controller.topic_names import TRANSACTION_TOPIC
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.add_partitions_to_txn import (
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnTopic,
    AddPartitionsToTxnTransaction,
)
from odradek.network.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest
from odradek.network.protocol.messages.delete_groups import DeleteGroupsRequest
from odradek.network.protocol.messages.delete_topics import DeleteTopicsRequest
from odradek.network.protocol.messages.describe_groups import DescribeGroupsRequest
from odradek.network.protocol.messages.describe_log_dirs import DescribeLogDirsRequest
from odradek.network.protocol.messages.end_txn import EndTxnRequest
from odradek.network.protocol.messages.find_coordinator import FindCoordinatorRequest
from odradek.network.protocol.messages.heartbeat import HeartbeatRequest
from odradek.network.protocol.messages.init_producer_id import InitProducerIdRequest
from odradek.network.protocol.messages.join_group import JoinGroupRequest, JoinGroupRequestProtocol
from odradek.network.protocol.messages.leave_group import LeaveGroupRequest
from odradek.network.protocol.messages.list_groups import ListGroupsRequest
from odradek.network.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic
from odradek.network.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
)
from odradek.network.protocol.messages.offset_fetch import OffsetFetchRequest
from odradek.network.protocol.messages.sync_group import SyncGroupRequest
from odradek.network.protocol.messages.write_txn_markers import (
    WritableTxnMarker,
    WritableTxnMarkerTopic,
    WriteTxnMarkersRequest,
)
from tests.cluster.hanging_site import NEVER_STALLED, SESSION_MS, outcome, send, values, write
from tests.cluster.hanging_site import site as site
from tests.support import wire
from tests.support.commands import run
from tests.support.disks import FailingDisk
from tests.support.platforms import linux_only
from tests.support.polling import eventually
from tests.support.replication import IdempotentLoad, log_content, read_back, seen_partitions, wait_in_sync

pytestmark = linux_only("the library that makes calls hang is preloaded")


def join_request(group):
    return JoinGroupRequest(
        group_id=group,
        session_timeout_ms=SESSION_MS,
        rebalance_timeout_ms=30_000,
        protocol_type="test",
        protocols=[JoinGroupRequestProtocol(name="p", metadata=b"")],
    )


class Member:
    """The only member of a classic group whose offsets are in the hanging directory."""

    def __init__(self, cluster):
        self._broker = broker = cluster.victim
        eventually(lambda: not wire.call(broker, FindCoordinatorRequest(key="g"), 1).error_code, "the offsets topic")
        cluster.wait_topic("__consumer_offsets", 6)
        # The partition of a group with a name of one character is its code modulo the number of partitions.
        self.group = next(
            name for name in "abcdef" if broker.replica("__consumer_offsets", ord(name) % 6).parent == broker.data
        )
        join = join_request(self.group)
        joined = eventually(lambda: not (found := wire.call(broker, join, 3)).error_code and found, "the join")
        self._id = {"group_id": self.group, "generation_id": joined.generation_id, "member_id": joined.member_id}
        assert not wire.call(broker, SyncGroupRequest(**self._id), 2).error_code
        # That response is sent under the group's lock, and a commit that finds the lock taken leaves the event loop.
        assert wire.call(broker, DescribeGroupsRequest(groups=[self.group]), 3).groups[0].group_state == "Stable"

    def beat(self):
        assert wire.call(self._broker, HeartbeatRequest(**self._id), 2).error_code == ErrorCode.NONE

    def stay(self):
        """For longer than its session."""
        for _ in range(SESSION_MS // 250 + 2):
            self.beat()
            wire.pause(0.25)

    def commit(self, connection, topic):
        offsets = [OffsetCommitRequestTopic(name=topic, partitions=[OffsetCommitRequestPartition(committed_offset=1)])]
        group, generation, member = self._id.values()
        connection.send_request(
            OffsetCommitRequest(
                group_id=group, generation_id_or_member_epoch=generation, member_id=member, topics=offsets
            ),
            7,
        )


def committed(connection):
    return connection.receive_response().topics[0].partitions[0].error_code


@pytest.mark.parametrize("call", ["write", "read", "commit"])
def test_one_call_hangs_beside_another_directory_and_a_group(site, call):
    cluster = site(settings=NEVER_STALLED)
    broker, slow, healthy = cluster.victim, cluster.topic_in(0), cluster.topic_in(1)
    stuck, member = cluster.connect(), Member(cluster)
    cluster.evict(slow)
    cluster.disk.hang("read" if call == "read" else "write", once=True)
    if call == "write":
        send(stuck, slow)
    elif call == "read":
        stuck.send_request(wire.fetch_request(slow, 0), wire.FETCH_VERSION)
    else:
        member.commit(stuck, slow)
    cluster.wait_hanging()

    assert not write(broker, healthy).error_code
    assert values(broker, healthy) == [b"v"] * 2
    member.stay()
    other = cluster.connect()
    member.commit(other, slow)
    # It is refused, so that its heartbeats can go on. A read delays only its reader.
    assert committed(other) == (ErrorCode.NONE if call == "read" else ErrorCode.COORDINATOR_NOT_AVAILABLE)

    cluster.disk.recover()
    if call == "write":
        assert outcome(stuck).base_offset == 1
    elif call == "read":
        assert len(wire.records_of(stuck.receive_response().responses[0].partitions[0])) == 1
    else:
        assert committed(stuck) == ErrorCode.NONE
    assert not write(broker, slow).error_code
    member.stay()


def test_requests_of_the_same_turn_are_served_and_those_that_wait_keep_their_order(site):
    cluster = site(settings=NEVER_STALLED)
    broker, slow, healthy = cluster.victim, cluster.topic_in(0), cluster.topic_in(1)
    waiting, others = [cluster.connect() for _ in range(60)], [cluster.connect() for _ in range(10)]
    for connection in (*waiting, *others):
        connection.call(wire.ASK_VERSIONS, 3)
    threads = cluster.threads()
    broker.pause()  # so that one turn reads them all
    cluster.disk.hang(FailingDisk.EVERYTHING)
    for number, connection in enumerate(waiting):
        for step in range(3):
            send(connection, slow, b"%d %d" % (number, step))
        if number % 6 == 0:
            send(others[number // 6], healthy)
    broker.resume()

    assert sorted(outcome(connection).base_offset for connection in others) == list(range(1, 11))
    late = [cluster.connect() for _ in range(100)]
    for connection in late:
        send(connection, slow, b"late")
    eventually(lambda: cluster.metric("requestswaitingforlogdirectory") >= 100, "the requests to wait")
    assert not write(broker, healthy).error_code
    assert cluster.threads() < threads + 20

    cluster.disk.recover()
    assert not any(outcome(connection).error_code for connection in [*waiting * 3, *late])
    stored = eventually(lambda: values(broker, slow), "the records")  # a really slow disk may be held again
    assert len(stored) == 1 + 180 + 100
    for number in range(60):
        assert [each for each in stored if each.startswith(b"%d " % number)] == [
            b"%d %d" % (number, step) for step in range(3)
        ]


def test_the_expiry_of_offsets_does_not_stop_the_coordinator_of_other_directories(site):
    cluster = site(settings=NEVER_STALLED | {"offsets.retention.check.interval.ms": "3000"})
    broker, topic, member = cluster.victim, cluster.topic_in(1), Member(cluster)
    healthy = next(
        name for name in "abcdef" if broker.replica("__consumer_offsets", ord(name) % 6).parent != broker.data
    )

    def comes_and_goes():
        """A group without members and offsets, which the next round removes."""
        join = join_request(healthy)
        joined = eventually(lambda: not (found := wire.call(broker, join, 3)).error_code and found, "the join")
        assert not wire.call(broker, LeaveGroupRequest(group_id=healthy, member_id=joined.member_id), 2).error_code
        asked = DescribeGroupsRequest(groups=[healthy])
        eventually(lambda: member.beat() or wire.call(broker, asked, 2).groups[0].group_state == "Dead", "the expiry")

    comes_and_goes()  # so the next round is far off
    cluster.disk.hang(once=True)
    member.commit(cluster.connect(), topic)
    cluster.wait_hanging()
    comes_and_goes()
    comes_and_goes()


def test_a_group_that_hangs_does_not_stop_the_removal_of_other_groups_offsets(site):
    cluster = site(settings=NEVER_STALLED)
    broker, member = cluster.victim, Member(cluster)
    topics = [cluster.topic_in(1) for _ in range(2)]
    healthy = next(
        name for name in "abcdef" if broker.replica("__consumer_offsets", ord(name) % 6).parent != broker.data
    )
    connection, partitions = cluster.connect(), [OffsetCommitRequestPartition(committed_offset=1)]
    offsets = [OffsetCommitRequestTopic(name=topic, partitions=partitions) for topic in topics]
    commit = OffsetCommitRequest(group_id=healthy, topics=offsets)
    eventually(lambda: not connection.call(commit, 7).topics[0].partitions[0].error_code, "the commit")
    cluster.disk.hang(once=True)
    member.commit(cluster.connect(), topics[0])
    cluster.wait_hanging()

    asked = OffsetFetchRequest(group_id=healthy, topics=None)
    while topics:
        connection.call(DeleteTopicsRequest(topic_names=[topics.pop()], timeout_ms=30_000), 3)
        eventually(lambda: [each.name for each in connection.call(asked, 5).topics] == topics, "the removal")


def test_requests_about_all_groups_keep_no_thread_behind_a_group_that_hangs(site):
    cluster = site(settings=NEVER_STALLED)
    broker, topic, member = cluster.victim, cluster.topic_in(1), Member(cluster)
    cluster.disk.hang()
    member.commit(cluster.connect(), topic)
    eventually(lambda: "has lasted" in cluster.get("/health/ready")[1], "a blocked directory")
    assert [each.group_id for each in wire.call(broker, ListGroupsRequest(), 4).groups] == [member.group]
    (deleted,) = wire.call(broker, DeleteGroupsRequest(groups_names=[member.group]), 2).results
    assert deleted.error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE


class Transaction:
    """Of a producer whose state is in the first or second log directory of the victim, or of `coordinator`."""

    def __init__(self, cluster, directory, coordinator=None):
        self._broker = broker = coordinator or cluster.victim
        find = FindCoordinatorRequest(key="t", key_type=1)
        eventually(lambda: not wire.call(broker, find, 1).error_code, "the transaction topic")
        cluster.wait_topic(TRANSACTION_TOPIC, 6)
        name = next(
            name
            for name in "abcdef"
            if wire.call(broker, FindCoordinatorRequest(key=name, key_type=1), 1).node_id == broker.broker_id
            and broker.replica(TRANSACTION_TOPIC, ord(name) % 6).parent == broker.log_dirs[directory]
        )
        init = InitProducerIdRequest(transactional_id=name, transaction_timeout_ms=600_000)
        found = eventually(lambda: not (found := wire.call(broker, init, 1)).error_code and found, "a producer id")
        self._id = {"transactional_id": name, "producer_id": found.producer_id, "producer_epoch": found.producer_epoch}

    def adding(self, topic):
        """As a broker sends it."""
        topics = [AddPartitionsToTxnTopic(name=topic, partitions=[0])]
        return AddPartitionsToTxnRequest(transactions=[AddPartitionsToTxnTransaction(**self._id, topics=topics)])

    def writing(self, topic):
        name, producer_id, epoch = self._id.values()
        batch = wire.batch([b"v"], producer_id=producer_id, producer_epoch=epoch, base_sequence=0, transactional=True)
        request = wire.produce_request(topic, batch)
        request.transactional_id = name
        return request

    def begin(self, topic):
        def error():
            (result,) = wire.call(self._broker, self.adding(topic), 4).results_by_transaction
            return result.topic_results[0].results_by_partition[0].partition_error_code

        eventually(lambda: not error(), "the end of the last transaction")

    def commit(self):
        assert not wire.call(self._broker, EndTxnRequest(**self._id, committed=True), 1).error_code


def test_the_record_that_completes_a_transaction_hangs_and_other_transactions_end(site):
    alone = {"transaction.state.log.replication.factor": "1", "transaction.state.log.min.isr": "1"}
    cluster = site(brokers=2, settings=NEVER_STALLED | alone)
    other, topic = cluster.brokers[1], cluster.create_topic(None, [(1,)])
    stuck, healthy = Transaction(cluster, 0), Transaction(cluster, 1)
    stuck.begin(topic)
    other.pause()  # so that the marker is written after the disk has stopped
    stuck.commit()
    cluster.disk.hang("write")
    other.resume()
    eventually(lambda: wire.list_offset(other, topic, -1).offset == 1, "the marker")
    for _ in range(3):
        healthy.begin(topic)
        healthy.commit()
    cluster.disk.recover()
    stuck.begin(topic)


def test_the_first_write_of_a_transaction_hangs_after_another_broker_has_verified_it(site):
    """The write then runs in the callback that delivers all responses of other threads."""
    alone = {"transaction.state.log.replication.factor": "1", "transaction.state.log.min.isr": "1"}
    cluster = site(brokers=2, settings=NEVER_STALLED | alone)
    broker, slow, healthy = cluster.victim, cluster.topic_in(0), cluster.topic_in(1)
    transaction, stuck = Transaction(cluster, 0, cluster.brokers[1]), cluster.connect()
    transaction.begin(slow)
    cluster.disk.hang("write")
    stuck.send_request(transaction.writing(slow), wire.PRODUCE_VERSION)
    cluster.wait_hanging()
    assert not write(broker, healthy).error_code
    assert values(broker, healthy) == [b"v"] * 2
    cluster.disk.recover()
    assert outcome(stuck).base_offset == 1


def test_a_broker_is_not_live_while_a_listener_serves_nobody(site):
    cluster = site(settings={"odradek.disk.stall.timeout.ms": "-1", "odradek.stuck.thread.timeout.ms": "3000"})
    topic = cluster.topic_in(0)
    wire.pause(5)
    assert cluster.get("/health/live")[0] == 200  # although it is idle
    cluster.disk.hang()
    send(cluster.connect(), topic)
    eventually(lambda: "network thread 0 of PLAINTEXT" in cluster.get("/health/live")[1], "a broker that is not live")
    assert cluster.get("/health/live")[0] == 503
    cluster.disk.recover()
    eventually(lambda: cluster.get("/health/live")[0] == 200, "a broker that is live")


def test_a_broker_that_adds_partitions_gets_its_connection_closed_and_can_go_on(site):
    cluster = site(settings=NEVER_STALLED)
    topic, stuck, connection = cluster.topic_in(1), Transaction(cluster, 0), cluster.connect()
    cluster.disk.hang()
    with pytest.raises(OSError, match="closed by the peer"):
        connection.call(stuck.adding(topic), 4)


def test_markers_behind_one_that_hangs_are_left_to_the_coordinators_next_request(site):
    """Written late, they would end a later transaction."""
    cluster = site(settings=NEVER_STALLED)
    broker, slow, healthy = cluster.victim, cluster.topic_in(0), cluster.topic_in(1)
    topics = [WritableTxnMarkerTopic(name=name, partition_indexes=[0]) for name in (slow, healthy)]
    request = WriteTxnMarkersRequest(markers=[WritableTxnMarker(producer_id=1, transaction_result=True, topics=topics)])
    cluster.disk.hang()
    with pytest.raises(OSError, match="closed by the peer"):
        cluster.connect().call(request, 1)
    (repeated,) = wire.call(broker, request, 1).markers
    assert [each.partitions[0].error_code for each in repeated.topics] == [
        ErrorCode.KAFKA_STORAGE_ERROR,
        ErrorCode.NONE,
    ]
    cluster.disk.recover()
    assert write(broker, slow).base_offset == 2
    assert write(broker, healthy).base_offset == 2


def test_the_requests_that_wait_are_bounded(site):
    cluster = site(settings=NEVER_STALLED)
    slow, stuck, value = cluster.topic_in(0), cluster.connect(), bytes(1_000_000)
    cluster.disk.hang()
    send(stuck, slow)
    eventually(lambda: "has lasted" in cluster.get("/health/ready")[1], "a blocked directory")
    waiting = [cluster.connect() for _ in range(MAX_BYTES // 2 // (len(value) + REQUEST_BYTES))]
    for connection in waiting:
        send(connection, slow, value)
    eventually(lambda: cluster.metric("requestswaitingforlogdirectory") == len(waiting), "the requests to wait")
    assert wire.produce(cluster.victim, slow, wire.batch([value])).error_code == ErrorCode.KAFKA_STORAGE_ERROR
    cluster.disk.recover()
    assert sorted(outcome(each).base_offset for each in (stuck, *waiting)) == list(range(1, len(waiting) + 2))


def test_a_response_hangs_in_sendfile(site):
    cluster = site(settings=NEVER_STALLED)
    broker, slow, healthy = cluster.victim, cluster.topic_in(0), cluster.topic_in(1)
    large = bytes(range(256)) * 2_000
    assert not wire.produce(broker, slow, wire.batch([large])).error_code
    stuck = cluster.connect()
    cluster.disk.hang("send")
    stuck.send_request(wire.fetch_request(slow, 1), wire.FETCH_VERSION)
    stuck.send_request(wire.ASK_VERSIONS, 3)
    cluster.wait_hanging()
    assert not write(broker, healthy).error_code
    assert wire.records_of(wire.fetch(broker, slow, 1)) == []
    cluster.disk.recover()
    assert [bytes(each.value) for each in wire.records_of(stuck.receive_response().responses[0].partitions[0])] == [
        large
    ]
    assert stuck.receive_response().api_keys


def test_flushes_hang_on_every_handler_thread(site):
    cluster = site(settings=NEVER_STALLED)
    configs = {"flush.messages": "1"}
    broker, slow, healthy = cluster.victim, cluster.topic_in(0, configs=configs), cluster.topic_in(1, configs=configs)
    waiting = [cluster.connect() for _ in range(80)]
    cluster.disk.hang("sync")
    for connection in waiting:
        send(connection, slow)
    cluster.wait_hanging()
    assert not write(broker, healthy).error_code
    cluster.disk.recover()
    assert sorted(outcome(connection).base_offset for connection in waiting) == list(range(1, 81))


@pytest.mark.parametrize("calls", ["name", "stat", "open", "close"])
def test_topics_are_created_and_deleted_while_a_directory_hangs(site, calls):
    cluster = site(settings=NEVER_STALLED)
    broker, doomed, healthy = cluster.victim, cluster.topic_in(0), cluster.topic_in(1)
    cluster.disk.hang(calls)
    wide = CreatableTopic(name="wide", num_partitions=4, replication_factor=1)
    assert not wire.call(broker, CreateTopicsRequest(topics=[wide], timeout_ms=20_000), 5).topics[0].error_code
    assert cluster.disk.is_hanging
    assert not write(broker, cluster.create_topic()).error_code
    cluster.delete_topic(doomed)
    cluster.delete_topic(healthy)
    directories = wire.call(broker, DescribeLogDirsRequest(topics=None), 4).results
    assert [each.error_code for each in directories] == [ErrorCode.REQUEST_TIMED_OUT, ErrorCode.NONE]

    cluster.disk.recover()
    for partition in range(4):
        assert not wire.produce(broker, "wide", wire.batch([b"v"]), partition=partition).error_code
    eventually(lambda: not (broker.data / f"{doomed}-0").exists(), "the deletion")
    assert write(broker, cluster.create_topic(doomed)).base_offset == 0


def test_the_only_copy_stays_and_health_says_why(site):
    cluster = site(directories=1)
    broker, topic, stuck = cluster.victim, cluster.topic_in(0), cluster.connect()
    cluster.disk.hang(FailingDisk.EVERYTHING)
    send(stuck, topic, b"slow")
    eventually(lambda: cluster.get("/health/ready")[0] == 503, "a broker that is not ready")
    problem = json.loads(cluster.get("/health/ready")[1])["checks"]["log directories"]
    assert re.fullmatch(rf"stalled: {broker.data}: \w+ of {broker.data}/\S+ has lasted \d+ ms", problem)
    assert cluster.get("/health/live")[0] == 200
    assert cluster.metric("stalledlogdirectorycount") == 1
    health = run("cluster", "health", "--bootstrap-server", broker.address)
    assert f"log directory {broker.data} of broker 0 does not respond" in health.out
    assert write(broker, topic).error_code == ErrorCode.KAFKA_STORAGE_ERROR
    assert seen_partitions(broker, topic)[0] == (0, {0}, {0})

    cluster.disk.recover()
    assert outcome(stuck).base_offset == 1
    eventually(lambda: cluster.get("/health/ready")[0] == 200, "a broker that is ready")
    assert write(broker, topic).base_offset == 2


def test_the_controllers_disk_hangs(site):
    cluster = site(brokers=3, directories=1)
    own, other = cluster.topic_in(0), cluster.topic_in(0, (1, 2, 0), min_isr=2)
    cluster.disk.hang(FailingDisk.EVERYTHING)
    send(cluster.connect(), own)
    cluster.wait_hanging()
    assert not write(cluster.brokers[1], other).error_code
    eventually(lambda: seen_partitions(cluster.victim, other)[0][2] == {1, 2}, "the controller to know the ISR")
    assert not write(cluster.brokers[2], cluster.create_topic(None, [(2, 1)])).error_code
    cluster.disk.recover()
    wait_in_sync(cluster, other)


@pytest.mark.parametrize("directories", [1, 2])
def test_a_leaders_disk_hangs(site, directories):
    cluster = site(brokers=3, victim=1, directories=directories)
    leader, watcher = cluster.victim, cluster.brokers[0]
    topic = cluster.topic_in(0, (1, 2, 0), min_isr=2)
    healthy = cluster.topic_in(1, (1, 2, 0), min_isr=3) if directories == 2 else None
    stuck = cluster.connect()
    cluster.disk.hang()
    send(stuck, topic, b"late", acks=1)

    def has_moved():
        assert healthy is None or not write(leader, healthy).error_code
        found, _, isr = seen_partitions(watcher, topic)[0]
        assert {0, 2} <= isr
        return found == 2 and isr == {0, 2}

    eventually(has_moved, "another leader")
    eventually(lambda: not write(cluster.brokers[2], topic).error_code, "a write to the new leader")
    eventually(lambda: write(leader, topic).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER, "the old one to know")
    assert cluster.get("/health/ready")[0] == 503
    assert healthy is None or seen_partitions(watcher, healthy)[0] == (1, {0, 1, 2}, {0, 1, 2})

    cluster.disk.recover()
    assert outcome(stuck).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
    wait_in_sync(cluster, topic)
    assert b"late" not in log_content(leader, topic, 0)
    cluster.elect(topic, 0)
    assert not write(leader, topic).error_code


def test_replicas_stay_out_of_the_isr_while_one_call_hangs_and_the_others_work(site):
    cluster = site(brokers=2, victim=1, directories=1)
    own, followed, leader = cluster.topic_in(0), cluster.topic_in(0, (0, 1)), cluster.brokers[0]
    cluster.disk.hang("read", once=True)
    cluster.connect().send_request(wire.fetch_request(own, 0), wire.FETCH_VERSION)

    def state():
        asked = MetadataRequest(topics=[MetadataRequestTopic(name=followed)])
        found = wire.call(leader, asked, 12).topics[0].partitions[0]
        return found.leader_epoch, list(found.isr_nodes)

    eventually(lambda: state()[0] > 0, "the resignation")
    for _ in range(12):
        wire.pause(0.25)
        assert state() == (1, [0])
    cluster.disk.recover()
    wait_in_sync(cluster, followed)


@pytest.mark.parametrize("calls", ["read send", FailingDisk.EVERYTHING])
def test_a_disk_hangs_under_load(site, calls):
    """The victim leads and follows partitions in both directories."""
    cluster = site(brokers=3, victim=1)
    topic = cluster.create_topic(None, [(1, 2, 0), (1, 0, 2), (0, 1, 2), (0, 2, 1)] * 2, min_isr=2)
    healthy = [cluster.topic_in(1, replicas, min_isr=3) for replicas in ((1, 2, 0), (0, 1, 2))]
    on_disk = [number for number in range(8) if cluster.victim.replica(topic, number).parent == cluster.victim.data]
    load = IdempotentLoad(cluster.bootstrap, topic, 8)
    try:
        load.wait_progress(20)
        old = cluster.topic_in(0)
        cluster.evict(old)
        cluster.disk.hang(calls)
        # Followers that keep up are served from memory, so they may never read the disk.
        cluster.connect().send_request(wire.fetch_request(old, 0), wire.FETCH_VERSION)

        def has_left():
            assert not write(cluster.brokers[1], healthy[0]).error_code
            assert not write(cluster.brokers[0], healthy[1]).error_code
            seen = seen_partitions(cluster.brokers[0], topic)
            return all(seen[number][2] == {0, 2} for number in on_disk)

        eventually(has_left, "the victim to leave the ISRs")
        cluster.disk.recover()
        wait_in_sync(cluster, topic)
        load.wait_progress(20)
    finally:
        cluster.disk.recover()
        load.finish()
    load.check(read_back(cluster, topic, 8))


def test_a_broker_with_a_stalled_disk_obeys_sigterm(site):
    cluster = site()
    topic = cluster.topic_in(0)
    cluster.disk.hang()
    send(cluster.connect(), topic)
    cluster.wait_hanging()
    assert cluster.victim.stop() == 1
    assert not (cluster.victim.data / ".kafka_cleanshutdown").exists()


@pytest.mark.parametrize("calls", ["write", "sync"])
def test_a_controller_whose_stop_waits_for_a_disk_is_replaced_meanwhile(site, calls):
    cluster = site(brokers=3, settings=NEVER_STALLED)
    slow, healthy, other = cluster.topic_in(0, (0, 1, 2)), cluster.topic_in(1, (0, 1, 2)), cluster.brokers[1]
    cluster.disk.hang(calls)
    if calls == "write":
        send(cluster.connect(), slow)
        cluster.wait_hanging()
    cluster.victim.process.terminate()

    def is_replaced():
        known = wire.call(other, MetadataRequest(topics=[]), 9)
        return known.controller_id in (1, 2) and {each.node_id for each in known.brokers} == {1, 2}

    eventually(is_replaced, "another controller")
    assert not write(other, healthy).error_code
    assert cluster.victim.process.is_running
    cluster.disk.recover()
    assert cluster.victim.stop() == 0
    assert (cluster.victim.data / ".kafka_cleanshutdown").exists()
    assert "Traceback" not in cluster.victim.process.log_file.read_text()
    cluster.victim.start()
    cluster.wait_ready()
    assert "not known to be as at a clean stop" not in cluster.victim.process.log_file.read_text()
