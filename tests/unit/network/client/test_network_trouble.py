"""The cluster client with brokers that are frozen, slow, away or moved."""

import contextlib
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from odradek.network.client.cluster_client import ClusterClient, ClusterUnavailable
from odradek.network.protocol.messages.create_topics import CreateTopicsRequest
from odradek.network.protocol.messages.list_groups import ListGroupsRequest
from odradek.network.socket_wrappers import AuthenticationFailed
from tests.support.polling import eventually
from tests.support.troubled_network import TroubledNetwork
from tests.unit.network.client.test_cluster_client import Cluster

HOUR_MS = 3_600_000
"""A test with this limit hangs if the client waits for it."""
pytestmark = pytest.mark.timeout(30)


@pytest.fixture
def cluster(servers):
    return Cluster(servers)


@pytest.fixture
def network(cluster):
    """It is the way to the cluster's only broker."""
    with contextlib.closing(TroubledNetwork(f"127.0.0.1:{cluster.ports[0]}")) as proxy:
        cluster.ports = [proxy.port]
        yield proxy


def client_of(cluster, ports, **options):
    return ClusterClient([f"127.0.0.1:{each}" for each in ports], "tool", cluster.clock, **options)


def test_a_frozen_bootstrap_server_that_has_left_is_asked_once(cluster):
    frozen, cluster.hanging = cluster.ports.pop(), {1}
    with client_of(cluster, [frozen, *cluster.ports], request_timeout_ms=HOUR_MS) as client:
        for _ in range(10):
            client.metadata()
    assert (cluster.asked("ApiVersions").count(1), cluster.asked("Metadata")) == (1, [0] * 10)


def test_an_idle_client_does_not_wait_for_a_coordinator_that_has_frozen_and_left(cluster):
    cluster.coordinator = 1
    with cluster.client(request_timeout_ms=HOUR_MS) as client:
        client.call_coordinator("g", 0, ListGroupsRequest())
        client.metadata()
        cluster.hanging, cluster.coordinator, cluster.ports = {1}, 0, cluster.ports[:1]
        time.sleep(1.1)
        for _ in range(2):
            client.call_any(ListGroupsRequest())
        client.metadata()
        client.call_coordinator("g", 0, ListGroupsRequest())
    assert cluster.asked("ListGroups") == [1, 0, 0, 0]


def test_the_bootstrap_server_leads_to_a_broker_that_has_moved(cluster):
    bootstrap, cluster.ports = cluster.ports[:1], cluster.ports[1:]
    with client_of(cluster, bootstrap) as client:
        client.call_broker(0, ListGroupsRequest())
        cluster.servers[1].shutdown()
        cluster.ports = bootstrap
        client.call_broker(0, ListGroupsRequest())
    assert cluster.asked("ListGroups") == [1, 0]


def test_the_next_address_of_a_name_follows_a_frozen_one(cluster, monkeypatch):
    found = [socket.getaddrinfo("127.0.0.1", port, type=socket.SOCK_STREAM)[0] for port in cluster.ports]
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: found)
    cluster.hanging = {0}
    with cluster.client(request_timeout_ms=3_000) as client:
        assert client.metadata().brokers


@pytest.mark.parametrize("trouble", ["refusing", "resetting", "dropping"])
def test_a_call_outlasts_its_request_timeout_once_the_cluster_was_reached(cluster, network, trouble):
    reached = threading.Event()
    with cluster.client(reached=reached) as first:
        first.metadata()
    times = {"request_timeout_ms": 400, "api_timeout_ms": HOUR_MS, "reconnect_backoff_ms": 10}
    with ThreadPoolExecutor() as pool, cluster.client(**times, reached=reached) as client:
        with getattr(network, trouble)():
            call = pool.submit(client.call_leader, "t", 0, ListGroupsRequest())
            with cluster.client(**times) as stranger, pytest.raises(ClusterUnavailable):
                stranger.metadata()
            time.sleep(0.2)
        assert call.result().error_code == 0


def test_a_network_may_delay_each_response_by_most_of_the_request_timeout(cluster, network):
    with cluster.client(request_timeout_ms=1_200, api_timeout_ms=HOUR_MS) as client:
        client.metadata(timeout_ms=HOUR_MS)
        with network.delaying(0.45):
            assert client.metadata().brokers


def test_a_slow_change_is_not_sent_again(cluster, network):
    with cluster.client(request_timeout_ms=300, api_timeout_ms=HOUR_MS) as client:
        client.metadata(timeout_ms=HOUR_MS)
        with network.delaying(0.4):
            client.call_controller(CreateTopicsRequest())
    assert cluster.asked("CreateTopics") == [0]


def test_one_timeout_discards_all_idle_connections_to_that_broker(cluster, network):
    with cluster.client(request_timeout_ms=1_000, api_timeout_ms=HOUR_MS) as client:
        with client.broker_connection(0), client.broker_connection(0), client.broker_connection(0):
            network.drop_open()
        client.call_broker(0, ListGroupsRequest())
    assert len(cluster.asked("ListGroups")) == 2


def test_a_connection_is_not_used_after_its_idle_time(cluster, network):
    with cluster.client(request_timeout_ms=HOUR_MS, max_idle_ms=10) as client:
        client.metadata()
        network.drop_open()
        time.sleep(0.02)
        assert client.metadata().brokers


@pytest.mark.parametrize(("backoff_ms", "expected"), [(0, [0.1, 0.2, 0.3, 0.3]), (HOUR_MS, [0.1])])
def test_the_connect_timeout_grows_and_the_backoff_keeps_the_error(cluster, backoff_ms, expected):
    timeouts = []

    def wrap(sock, _):
        timeouts.append(sock.gettimeout())
        raise OSError("no TLS here")

    times = {"connect_timeout_ms": 100, "connect_timeout_max_ms": 300, "reconnect_backoff_ms": backoff_ms}
    with cluster.client(wrap=wrap, **times) as client, pytest.raises(ClusterUnavailable, match="no TLS"):
        client.metadata(timeout_ms=1_000)
    assert timeouts[:4] == expected


def test_a_failed_login_does_not_wait_for_a_frozen_broker(cluster):
    def wrap(sock, _):
        if sock.getpeername()[1] == cluster.ports[1]:
            raise AuthenticationFailed("wrong password")
        return sock

    cluster.hanging = {0}
    client = client_of(cluster, cluster.ports, request_timeout_ms=HOUR_MS, wrap=wrap)
    with client, pytest.raises(AuthenticationFailed):
        client.metadata()


def test_close_ends_the_search_for_a_broker(cluster):
    cluster.hanging = {0, 1}
    with ThreadPoolExecutor() as pool, client_of(cluster, cluster.ports, request_timeout_ms=HOUR_MS) as client:
        call = pool.submit(client.metadata)
        eventually(lambda: len(cluster.requests) == 2)
    assert "closed" in str(call.exception())
    eventually(lambda: not any(each.name.startswith("probe-") for each in threading.enumerate()))
