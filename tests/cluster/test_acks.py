"""A producer that has chosen nothing, and so sends acks=1, is acknowledged only once the followers have its record."""

import asyncio
import time

import pytest
from aiokafka import AIOKafkaProducer

from odradek.broker.config.keys.broker import BROKER_KEYS
from odradek.network.protocol.errors import ErrorCode
from tests.support import wire
from tests.support.cluster import SYNCS, running_cluster
from tests.support.paused import PATIENT, controller_first, paused, wait_isr
from tests.support.polling import eventually
from tests.support.replication import leader_of, read_back, wait_in_sync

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


@pytest.mark.long
def test_aiokafka_loses_nothing_when_leaders_are_killed_ahead_of_their_followers(tmp_path, chroot):
    settings = SETTINGS | SYNCS | {"zookeeper.session.timeout.ms": "4000"}
    with running_cluster(["odradek"] * 3, tmp_path, chroot, settings) as cluster:
        topic = cluster.create_topic(None, [[0, 1, 2]])
        acknowledged = {}

        def kill_leaders():
            for _ in range(2):
                wait_in_sync(cluster, topic)
                wait_for_records()
                leader = cluster.brokers[leader_of(cluster, topic)]
                with paused(*(each for each in cluster.brokers if each is not leader)):
                    time.sleep(0.2)
                    leader.kill()
                leader.start()
                cluster.wait_ready()
            wait_for_records()

        def wait_for_records():
            count = len(acknowledged) + 20
            eventually(lambda: len(acknowledged) > count, "more acknowledged records")

        async def write():
            async with AIOKafkaProducer(bootstrap_servers=cluster.bootstrap) as producer:
                killing = asyncio.create_task(asyncio.to_thread(kill_leaders))
                while not killing.done():
                    value = b"%d" % len(acknowledged)
                    acknowledged[value] = (await producer.send_and_wait(topic, value)).offset
                await killing

        asyncio.run(write())
        stored = dict(enumerate(read_back(cluster, topic, 1)[0]))
        assert [value for value, offset in acknowledged.items() if stored.get(offset) != value] == []
