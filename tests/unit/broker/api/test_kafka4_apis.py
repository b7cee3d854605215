"""The API versions of Kafka 4 under ACLs, quotas and limits, and their refusal without the `kafka4` feature."""

from copy import copy

import pytest

from odradek.broker.assembly.telemetry import expire_subscription_changes
from odradek.broker.monitoring.telemetry.subscriptions import Subscriptions
from odradek.broker.security.acl.bindings import ALLOW, LITERAL, Binding, Entry, Pattern
from odradek.broker.security.authorization import CLUSTER_NAME, Operation, ResourceType
from odradek.controller.zk.change_listener import CHANGE_EXPIRATION_MS
from odradek.controller.zk.znodes import paths
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.alter_client_quotas import (
    AlterClientQuotasRequest,
    EntityData,
    EntryDataRequest,
    OpData,
)
from odradek.network.protocol.messages.alter_partition_reassignments import AlterPartitionReassignmentsRequest
from odradek.network.protocol.messages.api_versions import ApiVersionsResponse
from odradek.network.protocol.messages.describe_log_dirs import DescribeLogDirsRequest
from odradek.network.protocol.messages.list_client_metrics_resources import ListClientMetricsResourcesRequest
from odradek.network.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic
from odradek.network.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic
from odradek.network.protocol.messages.offset_commit import OffsetCommitRequest
from odradek.timer.clock import ManualClock
from odradek.timer.scheduler import ManualScheduler
from tests.support import wire
from tests.support.kafka4 import KAFKA4
from tests.support.kafka4_requests import (
    UNKNOWN_ID,
    commit_errors,
    commit_request,
    fetched_offsets,
    offsets_request,
    page_of,
    page_request,
    versions_request,
)
from tests.support.polling import eventually
from tests.unit.broker.requests.driven import driven_broker

SETTINGS = {
    **KAFKA4,
    "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
    "super.users": "User:ANONYMOUS;User:admin",
    "max.request.partition.size.limit": "3",
}
ANN_MAY = [
    (Operation.READ, ResourceType.TOPIC, "open"),
    (Operation.READ, ResourceType.GROUP, "group"),
]
DENIED = ErrorCode.TOPIC_AUTHORIZATION_FAILED


def grant(broker, user, operation, resource, name):
    binding = Binding(Pattern(resource, name, LITERAL), Entry(user, "*", operation, ALLOW))
    assert broker.context.acls.create_acls([binding]) == [None]


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with driven_broker(tmp_path_factory.mktemp("kafka4"), SETTINGS) as running:
        running.create_topic("closed", 4)
        running.create_topic("open", 2)
        for permission in ANN_MAY:
            grant(running, "User:ann", *permission)
        yield running


def caller(broker, user):
    client = broker.client(user)

    def call(message, version):
        client.send(message, version)
        broker.turn(client)
        return client.response()

    return call


@pytest.fixture
def ann(broker):
    return caller(broker, "User:ann")


def ids(broker, *names):
    return [broker.context.metadata_cache.topic_id(name) for name in names]


def fetch_by_id(broker, topic):
    request = wire.fetch_request(topic, 0)
    (request.topics[0].topic_id,) = ids(broker, topic)
    return request


def test_the_broker_limits_a_page(broker):
    assert page_of(broker.call(page_request(["closed"], 2000), 0)) == ([("closed", 0, [0, 1, 2])], ("closed", 3))


def test_a_page_shows_only_what_the_caller_may_describe(ann):
    assert page_of(ann(page_request([]), 0)) == ([("open", 0, [0, 1])], None)
    response = ann(page_request(["closed", "open", "absent"]), 0)
    assert page_of(response) == ([("open", 0, [0, 1]), ("absent", DENIED, []), ("closed", DENIED, [])], None)
    assert response.topics[0].topic_authorized_operations == 1 << Operation.READ | 1 << Operation.DESCRIBE
    assert response.topics[2].topic_id == bytes(16)


@pytest.mark.parametrize("unknown", [[], [UNKNOWN_ID]], ids=["in a request group", "by the handler"])
def test_acls_of_a_commit_by_topic_id(broker, ann, unknown):
    readable, closed = ids(broker, "open", "closed")
    topics = [readable, closed, *unknown]
    expected = {(readable, 0): 0, (closed, 0): DENIED, **{(each, 0): ErrorCode.UNKNOWN_TOPIC_ID for each in unknown}}
    assert commit_errors(ann(commit_request("group", topics, 1), 10)) == expected
    refused = commit_errors(ann(commit_request("other", topics, 1), 10))
    assert refused == dict.fromkeys(expected, ErrorCode.GROUP_AUTHORIZATION_FAILED)


def test_acls_of_offsets_by_topic_id(broker, ann):
    readable, closed = topics = ids(broker, "open", "closed")
    assert set(commit_errors(broker.call(commit_request("group", topics, 4), 10)).values()) == {0}
    assert fetched_offsets(ann(offsets_request("group", topics), 10)) == (0, [(readable, 4, 0), (closed, -1, DENIED)])
    assert fetched_offsets(ann(offsets_request("group"), 10)) == (0, [(readable, 4, 0)])
    other = ann(offsets_request("other", [readable, UNKNOWN_ID]), 10)
    assert fetched_offsets(other) == (ErrorCode.GROUP_AUTHORIZATION_FAILED, [])


def test_acls_of_topics(broker, ann):
    for topic, error in (("open", 0), ("closed", DENIED)):
        assert ann(fetch_by_id(broker, topic), 18).responses[0].partitions[0].error_code == error
        assert ann(MetadataRequest(topics=[MetadataRequestTopic(name=topic)]), 13).topics[0].error_code == error
        asked = [ListOffsetsTopic(name=topic, partitions=[ListOffsetsPartition(timestamp=-6)])]
        assert ann(ListOffsetsRequest(replica_id=-1, topics=asked), 11).topics[0].partitions[0].error_code == error


@pytest.mark.parametrize(
    ("message", "version", "operation"),
    [
        (ListClientMetricsResourcesRequest(), 0, Operation.DESCRIBE_CONFIGS),
        (ListClientMetricsResourcesRequest(), 1, Operation.DESCRIBE_CONFIGS),
        (DescribeLogDirsRequest(), 5, Operation.DESCRIBE),
        (AlterPartitionReassignmentsRequest(), 1, Operation.ALTER),
    ],
)
def test_acls_of_the_cluster(broker, message, version, operation):
    user = wire.fresh_name("User:operator")
    call = caller(broker, user)
    assert call(message, version).error_code == ErrorCode.CLUSTER_AUTHORIZATION_FAILED
    grant(broker, user, operation, ResourceType.CLUSTER, CLUSTER_NAME)
    assert call(message, version).error_code == 0


def test_repeated_commits_by_topic_id_are_decoded_once(broker, ann, monkeypatch):
    (topic_id,) = ids(broker, "open")
    for offset in range(3):
        assert commit_errors(ann(commit_request("group", [topic_id], offset), 10)) == {(topic_id, 0): 0}
        monkeypatch.setattr(OffsetCommitRequest, "decode_from", None)
    assert fetched_offsets(ann(offsets_request("group", [topic_id]), 10)) == (0, [(topic_id, 2, 0)])


def test_groups_with_configs_are_listed(broker):
    broker.context.zk_admin.change_configs(paths.group_config("a/b"), {"consumer.session.timeout.ms": "50000"})
    listed = broker.call(ListClientMetricsResourcesRequest(resource_types=[32]), 1).client_metrics_resources
    assert [each.name for each in listed] == ["a/b"]


def test_a_log_directory_cannot_be_cordoned(broker):
    with pytest.raises(ApiError, match=r"cordoned\.log\.dirs is not supported"):
        broker.context.config_admin.write_broker("1", {"cordoned.log.dirs": "*"}, validate_only=False)


def test_a_subscription_with_an_empty_match_applies():
    subscriptions = Subscriptions()
    subscriptions.on_change("all", {"metrics": "a", "match": ""})
    assert subscriptions.of_client(bytes(16), {})[1].metrics == ("a",)


def test_notifications_of_subscriptions_expire_without_telemetry(broker):
    context, clock = copy(broker.context), ManualClock(start_wall_ms=wire.now_ms())
    context.clock, scheduler = clock, ManualScheduler(clock)
    context.config_admin.write_client_metrics("name", {"metrics": "*"}, validate_only=False)
    assert context.zk.children(paths.CLIENT_METRICS_CONFIG_CHANGES)
    expire_subscription_changes(context, scheduler)
    clock.advance(2 * CHANGE_EXPIRATION_MS)
    scheduler.tick()
    assert not context.zk.children(paths.CLIENT_METRICS_CONFIG_CHANGES)


def test_pages_count_towards_the_request_quota(tmp_path):
    entry = EntryDataRequest(
        entity=[EntityData(entity_type="user", entity_name="bob")], ops=[OpData(key="request_percentage", value=1e-6)]
    )
    with driven_broker(tmp_path, KAFKA4) as broker:
        assert broker.call(AlterClientQuotasRequest(entries=[entry]), 1).entries[0].error_code == 0
        eventually(lambda: caller(broker, "User:bob")(page_request([]), 0).throttle_time_ms, "a throttled response")


class TestWithoutTheFeature:
    @pytest.fixture(scope="class")
    @classmethod
    def broker(cls, tmp_path_factory):
        with driven_broker(tmp_path_factory.mktemp("kafka3")) as running:
            running.create_topic("open")
            yield running

    def test_the_new_versions_close_the_connection_also_in_a_request_group(self, broker):
        for message, version in (
            (commit_request("group", ids(broker, "open"), 1), 10),
            (fetch_by_id(broker, "open"), 18),
            (page_request([]), 0),
            (ListClientMetricsResourcesRequest(), 0),
        ):
            client = broker.client()
            client.send(message, version)
            broker.turn(client)
            assert client.frame() == b"", message

    def test_api_versions_5_is_answered_in_version_0(self, broker):
        client = broker.client()
        client.send(versions_request(), 5)
        broker.turn(client)
        response = ApiVersionsResponse.decode(client.frame(), 0, 8)
        assert response.error_code == ErrorCode.UNSUPPORTED_VERSION
        assert [(row.api_key, row.max_version) for row in response.api_keys] == [(ApiKey.API_VERSIONS, 4)]
