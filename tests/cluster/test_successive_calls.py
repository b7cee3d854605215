"""Successive calls of a `Cluster` share their connections and keep their order, whatever happens in between."""

import os
import socket
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from odradek import Cluster
from odradek.dev.ports import free_ports
from odradek.errors import ClusterTimeoutError

SMALL = {"offsets.topic.num.partitions": 1}


@pytest.fixture(scope="module")
def cluster():
    with Cluster(2, SMALL, security="SASL_SSL") as cluster:
        yield cluster


@pytest.fixture
def opened(monkeypatch):
    """The addresses to which this process connects."""
    connect, addresses = socket.socket.connect, []
    monkeypatch.setattr(socket.socket, "connect", lambda sock, to: (addresses.append(to), connect(sock, to)))
    return addresses


def values(cluster, topic, count=None):
    return [each.value.decode() for each in cluster.consume(topic, count)]


def write_to_both(cluster, topic, value="a"):
    return [cluster.produce(topic, value, partition=number)[0].offset for number in range(2)]


@pytest.mark.parametrize("step_ns", [15_625_000, 86_400 * 10**9], ids=["Windows", "stopped"])
def test_a_coarse_clock_changes_neither_the_order_nor_the_timestamps(cluster, monkeypatch, step_ns):
    cluster.create_topic(topic := f"coarse-{step_ns}", 3)
    exact, sent = time.time_ns, [f"{call}{part}" for call in range(12) for part in "ab"]
    monkeypatch.setattr(time, "time_ns", lambda: exact() // step_ns * step_ns)
    for call in range(12):
        earliest = time.time_ns() // 10**6
        stored, _ = cluster.produce(topic, f"{call}a", f"{call}b", partition=-call % 3)
        assert earliest <= stored.timestamp <= time.time_ns() // 10**6
    assert values(cluster, topic) == sent
    assert values(cluster, topic, 3) == sent[:3]


def test_timestamps_count_before_the_order_of_the_calls(cluster):
    cluster.create_topic("dated", 2)
    cluster.produce("dated", "later", partition=0, timestamp=2)
    cluster.produce("dated", "earlier", partition=1, timestamp=1)
    assert values(cluster, "dated") == ["earlier", "later"]


def test_calls_keep_their_connections_also_through_a_reset(cluster, opened):
    for _ in range(2):
        cluster.create_topic("kept", 2)
        for number in range(10):
            assert write_to_both(cluster, "kept") == [number, number]
            assert len(values(cluster, "kept")) == 2 * number + 2
            assert cluster.committed("nobody", "kept") == {}
        cluster.reset()
    assert len(opened) < 10  # of 160 calls; a slow broker can cost one


def test_threads_share_no_connection_at_a_time(cluster, opened):
    cluster.create_topic("threads")
    with ThreadPoolExecutor(4) as pool:
        stored = list(pool.map(lambda number: cluster.produce("threads", str(number))[0], range(60)))
    assert cluster.consume("threads") == sorted(stored, key=lambda each: each.offset)
    assert len(opened) < 30


@pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")
def test_a_fork_neither_uses_nor_ends_its_parents_connections(cluster, opened):
    cluster.create_topic("forked", 2)
    write_to_both(cluster, "forked")
    opened.clear()
    if not (child := os.fork()):
        try:
            write_to_both(cluster, "forked")
            cluster.stop()
        finally:
            os._exit(len(set(opened)))
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 2
    assert (write_to_both(cluster, "forked"), opened) == ([2, 2], [])


def test_calls_outlast_what_happens_to_their_connections(monkeypatch, opened):
    """The broker calls itself `localhost`, which is IPv6 first, as on Windows."""
    resolve = socket.getaddrinfo

    def ipv6_first(host, port, *rest, **named):
        first = [(socket.AF_INET6, socket.SOCK_STREAM, 0, "", ("::1", port, 0, 0))] if host == "localhost" else []
        return first + resolve(host, port, *rest, **named)

    monkeypatch.setattr(socket, "getaddrinfo", ipv6_first)
    [port] = free_ports(1)
    config = SMALL | {"advertised.listeners": f"PLAINTEXT://localhost:{port}", "zookeeper.session.timeout.ms": 6_000}
    with Cluster(1, config, port=port) as cluster:
        cluster.produce("t", "first")
        cluster.pause(0)
        with pytest.raises(ClusterTimeoutError):
            cluster.produce("t", "never", timeout=0.1)
        cluster.resume(0)
        cluster.produce("t", "resumed")
        cluster.restart(0)
        cluster.produce("t", "restarted")
        cluster.kill(0)
        cluster.start_broker(0)
        assert values(cluster, "t") == ["first", "resumed", "restarted"]
        kept = [each for spares in cluster._connection.to_brokers._kept.values() for each in spares]
    assert {each.closed for each in kept} == {True}
    assert "::1" not in {each[0] for each in opened}
