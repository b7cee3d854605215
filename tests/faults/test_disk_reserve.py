"""Small real file systems fill at full speed, and the commands of `full-disk.md` bring the cluster back."""

import itertools
import json
import re
import shutil
import time
from contextlib import ExitStack, closing

import pytest
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from odradek.network.protocol.errors import ErrorCode
from tests.cluster.test_processes import healthy, metadata, odradek
from tests.support import wire
from tests.support.cluster import Cluster
from tests.support.commands import run
from tests.support.disks import fill, small_file_system
from tests.support.machines import Machine
from tests.support.paths import ROOT
from tests.support.polling import TIMEOUT_S, eventually

MB = 1 << 20
RESERVE = 64 * MB // 10
PADDING = bytes(MB // 50)
SETTINGS = {
    "log.segment.bytes": 2 * MB,
    "log.segment.delete.delay.ms": 500,
    "log.retention.check.interval.ms": 500,
    "log.initial.task.delay.ms": 0,
    "log.cleaner.backoff.ms": 500,
    "leader.imbalance.check.interval.seconds": 2,
    "transaction.state.log.num.partitions": 2,
    "zookeeper.session.timeout.ms": 30_000,
}


def follow_runbook(servers, *headings):
    """The retention and the wait are scaled to these disks."""
    page = (ROOT / "docs/operations/full-disk.md").read_text()
    for heading in ("Find the largest topics", *headings, "Check the recovery"):
        lines = re.findall(r"^    (odradek .*)", page.split(f"# {heading}\n")[1].split("\n#")[0], re.MULTILINE)
        assert lines
        for line in lines:
            odradek(servers, line.replace("1000000000", "1000000").replace("420000", str(TIMEOUT_S * 1000)))


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def start(chroot, tmp_path, stack):
    """Starts a machine for each word, with a log directory on the disk of each letter. Capitals are large disks."""

    def start(*words, processes=None):
        for letter in set("".join(words)):
            stack.enter_context(small_file_system(tmp_path / letter, "512m" if letter.isupper() else "64m"))
        machines = [Machine(number, tmp_path / str(number), chroot, len(words)) for number in range(len(words))]
        for number, (machine, word) in enumerate(zip(machines, words, strict=True)):
            paths = (f"{tmp_path}/{letter}/{number}{index}" for index, letter in enumerate(word))
            machine.settings |= {"log.dirs": ",".join(paths), **SETTINGS}
            stack.callback(machine.kill)
            machine.launch(processes)
        for machine in machines:
            machine.wait_ready()
        servers = ",".join(each.address for each in machines)
        healthy(servers, len(words) * (processes or 1))
        return servers, machines

    return start


class Orders:
    """A topic, and the records of it that have been acknowledged."""

    def __init__(self, servers, replicas, min_isr=1, partitions=6, options=""):
        self.servers, self.partitions, self.acknowledged = servers, partitions, {}
        self._numbers = itertools.count()
        sizes = f"--partitions {partitions} --replication-factor {replicas}"
        odradek(servers, f"topics create orders {sizes} --config min.insync.replicas={min_isr} {options}")
        assert self.write(1) == set()

    def write(self, megabytes, acks="all", retries=1_000, keys=1 << 30):
        """Returns the error codes."""
        errors = set()

        def delivered(error, message):
            if error:
                errors.add(error.code())
            else:
                self.acknowledged[message.partition(), message.offset()] = message.key()

        options = {"acks": acks, "retries": retries, "retry.backoff.max.ms": 200, "log_level": 0}
        with closing(Producer({"bootstrap.servers": self.servers, **options})) as producer:
            for number in itertools.islice(self._numbers, megabytes * 50):
                key = b"%d" % (number % keys)
                producer.produce("orders", PADDING, key, number % self.partitions, on_delivery=delivered)
            left = producer.flush(TIMEOUT_S)
            producer.purge()
        assert left == 0
        return errors

    def takes_nothing(self, acks):
        before = len(self.acknowledged)
        for _ in range(3):
            time.sleep(1)  # for a handover
            self.write(20, acks, retries=0)
            if len(self.acknowledged) > before:
                return False
        return True

    def states(self):
        found = metadata(self.servers).topics["orders"].partitions
        return [(each.leader, each.leader_epoch, set(each.isr)) for _, each in sorted(found.items())]

    def read_and_commit(self):
        missing = dict(self.acknowledged)
        with closing(Consumer({"bootstrap.servers": self.servers, "group.id": "g", "log_level": 0})) as consumer:
            consumer.assign([TopicPartition("orders", each, 0) for each in range(self.partitions)])

            def has_all():
                for each in consumer.consume(1_000, 0.2):
                    assert missing.pop((each.partition(), each.offset()), each.key()) == each.key()
                return not missing

            eventually(has_all, lambda: f"{len(missing)} acknowledged records")
            (committed,) = consumer.commit(offsets=[TopicPartition("orders", 0, 1)], asynchronous=False)
            assert committed.error is None


def health(servers):
    return run("cluster", "health", "-b", servers).out


def assert_unharmed(machines):
    for each in machines:
        assert (each.probe("ready"), re.findall(r".*(?:No space left|Traceback).*", each.log)) == (200, [])


@pytest.mark.parametrize(
    ("words", "processes", "min_isr", "acks", "remedy"),
    [
        ("aa", None, 1, "1", "Delete a topic"),
        ("a", 3, 1, "1", "Lower the retention"),
        ("a b c", None, 2, "all", "Delete a topic"),
        ("a b c", None, 1, "1", "Lower the retention"),
        ("a b c", 2, 2, "all", "Lower the retention"),
        ("a a a", None, 2, "all", "Lower the retention"),
        ("A b c", None, 2, "all", "Lower the retention"),
    ],
)
def test_too_many_full_disks_stop_only_producers(start, stack, words, processes, min_isr, acks, remedy):
    servers, machines = start(*words.split(), processes=processes)
    orders = Orders(servers, len(machines), min_isr)
    options = {"transactional.id": "t", "allow.auto.create.topics": False}  # or it could recreate the deleted topic
    teller = stack.enter_context(closing(Producer({"bootstrap.servers": servers, **options})))
    stack.callback(teller.purge)  # or a failed test would wait for its records
    teller.init_transactions(TIMEOUT_S)
    teller.begin_transaction()
    for partition in range(orders.partitions):
        teller.produce("orders", b"v", partition=partition)
    assert teller.flush(TIMEOUT_S) == 0

    orders.write(80, acks, retries=0)
    eventually(lambda: orders.takes_nothing(acks))
    assert orders.write(1, acks, retries=0) == {KafkaError.NOT_ENOUGH_REPLICAS}
    teller.commit_transaction(TIMEOUT_S)
    orders.read_and_commit()
    assert re.search(r"is full, .* Largest topics: orders \(", health(servers))
    time.sleep(5)  # for the last followers to join, and the next election of preferred leaders
    before = orders.states()
    time.sleep(5)
    assert orders.states() == before
    assert_unharmed(machines)

    machines[-1].stop()
    machines[-1].start(processes)
    orders.read_and_commit()
    follow_runbook(servers, remedy)
    if remedy == "Delete a topic":
        orders = Orders(servers, len(machines), min_isr)
    assert orders.write(2) == set()
    assert_unharmed(machines)


@pytest.mark.parametrize(("processes", "acks"), [(None, "1"), (None, "all"), (2, "all")])
def test_one_full_disk_of_three_stops_nobody_and_still_deletes(start, processes, acks):
    servers, machines = start("a", "B", "C", processes=processes)
    orders, full = Orders(servers, 3, 2), set(machines[0].pids or [0])
    assert orders.write(90, acks) == set()
    eventually(lambda: all(len(isr) == 2 and not isr & full for _, _, isr in orders.states()), orders.states)
    orders.read_and_commit()
    assert {len(each.isr) for each in metadata(servers).topics["__consumer_offsets"].partitions.values()} == {3}

    if acks == "1":
        follow_runbook(servers, "Lower the retention")
    else:
        admin = AdminClient({"bootstrap.servers": servers})
        for deleted in admin.delete_records([TopicPartition("orders", each, 700) for each in range(6)]).values():
            assert deleted.result(TIMEOUT_S).low_watermark == 700
        follow_runbook(servers)
    eventually(lambda: full & {leader for leader, _, _ in orders.states()})
    assert_unharmed(machines)


def test_a_paused_follower_copies_again_when_its_partition_needs_it(start, tmp_path):
    servers, machines = start("A", "b", "C")
    orders = Orders(servers, 3, 2)
    ballast = fill(tmp_path / "b", leave=RESERVE - MB)
    eventually(lambda: all(isr == {0, 2} for _, _, isr in orders.states()), orders.states)
    assert orders.write(1) == set()
    machines[2].stop()
    eventually(lambda: all(isr == {0, 1} for _, _, isr in orders.states()), orders.states)
    assert orders.write(1, retries=0) == {KafkaError.NOT_ENOUGH_REPLICAS}
    assert f"{tmp_path}/b/10 on broker 1 is full" in machines[0].log
    ballast.unlink()
    assert orders.write(1) == set()


@pytest.mark.parametrize("target", [{"replicas": [1]}, {"replicas": [0], "log_dirs": ["TMP/b/01"]}])
def test_a_move_waits_at_the_reserve(start, tmp_path, target):
    servers, machines = start("Ab", "b")
    orders, plan = Orders(servers, 1, partitions=1), tmp_path / "plan"

    def move(place, option=""):
        text = json.dumps({"version": 1, "partitions": [{"topic": "orders", "partition": 0, **place}]})
        plan.write_text(text.replace("TMP", str(tmp_path)))
        odradek(servers, f"reassign execute {plan} {option}")

    move({"replicas": [0], "log_dirs": ["TMP/A/00"]}, "--wait")
    orders.write(30)
    ballast = fill(tmp_path / "b", leave=15 * MB)
    move(target)
    eventually(lambda: "is full, " in health(servers))
    assert orders.write(5) == set()
    assert shutil.disk_usage(tmp_path / "b").free > RESERVE / 2
    ballast.unlink()
    eventually(lambda: not (tmp_path / "A/00/orders-0").exists())
    orders.read_and_commit()
    assert_unharmed(machines)


def test_compaction_borrows_half_of_the_reserve_and_no_more(start, tmp_path):
    servers, machines = start("a")
    orders = Orders(servers, 1, partitions=1, options=f"--config segment.bytes={10 * MB}")
    orders.write(30, keys=100)
    ballast = fill(tmp_path / "a", leave=RESERVE // 2 + MB)
    odradek(servers, f"configs set --topic orders cleanup.policy=compact segment.bytes={50 * MB}")
    eventually(lambda: "compaction waits for more free space" in machines[0].log)
    time.sleep(2)
    assert machines[0].log.count("compaction waits") == 1
    assert not list(tmp_path.glob("a/*/*/*.cleaned"))
    with ballast.open("r+b") as file:
        file.truncate(ballast.stat().st_size - 2 * MB)  # still below the reserve
    assert orders.write(1) == set()
    assert_unharmed(machines)


def test_beside_apache_kafka_the_others_take_over_when_the_disk_fails(chroot, tmp_path, stack):
    disk = stack.enter_context(small_file_system(tmp_path / "a", "64m"))
    kinds = ["kafka", "odradek"]
    cluster = Cluster(kinds, tmp_path, chroot, {"zookeeper.session.timeout.ms": "6000", "min.insync.replicas": "1"})
    small = cluster.brokers[1]
    small.settings["log.dirs"] = str(disk / "logs")
    stack.callback(cluster.kill)
    for broker in cluster.brokers:
        broker.start()
        broker.wait_listening()
        cluster.wait_ready()
    alone, orders = cluster.create_topic(assignment=[[1]]), Orders(cluster.bootstrap, 2, partitions=2)
    fill(disk, leave=RESERVE - MB)
    eventually(lambda: "is full, " in health(cluster.bootstrap))
    refused = wire.produce(small, alone, wire.batch([b"v"]), acks=1)
    assert (refused.error_code, str(disk) in refused.error_message) == (ErrorCode.NOT_ENOUGH_REPLICAS, True)
    assert orders.write(1) == set()
    assert [isr for _, _, isr in orders.states()] == [{0, 1}] * 2
    assert orders.write(10) == set()
