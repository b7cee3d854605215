"""Bytes become the same frames however they arrive, and each frame gets its own header."""

import random
from threading import get_ident
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from odradek.network.protocol.errors import ProtocolError
from odradek.network.protocol.header import RequestHeader, encode_request_header
from odradek.network.server.reactor.baton import Baton
from odradek.network.server.reactor.frames import UnservedError, cut_frames, request_in
from odradek.network.server.reactor.successors import Successors
from odradek.network.server.requests.request import ServerConnection


def framed(body, size=None):
    return (len(body) if size is None else size).to_bytes(4, signed=True) + body


@pytest.mark.parametrize("seed", range(20))
def test_small_frames_are_whole_wherever_the_reads_end(seed):
    choice = random.Random(seed)
    bodies = [choice.randbytes(choice.choice([0, 1, 4, 50])) for _ in range(30)]
    stream, found, rest = b"".join(map(framed, bodies)), [], b""
    while stream:
        count = choice.randint(1, 70)
        frames, rest = cut_frames(memoryview(rest + stream[:count]), 50)
        found, stream = found + frames, stream[count:]
    assert (found, rest) == ([(len(body), body) for body in bodies], b"")


@pytest.mark.parametrize("size", [51, 2**31 - 1, -1, -4, -(2**31)])
def test_a_large_or_negative_size_is_told_at_once_and_ends_the_cutting(size):
    data = memoryview(framed(b"a") + framed(framed(b"b"), size))
    assert cut_frames(data, 50) == ([(1, b"a"), (size, framed(b"b"))], b"")


def test_a_read_full_of_empty_frames_is_cut_only_at_its_start():
    frames, rest = cut_frames(memoryview(bytes(64 << 10)), 50)
    assert (len(frames), len(rest)) == (64, (64 << 10) - 4 * 64)


def test_successors_go_on_past_the_frames_that_were_cut_at_once():
    stream = b"".join(framed(encode_request_header(RequestHeader(0, 9, number, "a"))) for number in range(200))
    connection, baton = ServerConnection(Mock(), Mock(), "127.0.0.1", 0), Baton()
    connection.ahead, connection.rest = cut_frames(memoryview(stream + framed(b"a", 2)), 50)
    request = request_in(connection.ahead.pop(0)[1], connection, None, 0)
    connection.flow.begin(request)

    def cut_more(connection):
        connection.ahead, connection.rest = cut_frames(memoryview(connection.rest), 50)

    successors, baton.away[get_ident()] = Successors(baton, 50, cut_more), True
    while successor := successors.peek(request, 1000):
        assert successors.start(request, successor, Mock())
        request = successor
    assert [each.header.correlation_id for each in connection.flow.owed] == [*range(200)]
    assert connection.rest == framed(b"a", 2)


def test_a_header_takes_nothing_from_the_one_before_it():
    choice, connection = random.Random(1), SimpleNamespace(last_header=None, info=None, apis=0)
    for number in range(500):
        key, version = choice.choice([(0, 7), (0, 9), (0, 9), (0, 9), (1, 7)])
        tags = choice.choice([None, None, {5: b"x"}]) if version == 9 else None
        header = RequestHeader(key, version, number - 250, choice.choice(["", "a", "a", "b", "a" * 2000]), tags)
        request = request_in(encode_request_header(header) + b"body", connection, None, 0)
        assert (request.header, request.body, request.spec.key) == (header, b"body", key)


def test_a_cut_or_unserved_header_is_refused_after_a_good_one():
    connection, good = (
        SimpleNamespace(last_header=None, info=None, apis=0),
        encode_request_header(RequestHeader(0, 9, 1, "a")),
    )
    request_in(good, connection, None, 0)
    for length in range(len(good)):
        with pytest.raises(ProtocolError):
            request_in(good[:length], connection, None, 0)
    with pytest.raises(UnservedError):
        request_in(b"\0\0\0\x63" + good[4:], connection, None, 0)
