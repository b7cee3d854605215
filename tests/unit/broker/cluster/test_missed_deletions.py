"""A broker that was not told of a deletion finds it in ZooKeeper, or by the topic's new id."""

import pytest

from odradek.broker.assembly.coordinators.groups import WAIT_MS, ZooKeeperTopics
from odradek.broker.cluster.metadata_cache import MetadataCache
from odradek.broker.cluster.missed_deletions import RETRY_MS, MissedDeletions
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.payloads import PartitionState, encode_partition_state
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.messages.update_metadata import (
    UpdateMetadataPartitionState,
    UpdateMetadataRequest,
    UpdateMetadataTopicState,
)
from odradek.timer.clock import ManualClock
from odradek.timer.executor import InlineExecutor
from odradek.timer.scheduler import ManualScheduler
from tests.simulation.zookeeper import ModelSession, ZooKeeperModel

OLD, NEW, KEPT = b"o" * 16, b"n" * 16, b"k" * 16
T0, T1 = TopicPartition("t", 0), TopicPartition("t", 1)


def describe(cache, name, topic_id, count):
    states = [UpdateMetadataPartitionState(partition_index=index, leader=1) for index in range(count)]
    topic = UpdateMetadataTopicState(topic_name=name, topic_id=topic_id, partition_states=states)
    return cache.update(UpdateMetadataRequest(topic_states=[topic]), 8)


def set_controller_epoch(zk, epoch):
    zk.delete_recursive(paths.CONTROLLER_EPOCH)
    zk.create_recursive(paths.CONTROLLER_EPOCH, epoch)


@pytest.fixture
def zk():
    """It has the topic "kept" and the controller epoch 2."""
    zk = ZkClient(ModelSession(ZooKeeperModel(ManualClock())))
    zk.create_startup_paths()
    zk.create_topic("kept", KEPT, {0: [1]})
    set_controller_epoch(zk, b"2")
    return zk


class Broker:
    """Its cache has "kept", and "t", which ZooKeeper lacks."""

    def __init__(self, zk):
        self.clock, self.cache, self.deleted = ManualClock(), MetadataCache(1), []
        self.scheduler = ManualScheduler(self.clock)
        self.scheduler.startup()
        self.missed = MissedDeletions(zk, self.cache, self.scheduler, [self.deleted.extend])
        self.missed.before_update(1, 1)
        describe(self.cache, "kept", KEPT, 1)
        describe(self.cache, "t", OLD, 2)

    def topics_after(self, ms=0):
        self.clock.advance(ms)
        self.scheduler.tick()
        snapshot = self.cache.snapshot
        assert set(snapshot.topics) == set(snapshot.topic_ids) == set(snapshot.topic_names.values())
        return set(snapshot.topics)


def test_a_new_id_replaces_all_partitions_of_the_topic():
    cache = MetadataCache(1)
    assert describe(cache, "t", OLD, 2) == describe(cache, "t", OLD, 1) == []
    assert describe(cache, "t", NEW, 1) == [T0, T1]
    assert (list(cache.topic_partitions()), cache.snapshot.topic_names) == ([T0], {NEW: "t"})


@pytest.mark.parametrize("epochs", [(2, 1), (1, 2)], ids=["new controller", "new session"])
def test_a_change_of_epoch_removes_the_topics_that_zookeeper_lacks(zk, epochs):
    broker = Broker(zk)
    broker.missed.before_update(1, 1)
    assert broker.topics_after() == {"kept", "t"}
    broker.missed.before_update(*epochs)
    assert (broker.topics_after(), broker.deleted) == ({"kept"}, [T0, T1])


def test_a_topic_that_the_controller_has_described_since_stays(zk):
    broker = Broker(zk)
    broker.missed.before_update(3, 1)
    describe(broker.cache, "t", NEW, 2)
    describe(broker.cache, "later", b"l" * 16, 1)
    set_controller_epoch(zk, b"3")
    assert (broker.topics_after(RETRY_MS), broker.deleted) == ({"kept", "t", "later"}, [])


def test_a_lagging_zookeeper_server_is_asked_again(zk):
    broker = Broker(zk)
    broker.missed.before_update(3, 1)
    assert broker.topics_after() == {"kept", "t"}
    set_controller_epoch(zk, b"3")
    assert broker.topics_after(RETRY_MS) == {"kept"}


@pytest.fixture
def elected(zk):
    """Partition 0 of the offsets topic is at leader epoch 5."""
    state = encode_partition_state(PartitionState(leader=1, leader_epoch=5, isr=(1,), controller_epoch=2))
    zk.create_recursive(paths.partition_state(TopicPartition("__consumer_offsets", 0)), state)
    return zk


@pytest.mark.parametrize("deletes_topics", [True, False])
def test_the_registry_omits_topics_that_are_or_will_be_deleted(elected, deletes_topics):
    elected.create_topic("t", OLD, {0: [1]})
    elected.create_delete_topic("t")
    registry = ZooKeeperTopics(elected, None, InlineExecutor(), ManualClock(), deletes_topics=deletes_topics)
    found = {name: topic.topic_id for name, topic in registry.find(["kept", "t", "gone"], 0, 5).items()}
    assert found == ({"kept": KEPT} if deletes_topics else {"kept": KEPT, "t": OLD})


def test_the_registry_confirms_nothing_if_zookeeper_lags_or_fails(elected):
    registry = ZooKeeperTopics(elected, None, InlineExecutor(), ManualClock(), deletes_topics=True)
    assert registry.find(["kept"], 0, 6) is None
    elected.close()
    assert registry.find(["kept"], 0, 5) is None


def test_only_the_first_load_waits_for_an_unreachable_zookeeper(elected):
    clock, executor, reads = ManualClock(), InlineExecutor(), []
    clock.wait = lambda condition, timeout_ms: clock.advance(timeout_ms)
    executor.submit = reads.append
    registry = ZooKeeperTopics(elected, None, executor, clock, deletes_topics=True)
    assert [registry.find(["kept"], 0, 5) for _ in range(3)] == [None] * 3
    assert (clock.monotonic_ms(), len(reads)) == (WAIT_MS, 1)
    reads.pop()()
    del executor.submit
    assert registry.find(["gone"], 0, 5) == {}
