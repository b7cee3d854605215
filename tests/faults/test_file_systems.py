"""The reserve on ext4, XFS and btrfs, as root and as an ordinary user. It keeps still until a disk is really full."""

import itertools
import os
import re
import shutil
import subprocess
import sys
import time
from contextlib import ExitStack, closing
from types import SimpleNamespace

import pytest
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from kafka import KafkaProducer

from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
)
from tests.cluster.test_processes import healthy, metadata, odradek
from tests.faults.test_disk_reserve import MB, Orders, assert_unharmed, health
from tests.support import wire
from tests.support.cluster import HOST
from tests.support.disks import as_ordinary_user, fill, small_file_system
from tests.support.machines import Machine
from tests.support.polling import TIMEOUT_S, eventually

KINDS = ("ext4", "xfs", "btrfs")
EVERYWHERE = pytest.mark.parametrize(("kind", "user"), list(itertools.product(KINDS, ("root", "ordinary"))))
SETTINGS = {
    "auto.create.topics.enable": "false",
    "log.segment.delete.delay.ms": 500,
    "log.initial.task.delay.ms": 0,
    "transaction.state.log.num.partitions": 2,
    "zookeeper.session.timeout.ms": 30_000,
}
RESERVE = 16 * MB


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def mount(tmp_path, stack):
    def mount(kind, size, name="disk", options=()):
        return stack.enter_context(small_file_system(tmp_path / name, size, kind, options))

    return mount


@pytest.fixture
def start(chroot, tmp_path, stack):
    """Starts a broker on each of the disks."""

    def start(disks, user="root", settings=None):
        machines = [Machine(number, tmp_path / str(number), chroot, len(disks)) for number in range(len(disks))]
        for number, (machine, disk) in enumerate(zip(machines, disks, strict=True)):
            machine.settings |= {"log.dirs": disk / str(number), **SETTINGS, **(settings or {})}
            machine.prefix = [] if user == "root" else as_ordinary_user()
            stack.callback(machine.kill)
            machine.launch()
        for machine in machines:
            machine.wait_ready()
        servers = ",".join(each.address for each in machines)
        healthy(servers, len(disks))
        return servers, machines

    return start


def send(servers, partitions, megabytes, record_bytes, per_second=None, **options):
    """With librdkafka. Returns the error codes, and whether each partition has its records in the order of sending."""
    errors, offsets, value = set(), [{} for _ in range(partitions)], os.urandom(record_bytes)

    def delivered(error, message):
        if error:
            errors.add(error.code())
        else:
            offsets[message.partition()][int(message.key())] = message.offset()

    with closing(Producer({"bootstrap.servers": servers, "log_level": 0, **options})) as producer:
        began = time.monotonic()
        for number in range(megabytes * MB // record_bytes):
            while len(producer) * record_bytes > 64 * MB or (
                per_second and number * record_bytes > per_second * (time.monotonic() - began)
            ):
                producer.poll(0.005)
            if errors:
                break
            producer.produce("orders", value, b"%d" % number, number % partitions, on_delivery=delivered)
        left = producer.flush(TIMEOUT_S)
        producer.purge()
    assert left == 0
    stored = ([each[number] for number in sorted(each)] for each in offsets)
    return errors, all(each == sorted(each) for each in stored)


def send_together(servers, partitions, megabytes):
    """With kafka-python, whose requests have several partitions, and without idempotence. Returns the offsets."""
    options = {"acks": "all", "enable_idempotence": False, "batch_size": MB // 8, "linger_ms": 20}
    with closing(KafkaProducer(bootstrap_servers=servers, **options)) as producer:
        sent = [producer.send("orders", bytes(MB // 20), partition=each % partitions) for each in range(megabytes * 20)]
        return [[each.get(TIMEOUT_S).offset for each in sent[number::partitions]] for number in range(partitions)]


def assert_still(machines):
    assert [line for each in machines for line in re.findall(r".*(?:refusing|is full).*", each.log)] == []
    assert_unharmed(machines)


def records_bytes(disk):
    return sum(each.stat().st_size for each in disk.glob("*/orders-*/*.log"))


@EVERYWHERE
def test_brokers_that_share_a_nearly_full_disk_keep_the_order(mount, start, kind, user):
    """The reserve is that of a large disk. The leader may be 39 MB ahead at first, and less afterwards."""
    disk = mount(kind, "1g")
    fill(disk, leave=600 * MB)
    servers, machines = start([disk] * 3, user, {"odradek.disk.reserve.bytes": 256 * MB})
    odradek(servers, "topics create orders --partitions 9 --replication-factor 3 --config min.insync.replicas=2")
    assert send(servers, 9, 1, 50_000) == (set(), True)
    time.sleep(2)  # for the followers' notices
    assert send(servers, 1, 60, 50_000) == (set(), True)
    assert all(each == list(range(each[0], each[0] + 60)) for each in send_together(servers, 9, 27))
    assert_still(machines)


@EVERYWHERE
def test_a_disk_fills_up_to_its_reserve_and_no_further(mount, start, kind, user):
    disk = mount(kind, "1g")
    if kind == "btrfs":
        fill(disk, leave=700 * MB)
    servers, machines = start([disk], user)
    odradek(servers, "topics create orders --partitions 16")
    total, _, free = shutil.disk_usage(disk)
    room = free - total // 20
    assert send(servers, 16, int(0.9 * room / MB), 100_000, 40 * MB) == (set(), True)
    assert_still(machines)

    assert send(servers, 16, 500, 100_000, retries=0)[0] == {KafkaError.NOT_ENOUGH_REPLICAS}
    assert 0.97 * room < records_bytes(disk) < room + 10 * MB
    assert "is full, " in health(servers)
    assert_unharmed(machines)
    machines[0].stop()
    machines[0].start()
    odradek(servers, "topics delete orders")
    eventually(lambda: shutil.disk_usage(disk).free > room / 2 and "is full, " not in health(servers))
    Orders(servers, 1)


@pytest.mark.parametrize("kind", KINDS)
def test_brokers_that_share_a_disk_fill_it_up_to_its_reserve(mount, start, kind):
    disk = mount(kind, "1g")
    servers, machines = start([disk] * 3)
    odradek(servers, "topics create orders --partitions 16 --replication-factor 3 --config min.insync.replicas=2")
    total, _, free = shutil.disk_usage(disk)
    assert send(servers, 16, int(0.8 * (free - total // 20) / 3 / MB), 100_000, 15 * MB) == (set(), True)
    assert_still(machines)
    assert send(servers, 16, 500, 100_000, retries=0)[0] == {KafkaError.NOT_ENOUGH_REPLICAS}
    assert_unharmed(machines)


@pytest.mark.parametrize(("kind", "user"), [("ext4", "ordinary"), ("xfs", "root"), ("btrfs", "root")])
def test_new_partitions_avoid_a_full_broker(mount, start, kind, user):
    disks = [mount(kind, "320m", name) for name in "abc"]
    servers, machines = start(disks, user, {"odradek.disk.reserve.bytes": RESERVE})
    names = (f"topic-{number}" for number in itertools.count())

    def replicas_of(name):
        return [each.replicas for _, each in sorted(metadata(servers).topics[name].partitions.items())]

    def create(factor):
        odradek(servers, f"topics create {(name := next(names))} --partitions 6 --replication-factor {factor}")
        eventually(lambda: name in metadata(servers).topics)
        return replicas_of(name)

    assert sorted(each[0] for each in create(1)) == [0, 0, 1, 1, 2, 2]
    ballast = fill(disks[1], leave=RESERVE - 2 * MB)
    eventually(lambda: sorted(each[0] for each in create(1)) == [0, 0, 0, 2, 2, 2])
    orders = Orders(servers, 2, min_isr=2)
    assert orders.write(1, retries=0) == set()
    odradek(servers, "topics alter orders --partitions 9")
    eventually(lambda: [set(each) for each in replicas_of("orders")] == [{0, 2}] * 9)
    assert {(each[0] == 1, len(each)) for each in create(3)} == {(False, 3)}
    ballast.unlink()
    eventually(lambda: any(1 in each for each in create(1)))
    assert_unharmed(machines)


FIXTURE_USER = """
def test_a_write(kafka):
    kafka.create_topic("orders")
    kafka.produce("orders", b"v", timeout=5)
"""


@pytest.mark.parametrize(
    ("user", "owner", "can_write"), [("root", 0, True), ("ordinary", 0, False), ("root", 7, False)]
)
def test_the_fixture_counts_the_reserved_blocks_that_it_may_use(mount, start, tmp_path, user, owner, can_write):
    disk = mount("ext4", "2g", options=["-m", "10"])
    subprocess.run(["mount", "-o", f"remount,resuid={owner}", disk], check=True)
    fill(disk, leave=60 * MB)
    (tmp_path / "test_user.py").write_text(FIXTURE_USER)
    command = [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", f"-okafka_data_dir={disk}", "test_user.py"]
    command.append(f"--basetemp={tmp_path / 'nested'}")  # or it would delete the folders of earlier runs
    prefix = [] if user == "root" else as_ordinary_user()
    done = subprocess.run([*prefix, *command], cwd=tmp_path, capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode == (not can_write), done.stdout
    if can_write:
        servers, _ = start([disk])
        assert "is full, " in health(servers), "a server leaves them to root"
    else:
        assert re.search(
            rf"ClusterTimeoutError: .* The disk of log directory {disk}/\S+ on broker 0 is full", done.stdout
        ), done.stdout


class Committer:
    """It commits about 20 kB at a time, for a group that has no members."""

    def __init__(self, servers, machines):
        self._servers, self._machines = servers, machines

    def commit(self, group, offset):
        """Returns the coordinator's error code."""
        partitions = [
            OffsetCommitRequestPartition(partition_index=each, committed_offset=offset, committed_metadata="m" * 3_400)
            for each in range(6)
        ]
        topics = [OffsetCommitRequestTopic(name="orders", partitions=partitions)]
        request = OffsetCommitRequest(group_id=group, generation_id_or_member_epoch=-1, member_id="", topics=topics)
        for machine in self._machines:
            code = (
                wire.call(SimpleNamespace(host=HOST, port=machine.ports[0]), request, 8)
                .topics[0]
                .partitions[0]
                .error_code
            )
            if code not in (ErrorCode.NOT_COORDINATOR, ErrorCode.COORDINATOR_LOAD_IN_PROGRESS):
                break
        return code

    def committed(self, group):
        with closing(Consumer({"bootstrap.servers": self._servers, "group.id": group, "log_level": 0})) as consumer:
            return consumer.committed([TopicPartition("orders", 0)], TIMEOUT_S)[0].offset


@pytest.mark.parametrize(
    ("kind", "user", "brokers"),
    [("ext4", "root", 3), ("ext4", "ordinary", 1), ("xfs", "root", 1), ("xfs", "ordinary", 3), ("btrfs", "root", 3),
     ("btrfs", "ordinary", 1)],
)  # fmt: skip
def test_commits_never_keep_a_full_cluster_from_starting_and_deleting(mount, start, stack, kind, user, brokers):
    disks = [mount(kind, "320m", name) for name in "abc"[:brokers]]
    servers, machines = start(disks, user, {"odradek.disk.reserve.bytes": RESERVE})
    orders, committer = Orders(servers, brokers, min(2, brokers)), Committer(servers, machines)
    assert orders.write(40) == set()
    orders.read_and_commit()
    options = {"transactional.id": "t", "transaction.timeout.ms": 900_000, "log_level": 0}
    teller = stack.enter_context(closing(Producer({"bootstrap.servers": servers, **options})))
    teller.init_transactions(TIMEOUT_S)
    teller.begin_transaction()
    teller.produce("orders", b"v", partition=0)
    assert teller.flush(TIMEOUT_S) == 0
    assert_still(machines)
    for _ in range(3):  # XFS gives back what it has preallocated
        for disk in disks:
            subprocess.run(["sync", "--file-system", disk], check=True)
            fill(disk, leave=RESERVE // 2)
        time.sleep(1)
    eventually(lambda: all("is full:" in each.log for each in machines))

    for offset in range(800):  # twice of what is free
        assert committer.commit(f"steady-{offset % 4}", offset) == ErrorCode.NONE
        time.sleep(0.01)
    assert not any("nearly used up" in each.log for each in machines)

    codes = (committer.commit(f"new-{number}", 1) for number in itertools.count())

    def are_refused():
        """It takes longer than a handover."""
        time.sleep(1)
        return {*itertools.islice(codes, 100)} == {ErrorCode.COORDINATOR_NOT_AVAILABLE}

    eventually(lambda: are_refused() and are_refused())
    assert committer.committed("steady-3") == 799
    assert_unharmed(machines)
    for machine in machines:
        machine.stop()
        shutil.copy(machine.process.log_file, machine.directory / "first-log")
    for machine in machines:
        machine.launch()
    for machine in machines:
        machine.wait_ready()
    teller.commit_transaction(TIMEOUT_S)
    assert committer.committed("steady-3") == 799
    odradek(servers, "topics delete orders")
    eventually(lambda: all("has room again" in each.log for each in machines))
    Orders(servers, brokers).read_and_commit()
    assert_unharmed(machines)


def test_health_warns_of_inodes(mount, start):
    disk = mount("ext4", "320m", options=["-N", "1000"])
    servers, _ = start([disk])
    assert "its inodes" not in health(servers)
    found = os.statvfs(disk)
    for number in range(found.f_favail - found.f_files // 10):
        (disk / f"file-{number}").touch()
    assert re.search(r"WARNING.* has used 9\d % of its inodes", health(servers))
