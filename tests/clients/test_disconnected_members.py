"""`odradek.group.disconnect.grace.ms` with six clients. They run side by side, each in a group of its own."""

import re
import shutil
import subprocess
import time
from contextlib import closing
from functools import partial

import pytest
from confluent_kafka import KafkaError, KafkaException

from odradek.dev.ports import free_ports
from odradek.network.client.connection import Connection
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.header import RequestHeader, encode_request
from odradek.network.protocol.messages.describe_groups import DescribeGroupsRequest
from odradek.network.protocol.messages.find_coordinator import FindCoordinatorRequest
from odradek.network.protocol.messages.join_group import JoinGroupRequest, JoinGroupRequestProtocol
from odradek.network.protocol.messages.leave_group import LeaveGroupRequest
from odradek.network.protocol.messages.offset_commit import OffsetCommitRequest
from odradek.network.protocol.messages.offset_fetch import OffsetFetchRequest, OffsetFetchRequestGroup
from odradek.network.protocol.messages.txn_offset_commit import TxnOffsetCommitRequest
from tests.clients.group_harness import MemberProcess, Members, names, produce
from tests.clients.test_transactional_offsets import batch, consumer, producer
from tests.reference import kafka
from tests.support.classic_member import ClassicMember
from tests.support.cluster import CLOCK, HOST, ROOT, Cluster
from tests.support.consumer_member import RawMember, describe
from tests.support.polling import eventually
from tests.support.prerequisites import require
from tests.support.proxy import Proxy
from tests.support.sockets import RawClient

GRACE_S = 5
TOPIC, PARTITIONS = "input", 4
NEW_PROTOCOL = "confluent-consumer"

pytestmark = pytest.mark.timeout(600)


class Program(MemberProcess):
    """A member in another language, which reports only its partitions."""

    def __init__(self, command, bootstrap, group, topic):
        self._start(group, [*command, bootstrap, group, topic])

    def _take(self, event):
        self.owned = set(map(tuple, event["assigned"]))


@pytest.fixture(scope="module")
def clients(tmp_path_factory):
    """By group, the function that starts a member. All have a session of 45 s and their default heartbeat interval."""
    built, peers = tmp_path_factory.mktemp("members"), ROOT / "tests" / "peers"
    shutil.copytree(peers / "member_node", built, dirs_exist_ok=True)
    subprocess.run([require("npm"), "ci", "--ignore-scripts", "--no-audit"], cwd=built, check=True)
    go_build = [require("go", "golang"), "build", "-mod=readonly", "-buildvcs=false", "-o", built, "./member"]
    subprocess.run(go_build, cwd=peers / "franz_go", check=True)
    classes = f"{kafka.require()}/*:{built}"
    source = ROOT / "tests" / "clients" / "java" / "Member.java"
    subprocess.run([require("javac"), "-proc:none", "-cp", classes, "-d", built, source], check=True)
    java = kafka.java_command(kafka.require(), "-cp", classes, "Member", tool=True)
    python = partial(MemberProcess, session_timeout_ms=45_000, heartbeat_interval_ms=3_000)
    return {
        "java": partial(Program, java),
        "kafkajs": partial(Program, [require("node", "nodejs"), built / "member.js"]),
        "franz-go": partial(Program, [built / "member"]),
        **{library: partial(python, library) for library in ("confluent", "kafka-python", "aiokafka")},
        NEW_PROTOCOL: partial(python, "confluent", protocol="consumer"),
    }


@pytest.fixture
def proxied_address():
    return f"{HOST}:{free_ports(1)[0]}"


@pytest.fixture
def proxy(proxied_address):
    with closing(Proxy(proxied_address)) as proxy:
        yield proxy


@pytest.fixture
def cluster(chroot, tmp_path, proxy, proxied_address):
    cluster = Cluster(["odradek"], tmp_path, chroot)
    (broker,) = cluster.brokers
    broker.settings |= {
        "odradek.group.disconnect.grace.ms": str(GRACE_S * 1000),
        "group.initial.rebalance.delay.ms": "1000",
        "listeners": f"PLAINTEXT://{broker.address},PROXIED://{proxied_address}",
        "advertised.listeners": f"PLAINTEXT://{broker.address},PROXIED://{proxy.address}",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,PROXIED:PLAINTEXT",
    }
    try:
        cluster.start()
        cluster.create_topic(TOPIC, partitions=PARTITIONS)
        yield cluster
    finally:
        cluster.kill()


@pytest.fixture
def direct(cluster):
    with Connection(HOST, cluster.brokers[0].port, "test", CLOCK) as connection:
        yield connection


@pytest.fixture
def pairs(clients, cluster, proxy):
    """By group, two members that connect through the proxy."""
    pairs = {group: [start(proxy.address, group, TOPIC) for _ in range(2)] for group, start in clients.items()}
    try:
        wait_balanced(pairs)
        yield pairs
    finally:
        for pair in pairs.values():
            for member in pair:
                member.kill()


def wait_balanced(pairs):
    for pair in pairs.values():
        Members("").wait_balanced(pair, names(TOPIC, PARTITIONS))


def described(direct, group):
    if group == NEW_PROTOCOL:
        return describe(direct, group)
    return direct.call(DescribeGroupsRequest(groups=[group]), 5).groups[0]


def member_ids(direct, groups):
    return {group: {each.member_id for each in described(direct, group).members} for group in groups}


def removals(cluster):
    """The group of each member that the setting has removed."""
    log = cluster.brokers[0].log_file.read_text()
    return sorted(re.findall(r"group (\S+): member \S+ is removed: it closed its connection", log))


def hold_rebalance(cluster, direct, group):
    """Start a rebalance with a member that joins and leaves. It lasts until the returned request withdraws an id."""
    found = eventually(lambda: (each := described(direct, group)).group_state == "Stable" and each)
    protocol = JoinGroupRequestProtocol(name=found.protocol_data, metadata=found.members[0].member_metadata)
    timeouts = {"session_timeout_ms": 120_000, "rebalance_timeout_ms": 120_000}
    join = JoinGroupRequest(group_id=group, protocol_type="consumer", protocols=[protocol], **timeouts)
    awaited, join.member_id = [direct.call(join, 5).member_id for _ in range(2)]
    with closing(RawClient(cluster.brokers[0].port)) as visitor:
        visitor.send(encode_request(RequestHeader(11, 5, 1, "visitor"), join))
        eventually(lambda: described(direct, group).group_state == "PreparingRebalance")
        direct.call(LeaveGroupRequest(group_id=group, member_id=join.member_id), 2)
    return LeaveGroupRequest(group_id=group, member_id=awaited)


def test_a_killed_member_is_removed_long_before_its_session_ends(cluster, pairs, direct):
    """Raw requests stand in for the restarted members, whose start can take most of a session on a busy machine."""
    for pair in pairs.values():
        pair.pop().kill()
    for group in pairs.keys() - {NEW_PROTOCOL}:
        direct.call(hold_rebalance(cluster, direct, group), 2)
    (newcomer := RawMember(direct, NEW_PROTOCOL, [TOPIC])).join()
    eventually(lambda: removals(cluster) == sorted(pairs), lambda: f"only {removals(cluster)}", timeout_s=20)
    newcomer.leave()
    wait_balanced(pairs)
    assert removals(cluster) == sorted(pairs)


def test_no_polling_member_is_removed_when_a_proxy_closes_every_connection(cluster, proxy, pairs, direct):
    before, classic = member_ids(direct, pairs), sorted(pairs.keys() - {NEW_PROTOCOL})
    # If its only broker closes a fetch, KafkaJS leaves and restarts under a new id. So both cuts meet its joins.
    releases = [hold_rebalance(cluster, direct, "kafkajs")]
    eventually(lambda: all("The group is rebalancing, re-joining" in each.errors[-1:] for each in pairs["kafkajs"]))
    releases += [hold_rebalance(cluster, direct, group) for group in classic if group != "kafkajs"]
    for _ in "before the members rejoin", "while their joins wait":
        proxy.cut()
        proxy.resume()
        (newcomer := RawMember(direct, NEW_PROTOCOL, [TOPIC])).join()
        time.sleep(2 * GRACE_S)
        newcomer.leave()
        assert not removals(cluster), pairs
    assert {described(direct, group).group_state for group in classic} == {"PreparingRebalance"}
    for release in releases:
        assert direct.call(release, 2).error_code == ErrorCode.NONE
    eventually(lambda: all(described(direct, group).group_state == "Stable" for group in pairs), lambda: pairs)
    wait_balanced(pairs)
    assert member_ids(direct, pairs) == before


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_pipeline_stays_exactly_once_although_a_live_member_is_removed(cluster, proxy, protocol):
    output, values = cluster.create_topic("output"), produce(cluster, TOPIC, 30, 1)
    member = partial(consumer, cluster, "pipeline", TOPIC, **{"group.protocol": protocol})

    def copy(source, sink, count):
        """Returns the function that sends the offsets."""
        sink.begin_transaction()
        for value in batch(source, count):
            sink.produce(output, value)
        assert sink.flush(30) == 0
        positions, metadata = source.position(source.assignment()), source.consumer_group_metadata()
        return partial(sink.send_offsets_to_transaction, positions, metadata, 30)

    old_sink, new_sink = producer(cluster, "old"), producer(cluster, "new")
    with closing(member(**{"bootstrap.servers": proxy.address})) as old:
        copy(old, old_sink, 10)()
        old_sink.commit_transaction(30)
        send_late = copy(old, old_sink, 10)
        time.sleep(GRACE_S + 2)  # until a heartbeat, and not the producer's commit, is its latest request
        proxy.cut()
        time.sleep(GRACE_S + 2)
        assert not removals(cluster), "the group is stable"
        with closing(member()) as new:
            copy(new, new_sink, 20)()
            new_sink.commit_transaction(30)
            assert removals(cluster) == ["pipeline"]
            with pytest.raises(KafkaException) as refusal:
                send_late()
            assert refusal.value.args[0].code() == KafkaError.UNKNOWN_MEMBER_ID
            old_sink.abort_transaction(30)
        proxy.resume()
    with closing(consumer(cluster, "check", output)) as check:
        assert batch(check, 30) == values
        assert check.poll(1) is None


def test_requests_for_offsets_are_signs_of_life(cluster, direct):
    signs = {
        "commit": lambda **ids: direct.call(OffsetCommitRequest(**ids), 8),
        "transaction": lambda **ids: direct.call(TxnOffsetCommitRequest(transactional_id="one", **ids), 3),
        "fetch": lambda **ids: direct.call(OffsetFetchRequest(groups=[OffsetFetchRequestGroup(**ids)]), 9),
        "silent": lambda **ids: None,
    }
    eventually(lambda: direct.call(FindCoordinatorRequest(key="silent"), 2).error_code == ErrorCode.NONE)
    for group, send in signs.items():
        with Connection(HOST, cluster.brokers[0].port, "test", CLOCK) as connection:
            member = ClassicMember(connection, group, session_timeout_ms=45_000, rebalance_timeout_ms=45_000)
            assert member.join().error_code == ErrorCode.NONE
        send(group_id=group, member_id=member.member_id)
    assert eventually(lambda: removals(cluster), timeout_s=30) == ["silent"]
