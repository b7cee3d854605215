"""Scripted losses of power on all machines that have a replica of the partition."""

from __future__ import annotations

from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real.brokers import SYNCS
from tests.simulation.real.lost_data import script


def _start_syncing(site, *numbers):
    site.cluster.config = site.cluster.config | {SYNCS: "true"}
    site.start(*numbers)


def _cut_power(site, *numbers):
    site.kill(*numbers)
    for number in numbers:
        site.cluster.disk.lose(site.cluster.brokers[number].directory)


@script
def an_only_replica_keeps_what_it_acknowledged_through_power_cuts(site):
    _start_syncing(site, 4, 1)
    site.create_topic(replicas=[1])
    for _ in range(5):
        site.produce(30)
        _cut_power(site, 1)
        site.start(1)
    site.check_whole(1)


@script
def replicas_that_lose_power_together_keep_what_they_acknowledged(site):
    """Their leader returns last."""
    _start_syncing(site, 4, 1, 2, 3)
    site.create_topic(segment_bytes=1 << 20, min_insync_replicas=1)
    for _ in range(6):
        site.settle(1, 2, 3)
        site.produce(30)
        leader = site.state.leader
        _cut_power(site, 4, 1, 2, 3)
        site.start(*(followers := sorted({1, 2, 3} - {leader})))
        if short := [each for each in followers if site.stored(each, "*.log") != site.values]:
            raise InvariantBroken(Invariant.COMPLETE_ISR, f"brokers {short} lack acknowledged records")
        site.start(4)
        site.produce(2)  # or the former leader could still claim its records
        site.start(leader)
    site.check_whole(1, 2, 3)


@script
def a_leader_keeps_what_it_acknowledged_while_its_only_follower_was_restarting(site):
    _start_syncing(site, 4, 1, 2)
    site.create_topic(replicas=[1, 2], segment_bytes=1 << 20, min_insync_replicas=1)
    for _ in range(4):
        site.settle(1, 2)
        leader = site.state.leader
        site.stop(3 - leader)
        site.produce(100)
        _cut_power(site, leader)
        site.start(3 - leader, leader)
    site.check_whole(1, 2)
