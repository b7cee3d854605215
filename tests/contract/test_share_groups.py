"""Membership, offsets and configs of share groups (KIP-932), as Apache Kafka 4.4.0 has them."""

from __future__ import annotations

import shutil
import subprocess
from collections import Counter

import pytest

from odradek.broker.coordinators.groups import loader
from odradek.broker.internal_topic_names import partition_for
from odradek.client.groups import view
from odradek.network.protocol.errors import ErrorCode as E
from odradek.network.protocol.messages import incremental_alter_configs as configs
from odradek.network.protocol.messages import offset_commit, offset_delete, offset_fetch
from odradek.network.protocol.messages.delete_groups import DeleteGroupsRequest
from odradek.network.protocol.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource
from odradek.network.protocol.messages.describe_groups import DescribeGroupsRequest
from odradek.network.protocol.messages.heartbeat import HeartbeatRequest
from odradek.network.protocol.messages.join_group import JoinGroupRequest, JoinGroupRequestProtocol
from odradek.network.protocol.messages.leave_group import LeaveGroupRequest
from odradek.network.protocol.messages.list_groups import ListGroupsRequest
from odradek.network.protocol.messages.sync_group import SyncGroupRequest
from tests.reference import kafka, kraft
from tests.support import consumer_member
from tests.support.batches import iter_batches
from tests.support.cluster import CLOCK
from tests.support.polling import eventually
from tests.support.share_groups import RawShareMember, alter, delete_offsets, describe, offsets, wait_for_coordinators
from tests.support.wire import TIMEOUT_MS, batch, connected, fresh_name, produce

TOPIC, BROKER, GROUP = 2, 4, 32
NOT_STARTED = (-1, -1)


@pytest.fixture(scope="module")
def wire(kafka4):
    """A connection to a broker whose group coordinator is loaded."""
    with connected(kafka4.brokers[0]) as connection:
        wait_for_coordinators(kafka4, connection, consumer_member.groups_everywhere(3))
        yield connection


@pytest.fixture(scope="module")
def topic(kafka4, wire):
    """Two partitions; the first has ten records."""
    name = kafka4.create_topic(partitions=2)
    eventually(lambda: not produce(kafka4.brokers[0], name, batch([b"x"] * 10)).error_code)
    consumer_member.wait_assignable(wire, consumer_member.groups_everywhere(3), [name], 2)
    return name


@pytest.fixture
def group():
    return fresh_name("share")


def ask(wire, request, version):
    return wire.call(request, version, TIMEOUT_MS)


def delete_group(wire, group):
    return ask(wire, DeleteGroupsRequest(groups_names=[group]), 3).results[0].error_code


def commit(wire, group, topic):
    partition = offset_commit.OffsetCommitRequestPartition(partition_index=0, committed_offset=1)
    topics = [offset_commit.OffsetCommitRequestTopic(name=topic, partitions=[partition])]
    request = offset_commit.OffsetCommitRequest(group_id=group, topics=topics)
    return ask(wire, request, 9).topics[0].partitions[0].error_code


def set_configs(wire, kind, name, values):
    changes = [configs.AlterableConfig(name=key, config_operation=0, value=value) for key, value in values.items()]
    resource = configs.AlterConfigsResource(resource_type=kind, resource_name=name, configs=changes)
    (result,) = ask(wire, configs.IncrementalAlterConfigsRequest(resources=[resource]), 1).responses
    return result.error_code, result.error_message


def shown(wire, kind, name):
    request = DescribeConfigsRequest(resources=[DescribeConfigsResource(resource_type=kind, resource_name=name)])
    request.resources[0].configuration_keys = None
    return {each.name: (each.value, each.config_source) for each in ask(wire, request, 4).results[0].configs}


def test_partitions_are_assigned_after_the_first_answer(wire, group, topic):
    member = RawShareMember(wire, group, topic)
    first = member.join(rack_id="rack")
    assert (first.member_id, first.member_epoch, first.heartbeat_interval_ms) == (member.member_id, 2, 300)
    assert first.assignment.topic_partitions == []
    member.wait_for(2)
    assert (member.epoch, member.beat().assignment) == (3, None)
    found = describe(wire, group)
    assert (found.group_state, found.group_epoch, found.assignment_epoch) == ("Stable", 3, 3)
    assert found.assignor_name == "simple"
    (who,) = found.members
    assert (who.member_id, who.rack_id, who.client_id) == (member.member_id, "rack", "contract")
    assert (who.client_host, who.subscribed_topic_names, who.member_epoch) == ("/127.0.0.1", [topic], 3)
    assert [(each.topic_name, sorted(each.partitions)) for each in who.assignment.topic_partitions] == [(topic, [0, 1])]
    listed = ask(wire, ListGroupsRequest(types_filter=["Share"]), 5).groups
    assert [(each.protocol_type, each.group_state) for each in listed if each.group_id == group] == [
        ("share", "Stable")
    ]
    assert member.leave().member_epoch == -1
    found = describe(wire, group)
    assert (found.group_state, found.group_epoch, found.assignment_epoch) == ("Empty", 4, 4)


def test_more_members_than_partitions_share_them(wire, group, topic):
    members = [RawShareMember(wire, group, topic).wait_for(2)]
    members += [RawShareMember(wire, group, topic) for _ in range(3)]
    for member in members[1:]:
        member.join()
    for member in members:
        member.wait_for(1)
    assert list(Counter(each for member in members for each in member.owned).values()) == [2, 2]
    for member in members[1:]:
        member.leave()
    members[0].wait_for(2)


def test_epochs_and_strangers(wire, group, topic):
    member = RawShareMember(wire, group, topic)
    assert member.send(1).error_code == member.leave().error_code == E.GROUP_ID_NOT_FOUND
    member.wait_for(2)
    assert member.send(4).error_code == member.send(1).error_code == E.FENCED_MEMBER_EPOCH
    assert member.send(2).member_epoch == 3, "a member that missed an answer"
    assert (member.join().member_epoch, len(member.owned)) == (3, 2)
    stranger = RawShareMember(wire, group, topic)
    assert stranger.send(3).error_code == stranger.leave().error_code == E.UNKNOWN_MEMBER_ID
    member.send(3, subscribed_topic_names=[])
    assert (member.epoch, member.owned) == (4, set())


@pytest.mark.parametrize(
    "fields",
    [
        {"group_id": ""},
        {"member_id": " "},
        {"member_id": "m" * 37},
        {"rack_id": ""},
        {"subscribed_topic_names": None},
        {"subscribed_topic_names": []},
    ],
    ids=str,
)
def test_invalid_joins(wire, group, fields):
    member = RawShareMember(wire, group, "any")
    assert member.join(**fields).error_code == member.send(-2).error_code == E.INVALID_REQUEST
    assert describe(wire, group).error_code == E.GROUP_ID_NOT_FOUND


def test_new_partitions_start_at_0_and_a_recreated_topic_starts_anew(kafka4, wire, group):
    name = kafka4.create_topic()
    member = RawShareMember(wire, group, name).wait_for(1)
    kafka4.add_partitions(name, 2)
    old = member.wait_for(2).owned
    assert offsets(wire, group, version=0) == {(name, 0): NOT_STARTED, (name, 1): (0, -1)}
    kafka4.delete_topic(name)
    member.wait_for(0)
    assert offsets(wire, group) == {}
    kafka4.create_topic(name, partitions=2)
    assert member.wait_for(2).owned.isdisjoint(old)
    assert offsets(wire, group) == {(name, 0): NOT_STARTED, (name, 1): NOT_STARTED}


def test_altering_describing_and_deleting_offsets(wire, group, topic):
    assert offsets(wire, group) == {}
    assert delete_offsets(wire, group, topic) == E.GROUP_ID_NOT_FOUND
    member = RawShareMember(wire, group, topic).wait_for(2)
    assert alter(wire, group, {topic: {0: 4}}) == delete_offsets(wire, group, topic) == E.NON_EMPTY_GROUP
    member.leave()
    unknown = E.UNKNOWN_TOPIC_OR_PARTITION
    altered = alter(wire, group, {topic: {0: 4, 9: 1}, "nope": {0: 1}})
    assert altered == {(topic, 0): E.NONE, (topic, 9): unknown, ("nope", 0): unknown}
    assert offsets(wire, group) == {(topic, 0): (4, 6), (topic, 1): NOT_STARTED}
    assert offsets(wire, group, {topic: [0], "nope": [0]}, version=0) == {(topic, 0): (4, -1), ("nope", 0): NOT_STARTED}
    assert delete_offsets(wire, group, topic, "nope") == {topic: E.NONE, "nope": unknown}
    assert delete_offsets(wire, group, topic) == {topic: unknown}
    assert offsets(wire, group) == {}
    member.wait_for(2)
    assert offsets(wire, group) == {(topic, 0): NOT_STARTED, (topic, 1): NOT_STARTED}


def test_altering_creates_the_group_and_deleting_it_deletes_the_state(wire, group, topic):
    RawShareMember(wire, fresh_name("share"), topic).wait_for(2).leave()
    assert alter(wire, group, {topic: {0: 7, 1: 0}}) == {(topic, 0): E.NONE, (topic, 1): E.NONE}
    eventually(lambda: offsets(wire, group) == {(topic, 0): (7, 3), (topic, 1): (0, 0)})
    assert describe(wire, group).group_state == "Empty"
    member = RawShareMember(wire, group, topic).wait_for(2)
    assert offsets(wire, group)[topic, 0] == (7, 3)
    assert delete_group(wire, group) == E.NON_EMPTY_GROUP
    member.leave()
    assert delete_group(wire, group) == E.NONE
    assert delete_group(wire, group) == describe(wire, group).error_code == E.GROUP_ID_NOT_FOUND
    member.wait_for(2)
    assert offsets(wire, group)[topic, 0] == NOT_STARTED


@pytest.mark.parametrize("is_empty", [False, True])
def test_other_group_apis_refuse_a_share_group(wire, group, topic, is_empty):
    member = RawShareMember(wire, group, topic).wait_for(2)
    if is_empty:
        member.leave()
    who = {"group_id": group, "member_id": member.member_id}
    protocols = [JoinGroupRequestProtocol(name="range", metadata=b"")]
    join = JoinGroupRequest(group_id=group, session_timeout_ms=10_000, protocol_type="consumer", protocols=protocols)
    partitions = [offset_delete.OffsetDeleteRequestPartition(partition_index=0)]
    topics = [offset_delete.OffsetDeleteRequestTopic(name=topic, partitions=partitions)]
    fetch = offset_fetch.OffsetFetchRequest(groups=[offset_fetch.OffsetFetchRequestGroup(group_id=group, topics=None)])
    codes = {
        "join": ask(wire, join, 5).error_code,
        "sync": ask(wire, SyncGroupRequest(**who), 3).error_code,
        "heartbeat": ask(wire, HeartbeatRequest(**who), 3).error_code,
        "leave": ask(wire, LeaveGroupRequest(**who), 2).error_code,
        "commit": commit(wire, group, topic),
        "fetch": ask(wire, fetch, 9).groups[0].error_code,
        "delete": ask(wire, offset_delete.OffsetDeleteRequest(group_id=group, topics=topics), 0).error_code,
        "consumer join": consumer_member.RawMember(wire, group, [topic]).full(0).error_code,
        "consumer describe": consumer_member.describe(wire, group).error_code,
    }
    assert codes == {
        "join": E.INCONSISTENT_GROUP_PROTOCOL,
        **dict.fromkeys(("sync", "heartbeat", "leave"), E.UNKNOWN_MEMBER_ID),
        "fetch": E.NONE,
        **dict.fromkeys(("commit", "delete", "consumer join", "consumer describe"), E.GROUP_ID_NOT_FOUND),
    }
    assert describe(wire, group).group_state == ("Empty" if is_empty else "Stable")


def test_share_apis_refuse_other_groups_even_if_empty(wire, topic):
    classic, consumer = fresh_name("classic"), consumer_member.RawMember(wire, fresh_name("consumer"), [topic])
    assert commit(wire, classic, topic) == E.NONE
    consumer.join()
    consumer.leave()
    for group in (classic, consumer.group):
        refusal = RawShareMember(wire, group, topic).join()
        assert (refusal.error_code, refusal.error_message) == (
            E.GROUP_ID_NOT_FOUND,
            f"Group {group} is not a share group.",
        )
        assert describe(wire, group).error_code == E.GROUP_ID_NOT_FOUND
        assert alter(wire, group, {topic: {0: 1}}) == delete_offsets(wire, group, topic) == E.GROUP_ID_NOT_FOUND
        assert offsets(wire, group) == {}


def test_describe_groups_6_reports_missing_groups(wire, group, topic):
    RawShareMember(wire, group, topic).join()
    classic = fresh_name("classic")
    commit(wire, classic, topic)

    def described(version):
        groups = ask(wire, DescribeGroupsRequest(groups=[group, "nope", classic]), version).groups
        return {each.group_id: (each.error_code, each.group_state, each.error_message) for each in groups}

    assert described(5) == {group: (0, "Dead", None), "nope": (0, "Dead", None), classic: (0, "Empty", None)}
    assert described(6) == {
        group: (E.GROUP_ID_NOT_FOUND, "Dead", f"Group {group} is not a classic group."),
        "nope": (E.GROUP_ID_NOT_FOUND, "Dead", "Group nope not found."),
        classic: (0, "Empty", None),
    }


def test_our_admin_client_copes_with_describe_groups_6(kafka4, wire, group, topic):
    consumer_member.RawMember(wire, group, [topic]).join()
    with kafka4.client() as client:
        assert not view.view(client, "nope").exists
        assert view.view(client, group).group_type == "consumer"


@pytest.fixture
def stored(kafka4, wire, group, topic, tmp_path):
    """A member with its partitions, and a copy of the log that has its group."""
    member = RawShareMember(wire, group, topic).wait_for(2)
    (log,) = kafka4.brokers[0].data.glob(f"__consumer_offsets-{partition_for(group, 3)}/*.log")
    return member, shutil.copy(log, tmp_path / log.name)


def test_our_loader_reads_the_records(stored, group, topic):
    member, log = stored
    loaded = loader.load(iter_batches(bytearray(log.read_bytes())), CLOCK).groups[group]
    assert (loaded.state_name, loaded.epoch, loaded.target_epoch) == ("Stable", 3, 3)
    assert loaded.members == {member.member_id: (None, "contract", "/127.0.0.1", {topic})}
    assert loaded.current(member.member_id).assigned == loaded.target(member.member_id) == member.owned
    assert (loaded.ledger.initializing, list(loaded.ledger.initialized.values())) == ({}, [(topic, {0, 1})])


def run_tool(name, *arguments):
    command = kafka.java_command(kafka.require(kraft.VERSION), name, *arguments, tool=True)
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.system
def test_kafkas_decoder_reads_the_records(stored, group, topic):
    dump = run_tool("org.apache.kafka.tools.DumpLogSegments", "--offsets-decoder", "--files", str(stored[1]))
    lines = "\n".join(line for line in dump.splitlines() if group in line)
    assert all(f'"type":"{version}"' in lines for version in range(10, 16))
    assert f'"topicName":"{topic}","partitions":[0,1]}}],"deletingTopics":[]' in lines
    assert '"memberEpoch":3,"previousMemberEpoch":2' in lines


@pytest.mark.system
def test_kafka_configs_sets_group_configs(kafka4, wire, group):
    target = "--bootstrap-server", kafka4.bootstrap, "--entity-type", "groups", "--entity-name", group
    tool = "org.apache.kafka.tools.ConfigCommand"
    run_tool(tool, *target, "--alter", "--add-config", "share.auto.offset.reset=earliest")
    eventually(lambda: shown(wire, GROUP, group)["share.auto.offset.reset"] == ("earliest", 8))
    assert "share.auto.offset.reset=earliest" in run_tool(tool, *target, "--describe")


def test_group_configs_apply(wire, group, topic):
    defaults = shown(wire, GROUP, group)
    assert defaults["share.auto.offset.reset"] == ("latest", 5)
    assert defaults["share.record.lock.duration.ms"] == ("30000", 5)
    assert defaults["share.heartbeat.interval.ms"] == ("300", 4)
    assert defaults["errors.deadletterqueue.topic.name"] == ("", 5)
    member = RawShareMember(wire, group, topic).wait_for(2)
    values = {
        "share.heartbeat.interval.ms": "200",
        "share.auto.offset.reset": "by_duration:PT1H",
        "share.assignment.interval.ms": "0",
        "errors.deadletterqueue.topic.name": "the.prefix.is.checked.later",
    }
    assert set_configs(wire, GROUP, group, values) == (0, None)
    eventually(lambda: member.beat().heartbeat_interval_ms == 200)
    assert shown(wire, GROUP, group) == defaults | {name: (value, 8) for name, value in values.items()}
    assert set_configs(wire, GROUP, group, {"share.session.timeout.ms": "1000"}) == (0, None)
    eventually(lambda: member.join() and shown(wire, GROUP, group)["share.session.timeout.ms"] == ("1000", 8))
    member.join()
    eventually(lambda: describe(wire, group).group_state == "Empty", "the end of the session")


@pytest.mark.parametrize(
    ("name", "value", "message"),
    [
        ("share.delivery.count.limit", "11", "share.delivery.count.limit must be in the range 2 to 10 inclusive."),
        ("share.partition.max.record.locks", "4001", "must be in the range 100 to 4000 inclusive."),
        ("share.record.lock.duration.ms", "60001", "must be in the range 1000 to 60000 inclusive."),
        ("share.record.lock.duration.ms", "999", "Value must be at least 1000"),
        ("share.heartbeat.interval.ms", "99", "must be in the range 100 to 15000 inclusive."),
        ("share.assignment.interval.ms", "15001", "must be in the range 0 to 15000 inclusive."),
        ("share.auto.offset.reset", "none", "Invalid value none for configuration share.auto.offset.reset"),
        ("share.isolation.level", "any", "String must be one of: read_committed, read_uncommitted"),
        ("share.renew.acknowledge.enable", "1", "Expected value to be either true or false"),
        ("errors.deadletterqueue.topic.name", "__x", "DLQ topic name must not start with '__'"),
    ],
)
def test_invalid_group_configs(wire, group, name, value, message):
    code, text = set_configs(wire, GROUP, group, {name: value})
    assert code == E.INVALID_CONFIG
    assert message in text


def test_topic_and_broker_configs(kafka4, wire, topic):
    key = "errors.deadletterqueue.group.enable"
    assert shown(wire, TOPIC, topic)[key] == ("false", 5)
    name = kafka4.create_topic(configs={key: "true"})
    eventually(lambda: shown(wire, TOPIC, name)[key] == ("true", 1))
    assert set_configs(wire, TOPIC, name, {key: "maybe"})[0] == E.INVALID_CONFIG
    broker = shown(wire, BROKER, str(kafka4.brokers[0].broker_id))
    assert broker["errors.deadletterqueue.topic.name.prefix"] == ("dlq.", 5)
    assert broker["group.share.max.share.sessions"] == ("2000", 5)
    assert broker["group.consumer.migration.policy"] == ("bidirectional", 5)
    assert "consumer" in broker["group.coordinator.rebalance.protocols"][0]
