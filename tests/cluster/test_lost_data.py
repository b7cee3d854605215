"""A replica that has lost data never destroys the other copies.

In most tests, the topic has three replicas and `min.insync.replicas=2`, and broker 1 leads it and loses data.
"""

import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from urllib.request import urlopen

import pytest
from confluent_kafka import Producer

from odradek.dev.ports import free_ports
from odradek.log.records.record import iter_records
from odradek.log.topic_partition import TopicPartition
from tests.support import release_data, wire
from tests.support.batches import iter_batches
from tests.support.cluster import HOST, ROOT, Cluster, python_environment
from tests.support.commands import run
from tests.support.dev_command import Command, processes_below
from tests.support.disks import FailingDisk
from tests.support.polling import TIMEOUT_S, eventually
from tests.support.proxy import Proxy
from tests.support.releases import TIERED_RELEASE, run_from, source_of
from tests.support.replication import (
    QUIET,
    IdempotentLoad,
    checkpointed_high_watermarks,
    log_content,
    read_back,
    seen_partitions,
    wait_in_sync,
)

TOPIC = "orders"
LAG_S = 4
SETTINGS = {
    "zookeeper.session.timeout.ms": "6000",
    "replica.lag.time.max.ms": str(LAG_S * 1000),
    "replica.high.watermark.checkpoint.interval.ms": "200",
    "auto.leader.rebalance.enable": "false",
}
SPARK_JOB = """
import sys
from odradek.spark_jobs.driver.session import open_session

local = ("spark.ui.enabled=false", "spark.driver.host=127.0.0.1", "spark.driver.bindAddress=127.0.0.1")
spark = open_session("read-back", "local[2]", local, short=True)
options = {"kafka.bootstrap.servers": sys.argv[1], "subscribe": sys.argv[2]}
for row in spark.read.format("odradek").options(**options).load().orderBy("offset").collect():
    print("record", row.partition, row.value.decode())
"""


class Orders(Cluster):
    """Three brokers, and the records of partition 0 that they have acknowledged."""

    def __init__(self, directory, zookeeper):
        http = {number: {"odradek.http.port": str(port)} for number, port in enumerate(free_ports(3))}
        super().__init__(["odradek"] * 3, directory, zookeeper, SETTINGS, http)
        self.acknowledged = []

    def begin(self, replicas=(1, 2, 0), *, partitions=1, min_isr=2, configs=None):
        """Broker 0 becomes the controller."""
        self.bring_back(0)
        self.bring_back(1, 2)
        self.create_topic(TOPIC, [replicas] * partitions, min_isr=min_isr, configs=configs)

    def write(self, count):
        """Returns when every replica in the ISR has checkpointed the records as committed."""
        self.acknowledged += produce(",".join(each.address for each in self.running), len(self.acknowledged), count)
        isr = eventually(lambda: seen_partitions(self.running[0], TOPIC))[0][2]
        for broker in (each for each in self.running if each.broker_id in isr):
            eventually(lambda broker=broker: committed(broker) == len(self.acknowledged), "the high watermark")

    def stop_in_order(self, *numbers):
        for number in numbers:
            assert self.brokers[number].stop() == 0

    def bring_back(self, *numbers):
        for number in numbers:
            self.brokers[number].start()
        self.wait_ready()

    def wipe(self, number):
        shutil.rmtree(self.brokers[number].data)

    def wait_led(self, leaders, isr=None):
        def is_led():
            leader, _, found = seen_partitions(self.running[0], TOPIC).get(0, (None, None, None))
            return leader in leaders and isr in (None, found)

        eventually(is_led, lambda: f"a leader of {leaders}: {seen_partitions(self.running[0], TOPIC)}")

    def check(self):
        """A consumer gets every acknowledged record, every replica has them, and the partition takes more."""
        wait_in_sync(self, TOPIC)
        assert read_back(self, TOPIC, 1)[0] == self.acknowledged
        self.write(8)
        for broker in self.running:
            if broker.broker_id in seen_partitions(broker, TOPIC)[0][1]:
                assert values_in(log_content(broker, TOPIC, 0)) == self.acknowledged, f"broker {broker.broker_id}"


def produce(bootstrap, first, count):
    """With acks=all, in batches of four. Returns the values."""
    values, errors = [b"%03d" % number * 30 for number in range(first, first + count)], []
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "batch.num.messages": 4, **QUIET})
    for value in values:
        producer.produce(TOPIC, value, partition=0, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(TIMEOUT_S) == 0
    assert errors == [None] * count
    return values


def committed(broker):
    return checkpointed_high_watermarks(broker).get(TopicPartition(TOPIC, 0))


def values_in(data):
    return [bytes(record.value) for batch in iter_batches(data) for record in iter_records(batch)]


def set_aside(broker):
    """The values in its `.salvaged` files, and its count of them."""
    files = sorted(broker.replica(TOPIC, 0).glob("*.salvaged"))
    with urlopen(f"http://{HOST}:{broker.settings['odradek.http.port']}/metrics", timeout=30) as page:
        metrics = page.read().decode()
    metric = re.search(r"^kafka_server_replicamanager_recordssetaside_total (\S+)", metrics, re.M)
    assert f"\nkafka_log_logmanager_committedrecordssetaside {int(float(metric[1]))}\n" in metrics.replace(".0\n", "\n")
    return [value for file in files for value in values_in(file.read_bytes())], float(metric[1])


@pytest.fixture
def orders(tmp_path, chroot):
    cluster = Orders(tmp_path, chroot)
    yield cluster
    cluster.kill()


def test_an_unreachable_leader_shrinks_the_isr_and_returns_empty(orders):
    leader = orders.brokers[1]
    with contextlib.closing(Proxy(leader.address)) as proxy:
        leader.settings["advertised.listeners"] = f"PLAINTEXT://{proxy.address}"
        orders.begin()
        orders.write(40)
        proxy.cut()
        assert not wire.produce(leader, TOPIC, wire.batch([b"makes the followers lag"]), acks=1).error_code
        orders.wait_led({1}, isr={1})
        leader.kill()
        orders.wipe(1)
        proxy.resume()
        orders.bring_back(1)
        orders.check()


@pytest.mark.parametrize("has_another_disk", [False, True])
def test_a_disk_hangs_under_load_fails_and_is_replaced(orders, has_another_disk):
    leader = orders.brokers[1]
    disk = FailingDisk(leader.data, leader.environment)
    if has_another_disk:
        leader.settings["log.dirs"] += f",{leader.directory / 'other'}"
    orders.begin(partitions=24)
    load = IdempotentLoad(orders.bootstrap, TOPIC, 24)
    try:
        load.wait_progress(20)
        disk.hang()
        time.sleep(3 * LAG_S)  # under load, until every follower counts as lagging
        disk.fail()
        eventually(lambda: "Input/output error" in leader.log_file.read_text())
        if has_another_disk:
            load.wait_progress(20)
            leader.stop()
        eventually(lambda: not leader.process.is_running, "the exit of a broker without a log directory")
        disk.replace()
        orders.bring_back(1)
        wait_in_sync(orders, TOPIC)
        load.wait_progress(20)
    finally:
        load.finish()
    read = read_back(orders, TOPIC, 24)
    load.check(read)
    if has_another_disk:
        assert read_with_spark(orders) == read


def read_with_spark(cluster):
    command = [sys.executable, "-c", SPARK_JOB, cluster.bootstrap, TOPIC]
    environment = {**os.environ, **python_environment()}
    done = subprocess.run(
        command, cwd=cluster.brokers[0].directory, env=environment, capture_output=True, timeout=600, check=False
    )
    assert done.returncode == 0, done.stderr.decode()[-3000:]
    read = {}
    for partition, value in re.findall(rb"^record (\d+) (\d+)$", done.stdout, re.M):
        read.setdefault(int(partition), []).append(value)
    return read


def test_the_last_in_sync_replica_crashes_and_returns_with_half_its_log(orders):
    orders.begin()
    orders.write(20)
    (segment,) = orders.brokers[1].replica(TOPIC, 0).glob("*.log")
    half = segment.stat().st_size
    orders.write(20)
    orders.stop_in_order(2, 0)
    orders.brokers[1].kill()
    os.truncate(segment, half)
    orders.bring_back(1)
    orders.bring_back(0, 2)
    orders.check()


@pytest.mark.parametrize("min_isr", [2, 1])
def test_all_stop_in_order_and_the_last_returns_empty(orders, min_isr):
    orders.begin(min_isr=min_isr)
    orders.write(40)
    orders.stop_in_order(2, 0, 1)
    orders.wipe(1)
    orders.bring_back(1)
    orders.bring_back(0, 2)
    if min_isr == 1:  # it could commit alone, so nothing shows that the others have every record
        eventually(lambda: "Gave up" in run("log", "give-up", "--missing", "-b", orders.brokers[1].address).out)
        assert (
            f"action=give-up resource=topic name={TOPIC} partition=0 offsets=all"
            in orders.brokers[1].log_file.read_text()
        )
    orders.check()


def test_an_empty_replica_is_not_preferred_even_if_unclean_elections_are_allowed(orders):
    orders.begin(min_isr=1, configs={"unclean.leader.election.enable": "true"})
    orders.write(40)
    orders.stop_in_order(2, 0, 1)
    orders.wipe(1)
    orders.bring_back(1)
    orders.bring_back(2)
    orders.wait_led({2}, isr={1, 2})
    orders.bring_back(0)
    orders.check()


def test_all_are_killed_and_the_empty_one_returns_first(orders):
    orders.begin()
    orders.write(40)
    orders.kill()
    orders.wipe(1)
    orders.bring_back(1)
    orders.bring_back(0, 2)
    orders.check()


def test_a_replica_loses_its_first_segment_rejoins_and_leads(orders):
    orders.begin(configs={"segment.bytes": "3000"})
    orders.write(160)
    orders.stop_in_order(1)
    first, *later = sorted(orders.brokers[1].replica(TOPIC, 0).glob("*.log"))
    assert later
    for file in first.parent.glob(f"{first.stem}.*"):
        file.unlink()
    orders.bring_back(1)
    wait_in_sync(orders, TOPIC)
    orders.elect(TOPIC, 0)
    orders.write(8)
    orders.check()


def test_all_stop_in_order_and_the_last_stays_away(orders):
    orders.begin()
    orders.write(40)
    orders.stop_in_order(2, 0, 1)
    orders.bring_back(0, 2)
    orders.wait_led({0, 2}, isr={0, 2})
    assert read_back(orders, TOPIC, 1)[0] == orders.acknowledged
    orders.write(8)
    orders.bring_back(1)
    orders.check()


def test_a_follower_with_committed_records_deposes_a_leader_that_lacks_them(orders, tmp_path):
    """Two disks return to an earlier state, which is more than an election allows for."""
    orders.begin()
    orders.write(20)
    for broker in orders.brokers[:2]:
        broker.pause()
        shutil.copytree(broker.data, tmp_path / f"earlier-{broker.broker_id}")
        broker.resume()
    orders.write(20)
    orders.kill()
    for broker in orders.brokers[:2]:
        orders.wipe(broker.broker_id)
        (tmp_path / f"earlier-{broker.broker_id}").rename(broker.data)
    orders.bring_back(0, 1)
    orders.wait_led({0, 1}, isr={0, 1})
    assert read_back(orders, TOPIC, 1)[0] == orders.acknowledged[:20]
    orders.bring_back(2)
    orders.wait_led({2})
    orders.check()
    assert set_aside(orders.brokers[2]) == ([], 0)


def test_an_unclean_election_ends_a_wait_and_the_records_given_up_are_set_aside(orders, tmp_path):
    orders.begin()
    orders.write(20)
    orders.stop_in_order(2)
    orders.write(12)
    orders.stop_in_order(0, 1)
    orders.bring_back(2)
    server = ("-b", orders.brokers[2].address)

    def reported():
        found = run("cluster", "health", "--json", *server).json["waiting"]
        return [each for each in found if each["fallback_end_offset"] is not None]

    (wait,) = eventually(reported)
    assert (sorted(wait["awaited"]), wait["fallback"], wait["fallback_end_offset"]) == ([0, 1], 2, 20)
    told = f"CRITICAL: {wait['text']}"
    assert told in run("cluster", "health", *server).out.splitlines()
    assert told in (ROOT / "docs" / "operations" / "storage-recovery.md").read_text().replace("\n", " ")
    assert run("topics", "describe", TOPIC, *server).out.endswith("\tIsr: 1\tElr: 0\tLastKnownElr: \n")
    done = run(*wait["text"].split("`")[1].split()[1:], *server)
    assert done.code == 0, done
    orders.wait_led({2})
    orders.acknowledged, given_up = orders.acknowledged[:20], orders.acknowledged[20:]
    orders.bring_back(0, 1)
    orders.check()
    assert [set_aside(broker) for broker in orders.brokers] == [(given_up, 12), (given_up, 12), ([], 0)]
    told = "with 12 committed records on broker 0, 12 committed records on broker 1; `odradek log set-aside` lists"
    assert told in run("cluster", "health", *server).out
    (file,) = orders.brokers[0].replica(TOPIC, 0).glob("*.salvaged")
    copy = shutil.copy(file, tmp_path / f"{file.name.split('-')[1]}.log")
    dumped = run("log", "dump", "--print-data-log", str(copy))
    assert (dumped.code, re.findall(rb"payload: (\d+)", dumped.out.encode())) == (0, given_up)


def test_a_restored_log_of_another_topic_id_is_left_to_the_operator(orders, tmp_path):
    restored = orders.brokers[1]
    orders.begin()
    orders.write(20)
    orders.stop_in_order(1)
    shutil.copytree(restored.data, tmp_path / "backup")
    orders.bring_back(1)
    orders.delete_topic(TOPIC)
    orders.create_topic(TOPIC, [(1, 2, 0)], min_isr=2)
    earlier, orders.acknowledged = orders.acknowledged, []
    orders.write(8)
    orders.stop_in_order(1)
    orders.wipe(1)
    (tmp_path / "backup").rename(restored.data)
    orders.bring_back(1)
    eventually(lambda: re.search("orders-0: .*topic id", restored.log_tail()))
    orders.write(8)
    orders.wait_led({2}, isr={0, 2})
    orders.stop_in_order(1)
    assert values_in(log_content(restored, TOPIC, 0)) == earlier
    restored.replica(TOPIC, 0).rename(tmp_path / "moved")
    orders.bring_back(1)
    orders.check()


@pytest.mark.without_kafka4
def test_a_downgrade_voids_the_eligible_replicas_and_an_upgrade_protects_again(orders, tmp_path):
    release = source_of(TIERED_RELEASE, tmp_path / "release")
    orders.begin()
    orders.write(20)
    orders.stop_in_order(2, 0, 1)  # broker 0 is eligible
    for broker in orders.brokers:
        run_from(broker, release)
    orders.bring_back(1, 2)
    orders.wait_led({1}, isr={1, 2})
    orders.write(20)
    orders.stop_in_order(2, 1)
    for broker in orders.brokers:
        run_from(broker, ROOT)
    orders.bring_back(0)
    time.sleep(2)  # it lacks 20 records, and must not be elected
    orders.wait_led({-1})
    orders.bring_back(1, 2)
    orders.check()

    orders.stop_in_order(2, 0, 1)
    orders.wipe(1)
    orders.bring_back(1)
    orders.bring_back(0, 2)
    orders.check()


def test_a_killed_development_cluster_returns_unaided(tmp_path):
    def kill_all():
        for pid in processes_below(tmp_path).keys() - {os.getpid()}:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        command.process.wait(TIMEOUT_S)
        eventually(lambda: not processes_below(tmp_path).keys() - {os.getpid()})

    acknowledged = []
    for _ in range(2):
        command = Command(tmp_path, "dev", "--brokers", "3", "--port", "0", "--data-dir", str(tmp_path / "data"))
        try:
            bootstrap = command.wait_ready()[1]
            assert run("topics", "create", TOPIC, "-r", "3", "--if-not-exists", "-b", bootstrap).code == 0
            acknowledged += produce(bootstrap, len(acknowledged), 40)
            assert [value for _, _, value in release_data.read(bootstrap, TOPIC)] == acknowledged
            eventually(
                lambda bootstrap=bootstrap: (
                    run("topics", "describe", "--under-replicated", "-b", bootstrap)[:2] == (0, "")
                )
            )
        finally:
            kill_all()
