"""The state APIs, FindCoordinator for share partitions, and the state topic's creation."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from odradek.broker.admin.auto_topic_creation import AutoTopicCreation
from odradek.broker.assembly.coordinators.share_state import BrokerCluster, ShareState
from odradek.broker.cluster.metadata_cache import MetadataCache
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.coordinators.share import records, wire
from odradek.broker.coordinators.share.keys import coordinator_key, parse_coordinator_key
from odradek.broker.coordinators.share.persister import ShareKey
from odradek.broker.monitoring.metrics import MetricsRegistry
from odradek.broker.requests.registry import handlers_for
from odradek.broker.security.authorization import Operation
from odradek.controller.topic_names import SHARE_TOPIC
from odradek.network.protocol.errors import ErrorCode as E
from odradek.network.protocol.messages.find_coordinator import FindCoordinatorRequest
from odradek.timer.clock import ManualClock
from tests.unit.broker.coordinators.share.harness import KEY, accepted, handle

APIS = pytest.mark.parametrize(
    "api", [wire.INITIALIZE, wire.READ, wire.WRITE, wire.DELETE, wire.SUMMARIZE], ids=lambda api: api.method
)
CONFIG = KafkaConfig({"broker.id": "1", "zookeeper.connect": "none"})
KEY_TEXT = "g:AAECAwQFBgcICQoLDA0ODw:0"


def request(api, partitions, group_id="g"):
    data = [api.request_partition(partition=index) for index in partitions]
    return api.request(group_id=group_id, topics=[api.request_topic(topic_id=KEY.topic_id, partitions=data)])


@APIS
def test_only_brokers_may_call_and_only_with_the_feature(api):
    exempted = Mock()
    response = handle(request(api, [0, 1]), 0, allows=lambda it: it is not Operation.CLUSTER_ACTION, exempted=exempted)
    assert [each.error_code for each in response.results[0].partitions] == [E.CLUSTER_AUTHORIZATION_FAILED] * 2
    exempted.assert_not_called()
    assert api.request.API_KEY not in handlers_for(CONFIG)
    assert api.request.API_KEY in handlers_for(CONFIG, has_kafka4=True)


@APIS
def test_an_incomplete_request_has_an_empty_response_and_no_quota(api):
    exempted = Mock()
    for each in (request(api, []), request(api, [0], ""), api.request(group_id="g")):
        assert handle(each, api.version, exempted=exempted).results == []
    assert exempted.call_count == 3


def test_a_partition_that_is_listed_twice_is_answered_once():
    coordinator = SimpleNamespace(delete=lambda key, on_done: on_done(None))
    response = handle(request(wire.DELETE, [1, 0, 1]), 0, share_coordinator=coordinator)
    assert [each.partition for each in response.results[0].partitions] == [1, 0]


def find(*keys, has_kafka4=True, **broker):
    message = FindCoordinatorRequest(key_type=2, coordinator_keys=list(keys))
    response = handle(message, 6, features=SimpleNamespace(has_kafka4=has_kafka4), **broker)
    return [each.error_code or each.node_id for each in response.coordinators]


def test_find_coordinator_names_the_leader_of_the_keys_partition():
    cache = SimpleNamespace(
        contains_topic=lambda topic: topic == SHARE_TOPIC,
        partition_count=lambda topic: 50,
        partition_state=lambda topic, index: SimpleNamespace(leader=1_000 + index),
        broker_node=lambda leader, listener: SimpleNamespace(id=leader, host="h", port=1),
    )
    java_hash = sum(ord(each) * 31**power for power, each in enumerate(reversed(KEY_TEXT)))
    leader = 1_000 + abs((java_hash + 2**31) % 2**32 - 2**31) % 50
    assert find(KEY_TEXT, KEY_TEXT + "0", "g", metadata_cache=cache) == [leader, leader, E.INVALID_REQUEST]
    assert find(KEY_TEXT, allows=lambda it: it is not Operation.CLUSTER_ACTION) == [E.CLUSTER_AUTHORIZATION_FAILED]


@pytest.mark.parametrize("has_kafka4", [False, True])
def test_find_coordinator_creates_the_topic_only_with_the_feature(has_kafka4):
    admin = Mock()
    creation = AutoTopicCreation(CONFIG, admin, ManualClock(), lambda: True)
    found = find(KEY_TEXT, has_kafka4=has_kafka4, metadata_cache=MetadataCache(1), auto_topic_creation=creation)
    assert found == [E.COORDINATOR_NOT_AVAILABLE]
    configs = {
        "cleanup.policy": "delete",
        "compression.type": "producer",
        "min.insync.replicas": "2",
        "retention.ms": "-1",
        "segment.bytes": "104857600",
    }
    assert [call.args for call in admin.create_topic.call_args_list] == [(SHARE_TOPIC, 50, 3, configs)] * has_kafka4


def test_coordinator_keys():
    assert coordinator_key(KEY) == KEY_TEXT
    assert parse_coordinator_key(f"a:b{KEY_TEXT}") == KEY._replace(group_id="a:bg")
    for text in ("", "g:0", KEY_TEXT[1:], "g:id:0", KEY_TEXT + "x", KEY_TEXT[:-1] + str(2**31)):
        with pytest.raises(ValueError, match=r"expected|uuid|range"):
            parse_coordinator_key(text)


def test_the_bytes_of_an_update_record():
    key, update = ShareKey("g", bytes(16), 3), records.Update(1, 2, 4, 5, [accepted(6, 7)])
    encoded = records.encode(key, update)
    assert encoded[0] == bytes.fromhex("0001 0001 67" + "00" * 16 + "00000003")
    assert encoded[1] == bytes.fromhex(
        "0000 00000001 00000002 0000000000000004 02 0000000000000006 0000000000000007 02 0001 00 01 00 04 00000005"
    )
    assert records.decode(*encoded) == (key, update)
    assert records.decode(b"\x00\x63", b"") is None


def test_a_topic_counts_as_deleted_only_if_zookeeper_lacks_it():
    zk = Mock(**{"topic_names.return_value": {"t"}, "topics.return_value": {"t": SimpleNamespace(topic_id=b"t")}})
    cluster = BrokerCluster(SimpleNamespace(metadata_cache=MetadataCache(1), zk=zk))
    assert cluster.deleted_topics({b"t", b"gone"}) == {b"gone"}


def test_an_unused_share_state_has_no_tasks_or_metrics():
    broker, scheduler = Mock(config=CONFIG, metrics=MetricsRegistry(), clock=ManualClock()), Mock()
    ShareState(broker, scheduler).shutdown()
    assert (scheduler.mock_calls, broker.zk.mock_calls, broker.workers.mock_calls, len(broker.metrics)) == (
        [],
        [],
        [],
        0,
    )
