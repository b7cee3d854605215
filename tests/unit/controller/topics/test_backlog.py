"""The controller creates and deletes many topics in portions, and other work comes between them."""

import pytest

from odradek.controller.events.portions import SIZE
from odradek.controller.topics.backlog import LIMIT_MS, Backlog
from odradek.controller.zk.ops import Delete
from odradek.controller.zk.znodes import paths
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.messages.leader_and_isr import LeaderAndIsrRequest
from odradek.network.protocol.messages.stop_replica import StopReplicaRequest
from tests.support.znodes import request_reassignment
from tests.unit.controller.harness import leaderships, stopped

PARTITIONS = 20
NAMES = [f"t{number:02}" for number in range(25)]
A_PORTION = SIZE // PARTITIONS
OLD = TopicPartition("old", 0)


def write(cluster, names=NAMES):
    assignment = {number: [1, 2] for number in range(PARTITIONS)}
    assert not cluster.admin.create_topics(
        [cluster.admin.new_topic(it, assignment, {}, may_widen=False) for it in names]
    )
    cluster.settle()


def delete(cluster, names=NAMES):
    assert not cluster.admin.delete_topics(names)
    cluster.settle()


def respond(cluster):
    cluster.channels.answer_all()
    cluster.settle()


def finish(cluster):
    cluster.channels.answer = True
    respond(cluster)


def test_a_portion_is_one_request_and_the_next_waits_for_the_brokers(cluster):
    cluster.channels.answer = False
    write(cluster)
    for portions in (1, 2, 3):
        assert cluster.context.topics == set(NAMES[: portions * A_PORTION])
        assert len(cluster.sent(LeaderAndIsrRequest, 2)) == portions
        respond(cluster)
    assert len(cluster.context.leadership) == len(NAMES) * PARTITIONS


@pytest.mark.parametrize(
    ("change", "kind", "read"), [(write, LeaderAndIsrRequest, leaderships), (delete, StopReplicaRequest, stopped)]
)
def test_a_failover_waits_for_one_portion(cluster, change, kind, read):
    cluster.create_topic("old", {0: [3, 2]})
    if change is delete:
        write(cluster)
    cluster.take()
    cluster.channels.answer = False
    change(cluster)
    cluster.kill(3)
    cluster.run_until(lambda: cluster.context.leadership[OLD].leader == 2, "the election")
    assert cluster.told(LeaderAndIsrRequest, OLD)[2].leader == 2
    assert 0 < len({each for sent in cluster.sent(kind, 2) for each in read(sent)} - {OLD}) <= SIZE
    finish(cluster)
    assert cluster.context.topics == cluster.zk.topic_names() == {"old", *(NAMES if change is write else ())}
    assert not cluster.zk.topics_to_delete()


def test_a_lone_topic_does_not_wait_and_a_few_go_before_the_rest(cluster):
    cluster.create_topic("old", {0: [1]})
    cluster.channels.answer = False
    write(cluster)
    write(cluster, ["z"])
    delete(cluster, ["old"])
    assert "z" in cluster.context.topics
    assert cluster.context.topics_deletion_started == {"old"}
    write(cluster, ["x", "y"])
    respond(cluster)
    assert cluster.context.topics == {"x", "y", "z", *NAMES[: 2 * A_PORTION - 2]}


def test_a_broker_that_hangs_is_awaited_once_and_again_when_it_has_caught_up(cluster):
    channels, owed = cluster.channels, []

    def others_respond():
        owed.extend(each for each in channels.unanswered if each.broker == 3)
        channels.unanswered = [each for each in channels.unanswered if each.broker != 3]
        respond(cluster)
        return len(cluster.context.topics) / A_PORTION

    channels.answer = False
    write(cluster, [f"t{number:02}" for number in range(5 * A_PORTION)])
    assert others_respond() == 1
    cluster.clock.advance(LIMIT_MS)
    cluster.settle()
    assert others_respond() == 3
    channels.unanswered[:0] = owed
    respond(cluster)
    assert others_respond() == 4


def test_requests_in_other_znodes_reach_a_topic_that_is_held_back(cluster):
    cluster.channels.answer = False
    write(cluster)
    delete(cluster, NAMES[-1:])
    assert cluster.context.topics_deletion_started == {NAMES[-1]}
    request_reassignment(cluster.zk, {(moved := TopicPartition(NAMES[-2], 0)): (1, 2, 3)})
    cluster.settle()
    assert cluster.context.assignment(moved).adding == (3,)


@pytest.mark.parametrize("change", [write, delete])
def test_the_next_controller_finishes_what_was_held_back(cluster, change):
    if change is delete:
        write(cluster)
    cluster.channels.answer = False
    change(cluster)
    epoch, cluster.channels.answer = cluster.controller.epoch, True
    cluster.zk.session.submit([Delete(paths.CONTROLLER)])
    cluster.run_until(lambda: cluster.controller.epoch > epoch, "the next controller")
    cluster.settle()
    assert {each.topic for each in cluster.context.leadership} == set(NAMES if change is write else ())
    assert not cluster.zk.topics_to_delete()
    write(cluster, ["a", "b"])
    assert cluster.context.topics >= {"a", "b"}


def test_a_topic_that_is_removed_while_it_is_held_back_is_never_created(cluster):
    cluster.channels.answer = False
    write(cluster)
    cluster.zk.delete_recursive(paths.topic(NAMES[-1]))
    finish(cluster)
    assert cluster.context.topics == set(NAMES[:-1])


def test_a_topic_with_znodes_of_others_is_deleted_with_the_rest(cluster):
    write(cluster, NAMES[:3])
    cluster.zk.create_recursive(f"{paths.topic_partitions(NAMES[1])}/unknown/child")
    delete(cluster, NAMES[:3])
    assert cluster.zk.topic_names() == cluster.zk.topics_to_delete() == set()
    assert cluster.zk.config_entities("topics") == []


def test_an_internal_topic_never_waits():
    backlog = Backlog(lambda: None)
    assert backlog.update({"a", "b", "__consumer_offsets"}) == ["__consumer_offsets"]
    assert list(backlog.waiting) == ["a", "b"]
