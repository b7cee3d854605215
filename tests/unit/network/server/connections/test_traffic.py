"""The window of the clients' bytes, and the bound on the table of closed connections."""

from unittest.mock import Mock

import pytest

from odradek.network.server.connections.connection_info import ConnectionInfo
from odradek.network.server.connections.traffic import MAX_CLOSED, MAX_NAME, OTHERS, SLOT_MS, SLOTS, Traffic, Usage
from odradek.network.server.requests.request import ServerConnection
from odradek.timer.clock import ManualClock


@pytest.fixture
def clock():
    return ManualClock()


@pytest.fixture
def traffic(clock):
    return Traffic(clock)


TRANSPORT = Mock()


def connect(traffic, client_id="app", principal="User:ann", sent=0):
    connection = ServerConnection(ConnectionInfo("id", principal=principal), TRANSPORT, "127.0.0.1", 0)
    connection.client_id, connection.bytes_in = client_id, sent
    traffic.on_open(connection)
    return connection


def pass_slot(traffic, clock, *connections):
    slot = traffic.slot
    clock.advance(SLOT_MS)
    traffic.collect(connections, slot)


def test_alike_connections_are_one_row_whether_open_or_closed(traffic, clock):
    first, second = connect(traffic, sent=10), connect(traffic, sent=20)
    pass_slot(traffic, clock, first, second)
    first.bytes_in, first.bytes_out, second.outbox.sent = 15, 100, 200
    traffic.on_close(first)
    assert list(traffic.usages().values()) == [Usage(connections=1, closed=1, bytes_in=35, bytes_out=300)]


def test_only_the_last_five_minutes_count(traffic, clock):
    connection = connect(traffic, sent=1_000_000)
    traffic.on_close(connect(traffic, "gone", sent=7))
    for _ in range(SLOTS):
        pass_slot(traffic, clock, connection)
        connection.bytes_in += 1
    assert sorted(each.bytes_in for each in traffic.usages().values()) == [7, 1_000_000 + SLOTS]
    pass_slot(traffic, clock, connection)
    assert list(traffic.usages().values()) == [Usage(1, 0, SLOTS, 0)]


def test_a_connection_without_a_request_has_no_row(traffic):
    connect(traffic, None)
    traffic.on_close(connect(traffic, None, sent=40))
    assert traffic.usages() == {}


@pytest.mark.parametrize("users", [1, 5 * MAX_CLOSED])
def test_a_flood_of_names_is_bounded_and_hides_neither_a_byte_nor_the_largest_writer(traffic, users):
    count = 5 * MAX_CLOSED
    for number in range(count):
        traffic.on_close(connect(traffic, f"run-{number}-{'x' * 999}", f"User:{number % users}", sent=10))
        if number == count // 2:
            traffic.on_close(connect(traffic, "backfill", "User:bob", sent=1_000_000))
    found = traffic.usages()
    assert len(found) <= MAX_CLOSED
    assert max(len(client.client_id) for client in found) == MAX_NAME
    assert [sum(column) for column in zip(*found.values(), strict=True)] == [0, count + 1, 10 * count + 1_000_000, 0]
    assert max(found, key=lambda client: found[client].bytes_in).client_id == "backfill"
    assert (OTHERS in {client.principal for client in found}) == (users > 1)
