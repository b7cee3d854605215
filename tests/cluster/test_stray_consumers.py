"""Consumers at a follower: one that names neither a rack nor a leader epoch does not stay with a former leader."""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor, wait

import pytest
from aiokafka import AIOKafkaConsumer, TopicPartition
from confluent_kafka import Consumer
from confluent_kafka import TopicPartition as Position

from odradek.broker.replication.leader.replica_selector import RACK_AWARE_CLASS
from odradek.broker.replication.results import DEBUGGING_REPLICA_ID
from odradek.network.protocol.errors import ErrorCode
from tests.support import wire
from tests.support.cluster import running_cluster
from tests.support.paused import PATIENT, controller_first, paused
from tests.support.polling import eventually

# A follower then learns for a minute and a half nothing of a high watermark, unless more records come.
LONG_FETCHES = {
    "replica.fetch.wait.max.ms": "90000",
    "replica.socket.timeout.ms": "120000",
    "replica.lag.time.max.ms": "120000",
    "request.timeout.ms": "120000",
}


def test_aiokafka_moves_to_the_new_leader_of_a_quiet_topic(tmp_path, zookeeper):
    async def read(cluster, topic):
        async with AIOKafkaConsumer(bootstrap_servers=cluster.bootstrap, auto_offset_reset="earliest") as consumer:
            consumer.assign([TopicPartition(topic, 0)])
            for leader in (0, 1):
                if leader:
                    await asyncio.to_thread(cluster.reassign, topic, 0, [1, 0])
                    await asyncio.to_thread(cluster.elect, topic, 0)
                written = await asyncio.to_thread(wire.produce, cluster.brokers[leader], topic, wire.batch([b"x"]))
                assert not written.error_code
                assert (await asyncio.wait_for(consumer.getone(), 30)).offset == leader

    with running_cluster(["odradek"] * 2, tmp_path, f"{zookeeper}/{tmp_path.name}", LONG_FETCHES) as cluster:
        asyncio.run(read(cluster, cluster.create_topic(assignment=[[0, 1]])))


@pytest.mark.parametrize("kind", ["odradek", "kafka"])
def test_a_fetch_above_the_high_watermark_of_a_follower(kind, tmp_path, zookeeper):
    """Kafka responds at once. The fetch would wait for five minutes."""
    with running_cluster([kind] * 3, tmp_path, f"{zookeeper}/{tmp_path.name}", PATIENT) as cluster:
        leader, follower, stalled = controller_first(cluster)
        topic = cluster.create_topic(assignment=[[each.broker_id for each in (leader, follower, stalled)]])
        with ThreadPoolExecutor(1) as pool:
            with paused(stalled):
                assert not wire.produce(leader, topic, wire.batch([b"x"]), acks=1).error_code
                eventually(lambda: not wire.fetch(follower, topic, 1, rack_id="a").error_code, "the follower's copy")
                fetch = pool.submit(wire.fetch, follower, topic, 1, rack_id="a", max_wait_ms=300_000)
                if kind == "kafka":
                    assert not fetch.result(30).records
                    return
                assert not wait([fetch], 1).done
            assert not wire.produce(leader, topic, wire.batch([b"y"])).error_code
            assert [each.value for each in wire.records_of(fetch.result(30))] == [b"y"]


@pytest.mark.parametrize("kind", ["odradek", "kafka"])
def test_whom_a_follower_serves_when_only_its_leader_has_a_selector(kind, tmp_path, zookeeper):
    own = {0: {"broker.rack": "a", "replica.selector.class": RACK_AWARE_CLASS}, 1: {"broker.rack": "b"}}
    with running_cluster([kind] * 2, tmp_path, f"{zookeeper}/{tmp_path.name}", None, own) as cluster:
        (leader, follower), topic = cluster.brokers, cluster.create_topic(assignment=[[0, 1]])
        assert not wire.produce(leader, topic, wire.batch([b"x"])).error_code
        eventually(lambda: wire.fetch(follower, topic, 0, rack_id="b").records, "the follower's high watermark")
        assert wire.fetch(follower, topic, 0, rack_id="", replica_id=DEBUGGING_REPLICA_ID).records
        assert wire.fetch(leader, topic, 0, rack_id="b").preferred_read_replica == 1
        consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "g", "client.rack": "b"})
        try:
            consumer.assign([Position(topic, 0, 0)])
            assert consumer.poll(60).value() == b"x"
        finally:
            consumer.close()
        expected = ErrorCode.NONE if kind == "kafka" else ErrorCode.NOT_LEADER_OR_FOLLOWER
        assert wire.fetch(follower, topic, 0, rack_id="").error_code == expected
