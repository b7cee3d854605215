"""A replica whose syncs stay slow leaves the ISR while the others can do without it, and returns by itself."""

import contextlib
import time

import pytest

from tests.cluster.hanging_site import NEVER_STALLED
from tests.cluster.hanging_site import site as site
from tests.support import wire
from tests.support.platforms import linux_only
from tests.support.polling import eventually
from tests.support.replication import IdempotentLoad, read_back, seen_partitions, wait_in_sync

pytestmark = linux_only("the library that slows calls down is preloaded")

SETTINGS = NEVER_STALLED | {"odradek.default.sync.enable": "true", "replica.lag.time.max.ms": "30000"}
SLOW, EVERYONE = "sync slow", {0, 1, 2}
# Broker 1 has the slow disk. It follows the first partition, and leads the second.
ASSIGNMENT = [(0, 1, 2), (1, 2, 0)]
UNMOVED = [(0, EVERYONE), (1, EVERYONE)]


def start(site, min_isr=2):
    cluster = site(brokers=3, victim=1, directories=1, settings=SETTINGS, everywhere=True)
    return cluster, cluster.create_topic(None, ASSIGNMENT, configs={"min.insync.replicas": str(min_isr)})


def roles(cluster, topic):
    """The leader and the ISR of each partition."""
    return [(leader, isr) for _, (leader, _, isr) in sorted(seen_partitions(cluster.brokers[0], topic).items())]


def stays(cluster, topic, expected, seconds):
    until = time.monotonic() + seconds
    while time.monotonic() < until:
        assert roles(cluster, topic) == expected
        wire.pause(0.1)


@contextlib.contextmanager
def written(cluster, topic):
    load = IdempotentLoad(cluster.bootstrap, topic, len(ASSIGNMENT))
    try:
        load.wait_progress()
        yield load
    finally:
        for disk in cluster.disks:
            disk.recover()
        load.finish()
    load.check(read_back(cluster, topic, len(ASSIGNMENT)))


def test_a_slow_disk_leaves_its_isrs_and_returns_once_it_is_quick(site):
    cluster, topic = start(site)
    idle = cluster.create_topic(None, ASSIGNMENT)
    without = [(0, {0, 2}), (2, {0, 2})]
    with written(cluster, topic) as load:
        cluster.disk.hang(SLOW)
        eventually(lambda: roles(cluster, topic) == without, lambda: roles(cluster, topic), timeout_s=20)
        stays(cluster, topic, without, 4)
        assert roles(cluster, idle) == UNMOVED

        cluster.disk.hang("sync")  # no write waits for this disk any more
        load.wait_progress(timeout_ms=15_000)
        cluster.disk.recover()
        wait_in_sync(cluster, topic)
        stays(cluster, topic, [(0, EVERYONE), (2, EVERYONE)], 2)


def test_a_slow_replica_returns_when_it_is_needed(site):
    cluster, topic = start(site)
    with written(cluster, topic) as load:
        cluster.disk.hang(SLOW)
        eventually(lambda: [isr for _, isr in roles(cluster, topic)] == [{0, 2}] * 2, timeout_s=20)
        cluster.brokers[2].stop()
        eventually(lambda: [isr for _, isr in roles(cluster, topic)] == [{0, 1}] * 2, timeout_s=30)
        load.wait_progress()


@pytest.mark.parametrize("case", ["all disks", "one sync", "all are required"])
def test_nothing_moves(site, case):
    cluster, topic = start(site, min_isr=3 if case == "all are required" else 2)
    with written(cluster, topic):
        if case == "one sync":
            cluster.disk.hang("sync", once=True)
            stays(cluster, topic, UNMOVED, 4)
            cluster.disk.recover()
        else:
            for disk in cluster.disks if case == "all disks" else [cluster.disk]:
                disk.hang(SLOW)
        stays(cluster, topic, UNMOVED, 6)


def test_nothing_moves_if_all_disks_are_slow_and_flush_messages_is_set(site):
    """The flushes of followers are not timed, so the broker that leads nothing seems to have a quick disk."""
    cluster = site(brokers=3, victim=1, directories=1, settings=SETTINGS, everywhere=True)
    topic = cluster.create_topic(None, [(1, 2, 0)] * 2, configs={"min.insync.replicas": "2", "flush.messages": "1"})
    with written(cluster, topic):
        for disk in cluster.disks:
            disk.hang(SLOW)
        stays(cluster, topic, [(1, EVERYONE)] * 2, 12)
