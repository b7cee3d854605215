"""Commits that form a group get the responses, and store the offsets, of the same commits sent one by one."""

from random import Random
from threading import get_ident

import pytest

from odradek.broker.coordinators.groups.classic.group import ClassicGroup
from odradek.broker.coordinators.groups.group_offsets import OffsetAndMetadata
from odradek.broker.coordinators.groups.records import keys, values, writer
from odradek.broker.coordinators.groups.records.offset_batches import offsets_batch
from odradek.broker.coordinators.groups.records.topic_id_headers import headers_of
from odradek.broker.requests.offset_commit.storing import Commits
from odradek.broker.security.acl.bindings import ALLOW, LITERAL, PREFIXED, Binding, Entry, Pattern
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.log.records.record import BatchBuilder
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import API
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.header import RequestHeader, decode_response, encode_request
from odradek.network.protocol.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from odradek.network.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
)
from odradek.network.server.requests.request import Request
from tests import sized
from tests.support.kafka4 import KAFKA4
from tests.support.polling import eventually
from tests.support.versions import versions_of
from tests.unit.broker.requests.driven import driven_broker

SETTINGS = {
    **KAFKA4,
    "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
    "super.users": "User:ANONYMOUS;User:admin",
    "offsets.topic.num.partitions": "3",
    "offset.metadata.max.bytes": "150",
}
PARTITIONS = {"a": 70, "b" * 127: 2, "secret": 2}
GROUPS = ("shared-one", "shared-two", "shared-é", "shared-" + "x" * 130, "shared-joined", "private", "")
USERS = ("User:admin", "User:admin", "User:ann", "User:ann", "User:ann", "User:ann")
MEMBER = "a-member"


def prepare(broker):
    """Returns the epoch of the member of the group "shared-joined"."""
    for topic, count in PARTITIONS.items():
        broker.create_topic(topic, count)
    patterns = [Pattern(ResourceType.TOPIC, topic, LITERAL) for topic in (*list(PARTITIONS)[:2], "unknown")]
    patterns.append(Pattern(ResourceType.GROUP, "shared-", PREFIXED))
    bindings = [Binding(pattern, Entry("User:ann", "*", Operation.READ, ALLOW)) for pattern in patterns]
    assert not any(broker.context.acls.create_acls(bindings))
    eventually(lambda: not any(map(broker.context.group_coordinator.owned.ownership_error, GROUPS)), "coordinators")
    join = ConsumerGroupHeartbeatRequest(
        group_id="shared-joined", member_id=MEMBER, instance_id="static", rebalance_timeout_ms=60_000,
        subscribed_topic_names=["a"], topic_partitions=[],
    )  # fmt: skip
    joined = broker.call(join, 1)
    assert joined.error_code == 0
    return joined.member_epoch


@pytest.fixture(scope="module", params=["plain", "gzip and a quota"])
def brokers(request, tmp_path_factory):
    directory = tmp_path_factory.mktemp("commits")
    settings = {
        **SETTINGS,
        "group.consumer.session.timeout.ms": "600000",
        "group.consumer.max.session.timeout.ms": "600000",
        "offsets.topic.compression.codec": "0" if request.param == "plain" else "1",
    }
    with (
        driven_broker(directory / "grouped", settings) as grouped,
        driven_broker(directory / "alone", settings, has_groups=False) as alone,
    ):
        grouped.epoch = prepare(grouped)
        assert prepare(alone) == grouped.epoch
        if request.param != "plain":
            for broker in (grouped, alone):
                broker.context.quotas.on_client("c", {"request_percentage": "1000000"})
        yield grouped, alone


def topic_ids(broker):
    return broker.context.metadata_cache.snapshot.topic_ids


def translated(frame, source, target):
    for name, topic_id in topic_ids(source).items():
        frame = frame.replace(topic_id, topic_ids(target)[name])
    return frame


def a_topic(random, ids, version):
    name = random.choice(("a",) * 8 + (*PARTITIONS, "unknown"))
    count = PARTITIONS.get(name, 2)
    indexes = random.sample(range(count), min(count, random.choice((1, 1, 2, 5, 5, 70))))
    indexes = random.choice((indexes,) * 12 + ([], indexes + indexes[:1], [*indexes, 99], [-1, *indexes]))
    notes = random.choice((("",), ("",), (None,), ("note",), (None, "", "é", "n" * 130, "n" * 151)))
    partitions = [
        OffsetCommitRequestPartition(
            partition_index=index,
            committed_offset=random.randrange(-1, 1 << 40),
            committed_leader_epoch=random.randrange(-1, 9),
            commit_timestamp=random.choice((-1, 1 << 41)) if version == 1 else -1,
            committed_metadata=random.choice(notes),
        )
        for index in indexes
    ]
    return OffsetCommitRequestTopic(name=name, topic_id=ids.get(name, b"?" * 16), partitions=partitions)


def a_commit(random, group, ids, epoch, version=None):
    version = version or random.choice((*versions_of(OffsetCommitRequest), 7, 8, 9, 9, 9, 10, 10))
    members = [(MEMBER, epoch), (MEMBER, epoch), (MEMBER, epoch + 1)] if group == "shared-joined" else [("", -1)] * 9
    member, generation = random.choice((*members, ("stranger", 3)))
    message = OffsetCommitRequest(
        group_id=group,
        member_id=member,
        generation_id_or_member_epoch=generation,
        group_instance_id="static" if version >= 7 and member and random.random() < 0.5 else None,
        retention_time_ms=random.choice((-1, 1 << 40, (1 << 63) - 1)),
        topics=[a_topic(random, ids, version) for _ in range(random.choice((0, 1, 1, 1, 1, 1, 2, 3)))],
    )
    if version >= 8 and random.random() < 0.1:
        random.choice((message, *message.topics)).unknown_tags = {7: b"tag"}
    return message, version


def a_frame(random, header, message):
    """Now and then too short, too long, or with a bit flipped after the last topic id."""
    frame, how = bytearray(encode_request(header, message)), random.random()
    if how < 0.03:
        del frame[-random.randrange(1, 4) :]
    elif how < 0.06:
        frame += b"\0"
    elif how < 0.12 and message.topics and message.topics[-1].partitions:
        frame[-random.randrange(1, 15)] ^= 1 << random.randrange(8)
    return (len(frame) - 4).to_bytes(4) + frame[4:]


def request_of(header, frame):
    empty = OffsetCommitRequest()
    body_offset = len(encode_request(header, empty)) - 4 - len(empty.encode(header.api_version))
    return Request(header, API[header.api_key], bytes(frame[4:]), body_offset, None, None, None, 0)


def stored(broker, group):
    _, found = broker.context.group_coordinator.offsets.fetch(group, None)
    return {tp: (*each.value[:3], each.value.expire_timestamp is None) for tp, each in found.items()}


@pytest.mark.parametrize("seed", sized.seeds(2))
def test_a_group_of_commits_equals_the_same_commits_one_by_one(brokers, seed):
    random, (grouped, alone), errors = Random(seed), brokers, set()
    clients = [[broker.client(user) for broker in brokers] for user in USERS]
    for correlation_id in range(40):
        groups = random.sample(GROUPS, len(clients))  # distinct: the order within a turn is the broker's choice
        commits = [a_commit(random, group, topic_ids(grouped), grouped.epoch) for group in groups]
        headers = [RequestHeader(message.API_KEY, version, correlation_id, "c") for message, version in commits]
        for (one, other), header, (message, _) in zip(clients, headers, commits, strict=True):
            frame = a_frame(random, header, message)
            one.send_frame(frame)
            other.send_frame(translated(frame, grouped, alone))
        alone.turn(*(other for _, other in clients))
        expected = [translated(other.frame(), alone, grouped) for _, other in clients]
        grouped.turn(*(one for one, _ in clients))
        for number, (header, frame) in enumerate(zip(headers, expected, strict=True)):
            assert clients[number][0].frame() == frame, commits[number]
            if frame:
                errors.update(p.error_code for t in decode_response(header, frame[4:]).topics for p in t.partitions)
            else:
                clients[number] = [broker.client(USERS[number]) for broker in brokers]
        assert [stored(grouped, group) for group in GROUPS] == [stored(alone, group) for group in GROUPS]
    assert errors >= {
        ErrorCode.NONE,
        ErrorCode.GROUP_AUTHORIZATION_FAILED,
        ErrorCode.TOPIC_AUTHORIZATION_FAILED,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.OFFSET_METADATA_TOO_LARGE,
        ErrorCode.UNKNOWN_MEMBER_ID,
    }
    assert stored(grouped, "shared-joined")


def simple_commit(group, indexes=(0,), offset=5, metadata=""):
    partitions = [
        OffsetCommitRequestPartition(partition_index=index, committed_offset=offset, committed_metadata=metadata)
        for index in indexes
    ]
    return OffsetCommitRequest(group_id=group, topics=[OffsetCommitRequestTopic(name="a", partitions=partitions)])


def commit_together(broker, messages, client_ids=None):
    clients = [broker.client() for _ in messages]
    for client, message, client_id in zip(clients, messages, client_ids or ["c"] * len(messages), strict=True):
        client.send(message, 9, client_id)
    broker.turn(*clients)
    return [client.response() for client in clients]


def test_only_cost_leaves_a_commit_to_the_pool(brokers, monkeypatch):
    broker, random = brokers[0], Random(0)
    declined, handle, own = [], Commits.add, get_ident()
    monkeypatch.setattr(Commits, "add", lambda *arguments: (declined.append(get_ident() != own), handle(*arguments)))
    commits = [a_commit(random, group, topic_ids(broker), broker.epoch) for group in GROUPS * 10]
    commits += [(simple_commit("large", range(70), metadata="n" * 140), 9), (simple_commit("g" * 4000, range(70)), 9)]
    client = broker.client()
    for message, version in commits:
        client.send(message, version)
        broker.turn(client)
        client.response()
    assert declined[-2:] == [True, True]
    for (message, version), is_declined in zip(commits[:-2], declined[:-2], strict=True):
        assert is_declined == (version == 0) or len(message.encode(version)) > 8_000


@pytest.mark.parametrize(
    ("owner", "name", "group_of"),
    [
        (Commits, "add", lambda self, commit: commit.committer.group_id),
        (ClassicGroup, "commit_error", lambda self, committer: committer.group_id),
        (writer, "offsets_batch", lambda group_id, *rest: group_id),
    ],
)
def test_an_exception_fails_its_own_commit_only(brokers, monkeypatch, owner, name, group_of):
    broker, real = brokers[0], getattr(owner, name)
    groups = [f"{name}-{number}" for number in range(9)]

    def failing(*arguments):
        if group_of(*arguments) == groups[4]:
            raise RuntimeError("a bug")
        return real(*arguments)

    monkeypatch.setattr(owner, name, failing)
    responses = commit_together(broker, [simple_commit(group) for group in groups])
    errors = [response.topics[0].partitions[0].error_code for response in responses]
    assert errors == [0] * 4 + [ErrorCode.UNKNOWN_SERVER_ERROR] + [0] * 4
    assert [bool(stored(broker, group)) for group in groups] == [not error for error in errors]


def test_a_request_quota_throttles_only_its_client(tmp_path):
    with driven_broker(tmp_path) as broker:
        broker.create_topic("a")
        broker.context.quotas.on_client("greedy", {"request_percentage": "0.000001"})
        modest, greedy = commit_together(broker, [simple_commit("group")] * 2, ["modest", "greedy"])
        assert modest.throttle_time_ms == 0 < greedy.throttle_time_ms
        assert modest.topics == greedy.topics
        assert modest.topics[0].partitions[0].error_code == 0


@pytest.mark.parametrize("codec", range(5))
@pytest.mark.parametrize("version", [1, 2, 3, 4])
def test_a_batch_of_offsets_equals_the_general_builder(version, codec):
    random = Random(version)
    for count in (1, 2, 64, 65, 200, *([8_200] if codec == 0 else [])):
        group, offsets = random.choice(GROUPS), {}
        fields = ["a", "", 1_000, None, b"a" * 16]
        for index in range(count):
            if count in (2, 200) and random.random() < 0.3:
                choices = (list(PARTITIONS), ("", "é", "x", "y", "n" * 100, "n" * 9_000), (1, 2), (None, 7, 8))
                choices += ((b"a" * 16, b"b" * 16, bytes(16)),)
                at = random.randrange(5)
                fields[at] = random.choice(choices[at])
            value = OffsetAndMetadata(random.randrange(-1, 1 << 62), random.randrange(-1, 9), *fields[1:4])
            offsets[TopicPartition(fields[0], index)] = value._replace(topic_id=fields[4])
        builder = BatchBuilder(codec=codec, base_sequence=0)
        for partition, value in offsets.items():
            encoded = values.offset_value(value, version)
            builder.append(1_234, keys.offset(group, partition), encoded, headers_of(encoded, value.topic_id))
        assert offsets_batch(group, offsets, version, 1_234, codec) == builder.build()
