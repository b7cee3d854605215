"""Clusters start, fail and end as they do on Linux."""

import os
import subprocess
import sys
import threading

import psutil
import pytest
from confluent_kafka import Consumer, Producer
from support import (
    START_S,
    Scanner,
    data_of,
    descendants,
    eventually,
    have_ended,
    hold,
    logged,
    long,
    started,
    values,
)

from odradek import Cluster, ClusterError
from odradek.testing import KafkaContainer


@pytest.fixture(scope="class")
def cluster():
    with started(3) as cluster:
        yield cluster


def segments(cluster, broker, topic):
    return sorted((data_of(cluster, broker) / f"{topic}-0").glob("*.log"))


def stored(cluster, broker, topic):
    return b"".join(each.read_bytes() for each in segments(cluster, broker, topic))


class TestThreeBrokers:
    def test_a_healthy_start_logs_no_warning(self, cluster):
        assert logged(cluster, "WARNING|ERROR|CRITICAL") == []

    def test_a_brokers_log_is_utf_8_with_plain_line_ends(self, cluster):
        text = cluster.log_file(0).read_bytes().decode()
        assert "Zoë" in text
        assert "\r" not in text

    def test_a_group_and_a_transaction_take_little_space(self, cluster):
        cluster.create_topic("orders", 3)
        producer = Producer({**cluster.client_config, "transactional.id": "shop"})
        producer.init_transactions(120)
        for value, end in (("aborted", producer.abort_transaction), ("committed", producer.commit_transaction)):
            producer.begin_transaction()
            producer.produce("orders", value, partition=0)
            producer.flush(120)
            end(120)
        consumer = Consumer({**cluster.client_config, "group.id": "billing", "auto.offset.reset": "earliest"})
        consumer.subscribe(["orders"])
        assert consumer.poll(120).value() == b"committed"
        consumer.commit(asynchronous=False)
        consumer.close()
        lengths = [each.stat().st_size for each in long(cluster.directory).rglob("*.*index")]
        assert len(lengths) > 600
        assert sum(each.stat().st_size for each in long(cluster.directory).rglob("*")) < 100_000_000

    def test_a_stop_is_clean(self, cluster):
        cluster.stop_broker(1)
        assert (data_of(cluster, 1) / ".kafka_cleanshutdown").exists()
        cluster.start_broker(1)
        assert cluster.running() == [0, 1, 2]

    def test_a_fault_fires_as_often_as_it_is_told(self, cluster):
        cluster.create_topic("faulty")
        with cluster.inject("Produce", topic="faulty", error="NOT_ENOUGH_REPLICAS", times=3) as fault:
            producer = Producer({**cluster.client_config, "enable.idempotence": True})
            producer.produce("faulty", "1")
            assert producer.flush(60) == 0
        assert (fault.hits, values(cluster, "faulty")) == (3, [b"1"])

    def test_a_former_leader_truncates_what_paused_followers_have_missed(self, cluster):
        """A held segment delays the cut, but not the other partitions of its fetcher."""
        cluster.create_topic("diverging", config={"segment.bytes": 1 << 20})
        cluster.create_topic("beside")
        cluster.produce("diverging", "first")
        leader = cluster.leader("diverging")
        producer = Producer({**cluster.client_config, "acks": 1})
        producer.produce("diverging", "second")
        assert producer.flush(60) == 0
        eventually(lambda: len(values(cluster, "diverging")) == 2)
        followers = {0, 1, 2} - {leader}
        for broker in followers:
            cluster.pause(broker)
        for _ in range(5):  # a fetch that is under way may still take one
            producer.produce("diverging", "lost" * 150_000)
            assert producer.flush(60) == 0
        cluster.kill(leader)
        for broker in followers:
            cluster.resume(broker)
        eventually(lambda: cluster.leader("diverging") != leader)
        cluster.produce("diverging", "last", timeout=90)
        cluster.move_leader("beside", to=cluster.leader("diverging"))
        cluster.produce("beside", "before")
        with hold(segments(cluster, leader, "diverging")[-1]):
            cluster.start_broker(leader)
            eventually(lambda: b"before" in stored(cluster, leader, "beside"))
            cluster.produce("beside", "after", timeout=90)
            eventually(lambda: b"after" in stored(cluster, leader, "beside"))
        eventually(lambda: len(segments(cluster, leader, "diverging")) == 1)
        eventually(lambda: len({stored(cluster, broker, "diverging") for broker in range(3)}) == 1)
        found = values(cluster, "diverging")
        assert [*found[:2], found[-1]] == [b"first", b"second", b"last"]
        assert len(found) < 8

    def test_kills_under_load_lose_no_acknowledged_record(self, cluster):
        cluster.create_topic("load", 3, config={"min.insync.replicas": 2, "segment.bytes": 1 << 20})
        producer = Producer({**cluster.client_config, "enable.idempotence": True})
        acknowledged, is_over = [], threading.Event()

        def note(error, message):
            if error is None:
                acknowledged.append(message.value())

        def write():
            for number in range(50_000):
                producer.produce("load", b"%1000d" % number, partition=number % 3, on_delivery=note)
                producer.poll(0)
                if is_over.wait(0.005):
                    break
            producer.flush(120)

        def has_progress():
            before = len(acknowledged)
            return eventually(lambda: len(acknowledged) > before + 600, 180)

        (writer := threading.Thread(target=write)).start()
        try:
            with Scanner(cluster.directory):
                for broker in range(3):
                    assert has_progress()
                    cluster.kill(broker)
                    assert has_progress()
                    cluster.start_broker(broker)
                    eventually(lambda: all(len(each.isrs) == 3 for each in partitions(producer, "load")), 180)
        finally:
            is_over.set()
            writer.join()
        found = values(cluster, "load")
        assert len(found) == len(set(found))
        assert set(acknowledged) <= set(found)
        assert [line for line in logged(cluster) if "offline" in line or "BrokenRule" in line] == []


def partitions(client, topic):
    return client.list_topics(topic, 60).topics[topic].partitions.values()


def test_data_is_kept_in_its_directory_which_a_second_cluster_cannot_take(tmp_path):
    with started(data_dir=tmp_path / "nächste Daten") as cluster:
        cluster.produce("kept", "1")
        with pytest.raises(ClusterError, match="another server uses the data directory"):
            Cluster(data_dir=cluster.directory).start(START_S)
    with started(data_dir=tmp_path / "nächste Daten") as cluster:
        assert values(cluster, "kept") == [b"1"]


def test_tls_and_sasl():
    with started(security="SASL_SSL") as cluster:
        cluster.produce("secret", "x" * 500_000)
        assert values(cluster, "secret") == [b"x" * 500_000]
        assert logged(cluster) == []


def test_a_container_leaves_nothing_behind(temporary):
    before = os.listdir(temporary)
    with KafkaContainer().with_env("KAFKA_NUM_PARTITIONS", "3") as kafka:
        producer = Producer({"bootstrap.servers": kafka.get_bootstrap_server()})
        kafka.cluster.produce("nul.x", "1")
        kafka.cluster.produce("x" * 249, "1")
        assert len(partitions(producer, "nul.x")) == 3
        servers = descendants(os.getpid())
        assert len(servers) == 3
        del producer
    assert not any(each.is_running() for each in servers)
    assert os.listdir(temporary) == before


OWNER = f"""
import os
from odradek import Cluster
cluster = Cluster().start({START_S})
cluster.pause(0)
print(os.getpid(), cluster._process.address.pid, flush=True)
input()
"""


@pytest.mark.parametrize("victim", ["owner", "supervisor"])
def test_no_server_outlives(victim, temporary):
    before = os.listdir(temporary)
    with subprocess.Popen([sys.executable, "-c", OWNER], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as launcher:
        owner, supervisor = map(int, launcher.stdout.readline().split())
        servers = descendants(owner)
        assert len(servers) == 3
        psutil.Process(owner if victim == "owner" else supervisor).kill()
        assert have_ended(servers)
        launcher.kill()
    if victim == "owner":
        assert os.listdir(temporary) == before


@pytest.mark.parametrize("options", [{"schema_registry": True}, {"zookeeper": "java"}], ids=str)
def test_what_is_left_out_is_refused_in_one_line(options):
    with pytest.raises(ClusterError, match=r"\A.* is not available on Windows; use WSL or the container image\Z"):
        Cluster(**options).start(START_S)
