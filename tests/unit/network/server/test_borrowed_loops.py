"""A processor sends the responses that it makes for another one itself, while that one waits for its sockets."""

import threading

import pytest

from odradek.network.server.config import ListenerConfig
from odradek.network.server.connections.transport import PlaintextTransport
from odradek.network.server.reactor.response_writer import ResponseWriter
from odradek.network.server.requests.inline import InlineRule
from odradek.timer.clock import ManualClock
from tests.support.platforms import linux_only
from tests.support.polling import eventually
from tests.support.sockets import produce_frame
from tests.unit.network.server.test_reading_on import DEPTH, Waiting, ids

pytestmark = linux_only("only a loop that waits in epoll is lent")


@pytest.fixture(autouse=True)
def _undisturbed_loops(monkeypatch):
    monkeypatch.setattr("odradek.network.server.reactor.processor._METRICS_FLUSH_S", 3600)


class Site:
    """The writes of `client` wait until the processor of `follower` ends them."""

    def __init__(self, servers):
        self.broker, self.senders, self.work = Waiting(), [], None
        listeners = [ListenerConfig(name, "127.0.0.1", 0, transport=self._transport) for name in ("PLAINTEXT", "IN")]
        server = servers.start(self.broker, inline=InlineRule({}, {0: self._group}), listeners=listeners)
        self.client, self.follower = servers.connect(server), servers.connect(server, "IN")

    def _transport(self, sock):
        transport = PlaintextTransport(sock)
        transport.send = lambda data: self.senders.append(threading.get_ident()) or sock.send(data)
        return transport

    def _group(self, requests):
        if requests[0].connection.listener_name != "IN":
            return self.broker.group(requests)
        self.work()
        self.broker.answer(requests[0])
        return []

    def write(self, count):
        self.client.send(*map(produce_frame, range(count)))
        self.broker.stays_at(min(count, DEPTH))
        eventually(lambda: not self.broker.requests[0].responder.baton.awake.locked())

    def on_other_processor(self, work):
        self.work = work
        self.follower.send(produce_frame(9))
        assert self.follower.correlation_id() == 9


def test_a_response_leaves_without_a_wake_up(servers):
    site = Site(servers)
    site.write(1)
    site.on_other_processor(lambda: site.broker.end(0))
    assert ids(site.client, 1) == [0]
    assert site.senders == [site.senders[-1]] * 2


def test_no_other_thread_borrows_a_loop(servers):
    site = Site(servers)
    site.write(1)
    driven = ResponseWriter(None, None, None, None, ManualClock(), None)
    driven.thread_id = threading.get_ident()  # as a benchmark does, whose thread is then still no processor's
    site.broker.end(0)
    assert ids(site.client, 1) == [0]
    assert site.senders == [site.broker.requests[0].responder.thread_id]


@pytest.mark.parametrize("order", [(0, 1, 2), (2, 1, 0), (1, 0, 2)])
def test_the_loop_goes_on_with_the_requests_that_have_waited(servers, order):
    site = Site(servers)
    site.write(DEPTH + 1)
    site.on_other_processor(lambda: site.broker.end(*order))
    assert ids(site.client, DEPTH) == [0, 1, 2]
    site.broker.stays_at(DEPTH + 1)
    site.on_other_processor(lambda: site.broker.end(DEPTH))
    assert ids(site.client, 1) == [DEPTH]


def test_the_debug_mode_of_asyncio_does_not_refuse_a_borrower(servers, monkeypatch):
    """`python -X dev` turns it on too."""
    monkeypatch.setenv("PYTHONASYNCIODEBUG", "1")
    site = Site(servers)
    site.write(DEPTH)
    site.on_other_processor(lambda: site.broker.end(0, 1, 2))
    assert ids(site.client, DEPTH) == [0, 1, 2]
