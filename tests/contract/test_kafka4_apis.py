"""The versions that Kafka 4 added to the APIs for data, offsets and administration."""

import pytest
from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, Producer, TopicCollection, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec

from odradek.network.client.group_offsets import commit_offsets, fetch_offsets
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    ReassignablePartition,
    ReassignableTopic,
)
from odradek.network.protocol.messages.describe_cluster import DescribeClusterRequest
from odradek.network.protocol.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource
from odradek.network.protocol.messages.describe_log_dirs import DescribeLogDirsRequest
from odradek.network.protocol.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from odradek.network.protocol.messages.list_client_metrics_resources import ListClientMetricsResourcesRequest
from odradek.network.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic
from odradek.network.protocol.uuids import ZERO_UUID
from tests.support import wire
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

TOPIC, BROKER, LOGGER, CLIENT_METRICS = 2, 4, 8, 16
SET, DELETE = 0, 1
WAIT_S = 30


@pytest.fixture
def call(kafka4):
    with wire.connected(kafka4.brokers[0]) as connection:
        yield connection.call


@pytest.fixture
def topic(kafka4):
    return kafka4.create_topic()


@pytest.fixture
def group(kafka4):
    """A new group whose coordinator is loaded."""
    name = wire.fresh_name("group")
    with kafka4.client() as client:
        assert fetch_offsets(client, name) == {}
    return name


def metadata_of(call, topic):
    return call(MetadataRequest(topics=[MetadataRequestTopic(name=topic)], allow_auto_topic_creation=False), 13)


def id_of(call, topic):
    return metadata_of(call, topic).topics[0].topic_id


def test_the_versions_are_advertised(call):
    highest = {
        ApiKey.FETCH: 18,
        ApiKey.LIST_OFFSETS: 11,
        ApiKey.METADATA: 13,
        ApiKey.OFFSET_COMMIT: 10,
        ApiKey.OFFSET_FETCH: 10,
        ApiKey.API_VERSIONS: 5,
        ApiKey.DESCRIBE_LOG_DIRS: 5,
        ApiKey.ALTER_PARTITION_REASSIGNMENTS: 1,
        ApiKey.DESCRIBE_CLUSTER: 2,
        ApiKey.LIST_CLIENT_METRICS_RESOURCES: 1,
        ApiKey.DESCRIBE_TOPIC_PARTITIONS: 0,
    }
    advertised = {row.api_key: row.max_version for row in call(versions_request(), 5).api_keys}
    assert highest.items() <= advertised.items()
    assert ApiKey.PUSH_TELEMETRY not in advertised


def test_api_versions_checks_the_cluster_and_the_node(call):
    cluster = call(DescribeClusterRequest(), 2)
    ours, node = cluster.cluster_id, cluster.brokers[0].broker_id
    for cluster_id, node_id, error in (
        (ours, node + 1, ErrorCode.REBOOTSTRAP_REQUIRED),
        ("another", node, ErrorCode.REBOOTSTRAP_REQUIRED),
        (ours, -1, ErrorCode.INVALID_REQUEST),
        (None, node, ErrorCode.INVALID_REQUEST),
        (ours, node, ErrorCode.NONE),
    ):
        response = call(versions_request(cluster_id=cluster_id, node_id=node_id), 5)
        assert (response.error_code, bool(response.api_keys)) == (error, error is ErrorCode.NONE)


def test_metadata_13_has_a_top_level_error_that_a_topic_does_not_set(call):
    response = metadata_of(call, "never-created")
    assert (response.error_code, response.topics[0].error_code) == (0, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)


@pytest.mark.parametrize("high_watermark", [-1, 2**63 - 1])
def test_fetch_18(kafka4, call, topic, high_watermark):
    wire.produce(kafka4.brokers[0], topic, wire.batch([b"one", b"two"]))
    request = wire.fetch_request(topic, 0)
    request.topics[0].topic_id = id_of(call, topic)
    request.topics[0].partitions[0].high_watermark = high_watermark
    (partition,) = call(request, 18).responses[0].partitions
    assert (partition.high_watermark, [record.value for record in wire.records_of(partition)]) == (2, [b"one", b"two"])


def test_list_offsets_10_and_11(kafka4, topic):
    def listed(timestamp, version):
        found = wire.list_offset(kafka4.brokers[0], topic, timestamp, version=version, timeout_ms=1000)
        return found.error_code, found.offset, found.timestamp, found.leader_epoch

    wire.produce(kafka4.brokers[0], topic, wire.batch([b"one"]))
    assert listed(-1, 10) == listed(-1, 11) == (0, 1, -1, 0)
    assert listed(-5, 10) == listed(-6, 11) == (0, -1, -1, -1)
    assert listed(-6, 10) == listed(-7, 11) == (ErrorCode.UNSUPPORTED_VERSION, -1, -1, -1)


def test_offsets_by_topic_id(kafka4, call, topic, group):
    known = id_of(call, topic)
    assert commit_errors(call(commit_request(group, [known, UNKNOWN_ID, ZERO_UUID], 7, (0, 9)), 10)) == {
        (known, 0): 0,
        (known, 9): ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        **{(unknown, index): ErrorCode.UNKNOWN_TOPIC_ID for unknown in (UNKNOWN_ID, ZERO_UUID) for index in (0, 9)},
    }
    assert fetched_offsets(call(offsets_request(group, [UNKNOWN_ID, known]), 10)) == (
        0,
        [(known, 7, 0), (UNKNOWN_ID, -1, ErrorCode.UNKNOWN_TOPIC_ID)],
    )
    assert fetched_offsets(call(offsets_request(group), 10)) == (0, [(known, 7, 0)])
    stranger = commit_request(group, [known], 8, member_id="stranger", generation_id_or_member_epoch=3)
    assert commit_errors(call(stranger, 10)) == {(known, 0): ErrorCode.UNKNOWN_MEMBER_ID}


def test_the_id_of_a_deleted_topic_does_not_commit_for_its_successor(kafka4, call, topic, group):
    old = id_of(call, topic)
    for offset in (1, 2):
        assert commit_errors(call(commit_request(group, [old], offset), 10)) == {(old, 0): 0}
    kafka4.delete_topic(topic)
    kafka4.create_topic(topic)
    eventually(lambda: id_of(call, topic) not in (old, ZERO_UUID), "its new id")
    assert commit_errors(call(commit_request(group, [old], 3), 10)) == {(old, 0): ErrorCode.UNKNOWN_TOPIC_ID}
    new = id_of(call, topic)
    eventually(lambda: fetched_offsets(call(offsets_request(group, [new]), 10)) == (0, [(new, -1, 0)]), "no offset")


def test_our_client_keeps_to_topic_names(kafka4, call, topic, group):
    with kafka4.client() as client:
        assert commit_offsets(client, group, {(topic, 0): (5, "")}) == {(topic, 0): ErrorCode.NONE}
        (everything,) = client.call_coordinator(group, 0, offsets_request(group)).groups
    assert [each.name for each in everything.topics] == [topic]
    assert fetched_offsets(call(offsets_request(group), 10)) == (0, [(id_of(call, topic), 5, 0)])


def test_no_broker_is_fenced_and_no_directory_cordoned(kafka4, call):
    brokers = call(DescribeClusterRequest(include_fenced_brokers=True), 2).brokers
    assert [(each.port, each.is_fenced) for each in brokers] == [(kafka4.brokers[0].port, False)]
    directories = call(DescribeLogDirsRequest(topics=None), 5).results
    assert [(each.error_code, each.is_cordoned) for each in directories] == [(0, False)]


@pytest.mark.parametrize("allowed", [True, False])
def test_a_reassignment_that_keeps_the_replication_factor(kafka4, call, topic, allowed):
    partitions = [ReassignablePartition(partition_index=i, replicas=[kafka4.brokers[0].broker_id]) for i in (0, 1)]
    topics = [ReassignableTopic(name=topic, partitions=partitions)]
    response = call(AlterPartitionReassignmentsRequest(allow_replication_factor_change=allowed, topics=topics), 1)
    errors = {each.partition_index: each.error_code for each in response.responses[0].partitions}
    assert errors == {0: 0, 1: ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}
    assert response.allow_replication_factor_change is allowed


class TestDescribeTopicPartitions:
    @pytest.fixture(scope="class")
    @classmethod
    def names(cls, kafka4):
        """Topics of 3 and of 2 partitions, and between them a name that is no topic's."""
        prefix = wire.fresh_name("paged")
        kafka4.create_topic(f"{prefix}-c", partitions=2)
        return kafka4.create_topic(f"{prefix}-a", partitions=3), f"{prefix}-b", f"{prefix}-c"

    def test_pages(self, call, names):
        def page(limit, cursor=None):
            return page_of(call(page_request([c, b, a, c], limit, cursor), 0))

        a, b, c = names
        missing = (b, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, [])
        assert page(2) == ([(a, 0, [0, 1])], (a, 2))
        assert page(2, (a, 2)) == ([(a, 0, [2]), missing, (c, 0, [0])], (c, 1))
        assert page(2, (c, 1)) == ([(c, 0, [1])], None)
        assert page(3) == ([(a, 0, [0, 1, 2])], (b, 0))
        assert page(5) == ([(a, 0, [0, 1, 2]), missing, (c, 0, [0, 1])], None)
        assert page(0) == page(-1) == ([(a, 0, [0])], (a, 1))
        assert page(2, (c, 7)) == ([(c, 0, [])], None)

    def test_all_topics_from_a_cursor(self, call, names):
        _, b, c = names
        assert page_of(call(page_request([], 1, (b, 1)), 0)) == ([(c, 0, [0])], (c, 1))

    def test_invalid_requests(self, call, names):
        a, _, c = names
        for cursor in ((c, 0), (a, -1)):
            assert page_of(call(page_request([a], cursor=cursor), 0)) == ([(a, ErrorCode.INVALID_REQUEST, [])], None)
        assert page_of(call(page_request(["a b"]), 0)) == ([("a b", ErrorCode.INVALID_TOPIC_EXCEPTION, [])], None)

    def test_fields(self, kafka4, call, names):
        node = kafka4.brokers[0].broker_id
        (topic,) = call(page_request(names[:1]), 0).topics
        assert (topic.topic_id, topic.is_internal) == (id_of(call, names[0]), False)
        assert topic.topic_authorized_operations == 0b1101_1111_1000
        first = topic.partitions[0]
        assert (first.leader_id, first.leader_epoch, first.replica_nodes, first.isr_nodes) == (node, 0, [node], [node])
        assert first.eligible_leader_replicas == first.last_known_elr == first.offline_replicas == []


def alter_subscription(call, name, key, value, operation=SET):
    configs = [AlterableConfig(name=key, config_operation=operation, value=value)]
    resource = AlterConfigsResource(resource_type=CLIENT_METRICS, resource_name=name, configs=configs)
    return call(IncrementalAlterConfigsRequest(resources=[resource]), 1).responses[0].error_code


def resources(call, *types, version=1):
    response = call(ListClientMetricsResourcesRequest(resource_types=list(types)), version)
    assert response.error_code == 0
    return {(each.resource_type, each.name) for each in response.client_metrics_resources}


def test_list_config_resources(kafka4, call, topic):
    name, node = wire.fresh_name("a subscription/"), str(kafka4.brokers[0].broker_id)
    assert alter_subscription(call, name, "metrics", "*") == 0
    eventually(lambda: (CLIENT_METRICS, name) in resources(call, CLIENT_METRICS), "the subscription is listed")
    assert resources(call, version=0) == resources(call, CLIENT_METRICS)
    assert resources(call, LOGGER, BROKER, BROKER) == {(BROKER, node), (LOGGER, node)}
    assert resources(call) >= {(TOPIC, topic), (BROKER, node), (LOGGER, node), (CLIENT_METRICS, name)}
    unknown = call(ListClientMetricsResourcesRequest(resource_types=[BROKER, 99]), 1)
    assert (unknown.error_code, unknown.client_metrics_resources) == (ErrorCode.UNSUPPORTED_VERSION, [])
    assert alter_subscription(call, name, "metrics", None, DELETE) == 0
    eventually(lambda: (CLIENT_METRICS, name) not in resources(call), "the subscription is gone")


def test_a_subscription_is_described_with_types_and_defaults(call):
    def described():
        resource = DescribeConfigsResource(resource_type=CLIENT_METRICS, resource_name=name, configuration_keys=None)
        (result,) = call(DescribeConfigsRequest(resources=[resource]), 4).results
        return {each.name: (each.value, each.config_source, each.config_type) for each in result.configs}

    name = wire.fresh_name("subscription")
    assert alter_subscription(call, name, "match", "") == alter_subscription(call, name, "metrics", "a, b,a") == 0
    expected = {"interval.ms": ("300000", 5, 3), "match": ("", 7, 7), "metrics": ("a,b", 7, 7)}
    eventually(lambda: described() == expected, lambda: f"the configs, not {described()}")


@pytest.mark.parametrize(
    ("key", "value", "error"),
    [
        ("interval.ms", "1", ErrorCode.INVALID_REQUEST),
        ("interval.ms", "soon", ErrorCode.INVALID_CONFIG),
        ("unknown", "1", ErrorCode.INVALID_REQUEST),
        ("match", "client_id", ErrorCode.INVALID_CONFIG),
        ("metrics", "a,,b", ErrorCode.INVALID_CONFIG),
    ],
)
def test_an_invalid_subscription_is_refused(call, key, value, error):
    assert alter_subscription(call, "invalid", key, value) == error


def test_confluent_kafka(kafka4, topic, group):
    settings = {"bootstrap.servers": kafka4.bootstrap}
    producer = Producer(settings)
    producer.produce(topic, b"one")
    assert producer.flush(WAIT_S) == 0
    consumer = Consumer({**settings, "group.id": group, "enable.auto.commit": False})
    try:
        consumer.assign([TopicPartition(topic, 0, 0)])
        message = consumer.poll(WAIT_S)
        assert message.value() == b"one"
        consumer.commit(message, asynchronous=False)
    finally:
        consumer.close()
    admin = AdminClient(settings)
    offsets = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])[group].result(WAIT_S)
    assert [(each.topic, each.offset) for each in offsets.topic_partitions] == [(topic, 1)]
    (latest,) = admin.list_offsets({TopicPartition(topic, 0): OffsetSpec.latest()}).values()
    assert latest.result(WAIT_S).offset == 1
    assert len(admin.describe_topics(TopicCollection([topic]))[topic].result(WAIT_S).partitions) == 1
