"""The order of a connection's requests and responses when a handler lets the next request start."""

import itertools
import socket
import struct
import threading
import time

import pytest

from odradek.network.server.config import ListenerConfig
from odradek.network.server.requests.inline import InlineRule
from tests.support.polling import eventually, is_readable
from tests.support.sockets import EchoBroker, api_versions_frame, produce_frame
from tests.unit.network.server.test_seams import HELLO, HidingTransport, PasswordAuthenticator, framed

DEPTH = 3


class Waiting(EchoBroker):
    """Each Produce waits until the test answers it."""

    def __init__(self):
        super().__init__()
        self.released = []

    def __call__(self, request):
        if request.header.api_key == 0:
            request.read_on(DEPTH, lambda: self.released.append(request.header.correlation_id))
        else:
            self.answer(request)
        self.requests.append(request)

    def group(self, requests):
        for request in requests:
            assert request.header.client_id != "fail"
            self(request)
        return []

    def stays_at(self, count):
        eventually(lambda: len(self.requests) >= count)
        time.sleep(0.03)
        assert len(self.requests) == count

    def end(self, *numbers):
        for number in numbers:
            self.answer(self.requests[number])


@pytest.fixture(params=["plain", "hidden bytes", "memory pool"])
def ends(request, servers):
    broker, is_hidden = Waiting(), request.param == "hidden bytes"
    transport = {"transport": HidingTransport} if is_hidden else {}
    server = servers.start(
        broker,
        inline=InlineRule({}, {0: broker.group}),
        listeners=[ListenerConfig("PLAINTEXT", "127.0.0.1", 0, authenticator=PasswordAuthenticator, **transport)],
        queued_max_request_bytes=10 if request.param == "memory pool" else -1,
    )
    client = servers.connect(server)
    client.send(HELLO * is_hidden, framed(b"secret"))
    assert client.frame() == b"yes"
    return broker, client, server


def ids(client, count):
    return [client.correlation_id() for _ in range(count)]


def test_responses_keep_the_order_of_their_requests(ends):
    broker, client, _ = ends
    for order in itertools.permutations(range(DEPTH)):
        broker.requests.clear()
        client.send(*map(produce_frame, range(DEPTH)))
        broker.stays_at(DEPTH)
        broker.end(*order)
        assert ids(client, DEPTH) == broker.released[-DEPTH:] == [0, 1, 2]


def test_only_a_response_that_has_left_makes_room(ends):
    broker, client, _ = ends
    client.send(*map(produce_frame, range(5)))
    broker.stays_at(3)
    broker.end(2)
    broker.stays_at(3)
    broker.end(0)
    assert ids(client, 1) == [0]
    broker.stays_at(4)
    broker.end(1, 3)
    broker.stays_at(5)
    broker.end(4)
    assert ids(client, 4) == [1, 2, 3, 4]


def test_another_api_starts_after_all_earlier_responses(ends):
    broker, client, _ = ends
    client.send(produce_frame(0), produce_frame(1), api_versions_frame(2))
    broker.stays_at(2)
    broker.end(0)
    broker.stays_at(2)
    broker.end(1)
    assert ids(client, 3) == [0, 1, 2]


CLOSES = {
    "too large": lambda client, _: client.send(struct.pack(">ih", 1 << 30, 0)),
    "empty": lambda client, _: client.send(framed(b"")),
    "unknown version": lambda client, _: client.send(framed(struct.pack(">hhihb", 0, 99, 2, -1, 0))),
    "expired session": lambda client, _: client.send(produce_frame(2).replace(b"test", b"late")),
    "failing handler": lambda client, _: client.send(produce_frame(2).replace(b"test", b"fail")),
    "half closed": lambda client, _: client.socket.shutdown(socket.SHUT_WR),
    "cut off": lambda client, _: (client.send(produce_frame(2)[:20]), client.socket.shutdown(socket.SHUT_WR)),
    "clean stop": lambda _, server: threading.Thread(target=server.shutdown).start(),
}


@pytest.mark.parametrize("cause", CLOSES)
def test_owed_responses_precede_a_close(ends, cause, monkeypatch):
    monkeypatch.setattr("odradek.network.server.socket_server._DRAIN_S", 30)
    broker, client, server = ends
    client.send(produce_frame(0), produce_frame(1))
    broker.stays_at(2)
    CLOSES[cause](client, server)
    assert not is_readable(client.socket, 0.05)
    broker.end(1, 0)
    assert (ids(client, 2), client.is_closed()) == ([0, 1], True)


def test_a_close_by_a_handler_takes_the_place_of_its_response(ends):
    broker, client, _ = ends
    client.send(*map(produce_frame, range(3)))
    broker.stays_at(3)
    broker.requests[1].close_connection()
    broker.end(2, 0)
    assert (ids(client, 1), client.is_closed(), broker.released) == ([0], True, [0, 1, 2])


def test_owed_responses_precede_a_reauthentication(ends):
    broker, client, _ = ends
    client.send(produce_frame(0), framed(struct.pack(">hhih", 17, 1, 1, -1) + b"\0\x01x"))
    broker.stays_at(1)
    broker.end(0)
    assert (ids(client, 1), client.frame()) == ([0], b"re")


def test_the_requests_of_a_lost_connection_count_until_they_end(ends):
    broker, client, server = ends
    client.send(produce_frame(0), produce_frame(1))
    broker.stays_at(2)
    broker.end(1)
    client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    client.close()
    eventually(lambda: (server.connection_count(), broker.released) == (0, [1]))
    server.shutdown()
    broker.end(0)
    assert broker.released == [1, 0]


def test_the_time_that_a_request_was_parked_does_not_count_as_that_of_its_handler(ends):
    """A request quota is charged from `dequeued_ns` on."""
    broker, client, _ = ends
    client.send(produce_frame(0))
    broker.stays_at(1)
    (request,) = broker.requests
    request.dequeued_ns, resumed_ns = request.received_ns, request.responder.now_ns()
    request.dispatch_again()
    broker.stays_at(2)
    assert request.dequeued_ns >= resumed_ns
