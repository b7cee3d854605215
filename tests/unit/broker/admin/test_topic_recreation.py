"""CreateTopics for a name whose earlier topic is still being deleted."""

import socket
from dataclasses import replace

import pytest

from odradek.broker.admin.topics import CreationRetries
from odradek.controller.zk.znodes.payloads import EndPoint, encode_broker
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.create_partitions import CreatePartitionsRequest, CreatePartitionsTopic
from odradek.network.protocol.messages.create_topics import CreatableTopic, CreatableTopicResult
from odradek.network.protocol.messages.delete_topics import DeleteTopicsRequest, DeleteTopicState
from odradek.network.protocol.messages.incremental_alter_configs import (
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from odradek.timer.clock import ManualClock
from odradek.timer.scheduler import ManualScheduler
from tests.support.polling import eventually
from tests.support.zookeeper import zookeeper_client
from tests.unit.broker.in_process import in_process_broker

EXISTS, UNKNOWN = ErrorCode.TOPIC_ALREADY_EXISTS, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def test_a_topic_is_created_again_right_after_its_deletion(tmp_path, chroot):
    with in_process_broker(tmp_path, chroot) as broker:
        ids = {broker.create("orders", 8)}
        for partitions, timeout_ms in ((3, 20_000), (8, 0), (1, 20_000)):
            broker.call(DeleteTopicsRequest(topics=[DeleteTopicState(name="orders")], timeout_ms=timeout_ms), 6)
            ids.add(broker.create("orders", partitions))
            assert broker.context.metadata_cache.partition_count("orders") == partitions
        assert len(ids) == 4
        assert broker.try_create("orders", timeout_ms=3_600_000).error_code == EXISTS


@pytest.mark.parametrize(
    ("features", "codes"), [("", (ErrorCode.INVALID_TOPIC_EXCEPTION, ErrorCode.NONE)), ("kafka4", (UNKNOWN, UNKNOWN))]
)
def test_a_deletion_that_needs_an_offline_broker_is_not_awaited(tmp_path, chroot, features, codes):
    with in_process_broker(tmp_path, chroot, {"odradek.initial.features": features}) as broker:
        broker.create("other")
        cache = broker.context.metadata_cache
        with socket.create_server(("127.0.0.1", 0)) as silent, zookeeper_client(chroot) as zk:
            endpoint = EndPoint("PLAINTEXT", *silent.getsockname(), "PLAINTEXT")
            second = replace(broker.context.controller.broker_info, id=2, endpoints=(endpoint,))
            zk.create("/brokers/ids/2", encode_broker(second, 0), ephemeral=True)
            eventually(lambda: cache.is_alive(2))
            broker.context.zk_admin.create_topic("orders", {0: [1, 2]})
            eventually(lambda: cache.contains_topic("orders"))
        eventually(lambda: not cache.is_alive(2))
        broker.call(DeleteTopicsRequest(topics=[DeleteTopicState(name="orders")], timeout_ms=20_000), 6)
        assert broker.try_create("orders", timeout_ms=3_600_000).error_code == EXISTS
        grow = CreatePartitionsRequest(topics=[CreatePartitionsTopic(name="orders", count=2, assignments=None)])
        alter = IncrementalAlterConfigsRequest(
            resources=[AlterConfigsResource(resource_type=2, resource_name="orders")]
        )
        assert (broker.call(grow, 3).results[0].error_code, broker.call(alter, 1).responses[0].error_code) == codes


def test_only_blocked_topics_are_retried_and_the_wait_ends_before_the_timeout():
    clock = ManualClock()
    scheduler, attempts, responses = ManualScheduler(clock), [], []

    def create(topic):
        attempts.append(topic.name)
        is_free = topic.name == "new" or (topic.name == "slow" and attempts.count("slow") == 3)
        return CreatableTopicResult(name=topic.name, error_code=ErrorCode.NONE if is_free else EXISTS)

    topics = [CreatableTopic(name=name) for name in ("new", "taken", "slow", "stuck")]
    retries = CreationRetries(lambda names: set(names) - {"taken"}, scheduler, clock)
    retries.run(
        topics,
        lambda some: {each.name: create(each) for each in some},
        10_000,
        lambda *response: responses.append(response),
    )
    for _ in range(1_000):
        clock.advance(10)
        scheduler.tick()
    ((results, left_ms),) = responses
    assert [result.error_code for result in results.values()] == [0, EXISTS, 0, EXISTS]
    assert [attempts.count(name) for name in ("new", "taken", "slow")] == [1, 1, 3]
    assert 1_900 <= left_ms <= 2_300
