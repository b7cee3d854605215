"""A real broker with more idle connections than file descriptors."""

from __future__ import annotations

import select
from functools import partial
from urllib.request import ProxyHandler, build_opener

import pytest

from odradek.dev.ports import free_ports
from odradek.network.protocol.messages.create_topics import CreatableTopic, CreatableTopicConfig, CreateTopicsRequest
from odradek.network.protocol.messages.fetch import FetchPartition
from odradek.network.protocol.messages.metadata import MetadataRequest
from odradek.network.protocol.messages.produce import PartitionProduceData
from odradek.network.socket_wrappers import ConnectionFailed
from tests.fuzz.crowd import Crowd, allow_descriptors
from tests.support import polling, wire
from tests.support.cluster import HOST, START_TIMEOUT_MS, Cluster

DESCRIPTORS, IDLE, PARTITIONS, BATCHES = 320, 400, 30, 5
VALUE = bytes(5000)
SETTINGS = {
    "log.initial.task.delay.ms": "0",
    "log.flush.offset.checkpoint.interval.ms": "200",
    "replica.high.watermark.checkpoint.interval.ms": "200",
    "socket.listen.backlog.size": str(IDLE),
    "controlled.shutdown.enable": "false",
}


eventually = partial(polling.eventually, ignoring=(OSError,))


@pytest.fixture
def limited(zookeeper, tmp_path):
    """Two brokers with one listener each. Only the first is started, and has few descriptors."""
    allow_descriptors(2 * IDLE)
    cluster = Cluster(["odradek"] * 2, tmp_path, f"{zookeeper}/{wire.fresh_name()}", SETTINGS)
    broker = cluster.brokers[0]
    broker.prefix = ["sh", "-c", f'ulimit -n {DESCRIPTORS} && exec "$@"', "sh"]
    broker.settings |= {"odradek.http.host": HOST, "odradek.http.port": str(free_ports(1)[0])}
    try:
        broker.start()
        cluster.wait_ready()
        yield cluster
    finally:
        cluster.kill()


def test_storage_and_replication_work_while_clients_are_refused(limited):
    broker, other = limited.brokers
    http_port = int(broker.settings["odradek.http.port"])
    with wire.connected(broker) as client, Crowd(broker.port) as idle, Crowd(http_port) as idle_http:

        def metadata():
            return client.call(MetadataRequest(topics=None), 9)

        def produce(partition):
            request = wire.produce_request("t", wire.batch([VALUE]), partition=partition)
            return client.call(request, wire.PRODUCE_VERSION).responses[0].partition_responses[0]

        metadata()
        idle.enter(IDLE, address=HOST)
        other.start()
        with pytest.raises(ConnectionFailed, match=r"by (the )?peer|Broken pipe"):
            wire.call(broker, MetadataRequest(topics=[]), 9, START_TIMEOUT_MS)
        eventually(lambda: len(metadata().brokers) == 2)
        idle_http.enter(100, address=HOST)

        settings = {"segment.bytes": "12000", "min.insync.replicas": "2"}
        configs = [CreatableTopicConfig(name=name, value=value) for name, value in settings.items()]
        topic = CreatableTopic(name="t", num_partitions=PARTITIONS, replication_factor=2, configs=configs)
        assert client.call(CreateTopicsRequest(topics=[topic], timeout_ms=wire.TIMEOUT_MS), 5).topics[0].error_code == 0
        led = [each.partition_index for each in metadata().topics[0].partitions if each.leader_id == broker.broker_id]
        assert len(led) == PARTITIONS // 2
        for offset in range(BATCHES):  # acks=all: the follower has to get in through the full listener
            assert {(each.error_code, each.base_offset) for each in map(produce, led)} == {(0, offset)}
        assert len(list(broker.replica("t", led[-1]).glob("*.log"))) == 3
        eventually(lambda: f"t {led[-1]} 4\n" in (broker.data / "recovery-point-offset-checkpoint").read_text())
        eventually(lambda: f"t {led[-1]} 5\n" in (broker.data / "replication-offset-checkpoint").read_text())

    eventually(lambda: wire.call(broker, MetadataRequest(topics=[]), 9))
    eventually(lambda: build_opener(ProxyHandler({})).open(f"http://{HOST}:{http_port}/health/ready").read())
    for partition in led:
        for offset in range(BATCHES):
            record = wire.records_of(wire.fetch(broker, "t", offset, partition=partition))[0]
            assert (record.offset, record.value) == (offset, VALUE)
    assert broker.stop() == 0
    log = broker.log_file.read_text()
    assert "Too many open files" not in log
    assert 1 <= log.count("refusing connections to PLAINTEXT") < 10
    assert log.count("refusing HTTP connections") == 1


def test_a_stalled_consumer_of_many_partitions_stops_neither_replication_nor_other_consumers(limited):
    broker, other = limited.brokers
    other.start()
    limited.wait_ready()
    partitions = range(DESCRIPTORS)
    limited.create_topic("t", [[broker.broker_id, other.broker_id] for _ in partitions], min_isr=2)

    def produce_to_all(value):
        request = wire.produce_request("t", None)
        request.topic_data[0].partition_data = [
            PartitionProduceData(index=partition, records=wire.batch([value])) for partition in partitions
        ]
        (topic,) = wire.call(broker, request, wire.PRODUCE_VERSION).responses
        assert {each.error_code for each in topic.partition_responses} == {0}

    def fetch_request(wanted, offset):
        request = wire.fetch_request("t", offset)
        request.topics[0].partitions = [
            FetchPartition(partition=partition, fetch_offset=offset, partition_max_bytes=1 << 20)
            for partition in wanted
        ]
        return request

    produce_to_all(bytes(50_000))
    with wire.connected(broker) as stalled:
        stalled.send_request(fetch_request(partitions, 0), wire.FETCH_VERSION)
        assert select.select([stalled._socket], [], [], 60)[0]
        produce_to_all(b"second")
        unread = set(partitions)
        while unread:
            (topic,) = wire.call(broker, fetch_request(sorted(unread)[:10], 1), wire.FETCH_VERSION).responses
            assert {each.error_code for each in topic.partitions} == {0}
            assert [record.value for record in wire.records_of(topic.partitions[0])] == [b"second"]
            unread -= {each.partition_index for each in topic.partitions if each.records}
    assert "Too many open files" not in broker.log_file.read_text()
