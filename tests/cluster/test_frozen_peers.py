"""A frozen broker or ZooKeeper delays the others only until a session ends.

Socket timeouts are far longer than a test, so whatever waits for one fails it.
"""

from contextlib import closing

import pytest

from odradek.dev.ports import free_ports
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError
from odradek.network.protocol.messages.metadata import MetadataRequest
from tests.support import wire
from tests.support.certificates import Authority, of_listener, server_settings
from tests.support.cluster import CLOCK, HOST, Cluster
from tests.support.polling import eventually
from tests.support.proxy import Proxy
from tests.support.raw_transactions import RawProducer

SETTINGS = {
    "zookeeper.session.timeout.ms": "8000",
    "replica.socket.timeout.ms": "600000",
    "controller.socket.timeout.ms": "600000",
    "request.timeout.ms": "600000",
    "auto.leader.rebalance.enable": "false",
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,INTERNAL:SSL",
    "inter.broker.listener.name": "INTERNAL",
}
LEFT_BEHIND = "did not stop within"


@pytest.fixture
def start(chroot, tmp_path):
    """Starts brokers that use TLS among themselves. Broker 0 is the controller."""
    made, authority = [], Authority()
    tls = of_listener("internal", server_settings(authority.issue("broker"), authority, tmp_path / "keys"))

    def start(count, settings=(), zookeeper=chroot):
        made.append(cluster := Cluster(["odradek"] * count, tmp_path, zookeeper, SETTINGS | tls | dict(settings)))
        for broker, port in zip(cluster.brokers, free_ports(count), strict=True):
            broker.settings["listeners"] += f",INTERNAL://{HOST}:{port}"
            broker.start()
            cluster.wait_ready()
        return cluster

    yield start
    for cluster in made:
        cluster.kill()


def state_on(broker):
    topics = wire.call(broker, MetadataRequest(topics=None), 12).topics
    return next(each for each in topics if each.name == "orders").partitions[0]


def wait_writable(broker):
    request = wire.produce_request("orders", wire.batch([b"v"]))
    eventually(
        lambda: not wire.call(broker, request, 9).responses[0].partition_responses[0].error_code,
        ignoring=(OSError, ApiError),
    )


def test_a_follower_takes_over_while_its_fetcher_is_in_a_handshake(start):
    cluster = start(3, {"request.timeout.ms": "2000"})  # the fetchers reconnect before the session ends
    cluster.create_topic("orders", [[2, 1, 0]], min_isr=2)
    cluster.brokers[2].pause()
    for survivor in cluster.running:
        eventually(lambda survivor=survivor: state_on(survivor).leader_id == 1)
        assert LEFT_BEHIND not in survivor.log_file.read_text()
    wait_writable(cluster.brokers[1])


def test_isr_changes_go_to_the_successor_of_a_frozen_controller(start):
    cluster = start(3, {"replica.lag.time.max.ms": "2000"})
    cluster.create_topic("orders", [[1, 0]])
    frozen, leader, _ = cluster.brokers
    frozen.pause()
    wait_writable(leader)  # meanwhile, the leader has asked the frozen controller to shrink the ISR
    cluster.wait_ready()
    cluster.reassign("orders", 0, [1, 2])
    assert sorted(state_on(leader).isr_nodes) == [1, 2]


def test_transaction_markers_go_to_the_successor_of_a_frozen_leader(start):
    cluster = start(2)
    cluster.create_topic("__transaction_state", [[0]], min_isr=1)
    cluster.create_topic("orders", [[1, 0]], min_isr=1)
    with ClusterClient(cluster.brokers[0].address, "test", CLOCK) as client:
        producer = RawProducer(client)
        producer.produce("orders", b"first")
        producer.finish(True)  # this opens the connection for markers
        producer.wait_for("CompleteCommit")
        producer.produce("orders", b"second")
        cluster.brokers[1].pause()
        producer.finish(True)
        producer.wait_for("CompleteCommit")


def test_a_controlled_shutdown_turns_to_the_successor_of_a_frozen_controller(start):
    frozen, stopping = start(2).brokers
    frozen.pause()
    assert stopping.stop() == 0
    assert "controlled shutdown succeeded" in stopping.log_file.read_text()


@pytest.mark.parametrize("fault", [Proxy.cut, Proxy.hold])
def test_brokers_stop_once_zookeeper_has_been_away_for_a_session_timeout(start, chroot, fault):
    server, _, path = chroot.partition("/")
    with closing(Proxy(server)) as proxy:
        cluster = start(2, {"controlled.shutdown.retry.backoff.ms": "600000"}, f"{proxy.address}/{path}")
        cluster.create_topic("orders", [[0, 1], [1, 0]])
        fault(proxy)
        for broker in cluster.brokers:
            assert broker.stop() == 0
            log = broker.log_file.read_text()
            assert "giving up the controlled shutdown" in log
            assert LEFT_BEHIND not in log
            assert (broker.data / ".kafka_cleanshutdown").exists()
