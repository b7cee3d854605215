"""A broker with hundreds of topics across restarts of ZooKeeper, and topics too large for a znode."""

from odradek.dev.ports import free_ports
from odradek.dev.zookeeper.apache import EmbeddedZooKeeper
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.create_partitions import CreatePartitionsRequest, CreatePartitionsTopic
from odradek.network.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest
from tests.support import wire
from tests.support.cluster import CLOCK, running_cluster
from tests.support.zookeeper import zookeeper_client


def create(broker, names, partitions):
    topics = [CreatableTopic(name=name, num_partitions=partitions, replication_factor=1) for name in names]
    return wire.call(broker, CreateTopicsRequest(topics=topics, timeout_ms=120_000), 7, 180_000).topics


def grow(broker, name, count):
    topics = [CreatePartitionsTopic(name=name, count=count, assignments=None)]
    return wire.call(broker, CreatePartitionsRequest(topics=topics, timeout_ms=60_000), 3, 90_000).results[0]


def test_the_controller_keeps_its_topic_watches_across_restarts_of_zookeeper(tmp_path):
    arguments = tmp_path / "zookeeper", free_ports(1)[0], tmp_path / "zookeeper.log"
    server = EmbeddedZooKeeper(*arguments)
    try:
        server.wait_until_ready(CLOCK)
        with running_cluster(["odradek"], tmp_path, server.connect) as cluster:
            (broker,) = cluster.brokers
            assert {each.error_code for each in create(broker, [f"t{number}" for number in range(400)], 1)} == {0}
            for name in ("t0", "t200", "t399"):
                server.stop()
                server = EmbeddedZooKeeper(*arguments)
                server.wait_until_ready(CLOCK)
                assert grow(broker, name, 2).error_code == 0
                assert wire.produce(broker, name, wire.batch([b"value"]), partition=1).error_code == 0
            assert broker.stop() == 0
    finally:
        server.stop()


def test_an_assignment_above_jute_maxbuffer_is_refused_and_leaves_nothing(make_cluster):
    cluster = make_cluster(["odradek"])
    (broker,) = cluster.brokers
    cluster.create_topic("small")
    for result in (*create(broker, ["huge"], 100_000), grow(broker, "small", 100_000)):
        assert result.error_code == ErrorCode.INVALID_PARTITIONS
        assert "100000 partitions" in result.error_message
        assert "jute.maxbuffer" in result.error_message
    assert "/brokers/topics/huge: it exceeds the servers' jute.maxbuffer" in broker.log_file.read_text()
    with zookeeper_client(cluster.zookeeper) as client:
        assert client.get_children("/brokers/topics") == client.get_children("/config/topics") == ["small"]
        assert client.get("/controller_epoch")[0] == b"1"
    assert grow(broker, "small", 2).error_code == 0
