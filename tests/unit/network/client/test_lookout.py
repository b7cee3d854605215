"""A call to a silent broker ends when the others no longer list that broker, and not before."""

import gc
import socket
import threading
import time
import weakref
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from odradek.network.client.connection import Connection
from odradek.network.client.lookout import Lookout
from odradek.network.protocol.messages.list_groups import ListGroupsRequest
from odradek.network.socket_wrappers import ConnectionFailed
from tests.support.platforms import linux_only
from tests.support.polling import eventually
from tests.support.sockets import produce
from tests.unit.network.client.test_cluster_client import Cluster, offset_of
from tests.unit.network.client.test_network_trouble import HOUR_MS

pytestmark = pytest.mark.timeout(60)


@pytest.fixture
def cluster(servers):
    cluster = Cluster(servers)
    cluster.leader = 1
    return cluster


def wait_for_a_lookup(cluster, pool, client):
    """Broker 1 falls silent with a write, which is returned."""
    client.call_leader("t", 0, produce())
    cluster.hanging, lookups = {1}, len(cluster.asked("Metadata"))
    call = pool.submit(client.call_leader, "t", 0, produce())
    eventually(lambda: len(cluster.asked("Metadata")) >= lookups + 2)
    return call


def test_a_write_goes_to_the_successor_of_a_silent_leader_that_has_left(cluster):
    with ThreadPoolExecutor() as pool, cluster.client(request_timeout_ms=HOUR_MS) as client:
        call = wait_for_a_lookup(cluster, pool, client)
        assert (call.done(), cluster.asked("Produce")) == (False, [1, 1])
        cluster.leader, cluster.ports = 0, cluster.ports[:1]
        assert offset_of(call.result()) == (0, 0)


def test_a_broker_that_knows_no_controller_is_not_believed(cluster):
    with ThreadPoolExecutor() as pool, cluster.client(request_timeout_ms=HOUR_MS) as client:
        client.topic("t")
        cluster.controller, cluster.ports = -1, cluster.ports[:1]
        assert not wait_for_a_lookup(cluster, pool, client).done()


def test_a_closed_client_is_freed_without_the_garbage_collector(cluster):
    """A large program seldom collects its oldest objects, so it would keep hundreds of clients."""
    gc.disable()
    try:
        with cluster.client() as client:
            client.call_leader("t", 0, produce())
        left = weakref.ref(client)
        del client
        assert left() is None
    finally:
        gc.enable()


def test_a_slow_broker_keeps_its_connection(cluster):
    cluster.ListGroups = lambda *given, answer=cluster.ListGroups: time.sleep(1.6) or answer(*given)
    with cluster.client(request_timeout_ms=HOUR_MS) as client:
        assert client.call_broker(1, ListGroupsRequest()).error_code == 0
    assert cluster.asked("ListGroups") == [1]


def test_a_lookup_that_hangs_does_not_keep_the_call_from_its_response(cluster, monkeypatch):
    released = threading.Event()
    monkeypatch.setattr(Lookout, "_look_up", lambda *_: released.wait(120) and None)
    cluster.ListGroups = lambda *given, answer=cluster.ListGroups: time.sleep(1.2) or answer(*given)
    with cluster.client(request_timeout_ms=HOUR_MS) as client:
        assert client.call_broker(1, ListGroupsRequest()).error_code == 0
    released.set()


@pytest.fixture
def unanswered():
    """A listener whose queue is full, so that the system drops further attempts to connect. Yields it."""
    with socket.create_server(("127.0.0.1", 0), backlog=0) as listener, ExitStack() as stack:
        stack.enter_context(socket.create_connection(listener.getsockname()))
        yield listener


@linux_only("a full queue drops the attempt only there")
def test_connecting_to_a_broker_that_has_left_ends(unanswered, servers):
    with pytest.raises(ConnectionFailed, match="has left the cluster"):
        Connection(*unanswered.getsockname(), "test", servers.clock, HOUR_MS, has_left=lambda: True)


@linux_only("a full queue drops the attempt only there")
def test_connecting_may_take_longer_than_the_silence(unanswered, servers):
    made_room = []

    def has_left():
        made_room[:] = made_room or [unanswered.accept()[0].close()]
        return False

    Connection(*unanswered.getsockname(), "test", servers.clock, HOUR_MS, has_left=has_left).close()
    assert made_room


def test_a_request_that_its_broker_reads_late_arrives_whole(servers):
    request, asked = produce(), []
    request.topic_data[0].partition_data[0].records = bytes(range(256)) * (1 << 17)
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor() as pool:
        connection = Connection(*listener.getsockname(), "t", servers.clock, has_left=lambda: asked.append(1))
        with connection, listener.accept()[0] as peer, peer.makefile("rb") as stream:
            sending = pool.submit(connection.send_request, request, 9)
            eventually(lambda: asked)
            frame = stream.read(int.from_bytes(stream.read(4)))
            sending.result()
    assert request.topic_data[0].partition_data[0].records in frame
