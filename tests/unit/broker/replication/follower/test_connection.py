"""A follower's connection reads responses however they arrive, and gives up as any other connection."""

import socket
from concurrent.futures import ThreadPoolExecutor

import pytest

from odradek.broker.replication.follower.leader_endpoint import LeaderConnection
from odradek.network.client.connection import RequestTimedOut
from odradek.network.protocol.header import RequestHeader, encode_response
from odradek.network.protocol.messages.fetch import FetchableTopicResponse, FetchRequest, FetchResponse, PartitionData
from odradek.network.socket_wrappers import ConnectionFailed
from odradek.timer.clock import ManualClock, SystemClock
from tests.support.platforms import linux_only
from tests.support.rows import row_of


class Leader:
    """Stands in for the socket. Each read takes `read_ms` and returns at most `step` bytes."""

    def __init__(self, data, step, read_ms=0):
        self.data, self.step, self.read_ms = data, step, read_ms
        self.clock = ManualClock()
        self.timeouts, self.reads = [], 0

    def settimeout(self, seconds):
        self.timeouts.append(seconds)

    def send(self, data):
        return len(data)

    def recv_into(self, buffer):
        self.clock.advance(self.read_ms)
        self.reads += 1
        count = min(len(buffer), len(self.data), self.step)
        buffer[:count], self.data = self.data[:count], self.data[count:]
        return count

    def shutdown(self, how):
        pass

    def close(self):
        pass


@pytest.fixture
def connect():
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield lambda leader: LeaderConnection(
            *server.getsockname(), "follower", leader.clock, 10_000, 1000, wrap=lambda real, _: real.close() or leader
        )


def response(correlation_id, size):
    topics = [FetchableTopicResponse(partitions=[PartitionData(records=bytes([correlation_id + 1]) * size)])]
    return encode_response(RequestHeader(1, 17, correlation_id), FetchResponse(responses=topics))


@pytest.mark.parametrize(("step", "size"), [(1, 50), (3, 50), (4, 50), (5, 50), (1 << 20, 50), (1 << 20, 200_000)])
def test_responses_arrive_in_any_pieces(connect, step, size):
    connection = connect(Leader(b"".join(response(number, size) for number in range(3)), step))
    for number in range(3):
        assert connection.call(FetchRequest(), 17).responses[0].partitions[0].records == bytes([number + 1]) * size


def test_a_small_response_takes_one_read_and_the_timeout_is_set_once(connect):
    leader = Leader(b"", 1 << 20, read_ms=1)
    connection = connect(leader)
    for number in range(3):
        leader.data = response(number, 5000)
        connection.call(FetchRequest(), 17)
    assert (leader.reads, leader.timeouts) == (3, [1.0])


def test_a_response_that_trickles_in_times_out(connect):
    leader = Leader(response(0, 50), 1, read_ms=400)
    with pytest.raises(RequestTimedOut):
        connect(leader).call(FetchRequest(), 17)
    assert leader.timeouts == [1.0, 0.6, 0.2]


@pytest.mark.parametrize("size", [0, 2, 20])
def test_a_leader_that_closes_fails_the_call(connect, size):
    with pytest.raises(ConnectionFailed, match="closed by the peer"):
        connect(Leader(response(0, 50)[:size], 1 << 20)).call(FetchRequest(), 17)


def test_a_silent_leader_times_out():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        connection = LeaderConnection(*listener.getsockname(), "follower", SystemClock(), 10_000, 50)
        with pytest.raises(RequestTimedOut):
            connection.fetch(row_of(FetchRequest()), 17)
        assert connection.closed


@linux_only("timeouts in the kernel")
def test_python_does_not_poll_before_the_calls_of_a_fetch():
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor() as pool:
        connection = LeaderConnection(*listener.getsockname(), "follower", SystemClock(), 10_000, 30_000)
        fetch = pool.submit(connection.fetch, row_of(FetchRequest()), 17)
        with connection, listener.accept()[0] as leader:
            leader.sendall(response(0, 2))
            fetch.result(30)
            assert connection._socket.gettimeout() is None


def cut_off(sock):
    """The kernel drops every packet for this socket, and so acknowledges none."""
    ip_minttl = 21  # a socket filter would need root
    sock.setsockopt(socket.IPPROTO_IP, ip_minttl, 255)


@linux_only("IP_MINTTL")
def test_a_dead_connection_ends_long_before_the_request_timeout_and_a_paused_leader_keeps_its_own():
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor() as pool:

        def begin_fetch():
            connection = LeaderConnection(*listener.getsockname(), "follower", SystemClock(), 10_000, 600_000)
            fetch = pool.submit(connection.fetch, row_of(FetchRequest(rack_id="rack")), 17)
            leader, _ = listener.accept()
            assert leader.recv(100).endswith(b"rack\0")
            return connection, fetch, leader

        (patient, paused_fetch, paused), (connection, dead_fetch, dead) = begin_fetch(), begin_fetch()
        try:
            cut_off(dead)
            with pytest.raises((ConnectionFailed, RequestTimedOut)):
                dead_fetch.result(30)
            paused.sendall(response(0, 2))
            assert paused_fetch.result(30)[3][0][2][0][-1] == b"\1\1"
        finally:
            for each in (patient, connection, paused, dead):
                each.close()
