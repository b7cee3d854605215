"""The pool lends an idle connection again, unless the broker has closed it."""

import select
import socket

from odradek.network.client.cluster_metadata import BrokerAddress
from odradek.network.client.connection_pool import ConnectionPool
from odradek.timer.clock import SystemClock


def test_a_connection_that_the_broker_has_closed_is_replaced():
    clock = SystemClock()
    pool = ConnectionPool("test", clock, connect_timeout_ms=10_000)
    with socket.create_server(("127.0.0.1", 0)) as server:

        def lent():
            address = BrokerAddress(0, *server.getsockname())
            with pool.borrowed(address, clock.monotonic_ms() + 10_000, negotiate=False) as (connection, _):
                return connection

        first = lent()
        assert lent() is first
        server.accept()[0].close()
        assert select.select([first], [], [], 10)[0]
        assert lent() is not first
        assert first.closed
    pool.close()
