"""The partitions of one reassignment go through its steps together."""

from unittest.mock import Mock

import pytest

from odradek.controller.zk.ops import Code
from odradek.controller.zk.session import ZkError
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.payloads import ReplicaAssignment, encode_reassignment
from odradek.network.protocol.messages.alter_partition import (
    AlterPartitionRequest,
    PartitionDataRequest,
    TopicDataRequest,
)
from tests.unit.controller.harness import tp


def begin(harness, topic, count):
    """Broker 3 replaces the follower of each even partition, and the leader of each odd one."""
    harness.create_topic(topic, {number: [1, 2] for number in range(count)})
    targets = {tp(f"{topic}-{number}"): (1 + number % 2, 3) for number in range(count)}
    harness.zk.create_recursive(paths.REASSIGN_PARTITIONS, encode_reassignment(targets))
    harness.settle()
    return targets


def catch_up(harness, topic):
    states = {each.partition: harness.state(each) for each in harness.context.partitions_of(topic)}
    wishes = [
        PartitionDataRequest(
            partition_index=number,
            leader_epoch=state.leader_epoch,
            partition_epoch=state.partition_epoch,
            new_isr=[1, 2, 3],
        )
        for number, state in states.items()
    ]
    topics = [TopicDataRequest(topic_name=topic, partitions=wishes)]
    request = AlterPartitionRequest(broker_id=1, broker_epoch=harness.context.brokers[1].epoch, topics=topics)
    harness.controller.alter_partition(request, 1, lambda _: None)
    harness.settle()


def assert_moved(harness, targets):
    for partition, target in targets.items():
        assert harness.zk.topic(partition.topic).assignment[partition.partition] == ReplicaAssignment(target)
        assert harness.leader_isr(partition)[:2] == (target[0], target)
    assert not harness.zk.exists(paths.REASSIGN_PARTITIONS)


def test_the_writes_and_requests_do_not_grow_with_the_partitions(cluster, monkeypatch):
    def calls(topic, count):
        cluster.take()
        monkeypatch.setattr(cluster.zk, "fenced", writes := Mock(wraps=cluster.zk.fenced))
        targets = begin(cluster, topic, count)
        catch_up(cluster, topic)
        assert_moved(cluster, targets)
        return writes.call_count, len(cluster.take())

    assert calls("few", 2) == calls("many", 12)


def test_a_topic_that_cannot_be_written_does_not_stop_the_others(cluster, monkeypatch):
    for topic in "ab":
        cluster.create_topic(topic, {0: [1, 2]})
    update, refuse = cluster.zk.update_topic, Mock(side_effect=ZkError(Code.NO_AUTH, "a"))
    monkeypatch.setattr(
        cluster.zk, "update_topic", lambda name, *rest: (refuse if name == "a" else update)(name, *rest)
    )
    results = cluster.controller._reassignment.from_api({tp("a-0"): [1, 3], tp("b-0"): [1, 3]})
    assert [each.ok for each in results.values()] == [False, True]
    assert (cluster.context.reassigning, cluster.context.replicas(tp("a-0"))) == ({tp("b-0")}, (1, 2))


class Killed(BaseException):
    pass


@pytest.mark.parametrize("writes", range(1, 6))
def test_the_next_controller_completes_them_after_a_crash_at_any_write(cluster, monkeypatch, writes):
    targets, fenced, done = begin(cluster, "t", 4), cluster.zk.fenced, []

    def write(requests, fence):
        if len(done) == writes:
            raise Killed
        done.extend(requests[:1])
        return fenced(requests, fence)

    monkeypatch.setattr(cluster.zk, "fenced", write)
    with pytest.raises(Killed):
        catch_up(cluster, "t")
    monkeypatch.undo()
    cluster.zk.delete_controller(cluster.context.epoch_zk_version)
    cluster.settle()
    assert_moved(cluster, targets)
