"""Frees other brokers that wait for a request which a log directory of this broker holds up."""

from __future__ import annotations

from typing import TYPE_CHECKING

from odradek.network.protocol.api import ApiKey
from odradek.network.server.reactor.connection_table import ConnectionTable

if TYPE_CHECKING:
    from odradek.timer.clock import Clock

_MS = 1_000_000
_OVERDUE_MS = 500
"""By how much a broker's request may outlast its wait."""


def close_stuck_brokers(table: ConnectionTable, clock: Clock, followers: bool) -> None:
    """Close the connections of coordinators, and perhaps followers, whose request is overdue. It runs on the loop."""
    overdue_ns = clock.monotonic_ns() - _OVERDUE_MS * _MS
    for connection in [each for each in table if each.info.patience_ms is not None]:
        flow = connection.flow
        if not flow.owed:
            is_cold = connection.warming is not None and flow.unsent[0].response_ready_ns < overdue_ns
            is_stuck = followers and (connection.is_lent or is_cold)
        else:
            request = flow.owed[0]
            wait_ms = (connection.info.patience_ms or 0) if request.local_done_ns else 0
            is_meant = followers or request.header.api_key != ApiKey.FETCH
            is_stuck = is_meant and request.received_ns + wait_ms * _MS < overdue_ns
        if is_stuck:
            table.close(connection, "closed: a log directory does not respond to its request")
