"""A restarted broker knows every topic, whatever the controller has sent so far. The test acts as the controller."""

import json

import pytest

from odradek.broker.requests.gates import start as start_gate
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource
from odradek.network.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic
from odradek.network.protocol.messages.update_metadata import (
    UpdateMetadataBroker,
    UpdateMetadataEndpoint,
    UpdateMetadataPartitionState,
    UpdateMetadataRequest,
    UpdateMetadataTopicState,
)
from tests.support import wire
from tests.support.polling import eventually
from tests.support.zookeeper import zookeeper_client
from tests.unit.broker.in_process import in_process_broker

SIZES = {"orders": 3, "other": 1}


@pytest.fixture
def ids(tmp_path, chroot):
    with in_process_broker(tmp_path, chroot) as broker:
        return {name: broker.create(name, size) for name, size in SIZES.items()}


@pytest.fixture
def znodes(ids, chroot):
    with zookeeper_client(chroot) as client:
        client.create("/controller", json.dumps({"version": 1, "brokerid": 9, "timestamp": "0"}).encode())
        yield client


@pytest.fixture
def restart(tmp_path, chroot, znodes, monkeypatch):
    def start(hold_ms=600_000):
        monkeypatch.setattr(start_gate, "HOLD_MS", hold_ms)
        return in_process_broker(tmp_path, chroot)

    return start


def describe(broker, *topics, leader=1):
    """Send UpdateMetadata for these (name, id, partition numbers)."""
    endpoint = UpdateMetadataEndpoint(listener="PLAINTEXT", host="127.0.0.1", port=broker.port)
    states = [
        UpdateMetadataTopicState(
            topic_name=name,
            topic_id=topic_id,
            partition_states=[
                UpdateMetadataPartitionState(partition_index=number, leader=leader, isr=[1], replicas=[1])
                for number in numbers
            ],
        )
        for name, topic_id, numbers in topics
    ]
    request = UpdateMetadataRequest(
        controller_id=9,
        controller_epoch=9,
        broker_epoch=-1,
        topic_states=states,
        live_brokers=[UpdateMetadataBroker(id=1, endpoints=[endpoint])],
    )
    assert broker.call(request, 8).error_code == ErrorCode.NONE


def leaders(broker):
    topics = broker.call(MetadataRequest(topics=None), 12).topics
    return {topic.name: [each.leader_id for each in topic.partitions] for topic in topics}


def test_requests_are_held_until_the_last_partition_is_described(restart, ids):
    """A new controller sends the brokers, then the partitions with a live replica, then the others."""
    with restart() as broker:
        for part in ([], [("orders", ids["orders"], [0, 2])], [("other", ids["other"], [0])]):
            describe(broker, *part)
            assert broker.context.awaits_metadata
        describe(broker, ("orders", ids["orders"], [1]), leader=-1)
        assert leaders(broker) == {"orders": [1, -1, 1], "other": [1]}


@pytest.mark.parametrize("has_controller", [False, True])
def test_undescribed_partitions_exist_without_a_leader(restart, ids, has_controller):
    with restart(hold_ms=1) as broker:
        if has_controller:
            describe(broker)
        assert leaders(broker) == {"orders": [-1, -1, -1], "other": [-1]}
        for asked in (MetadataRequestTopic(name="orders"), MetadataRequestTopic(name=None, topic_id=ids["orders"])):
            (topic,) = broker.call(MetadataRequest(topics=[asked], allow_auto_topic_creation=False), 12).topics
            assert (topic.error_code, topic.name, topic.topic_id) == (ErrorCode.NONE, "orders", ids["orders"])
            assert {each.error_code for each in topic.partitions} == {ErrorCode.LEADER_NOT_AVAILABLE}
        produced = broker.call(wire.produce_request("orders", wire.batch([b"x"])), 9)
        assert produced.responses[0].partition_responses[0].error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
        fetched = broker.call(wire.fetch_request("orders", 0), 12)
        assert fetched.responses[0].partitions[0].error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
        resource = DescribeConfigsResource(resource_type=2, resource_name="orders", configuration_keys=None)
        assert broker.call(DescribeConfigsRequest(resources=[resource]), 4).results[0].error_code == ErrorCode.NONE


def test_topics_that_no_controller_will_describe_are_not_awaited(restart, ids, znodes):
    znodes.create("/admin/delete_topics/other")
    znodes.create("/brokers/topics/never-led", json.dumps({"version": 1, "partitions": {"0": [7]}}).encode())
    znodes.create("/brokers/topics/damaged", json.dumps({"version": 3, "topic_id": 5}).encode())
    with restart() as broker:
        describe(broker, ("orders", ids["orders"], range(3)))
        assert not broker.context.awaits_metadata
        assert leaders(broker) == {"orders": [1, 1, 1]}


def test_a_topic_whose_deletion_is_not_reported_is_removed(restart, ids, znodes):
    with restart() as broker:
        znodes.delete("/brokers/topics/other", recursive=True)
        describe(broker, ("orders", ids["orders"], range(3)))
        eventually(lambda: not broker.context.awaits_metadata, "the open gate")
        assert leaders(broker) == {"orders": [1, 1, 1]}
        assert broker.context.metadata_cache.topic_name(ids["other"]) is None


def test_a_recreated_topic_keeps_no_partition_of_the_old_one(restart, ids):
    with restart() as broker:
        describe(broker, ("orders", b"n" * 16, [0]), ("other", ids["other"], [0]))
        assert leaders(broker) == {"orders": [1], "other": [1]}
        assert broker.context.metadata_cache.topic_name(ids["orders"]) is None
