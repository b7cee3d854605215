"""librdkafka gives up a heartbeat after one interval, and its connection with it. Chaos makes that interval short."""

import time

import pytest

from odradek import Cluster
from odradek.cluster.fault import RULES
from odradek.dev.faults.kinds import COMMITS
from tests.cluster.test_faults_are_real import GROUPS, Member, topic
from tests.support.polling import eventually

__all__ = ["topic"]
SETTINGS = GROUPS["consumer-uniform"] | {"auto.offset.reset": "earliest"}


@pytest.fixture(scope="module")
def cluster():
    config = {"group.consumer.heartbeat.interval.ms": 200, "group.consumer.min.heartbeat.interval.ms": 200}
    with Cluster(1, config | {"offsets.topic.num.partitions": 1}) as made:
        yield made


def test_a_partition_returns_although_that_response_is_lost(cluster, topic):
    cluster.produce(topic, "a", "b", partition=1)
    with Member(cluster, topic, SETTINGS) as member:
        eventually(lambda: b"b" in member.values)
        with cluster.inject("Fetch", topic=topic, event="handover"):
            cluster.produce(topic, "c", partition=1)
            eventually(lambda: member.owned == {0})
        time.sleep(1.5)  # the member confirms the loss, and the partition is due back a second later
        late = cluster.inject("ConsumerGroupHeartbeat", group=topic, delay=5, applied=True, times=2)
        late.wait(2)
        eventually(lambda: member.owned == {0, 1})


def test_a_slow_commit_does_not_undo_a_later_one(cluster, topic):
    (rule,) = (each.rule for each in COMMITS.kinds if each and each.name == "slow-commit")
    with Member(cluster, topic, SETTINGS, commits=True) as member:
        eventually(lambda: member.owned)
        with cluster.inject("OffsetCommit", group=topic, delay=60, applied=rule.applied) as slow:
            cluster.produce(topic, "a", "b", "c")
            cluster.wait_for_commit(topic, topic)
            RULES[slow].end()
    assert cluster.committed(topic, topic) == {0: 3}
