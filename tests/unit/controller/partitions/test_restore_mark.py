"""The mark of a restore stays until every state from the backup is voided."""

from odradek.controller.zk.ops import Code
from odradek.controller.zk.znodes.payloads import NO_LEADER, PartitionState
from odradek.controller.zk.znodes.restore_mark import RESTORE_MARK
from odradek.network.protocol.messages.leader_and_isr import LeaderAndIsrRequest
from odradek.network.protocol.messages.update_metadata import UpdateMetadataRequest
from tests.unit.controller.harness import tp


def test_a_state_that_cannot_be_written_keeps_the_mark_and_is_voided_later(make, monkeypatch):
    harness, good, bad = make(auto_leader_rebalance_enable=False), tp("t-0"), tp("t-1")
    zk, attempts = harness.zk, []
    zk.create_topic("t", b"0123456789abcdef", {0: [1], 1: [1]})
    _, fence = zk.register_controller(9, 0)
    zk.create_partition_states(dict.fromkeys((good, bad), PartitionState(1, 0, (1,), 1)), fence)
    zk.delete_controller(fence)
    zk.create_recursive(RESTORE_MARK)
    write = zk.set_partition_states

    def refuse(states, fence):
        refused = dict.fromkeys(states.keys() & {bad}, Code.NO_AUTH)
        attempts.extend(refused)
        return write({each: state for each, state in states.items() if each != bad}, fence) | refused

    def announced_leaders():
        return {harness.told(kind, bad)[1].leader for kind in (LeaderAndIsrRequest, UpdateMetadataRequest)}

    def wait():
        harness.clock.advance(5000)
        harness.scheduler.tick()
        harness.settle()

    monkeypatch.setattr(zk, "set_partition_states", refuse)
    harness.start()
    assert (zk.exists(RESTORE_MARK), len(attempts)) == (True, 1)
    voided = harness.leader_isr(good)
    assert voided != harness.leader_isr(bad)
    wait()
    assert (zk.exists(RESTORE_MARK), len(attempts)) == (True, 2)
    assert announced_leaders() == {NO_LEADER}, "the later comparison could discard what a leader accepts now"
    monkeypatch.undo()
    wait()
    assert not zk.exists(RESTORE_MARK)
    assert harness.leader_isr(bad) == harness.leader_isr(good) == voided
    assert announced_leaders() == {1}


def test_a_recreated_topic_is_not_from_the_backup(make):
    harness = make()
    harness.start()
    harness.create_topic("t", {0: [1]})
    harness.context.unvoided.add(tp("t-0"))
    harness.context.remove_topic("t")
    assert not harness.context.unvoided
