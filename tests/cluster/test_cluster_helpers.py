"""`Cluster.produce`, `consume` and `reset`, and the listener for containers, beside confluent-kafka."""

import socket

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from odradek import Cluster, ClusterError
from odradek.errors import ClusterTimeoutError
from tests.support.commands import run

# Another address of the loopback interface stands for Docker's bridge; tests/docker has real containers.
BRIDGE = "127.0.0.2"
SMALL = {"offsets.topic.num.partitions": 2, "transaction.state.log.num.partitions": 2}


@pytest.fixture(scope="module")
def secured_cluster():
    with Cluster(3, SMALL, security="SASL_SSL", containers=BRIDGE) as cluster:
        yield cluster


@pytest.fixture
def cluster(secured_cluster):
    yield secured_cluster
    secured_cluster.reset()


def values(records):
    return [each.value for each in records]


def odradek(cluster, *arguments):
    settings = [
        "-b",
        cluster.bootstrap_servers,
        "--command-config",
        str(cluster.directory / "security/admin.properties"),
    ]
    done = run(*arguments, *settings)
    assert done.code == 0, done
    return done.out


def test_a_dict_is_stored_as_json(cluster):
    (stored,) = cluster.produce("dicts", {"id": 7, "items": ["é", None]}, key={"id": 7})
    assert (stored.key, stored.value) == (b'{"id": 7}', b'{"id": 7, "items": ["\\u00e9", null]}')


def test_keys_can_be_placed_as_confluent_kafka_places_them():
    with Cluster(partitioner="librdkafka") as cluster:
        cluster.create_topic("t", 6)
        producer = Producer(cluster.client_config)
        for number in range(30):
            cluster.produce("t", "ours", key=f"k{number}")
            producer.produce("t", "theirs", f"k{number}")
        assert producer.flush(30) == 0
        assert len({(each.key, each.partition) for each in cluster.consume("t", 60)}) == 30


def test_records_agree_with_a_real_client(cluster):
    cluster.create_topic("t", 5)
    (stored,) = cluster.produce("t", "é", key="k", headers=[("h", "1"), ("h", None)])
    producer = Producer({**cluster.client_config, "partitioner": "murmur2", "compression.type": "zstd"})
    producer.produce("t", None, b"k", timestamp=stored.timestamp + 1)
    assert producer.flush(30) == 0
    assert cluster.consume("t", 2) == [
        stored,
        stored._replace(value=None, headers=(), offset=1, timestamp=stored.timestamp + 1),
    ]
    consumer = Consumer({**cluster.client_config, "group.id": "g"})
    consumer.assign([TopicPartition("t", stored.partition, 0)])
    message = consumer.poll(30)
    consumer.close()
    assert (message.value(), message.key(), message.headers()) == ("é".encode(), b"k", [("h", b"1"), ("h", None)])


def test_many_and_large_values_keep_their_order(cluster):
    sent = [b"%d" % number * (100_000 if number % 500 == 0 else 1) for number in range(3_000)]
    assert [each.offset for each in cluster.produce("created-by-use", *sent)] == list(range(3_000))
    assert values(cluster.consume("created-by-use")) == sent
    assert values(cluster.consume("created-by-use", 2)) == sent[:2]


def test_only_committed_records_count(cluster):
    cluster.create_topic("t")
    producer = Producer({**cluster.client_config, "transactional.id": "x"})
    producer.init_transactions(30)
    for value, end in (
        ("aborted", producer.abort_transaction),
        ("committed", producer.commit_transaction),
        ("open", id),
    ):
        producer.begin_transaction()
        producer.produce("t", value)
        assert producer.flush(30) == 0
        end(30)
    assert values(cluster.consume("t", 1)) == [b"committed"]
    with pytest.raises(ClusterTimeoutError, match="1 of 2 records arrived; an open transaction hides"):
        cluster.consume("t", 2, timeout=0.2)
    producer.abort_transaction(30)


def test_a_count_or_timeout_of_another_type_is_named():
    with pytest.raises(TypeError, match="count must be an int, not float"):
        Cluster().consume("t", 10 / 2)
    with pytest.raises(TypeError, match="timeout must be a number of seconds, not NoneType"):
        Cluster().consume("t", timeout=None)
    with pytest.raises(TypeError, match="timeout must be a number of seconds, not str"):
        Cluster().produce("t", "a", timeout="5s")


def test_errors_say_what_is_wrong(cluster):
    with pytest.raises(ClusterError, match="topic missing does not exist"):
        cluster.consume("missing")
    with pytest.raises(TimeoutError, match=r"after 0\.1 s: 0 of 1 record arrived; the topic does not exist"):
        cluster.consume("missing", 1, timeout=0.1)
    with pytest.raises(ClusterError, match="has no partition 1"):
        cluster.produce("t", "a", partition=1)
    with pytest.raises(ClusterError, match=r"acknowledged 0 of 1 record; .*MESSAGE_TOO_LARGE"):
        cluster.produce("t", bytes(2_000_000))
    with pytest.raises(ClusterError, match="INVALID_TOPIC"):
        cluster.produce("no spaces", "a")
    with pytest.raises(TypeError, match="a value must be bytes, str, dict or None, not list"):
        cluster.produce("t", "a", ["b"])
    assert cluster.consume("t") == []


def test_reset_leaves_a_cluster_as_new(cluster):
    acls = odradek(cluster, "acls", "list")
    for _ in range(3):
        cluster.create_topic("orders", 4)
        cluster.produce("orders", "new")
        assert values(cluster.consume("orders")) == [b"new"]
        cluster.reset()
    cluster.produce("orders", "a", "b")
    odradek(cluster, "consume", "orders", "--group", "g", "--from-beginning", "--max", "2")
    odradek(cluster, "acls", "add", "--principal", "User:eve", "--operation", "read", "--topic", "orders")
    odradek(cluster, "acls", "remove", "--principal", "User:bob", "--force")
    for entity in (["--user", "bob"], ["--client-defaults"], ["--user", "bob", "--client", "c"]):
        odradek(cluster, "configs", "set", *entity, "producer_byte_rate=1000")
    odradek(cluster, "configs", "set", "--ip", "192.0.2.1", "connection_creation_rate=1")
    cluster.reset()
    admin = AdminClient(cluster.client_config)
    assert [name for name in admin.list_topics(timeout=30).topics if not name.startswith("__")] == []
    assert admin.list_consumer_groups().result(30).valid == []
    assert odradek(cluster, "acls", "list") == acls
    for entity in (["--user", "bob"], ["--client-defaults"], ["--user", "bob", "--client", "c"], ["--ip", "192.0.2.1"]):
        assert "_rate" not in odradek(cluster, "configs", "describe", *entity)


def test_a_reset_that_cannot_finish_removes_nothing(cluster):
    cluster.produce("t", "kept")
    consumer = Consumer({**cluster.client_config, "group.id": "busy", "auto.offset.reset": "earliest"})
    consumer.subscribe(["t"])
    assert consumer.poll(30).value() == b"kept"
    with pytest.raises(ClusterError, match="nothing was reset: close the consumers of group busy"):
        cluster.reset()
    consumer.close()
    cluster.pause(2)
    with pytest.raises(ClusterError, match="nothing was reset: restart or resume broker 2"):
        cluster.reset()
    cluster.resume(2)
    assert values(cluster.consume("t")) == [b"kept"]


def test_the_listener_for_containers_has_the_same_security(cluster):
    servers = cluster.container_bootstrap_servers
    cluster.create_topic("t", 3)
    producer = Producer({**cluster.client_config_of("alice"), "bootstrap.servers": servers})
    assert {each.host for each in producer.list_topics(timeout=30).brokers.values()} == {BRIDGE}
    for number in range(3):
        producer.produce("t", "a", partition=number)
    assert producer.flush(30) == 0
    assert len(cluster.consume("t")) == 3
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((BRIDGE, int(cluster.bootstrap_servers.rpartition(":")[2])), 5)


def test_the_helpers_outlast_a_leader_and_time_out_without_brokers():
    with Cluster(2, {"zookeeper.session.timeout.ms": 3_000}) as cluster:
        with pytest.raises(ClusterError, match="pass containers=True"):
            _ = cluster.container_bootstrap_servers
        cluster.create_topic("t", 2)
        cluster.kill(0)
        for number in range(2):
            cluster.produce("t", str(number), partition=number)
        assert values(cluster.consume("t", 2)) == [b"0", b"1"]
        cluster.pause(1)
        with pytest.raises(ClusterTimeoutError, match="acknowledged 0 of 1 record"):
            cluster.produce("t", "a", timeout=0.1)
        with pytest.raises(ClusterTimeoutError, match="was not read to its end"):
            cluster.consume("t", timeout=0.1)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"containers": "0.0.0.0"}, "neither docker nor one IPv4 address"),
        ({"containers": "podman"}, "neither docker nor one IPv4 address"),
        (
            {"containers": BRIDGE, "config": {"listeners": "PLAINTEXT://127.0.0.1:0"}},
            "cannot be combined with listeners",
        ),
        ({"containers": BRIDGE, "port": 60_000}, "choose a lower port"),
    ],
)
def test_a_wrong_option_for_containers_is_refused(options, message):
    with pytest.raises(ClusterError, match=message):
        Cluster(**options).start()
