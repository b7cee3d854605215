"""Binding and connecting by a name that has several addresses."""

from __future__ import annotations

import socket

import pytest

from odradek.broker.monitoring.http.server import HttpServer
from odradek.network.client.connection import Connection
from odradek.network.server.config import ListenerConfig
from odradek.network.server.reactor.acceptor import bind
from odradek.timer.clock import SystemClock


@pytest.fixture(autouse=True)
def ipv6_listed_first(monkeypatch):
    real = socket.getaddrinfo

    def getaddrinfo(host, *args, **options):
        hosts = ["::1", "127.0.0.1"] if host == "localhost" else [host]
        return [info for each in hosts for info in real(each, *args, **options)]

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)


def listen(port=0):
    return bind(ListenerConfig("PLAINTEXT", "localhost", port), 5, -1)


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
def test_a_listener_on_localhost_accepts_ipv4(host):
    with listen() as listener, Connection(host, listener.getsockname()[1], "test", SystemClock()):
        listener.settimeout(60)
        accepted, peer = listener.accept()
        accepted.close()
    assert peer[0] == "127.0.0.1"


def test_a_port_in_use_is_not_bound_on_the_other_address():
    with socket.create_server(("127.0.0.1", 0)) as taken, pytest.raises(OSError, match="in use"):
        listen(taken.getsockname()[1])


def test_the_http_port_on_localhost_accepts_ipv4():
    server = HttpServer("localhost", 0, {})
    server.start()
    try:
        with socket.create_connection(("127.0.0.1", server.port), 60) as client:
            client.sendall(b"GET / HTTP/1.1\r\nhost: a\r\n\r\n")
            assert client.recv(100).startswith(b"HTTP/1.1 404")
    finally:
        server.shutdown()
