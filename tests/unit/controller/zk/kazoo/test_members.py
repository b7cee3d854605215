"""`zookeeper.connect` as Kafka reads it, members that are of no use, and servers without multiRead."""

import contextlib
import socketserver
import struct
import threading

import pytest

from odradek.controller.zk.kazoo.session import KazooSession, split_connect_string
from odradek.controller.zk.ops import Code, Exists, GetData
from odradek.controller.zk.session import ConnectTimeoutError
from tests.support.proxy import Proxy
from tests.support.zookeeper_proxies import WithoutMultiRead


@contextlib.contextmanager
def session_on(connect, **options):
    """The members are tried in the order given."""
    with contextlib.closing(KazooSession(connect, client_options={"randomize_hosts": False}, **options)) as session:
        session.start()
        yield session


@pytest.mark.parametrize("text", ["a:1,b:2/k", " a:1 , b:2 /k ", "a:1,b:2,/k/", ",a:1,, ,\tb:2, /k"])
def test_blanks_and_empty_members_are_ignored(text):
    assert split_connect_string(text) == ("a:1,b:2", "/k")


@pytest.mark.parametrize("member", ["a..b:2181", "x" * 64 + ":2181", ":2181", "[::1:2181"])
def test_a_member_that_is_no_address_is_skipped_with_a_warning(zookeeper, member, caplog):
    with session_on(f"{member},{zookeeper}", connection_timeout_ms=5000) as session:
        assert session.is_connected
    assert f"ignoring {member!r}" in caplog.text
    with pytest.raises(ConnectTimeoutError, match="no valid host:port"):
        KazooSession(member)


@pytest.mark.parametrize("answer", [b"\0\0\0\2ok", b"\xff\xff\xff\xff", struct.pack(">i", 37) + bytes(37)])
def test_a_member_that_speaks_another_protocol_is_skipped(zookeeper, answer):
    class Handler(socketserver.BaseRequestHandler):
        def handle(self):
            self.request.recv(1024)
            self.request.sendall(answer)

    with socketserver.TCPServer(("127.0.0.1", 0), Handler) as other:
        threading.Thread(target=other.handle_request, daemon=True).start()
        with session_on(f"127.0.0.1:{other.server_address[1]},{zookeeper}", connection_timeout_ms=5000) as session:
            assert session.submit([Exists("/")])[0].ok


def test_a_silent_member_does_not_use_up_the_connection_timeout(zookeeper):
    with contextlib.closing(Proxy(zookeeper)) as silent:
        silent.hold()
        with session_on(f"{silent.address},{zookeeper}", session_timeout_ms=30_000, connection_timeout_ms=4000) as made:
            assert made.is_connected


@pytest.mark.parametrize("answers", [True, False])
def test_a_server_without_multi_read_is_asked_once_and_the_session_survives(zookeeper, answers):
    with contextlib.closing(WithoutMultiRead(zookeeper)) as old, session_on(old.address) as session:
        old.answers, before = answers, session.session_id
        for _ in range(2):
            found = session.submit([Exists("/overtaken"), GetData("/"), GetData("/missing")])
            assert [each.code for each in found] == [Code.NO_NODE, Code.OK, Code.NO_NODE]
        assert (session.session_id, old.refused) == (before, 1)
