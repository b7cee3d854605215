"""Broker processes on a loop device that loses its power, or whose syncs fail, keep what they have acknowledged."""

import os
import subprocess
import time
from contextlib import ExitStack

import pytest

from odradek.log.recovery.last_run import LOSSES_FILE
from odradek.network.protocol.errors import ErrorCode
from tests.support import wire
from tests.support.cluster import SYNCS, running_cluster
from tests.support.disks import LoopDisk, fill, small_file_system
from tests.support.polling import eventually
from tests.support.prerequisites import require
from tests.support.releases import CATALOGS_RELEASE, run_from, source_of
from tests.support.replication import IdempotentLoad, read_back, seen_partitions, wait_in_sync

VALUES = [b"%d" % number for number in range(100)]
SETTINGS = {**SYNCS, "zookeeper.session.timeout.ms": "4000"}


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def mount(tmp_path, stack):
    def mount(name="disk", kind="ext4", size="400M", parent=tmp_path, options=()):
        return stack.enter_context(LoopDisk(tmp_path / name, parent / f"{name}.image", size, kind, options))

    return mount


@pytest.fixture
def start(chroot, tmp_path, stack):
    """Starts a broker on each of the disks."""

    def start(*disks):
        own = {number: {"log.dirs": str(disk.path / str(number))} for number, disk in enumerate(disks)}
        return stack.enter_context(running_cluster(["odradek"] * len(disks), tmp_path, chroot, SETTINGS, own))

    return start


def write(broker, topic, values=VALUES):
    for value in values:
        assert wire.produce(broker, topic, wire.batch([value])).error_code == ErrorCode.NONE


def restart(cluster, topic, *brokers):
    for broker in brokers:
        broker.start()
    cluster.wait_ready()
    wait_in_sync(cluster, topic)


def test_a_leader_loses_its_power_while_its_follower_restarts(mount, start):
    disk = mount()
    cluster = start(disk, mount("other"))
    leader, follower = cluster.brokers
    topic = cluster.create_topic(assignment=[[0, 1]])
    assert follower.stop() == 0
    write(leader, topic)
    leader.kill()
    disk.lose_power()
    restart(cluster, topic, follower, leader)
    assert read_back(cluster, topic, 1) == {0: VALUES}


@pytest.mark.parametrize("kind", ["ext4", "xfs"])
def test_three_brokers_on_one_host_lose_their_power_under_load(mount, start, kind):
    disk = mount(kind=kind)
    cluster = start(disk, disk, disk)
    topic = cluster.create_topic(partitions=4, replication_factor=3, configs={"segment.bytes": "20000"})
    load = IdempotentLoad(cluster.bootstrap, topic, 4)
    for _ in range(3):
        load.wait_progress(150)
        cluster.kill()
        disk.lose_power()
        restart(cluster, topic, *cluster.brokers)
    load.finish()
    load.check(read_back(cluster, topic, 4))
    assert not list(disk.path.glob("*/journal-*"))


@pytest.mark.parametrize("kind", ["ext4", "xfs"])
def test_a_round_flushes_the_drive_once(mount, start, kind):
    cluster = start(disk := mount(kind=kind))
    (broker,), topic = cluster.brokers, cluster.create_topic()
    write(broker, topic, VALUES[:2])
    before = disk.flushes()
    for value in VALUES:
        time.sleep(0.01)  # so that each write changes the time of the journal's file
        write(broker, topic, [value])
    assert len(VALUES) <= disk.flushes() - before < 1.5 * len(VALUES)


def test_a_retry_that_is_acknowledged_after_a_failed_sync_survives_a_remount(mount, start, stack, tmp_path):
    """The volume is thin: its image gets blocks from a pool, which runs out."""
    pool = stack.enter_context(small_file_system(tmp_path / "pool", "120m"))
    options = ["-b", "4096", "-O", "^has_journal", "-e", "continue", "-E", "lazy_itable_init=0"]
    disk = mount(parent=pool, options=options)
    with disk.image.open("rb+") as image:  # the file system's own blocks are there
        os.posix_fallocate(image.fileno(), 0, 32 << 20)
    cluster = start(disk)
    (broker,), topic = cluster.brokers, cluster.create_topic()
    values = [*VALUES[:2], bytes(range(256)) * 3_000]
    batches = [wire.batch([each], producer_id=7, producer_epoch=0, base_sequence=n) for n, each in enumerate(values)]
    assert [wire.produce(broker, topic, each).error_code for each in batches[:2]] == [ErrorCode.NONE] * 2
    subprocess.run([require("fstrim"), disk.path], check=True)  # all free blocks go back to the pool
    ballast = fill(pool)
    with pytest.raises((OSError, AssertionError)):
        assert wire.produce(broker, topic, batches[2]).error_code == ErrorCode.NONE
    eventually(lambda: not broker.process.is_running, "the exit of the broker")
    ballast.unlink()
    restart(cluster, topic, broker)
    assert read_back(cluster, topic, 1) == {0: values}, "the page cache has the batch"
    answer = wire.produce(broker, topic, batches[2])
    assert (answer.error_code, answer.base_offset) == (ErrorCode.NONE, 2)
    broker.kill()
    disk.remount()
    restart(cluster, topic, broker)
    assert read_back(cluster, topic, 1) == {0: values}


@pytest.fixture
def lone(mount, start, tmp_path):
    """A cluster of one broker, its disk, a topic with the `VALUES`, and the source of the previous release."""
    disk = mount()
    cluster = start(disk)
    topic = cluster.create_topic()
    write(cluster.brokers[0], topic)
    return cluster, disk, topic, source_of(CATALOGS_RELEASE, tmp_path / "previous")


def run_previous(cluster, topic, previous, values):
    """The previous release starts, finds some values, adds others, and is killed. Returns what it has found."""
    (broker,) = cluster.brokers
    tree, environment = broker.tree, dict(broker.environment)
    run_from(broker, previous)
    restart(cluster, topic, broker)
    found = read_back(cluster, topic, 1)[0]
    write(broker, topic, values)
    broker.kill()
    broker.tree, broker.environment = tree, environment
    return found


def test_after_a_start_and_a_stop_the_previous_release_has_all_and_hands_it_back(lone):
    cluster, disk, topic, previous = lone
    (broker,) = cluster.brokers
    broker.kill()
    disk.lose_power()
    restart(cluster, topic, broker)
    assert broker.stop() == 0
    disk.lose_power()
    assert run_previous(cluster, topic, previous, [b"previous"]) == VALUES
    disk.lose_power()
    restart(cluster, topic, broker)
    assert read_back(cluster, topic, 1) == {0: [*VALUES, b"previous"]}
    assert not list(disk.path.glob("*/journal-*"))


def test_a_journal_that_the_previous_release_has_passed_over_is_kept_and_not_applied(lone):
    cluster, disk, topic, previous = lone
    (broker,) = cluster.brokers
    broker.kill()
    disk.lose_power()
    found = run_previous(cluster, topic, previous, [b"previous"])
    assert len(found) < len(VALUES)
    restart(cluster, topic, broker)
    assert read_back(cluster, topic, 1) == {0: [*found, b"previous"]}
    assert "is kept as journal-0.salvaged" in broker.log_tail(200)


def fill_up(disk):
    """Another program takes the last block, also of those that a file system frees after a sync."""
    for _ in range(2):
        ballast = fill(disk.path)
        subprocess.run(["sync", "--file-system", disk.path], check=True)
    return ballast


@pytest.mark.parametrize("kind", ["ext4", "xfs", "btrfs"])
def test_a_broker_serves_reads_after_a_power_cut_although_its_disk_has_no_block_left(mount, start, kind):
    cluster = start(disk := mount(kind=kind))
    (broker,), topic, values = cluster.brokers, cluster.create_topic(), [os.urandom(5_000) for _ in range(100)]
    write(broker, topic, values)
    broker.kill()
    disk.lose_power()
    ballast = fill_up(disk)
    restart(cluster, topic, broker)
    eventually(lambda: not wire.list_offset(broker, topic, -1).error_code, "the blocks that btrfs frees later")
    assert read_back(cluster, topic, 1) == {0: values}
    assert broker.stop() == 0
    ballast.unlink()
    restart(cluster, topic, broker)
    eventually(lambda: not wire.produce(broker, topic, wire.batch([b"more"])).error_code, "room for a write")
    assert read_back(cluster, topic, 1) == {0: [*values, b"more"]}


@pytest.mark.parametrize("replicas", [[0], [0, 1]], ids=["alone", "replicated"])
def test_a_log_without_room_for_its_replay_is_offline_until_there_is_room(mount, start, replicas):
    disk = mount()
    cluster = start(disk, *[mount("other") for _ in replicas[1:]])
    broker, small, large = cluster.brokers[0], *(cluster.create_topic(assignment=[each]) for each in ([0], replicas))
    values = [os.urandom(100_000) for _ in range(20)]
    write(broker, small)
    write(broker, large, values)
    broker.kill()
    disk.lose_power()
    (segment,) = disk.path.glob(f"0/{large}-0/*.log")
    os.truncate(segment, len(wire.batch(values[:1])))  # the kernel may have written more
    ballast = fill_up(disk)
    for _ in range(2):
        restart(cluster, small, broker)
        assert read_back(cluster, small, 1) == {0: VALUES}
        eventually(lambda: seen_partitions(broker, large)[0][0] == (replicas[1:] or [-1])[0], "the replica's absence")
        assert f"no room to recover 1 log: {large}-0" in broker.log_tail(400)
        assert broker.stop() == 0
    restart(cluster, small, broker)
    ballast.unlink()
    wait_in_sync(cluster, large)
    for other in cluster.brokers[1:]:
        assert other.stop() == 0
    assert read_back(cluster, large, 1) == {0: values}
    assert not [*disk.path.glob("0/journal-*"), *disk.path.glob(f"0/{LOSSES_FILE}")]
