"""Scripted losses of power on a machine that has all replicas of the partition."""

from __future__ import annotations

from odradek.broker.replication.replica_manager import ReplicaManager
from tests.simulation.real.lost_data import script


def _cut_power(site, *numbers):
    site.kill(*numbers)
    for number in numbers:
        site.cluster.disk.lose(site.cluster.brokers[number].directory)


@script
def an_only_replica_keeps_what_it_acknowledged_through_power_cuts(site):
    site.start(4, 1)
    site.create_topic(replicas=[1])
    for _ in range(5):
        site.produce(30)
        _cut_power(site, 1)
        site.start(1)
    site.check_whole(1)


@script
def siblings_keep_what_they_acknowledged_though_their_leader_returns_last(site):
    create = ReplicaManager.__init__

    def on_one_machine(manager, *arguments, **options):
        create(manager, *arguments, **options)
        manager.machine = frozenset({1, 2, 3})

    site.patch(ReplicaManager, "__init__", on_one_machine)
    site.start(4, 1, 2, 3)
    site.create_topic(segment_bytes=1 << 20, min_insync_replicas=1)
    for _ in range(6):
        site.settle(1, 2, 3)
        site.produce(30)
        leader = site.state.leader
        _cut_power(site, 4, 1, 2, 3)
        site.start(*sorted({1, 2, 3} - {leader}), 4)
        site.produce(2)  # or the former leader could still claim its records
        site.start(leader)
    site.check_whole(1, 2, 3)
