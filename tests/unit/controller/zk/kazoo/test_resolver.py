"""A name that resolves slowly. The resolver is a stand-in, and asks nobody."""

import logging
import socket
import threading

import pytest

from odradek.controller.zk.kazoo.connection import Resolver
from tests.support.polling import eventually

FAST, SLOW = ("fast", "127.0.0.1", 1), ("slow", "127.0.0.2", 1)


@pytest.fixture
def names(monkeypatch):
    """Whether the name `slow` gets its answer, and the names that were asked for."""
    answers, asked = threading.Event(), []

    def getaddrinfo(host, port, *_):
        asked.append(host)
        if host == "slow":
            answers.wait()
        if host == "unknown":
            raise socket.gaierror(socket.EAI_NONAME, "unknown")
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", ((SLOW if host == "slow" else FAST)[1], port))]

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    yield answers, asked
    answers.set()


def resolver_of(*hosts):
    return Resolver([(host, 1) for host in hosts], logging.getLogger("test"))


def test_a_slow_name_is_asked_once_and_keeps_its_last_address(names):
    (answers, asked), resolver = names, resolver_of("slow", "unknown", "fast")
    assert [resolver.addresses(bool) for _ in range(2)] == [[FAST]] * 2
    assert eventually(lambda: asked.count("slow")) == 1
    answers.set()
    eventually(lambda: resolver.addresses(bool) == [SLOW, FAST])
    answers.clear()
    assert resolver.addresses(bool) == [SLOW, FAST]


def test_the_only_name_is_awaited_until_the_client_stops(names):
    resolver = resolver_of("slow", "unknown")
    assert resolver.addresses(lambda: True) == []
    assert resolver.addresses(names[0].set) == [SLOW]


def test_a_lookup_that_is_under_way_causes_no_warning(names, caplog):
    assert resolver_of("slow", "fast").addresses(bool) == [FAST]
    assert not caplog.records
