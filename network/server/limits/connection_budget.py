"""How many inbound connections the process has descriptors for.

The last ones are reserved for brokers. Only its requests tell a broker from a client, so on a listener that brokers use
a connection beyond the clients' share is *provisional*: the handler confirms or closes it (`ConnectionInfo`), and the
processor closes it if it stays undecided.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection

from odradek.network.server.limits.connection_quotas import UNLIMITED
from odradek.timer.clock import Clock
from odradek.timer.news import News

logger = logging.getLogger("network.server.limits.connection_budget")

PROVISIONAL_MS = 10_000
"""How long a connection may stay provisional."""
CONTENDED_PROVISIONAL_MS = 500
"""The same while another connection waits for its place."""
_LOG_INTERVAL_MS = 60_000


class ConnectionBudget:
    """Limits inbound connections to the file descriptors that the process has for them.

    Unlimited by default. Used from any thread; concurrent acceptors may overshoot by one connection each.
    """

    def __init__(
        self,
        clock: Clock,
        *,
        clients: int = UNLIMITED,
        brokers: int = 0,
        throttled: int = UNLIMITED,
        broker_listeners: Collection[str | None] = (),
        make_room: Callable[[int], int] = lambda connections: 0,
    ) -> None:
        """Create a budget with one share for clients and one for brokers.

        `throttled` bounds the sockets that a listener holds for exceeding a connection rate. `make_room` frees
        descriptors for a number of connections and returns how many of the clients' share cannot be freed now.
        """
        self.throttled = throttled
        self._clients = clients
        self._brokers = brokers
        self._broker_listeners = broker_listeners
        self._make_room = make_room
        self._unavailable = 0
        self._refusals = News(clock, _LOG_INTERVAL_MS)

    def prepare_for(self, connections: int) -> None:
        """Free descriptors for this many connections. Called before each `accept`, and regularly in between."""
        self._unavailable = self._make_room(connections)

    def has_reserve(self, listener: str) -> bool:
        return listener in self._broker_listeners

    def uses_reserve(self, connections: int) -> bool:
        return connections + self._unavailable > self._clients

    def allows(self, listener: str, connections: int) -> bool:
        """Whether a connection to `listener` may bring the broker's total to `connections`."""
        return not self.uses_reserve(connections - (self._brokers if self.has_reserve(listener) else 0))

    def log_refusal(self, listener: str, address: str) -> None:
        if self._refusals.is_new(listener):
            logger.warning(
                "refusing connections to %s (now from %s): the file descriptor limit allows %d client connections; "
                "raise it (ulimit -n, LimitNOFILE) or close idle clients. Logged at most once a minute",
                listener, address, self._clients - self._unavailable,
            )  # fmt: skip
