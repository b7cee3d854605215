"""`/health/ready` waits once, after a start, until the broker's own replicas are back in their ISRs."""

import json
import shutil

import pytest

from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.payloads import encode_reassignment
from odradek.log.files.partition_metadata import PARTITION_METADATA
from odradek.log.topic_partition import TopicPartition
from tests.cluster.hanging_site import site as site
from tests.cluster.hanging_site import write
from tests.support import wire
from tests.support.machines import Machine
from tests.support.platforms import linux_only
from tests.support.polling import eventually
from tests.support.replication import seen_partitions
from tests.support.zookeeper import zookeeper_client

pytestmark = linux_only("the site preloads the library that makes calls hang")

CHECK = "replicas outside their ISRs"
LONG_SESSIONS = {"zookeeper.session.timeout.ms": "40000"}
"""A paused leader stays one, and nobody can catch up with it."""


def readiness(cluster):
    try:
        return json.loads(cluster.get("/health/ready")[1])
    except OSError:
        return {"status": "not listening", "checks": {}}


def problems(cluster):
    return {name: text for name, text in readiness(cluster)["checks"].items() if text != "ok"}


def wait_ready(cluster):
    eventually(lambda: readiness(cluster)["status"] == "ready", "a ready broker")


def isr(cluster, topic):
    return seen_partitions(cluster.brokers[0], topic)[0][2]


def write_without(cluster, leader, topic):
    """Returns when the controller knows that the other replica has left the ISR."""
    assert not write(leader, topic).error_code
    eventually(lambda: isr(cluster, topic) == {leader.broker_id}, "a smaller ISR")


@pytest.mark.parametrize("ending", ["stop", "kill", "lose the disk"])
def test_a_broker_is_ready_when_it_has_caught_up_and_then_stays_so(site, ending):
    cluster = site(brokers=3, victim=1, directories=1, settings=LONG_SESSIONS)
    topic, (_, victim, leader) = cluster.create_topic(None, [(2, 1)], min_isr=1), cluster.brokers
    victim.kill() if ending == "kill" else victim.stop()
    if ending == "lose the disk":
        shutil.rmtree(victim.data)
    write_without(cluster, leader, topic)
    leader.pause()
    victim.start()
    eventually(lambda: problems(cluster) == {CHECK: f"1 catching up ({topic}-0)"}, lambda: problems(cluster), 30)
    assert (cluster.get("/health/ready")[0], cluster.get("/health/live")[0]) == (503, 200)
    leader.resume()
    wait_ready(cluster)
    assert seen_partitions(victim, topic)[0][2] == {1, 2}

    victim.pause()
    write_without(cluster, leader, topic)
    leader.pause()
    victim.resume()
    eventually(lambda: seen_partitions(victim, topic)[0][2] == {2}, "the news")
    wire.pause(0.5)
    assert problems(cluster) == {}


def test_partitions_without_a_leader_and_added_replicas_are_not_awaited(site, chroot):
    cluster = site(brokers=4, victim=1, directories=1, settings=LONG_SESSIONS)
    controller, victim, stopped, paused = cluster.brokers
    orphaned, moved = cluster.create_topic(None, [(2, 1)], min_isr=1), cluster.create_topic(None, [(3,)])
    paused.pause()
    with zookeeper_client(chroot) as zk:
        zk.create(paths.REASSIGN_PARTITIONS, encode_reassignment({TopicPartition(moved, 0): [3, 1]}))
    eventually(lambda: seen_partitions(controller, moved)[0][1] == {1, 3}, "the added replica")
    victim.stop()
    write_without(cluster, stopped, orphaned)
    stopped.stop()
    victim.start()
    wait_ready(cluster)
    assert (isr(cluster, moved), seen_partitions(controller, orphaned)[0][0]) == ({3}, -1)
    assert "warnings" not in readiness(cluster)


def test_a_replica_that_stays_out_is_a_warning(site):
    cluster = site(brokers=2, victim=1, directories=1)
    topic, other = (cluster.create_topic(None, [(0, 1)], min_isr=1) for _ in range(2))
    assert [write(cluster.brokers[0], each).error_code for each in (topic, other)] == [0, 0]
    victim = cluster.victim
    victim.stop()
    shutil.copy(victim.replica(other, 0) / PARTITION_METADATA, victim.replica(topic, 0))
    victim.start()
    wait_ready(cluster)
    assert readiness(cluster)["warnings"] == {CHECK: f"1 with a log that is mismatched ({topic}-0)"}


def test_a_disk_that_is_slow_during_the_catching_up_does_not_end_the_wait(site):
    settings = {"odradek.default.sync.enable": "true", "replica.fetch.max.bytes": "1"}
    cluster = site(brokers=2, victim=1, directories=1, settings=settings)
    topic, (leader, victim) = cluster.create_topic(None, [(0, 1)], min_isr=1), cluster.brokers
    victim.stop()
    assert not any(write(leader, topic, acks=1).error_code for _ in range(25))
    cluster.disk.hang("sync slow")
    victim.start()
    wait_ready(cluster)
    copied, original = (
        sum(log.stat().st_size for log in it.replica(topic, 0).glob("*.log")) for it in (victim, leader)
    )
    assert copied == original
    assert isr(cluster, topic) == {0}
    assert readiness(cluster).get("warnings") == {CHECK: f"1 on a slow disk ({topic}-0)"}


def test_a_machine_waits_for_all_its_processes(site, chroot, tmp_path):
    cluster, machine = site(brokers=2, directories=1, settings=LONG_SESSIONS), Machine(2, tmp_path / "machine", chroot)
    leader = cluster.brokers[1]

    def brokers():
        with cluster.client() as client:
            return client.metadata().brokers

    try:
        machine.start(2)
        topic = cluster.create_topic(None, [(1, max(brokers()))], min_isr=1)
        machine.stop()
        write_without(cluster, leader, topic)
        leader.pause()
        machine.launch(2)
        eventually(lambda: machine.log.count("is running in cluster") == 2, "both processes")
        wire.pause(3)
        assert (machine.probe("ready"), machine.probe("live")) == (503, 200)
        leader.resume()
        machine.wait_ready()
    finally:
        machine.kill()
