"""A route outlives its turn, and no change of its partition."""

from dataclasses import replace

import pytest

from odradek.broker.requests.caches.routes import Routes
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.delete_topics import DeleteTopicsRequest
from tests.support.polling import eventually
from tests.support.wire import batch, fresh_name, produce_request
from tests.unit.broker.requests.driven import driven_broker
from tests.unit.broker.requests.produce.producing import create_topic


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with driven_broker(tmp_path_factory.mktemp("routes")) as running:
        yield running


@pytest.fixture
def topic(broker):
    """With one record, and so with a route."""
    create_topic(broker, name := fresh_name())
    assert produce(broker, name) == (ErrorCode.NONE, 0)
    return name


def produce(broker, topic, value=b"v"):
    client = broker.client()
    client.send(produce_request(topic, batch([value])), 11)
    broker.turn(client)
    (result,) = client.response().responses[0].partition_responses
    return result.error_code, result.base_offset


def test_only_routes_to_local_logs_are_kept(broker, topic):
    routes = Routes(broker.context.metadata_cache, broker.context.replica_manager)
    kept = routes.find(topic, 0)
    assert [routes.find(*each).error for each in ((topic, 1), ("missing", 0), (b"?" * 16, 0))] == [
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.UNKNOWN_TOPIC_ID,
    ]
    assert routes.topics == {topic: (topic, {0: kept})}


def test_new_settings_hold_from_the_next_request_on(broker, topic):
    log = broker.partition(topic).log
    log.update_config(replace(log.config, max_message_bytes=100))
    assert produce(broker, topic, bytes(100)) == (ErrorCode.MESSAGE_TOO_LARGE, -1)
    log.update_config(replace(log.config, cleanup_policy=("compact",)))
    assert produce(broker, topic) == (ErrorCode.INVALID_RECORD, -1)


def test_a_topic_that_is_created_again_gets_a_new_route(broker, topic):
    assert not broker.call(DeleteTopicsRequest(topic_names=[topic], timeout_ms=30_000), 5).responses[0].error_code
    eventually(lambda: not broker.context.zk.exists(f"/brokers/topics/{topic}"), "the deletion")
    create_topic(broker, topic)
    assert produce(broker, topic) == (ErrorCode.NONE, 0)
