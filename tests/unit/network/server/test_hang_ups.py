"""Which ends of a connection count as the peer's hang-up."""

import errno
import logging
import socket
import struct
import threading

import pytest

from tests.support.polling import eventually
from tests.support.sockets import WAIT_S, produce_frame


class Watched:
    """A connection whose request waits for its response."""

    def __init__(self, servers, broker):
        broker.hook = lambda request: True
        self.client = servers.connect(servers.start(broker))
        self.client.send(produce_frame(1))
        (self.request,) = eventually(lambda: broker.requests)
        self.hang_ups, self.closed = [], threading.Event()
        info = self.request.connection
        info.on_hang_up[self] = lambda: self.hang_ups.append(info.hung_up_ms)
        info.on_close = lambda _: self.closed.set()


@pytest.mark.parametrize("resets", [False, True])
@pytest.mark.parametrize("waits", [False, True])
def test_the_peers_close_is_reported_once(servers, broker, waits, resets):
    watched = Watched(servers, broker)
    if not waits:
        broker.answer(watched.request)
        watched.client.frame()
    if resets:
        watched.client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    watched.client.close()
    eventually(lambda: watched.hang_ups, timeout_s=10)
    if waits:
        broker.answer(watched.request)
    assert watched.closed.wait(WAIT_S)
    assert watched.hang_ups == [watched.request.connection.hung_up_ms] != [None]


def test_a_close_behind_an_unread_request_is_reported_after_the_response(servers, broker):
    watched = Watched(servers, broker)
    watched.client.send(produce_frame(2))
    eventually(lambda: not watched.request.link.reading)
    assert not watched.hang_ups
    watched.client.close()
    broker.hook = None
    broker.answer(watched.request)
    assert watched.closed.wait(WAIT_S)
    assert len(watched.hang_ups) == 1


@pytest.mark.parametrize("cause", ["at once", "later", "timeout"])
def test_other_ends_are_not_blamed_on_the_peer(servers, broker, caplog, cause):
    def time_out(_):
        raise OSError(errno.ETIMEDOUT, "Connection timed out")

    caplog.set_level(logging.DEBUG, "network.server.reactor.connection_table")
    watched = Watched(servers, broker)
    if cause == "at once":
        watched.request.close_connection()
    else:
        if cause == "later":
            watched.request.close_later(0)
        else:
            watched.request.link.send = time_out
        broker.answer(watched.request)
    assert watched.closed.wait(WAIT_S)
    assert not watched.hang_ups
    assert "by the peer" not in caplog.text
