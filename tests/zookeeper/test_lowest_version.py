"""Sessions and a broker on Apache ZooKeeper 3.5, the lowest version that the manual names."""

import contextlib
from concurrent.futures import ThreadPoolExecutor

import pytest

from odradek.controller.zk.kazoo.session import KazooSession
from odradek.controller.zk.ops import Create, GetData, SetData
from odradek.dev.ports import free_ports
from tests.reference.kafka import maven_jars
from tests.support import wire
from tests.support.cluster import CLOCK, running_cluster
from tests.support.zookeeper_servers import zookeeper_server

JARS = (
    "org.apache.zookeeper:zookeeper:3.5.10",
    "org.apache.zookeeper:zookeeper-jute:3.5.10",
    "org.slf4j:slf4j-api:1.7.36",
    "io.netty:netty-common:4.1.77.Final",
    "io.dropwizard.metrics:metrics-core:4.1.12.1",
)


@pytest.fixture
def old(tmp_path, monkeypatch):
    monkeypatch.setenv("ODRADEK_ZOOKEEPER_LIBS", str(maven_jars("zookeeper-3.5.10", *JARS)))
    server = zookeeper_server("java", tmp_path / "zookeeper", free_ports(1)[0])
    try:
        server.wait_until_ready(CLOCK)
        yield server.connect
    finally:
        server.stop()


def test_the_first_multi_read_does_not_end_the_session(old):
    for number in range(20):
        with contextlib.closing(KazooSession(old)) as session, ThreadPoolExecutor() as pool:
            session.start()
            before, path = session.session_id, f"/{number}"
            session.submit([Create(path, b"v")])
            requests = [SetData(path, b"v"), GetData(path), GetData(path)]
            for answers in pool.map(session.submit, [requests] * 3):
                assert [each.data for each in answers[1:]] == [b"v", b"v"]
            assert session.session_id == before


def test_a_broker_creates_a_topic_and_restarts(old, tmp_path):
    with running_cluster(["odradek"], tmp_path, old) as cluster:
        (broker,) = cluster.brokers
        topic = cluster.create_topic(partitions=3, configs={"retention.ms": "-1"})
        assert not wire.produce(broker, topic, wire.batch([b"v"])).error_code
        cluster.stop()
        cluster.start()
        wire.wait_for_end(broker, topic, 1)
        assert "has ended, starting a new one" not in broker.log_file.read_text()
