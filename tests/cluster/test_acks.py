"""A producer that has chosen nothing, and so sends acks=1, is acknowledged only once the followers have its record."""

import asyncio

import pytest
from aiokafka import AIOKafkaProducer

from odradek.broker.config.keys.broker import BROKER_KEYS
from odradek.network.protocol.errors import ErrorCode
from tests.support import wire
from tests.support.cluster import running_cluster
from tests.support.paused import PATIENT, controller_first, paused, wait_isr

BROKER = 4
UPGRADE = "odradek.acks.upgrade.enable"
SETTINGS = PATIENT | {UPGRADE: BROKER_KEYS[UPGRADE].default, "replica.lag.time.max.ms": "30000"}


def test_aiokafkas_default_waits_for_the_followers(tmp_path, chroot):
    with running_cluster(["odradek"] * 3, tmp_path, chroot, SETTINGS) as cluster:
        leader, *followers = controller_first(cluster)
        topic = cluster.create_topic(None, [[each.broker_id for each in (leader, *followers)]], min_isr=3)

        async def write():
            async with AIOKafkaProducer(bootstrap_servers=leader.address) as producer:
                await producer.send_and_wait(topic, b"first")
                with paused(*followers):
                    delivery = await producer.send(topic, b"second")
                    with pytest.raises(TimeoutError):
                        await asyncio.wait_for(asyncio.shield(delivery), 1)
                assert (await delivery).offset == 1

        asyncio.run(write())
        followers[0].stop()
        wait_isr(leader, topic, {leader.broker_id, followers[1].broker_id})
        assert wire.produce(leader, topic, wire.batch([b"third"]), acks=1).error_code == ErrorCode.NOT_ENOUGH_REPLICAS

        cluster.alter_configs(BROKER, "", {UPGRADE: "false"})
        assert wire.produce(leader, topic, wire.batch([b"third"]), acks=1).base_offset == 2
