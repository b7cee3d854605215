"""Scripted losses of power on a machine that has all replicas of the partition."""

from __future__ import annotations

from tests.simulation.real.lost_data import script


def _cut_power(site, *numbers):
    site.kill(*numbers)
    for number in numbers:
        site.cluster.disk.lose(site.cluster.brokers[number].directory)
    site.start(*numbers)


@script
def an_only_replica_keeps_what_it_acknowledged_through_power_cuts(site):
    site.start(4, 1)
    site.create_topic(replicas=[1])
    for _ in range(5):
        site.produce(30)
        _cut_power(site, 1)
    site.check_whole(1)


@script
def siblings_keep_what_they_acknowledged_through_power_cuts(site):
    site.start(4, 1, 2, 3)
    site.create_topic(segment_bytes=1 << 20, min_insync_replicas=2)
    for _ in range(3):
        site.settle(1, 2, 3)
        for number in (1, 2, 3):
            manager = site.cluster.brokers[number].server.replica_manager
            manager.machine = frozenset({1, 2, 3})
        site.stop(site.state.leader)
        site.start(*(each for each in (1, 2, 3) if not site.cluster.brokers[each].up))
        site.settle(1, 2, 3)
        site.produce(30)
        _cut_power(site, 1, 2, 3)
    site.check_whole(1, 2, 3)
