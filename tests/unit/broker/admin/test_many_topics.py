"""A request's topics share their round trips to ZooKeeper and the checkpoints, and each keeps its own result."""

import threading
from collections import Counter
from types import SimpleNamespace

import pytest

from odradek.broker.admin.configs import ConfigAdmin
from odradek.controller.zk.kazoo.session import KazooSession
from odradek.controller.zk.ops import Multi
from odradek.log.files.checkpoint import OffsetCheckpoint
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages import alter_configs as legacy
from odradek.network.protocol.messages import incremental_alter_configs as incremental
from odradek.network.protocol.messages.create_acls import AclCreation, CreateAclsRequest
from odradek.network.protocol.messages.create_partitions import CreatePartitionsRequest, CreatePartitionsTopic
from odradek.network.protocol.messages.create_topics import CreatableTopic, CreatableTopicConfig, CreateTopicsRequest
from odradek.network.protocol.messages.delete_acls import DeleteAclsFilter, DeleteAclsRequest
from odradek.network.protocol.messages.delete_topics import DeleteTopicsRequest
from odradek.network.protocol.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource
from tests.support.polling import eventually
from tests.unit.broker.in_process import in_process_broker

NAMES = [f"topic.{number}" for number in range(60)]
TOPIC, APPEND = 2, 2
SETTINGS = {
    "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
    "super.users": "User:ANONYMOUS",
    "odradek.default.sync.enable": "false",
    "odradek.request.hold.max.ms": "10000",
}


@pytest.fixture
def broker(tmp_path, chroot):
    with in_process_broker(tmp_path, chroot, SETTINGS) as started:
        started.create("first")
        yield started


@pytest.fixture
def seen(broker, monkeypatch):
    """`trips` counts each thread's waits for ZooKeeper. `before_write` runs once, before the next transaction."""
    found = SimpleNamespace(trips=Counter(), checkpoints=[], before_write=[])
    submit, write = KazooSession.submit, OffsetCheckpoint.write

    def counted(session, requests):
        found.trips[threading.current_thread().name] += bool(requests)
        if found.before_write and requests and isinstance(requests[0], Multi):
            found.before_write.pop()()
        return submit(session, requests)

    monkeypatch.setattr(KazooSession, "submit", counted)
    monkeypatch.setattr(OffsetCheckpoint, "write", lambda *given: found.checkpoints.append(1) or write(*given))
    return found


def topic(name, retention="1000000", partitions=1):
    configs = [CreatableTopicConfig(name="retention.ms", value=retention)]
    return CreatableTopic(name=name, num_partitions=partitions, replication_factor=1, configs=configs)


def create(broker, topics, **options):
    return [
        it.error_code for it in broker.call(CreateTopicsRequest(topics=topics, timeout_ms=60_000, **options), 7).topics
    ]


def described(broker, names, key="retention.ms"):
    resources = [
        DescribeConfigsResource(resource_type=TOPIC, resource_name=it, configuration_keys=[key]) for it in names
    ]
    results = broker.call(DescribeConfigsRequest(resources=resources), 4).results
    return [each.error_code or each.configs[0].value for each in results]


def alter(broker, values, key="retention.ms", operation=0):
    resources = [
        incremental.AlterConfigsResource(
            resource_type=TOPIC,
            resource_name=name,
            configs=[incremental.AlterableConfig(name=key, config_operation=operation, value=value)],
        )
        for name, value in values.items()
    ]
    request = incremental.IncrementalAlterConfigsRequest(resources=resources)
    return [each.error_code for each in broker.call(request, 1).responses]


def test_no_request_costs_a_round_trip_or_a_checkpoint_for_each_topic(broker, seen):
    def check(results, expected=None):
        assert results == (expected or [0] * len(NAMES))
        assert seen.trips.total() < len(NAMES) / 2, seen.trips
        assert len(seen.checkpoints) < 10
        seen.trips.clear()
        seen.checkpoints.clear()

    def in_force():
        logs = broker.context.replica_manager.log_manager.logs_by_topic
        return [str(logs(name)[0].config.retention_ms) for name in NAMES]

    values = [str(10**9 + number) for number in range(len(NAMES))]
    check(create(broker, list(map(topic, NAMES, values))))
    check(described(broker, NAMES), values)
    assert in_force() == values
    check(create(broker, list(map(topic, NAMES))), [ErrorCode.TOPIC_ALREADY_EXISTS] * len(NAMES))
    check(alter(broker, dict(zip(NAMES, reversed(values), strict=True))))
    assert in_force() == values[::-1]
    cleared = [legacy.AlterConfigsResource(resource_type=TOPIC, resource_name=name) for name in NAMES]
    check([each.error_code for each in broker.call(legacy.AlterConfigsRequest(resources=cleared), 2).responses])
    grown = [CreatePartitionsTopic(name=name, count=2, assignments=None) for name in NAMES]
    check([it.error_code for it in broker.call(CreatePartitionsRequest(topics=grown, validate_only=True), 3).results])

    deleted = broker.call(DeleteTopicsRequest(topic_names=NAMES, timeout_ms=60_000), 5).responses
    eventually(lambda: broker.context.controller.context.topics == {"first"})
    check([each.error_code for each in deleted])

    rule = {"principal": "User:alice", "host": "*", "operation": 3, "permission_type": 3}
    acls = [AclCreation(resource_type=TOPIC, resource_name=it, resource_pattern_type=3, **rule) for it in NAMES]
    check([each.error_code for each in broker.call(CreateAclsRequest(creations=acls), 3).results])
    anything = {"resource_name_filter": None, "principal_filter": None, "host_filter": None}
    filters = [
        DeleteAclsFilter(resource_type_filter=1, pattern_type_filter=1, operation=1, permission_type=1, **anything)
    ]
    (result,) = broker.call(DeleteAclsRequest(filters=filters), 3).filter_results
    check([each.error_code for each in result.matching_acls])


def test_a_lone_topic_takes_no_more_round_trips_than_its_checks_need(broker, seen):
    broker.context.topic_admin.create_topic("lone", 1, 1)
    # The machines, the full brokers, the topic with its marker, the controller's version, and the write.
    assert seen.trips[threading.current_thread().name] == 5


def test_names_collide_with_those_that_the_request_has_created(broker):
    topics = [topic("a.b"), topic("a_b"), topic("c.d", retention="x"), topic("c_d"), topic("no/name"), topic("last")]
    invalid, name = ErrorCode.INVALID_CONFIG, ErrorCode.INVALID_TOPIC_EXCEPTION
    assert create(broker, topics, validate_only=True) == [0, 0, invalid, 0, name, 0]
    assert create(broker, topics) == [0, name, invalid, 0, name, 0]
    assert broker.context.zk.config_entities("topics") == ["a.b", "c_d", "first", "last"]


def test_the_quota_is_charged_in_order_and_only_for_valid_topics(broker):
    charges, responses, admin = [], [], broker.context.topic_admin

    def charge(count):
        charges.append(count)
        if count == 3:
            raise ApiError(ErrorCode.THROTTLING_QUOTA_EXCEEDED)

    topics = [topic("a", partitions=2), topic("bad", "x", 5), topic("b", partitions=3), topic("c", partitions=4)]
    admin.create(topics, 60_000, False, responses.append, charge)
    eventually(lambda: responses)
    throttled = ErrorCode.THROTTLING_QUOTA_EXCEEDED
    assert [each.error_code for each in responses.pop().values()] == [0, ErrorCode.INVALID_CONFIG, throttled, 0]
    broker.create("b", 3)
    admin.delete(["a", "b", "c"], 60_000, responses.append, charge)
    eventually(lambda: responses)
    assert responses == [{"a": 0, "b": throttled, "c": 0}]
    assert charges == [2, 3, 4] * 2
    eventually(lambda: broker.context.zk.topic_names() == {"first", "b"})


def test_an_unreadable_config_fails_alone(broker):
    create(broker, list(map(topic, "abc")))
    broker.context.zk.update("/config/topics/b", lambda _: b'{"version":1,"config":{"a":7}}')
    unknown, broken = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.UNKNOWN_SERVER_ERROR
    assert alter(broker, {"a": "5", "b": "6", "missing": "7", "c": "8"}) == [0, broken, unknown, 0]
    assert described(broker, ["a", "b", "missing", "c"]) == ["5", broken, unknown, "8"]


def test_a_topic_that_another_writer_has_changed_meanwhile_is_altered_again(broker, seen):
    create(broker, list(map(topic, "abc")))
    key = "leader.replication.throttled.replicas"
    seen.before_write.append(lambda: broker.context.zk_admin.change_configs("topics/b", {key: "0:9"}))
    assert alter(broker, dict.fromkeys("abc", "0:1"), key, APPEND) == [0, 0, 0]
    assert described(broker, "abc", key) == ["0:1", "0:9,0:1", "0:1"]


def test_a_topic_that_is_created_again_within_a_portion_keeps_its_own_configs(broker, monkeypatch):
    create(broker, list(map(topic, "ab")))
    real = ConfigAdmin.flush

    def flush_after_a_recreation(admin):
        broker.call(DeleteTopicsRequest(topic_names=["b"], timeout_ms=60_000), 5)
        assert create(broker, [topic("b", "-1")]) == [0]
        return real(admin)

    monkeypatch.setattr(ConfigAdmin, "flush", flush_after_a_recreation)
    assert alter(broker, dict.fromkeys("ab", "2000"), "segment.ms") == [0, 0]
    assert (described(broker, "ab"), described(broker, "b", "segment.ms")) == (["1000000", "-1"], ["2000"])
