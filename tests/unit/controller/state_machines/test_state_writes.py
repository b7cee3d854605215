"""A partition state whose write was applied, but whose response was lost, is written once."""

from __future__ import annotations

import pytest

from odradek.network.protocol.messages.leader_and_isr import LeaderAndIsrRequest
from tests.unit.controller.harness import tp

pytestmark = pytest.mark.both_zookeepers


def lose_responses(cluster, monkeypatch):
    """The next 20 writes are sent twice, as the session does after a connection loss."""
    real, losses = cluster.zk.set_partition_states, [True] * 20

    def write(states, fence):
        if states and losses:
            losses.pop()
            real(states, fence)
        return real(states, fence)

    monkeypatch.setattr(cluster.zk, "set_partition_states", write)


def test_a_broker_failure_takes_one_election(cluster, monkeypatch):
    cluster.create_topic("t", {0: [3, 1, 2], 1: [1, 2, 3]})
    cluster.take()
    lose_responses(cluster, monkeypatch)
    cluster.kill(3)
    cluster.settle()
    for partition in (tp("t-0"), tp("t-1")):
        assert cluster.leader_isr(partition) == (1, (1, 2), 1)
        assert cluster.context.leadership[partition] == cluster.state(partition)
        assert cluster.told(LeaderAndIsrRequest, partition)[2].partition_epoch == 1


def test_the_last_isr_member_goes_offline_in_one_epoch(cluster, monkeypatch):
    cluster.create_topic("t", {0: [3]})
    lose_responses(cluster, monkeypatch)
    cluster.kill(3)
    cluster.settle()
    assert cluster.leader_isr(tp("t-0")) == (-1, (3,), 1)
