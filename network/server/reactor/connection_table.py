"""The connections of one processor: registered with its event loop, ordered by last use, and closed.

The reader and the writer act on connections through this table.
"""

from __future__ import annotations

import logging
import socket
from collections import OrderedDict
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Protocol

from odradek.network.protocol.api import ApiKey
from odradek.network.server.connections.connection_info import UNKNOWN_SOFTWARE
from odradek.network.server.connections.flow import CLOSING, DRAINING
from odradek.network.server.limits.connection_budget import CONTENDED_PROVISIONAL_MS, PROVISIONAL_MS, ConnectionBudget
from odradek.network.server.requests.request import ServerConnection

if TYPE_CHECKING:
    from odradek.network.sasl.mechanism import Credential
    from odradek.network.server.event_loop import EventLoop
    from odradek.network.server.limits.connection_quotas import ConnectionQuotas
    from odradek.timer.clock import Clock


_DELETING_USERS = ApiKey.ALTER_USER_SCRAM_CREDENTIALS, ApiKey.ALTER_CONFIGS, ApiKey.INCREMENTAL_ALTER_CONFIGS

logger = logging.getLogger("network.server.reactor.connection_table")

HANDSHAKE_MS = 30_000
"""How long a connection may take for its handshake."""
HANDSHAKES = 500
"""Handshakes that may be under way on a processor; one more closes the oldest."""

_MS = 1_000_000
_CHECK_S = 1.0

_SLACK_S = 0.001


class ConnectionEvents(Protocol):
    """Takes what happens to the connections of a table."""

    def on_readable(self, connection: ServerConnection) -> None:
        """Read from a connection whose socket has bytes."""

    def on_writable(self, connection: ServerConnection) -> None:
        """Write to a connection whose socket takes bytes again."""

    def on_closed(self, connection: ServerConnection) -> None:
        """Let go of all that is held for a connection."""


class ConnectionTable:
    """The open connections of one processor, in the order of their last use.

    Used from the processor's thread only, except for `len`.
    """

    def __init__(
        self,
        loop: EventLoop,
        events: ConnectionEvents,
        listener_name: str,
        quotas: ConnectionQuotas,
        clock: Clock,
        max_idle_ms: int,
        max_login_ms: int,
        budget: ConnectionBudget | None = None,
    ) -> None:
        self.loop = loop
        self.events = events
        self.readers: dict[int, ServerConnection] = {}
        """The connections that are registered for reading, by descriptor."""
        self.draining = False
        """Only followers' requests are still begun; may be set from any thread."""
        self._listener_name = listener_name
        self._quotas = quotas
        self._now = clock.monotonic_ns
        self._max_idle_ns = max_idle_ms * _MS
        self._connections: OrderedDict[ServerConnection, None] = OrderedDict()  # least recently used first
        self.mark_used = self._connections.move_to_end
        """`touch` for a caller that sets `last_active_ns` itself."""
        self._handshakes = _LoginDeadlines(loop, self._now, HANDSHAKE_MS, self._close_handshake)
        self._logins = _LoginDeadlines(loop, self._now, max_login_ms, self._close_login)
        self._budget = budget or ConnectionBudget(clock)
        self._provisional = _LoginDeadlines(loop, self._now, PROVISIONAL_MS, self._end_provisional)

    def __len__(self) -> int:
        return len(self._connections)

    def __iter__(self) -> Iterator[ServerConnection]:
        return iter(self._connections)

    def add(self, connection: ServerConnection) -> None:
        """Take a counted connection and begin to read from it."""
        self._connections[connection] = None
        if not connection.transport.handshake_done:
            if len(self._handshakes) >= HANDSHAKES:
                self._handshakes.close_oldest()
            self._handshakes.begin(connection)
        if connection.authenticator is not None:
            self._logins.begin(connection)
        if self._budget.has_reserve(self._listener_name) and self._budget.uses_reserve(self._quotas.total):
            connection.info.provisional = partial(self._admit_client, connection.address)
            self._provisional.begin(connection)
        self.start_reading(connection)

    def close_provisional(self) -> None:
        """Make room in the brokers' reserve, by closing provisional connections that have had their time."""
        self._provisional.close_older_than(CONTENDED_PROVISIONAL_MS)

    def _admit_client(self, address: str) -> bool:
        """Whether enough connections have closed for a provisional one to stay as a client. Called from any thread."""
        if self._budget.uses_reserve(self._quotas.total):
            self._budget.log_refusal(self._listener_name, address)
            return False
        return True

    def _end_provisional(self, connection: ServerConnection) -> None:
        self._provisional.done(connection)
        if connection.info.provisional is None or self._admit_client(connection.address):
            connection.info.provisional = None
        else:
            self.close(connection)

    def handshake_done(self, connection: ServerConnection) -> None:
        self._handshakes.done(connection)

    def login_done(self, connection: ServerConnection) -> None:
        self._logins.done(connection)

    def _close_handshake(self, connection: ServerConnection) -> None:
        self.close(connection, "closed: the handshake timed out, or too many handshakes are in progress")

    def _close_login(self, connection: ServerConnection) -> None:
        self.close(connection, "closed: authentication was not completed in time")

    def start_reading(self, connection: ServerConnection) -> None:
        if not connection.reading:
            connection.reading = True
            self.readers[connection.fd] = connection
            self.loop.add_reader(connection.fd, self.events.on_readable, connection)

    def stop_reading(self, connection: ServerConnection) -> None:
        if connection.reading:
            connection.reading = False
            del self.readers[connection.fd]
            self.loop.remove_reader(connection.fd)

    def start_writing(self, connection: ServerConnection) -> None:
        """Have `on_writable` called whenever the socket takes bytes."""
        if not connection.writing:
            connection.writing = True
            self.loop.add_writer(connection.fd, self.events.on_writable, connection)

    def stop_writing(self, connection: ServerConnection) -> None:
        if connection.writing:
            connection.writing = False
            self.loop.remove_writer(connection.fd)

    def touch(self, connection: ServerConnection, now_ns: int) -> None:
        """Mark the connection as the most recently used."""
        connection.last_active_ns = now_ns
        self._connections.move_to_end(connection)

    def close(self, connection: ServerConnection, reason: str | None = None, level: int = logging.INFO) -> None:
        """Close a connection and let go of everything it holds. Idempotent.

        A request in flight runs on; its response is dropped when it comes.
        """
        if connection.closed:
            return
        connection.closed = True
        if reason is not None:
            logger.log(level, "connection %s: %s", connection.info.id, reason)
        self.stop_reading(connection)
        self.stop_writing(connection)
        if connection.throttle is not None:
            connection.throttle.cancel()
        connection.flow.pause(CLOSING)
        self.events.on_closed(connection)
        self._connections.pop(connection, None)
        self._handshakes.done(connection)
        self._logins.done(connection)
        self._provisional.done(connection)
        if connection.is_lent:
            _hang_up(connection.fd)  # its descriptor must not be reused yet
        else:
            self.release(connection)

    def close_in_order(self, connection: ServerConnection, reason: str, level: int = logging.INFO) -> None:
        """Close a connection once it has the responses that are under way, and those to its waiting writes."""
        flow = connection.flow
        if flow.has_read_on or flow.unsent:
            logger.log(level, "connection %s: %s", connection.info.id, reason)
            flow.pause(CLOSING)
            self.stop_reading(connection)
        else:
            self.close(connection, reason, level)

    def close_at_end_of_input(self, connection: ServerConnection, where: str = "", level: int = logging.DEBUG) -> None:
        """Close a connection whose input has ended, after the responses that it is owed.

        The peer or `ServerConnection.end_input` has ended it.
        """
        self.note_hang_up(connection)
        cause = "for an earlier request" if connection.info.is_closing else "by the peer"
        self.close_in_order(connection, f"closed {cause}{where}", level)

    def close_lost(self, connection: ServerConnection, error: OSError, when: str = "") -> None:
        """Close a connection whose read or write has failed.

        Only a reset counts as the peer's hang-up; a timeout, for example, is mere silence.
        """
        if isinstance(error, ConnectionResetError | BrokenPipeError):
            self.note_hang_up(connection)
        self.close(connection, f"lost{when}: {error}", logging.DEBUG)

    def note_hang_up(self, connection: ServerConnection) -> None:
        """Record that the peer has closed its side, and tell those who watch the connection.

        That does not count once the broker has decided to close the connection.
        """
        info = connection.info
        if info.hung_up_ms is None and not info.is_closing and not connection.flow.pauses & (CLOSING | DRAINING):
            info.hung_up_ms = self._now() // _MS
            for notify in info.on_hang_up.copy().values():
                notify()

    def release(self, connection: ServerConnection) -> None:
        try:
            connection.transport.close()
        except OSError as error:
            logger.debug("closing %s: %s", connection.info.id, error)
        self._quotas.release(self._listener_name, connection.address)

    def close_all(self) -> None:
        for connection in list(self._connections):
            self.close(connection)

    def close_negotiated(self) -> None:
        for connection in list(self._connections):
            if connection.info.software_name != UNKNOWN_SOFTWARE:
                self.close_in_order(connection, "closed: the supported API versions have changed", logging.DEBUG)

    def close_users_of(self, credential: Credential) -> None:
        """Close the connections that have logged in with a deleted credential.

        They close at once, so that a waiting fetch returns no further record. A user who deletes itself is still told
        so.
        """
        for connection in list(self._connections):
            if connection.authenticator is None or not connection.authenticator.uses(credential):
                continue
            if len(owed := connection.flow.owed) == 1 and owed[0].header.api_key in _DELETING_USERS:
                connection.flow.pause(CLOSING)
                self.stop_reading(connection)
            else:
                self.close(connection, "closed: its credential was deleted")

    def drain(self) -> None:
        """Read no more, except from followers, whose fetches let the waiting writes succeed."""
        for connection in self._connections:
            if not connection.is_of_follower:
                connection.flow.pause(DRAINING)
                self.stop_reading(connection)

    def close_excess(self) -> None:
        """While the broker has more connections than its limit, close one: one that closes anyway, else the least
        recently used."""
        while self._connections and self._quotas.claim_excess():
            closing = next((each for each in self._connections if each.flow.pauses & CLOSING), None)
            self.close(closing or next(iter(self._connections)), "closed: the broker has too many connections")
            self._quotas.unclaim_excess()

    def watch_idle(self) -> None:
        """From now on close connections that were silent for too long, one a round, least recently used first."""
        if self._max_idle_ns < 0:
            return
        wait_ns = self._max_idle_ns
        if self._connections:
            oldest = next(iter(self._connections))
            wait_ns = max(0, oldest.last_active_ns + self._max_idle_ns - self._now())
        self.loop.call_later(wait_ns / 1e9 + _SLACK_S, self._close_idle)

    def _close_idle(self) -> None:
        try:
            if self._connections:
                oldest = next(iter(self._connections))
                if self._now() - oldest.last_active_ns > self._max_idle_ns:
                    self.close(oldest, "idle for too long")
        finally:
            self.watch_idle()


class _LoginDeadlines:
    """Closes the connections that are late with a handshake or a login, to a second.

    Only the processor's thread uses it, and it holds no more than that processor's connections.
    """

    def __init__(
        self,
        loop: EventLoop,
        now_ns: Callable[[], int],
        limit_ms: int,
        close: Callable[[ServerConnection], None],
    ) -> None:
        """Create deadlines of `limit_ms`; a negative limit is none. `close` must call `done`."""
        self._loop = loop
        self._now = now_ns
        self._limit_ms = limit_ms
        self._close = close
        self._since: OrderedDict[ServerConnection, int] = OrderedDict()  # oldest first
        self._checks = False

    def __len__(self) -> int:
        return len(self._since)

    def begin(self, connection: ServerConnection) -> None:
        """Start the connection's deadline."""
        if self._limit_ms < 0:
            return
        self._since[connection] = self._now()
        if not self._checks:
            self._checks = True
            self._loop.call_later(_CHECK_S, self._check)

    def done(self, connection: ServerConnection) -> None:
        """Cancel the deadline of a connection that was in time, or is closed. Idempotent."""
        self._since.pop(connection, None)

    def close_oldest(self) -> None:
        """Close the connection whose deadline began first, to make room."""
        self._close(next(iter(self._since)))

    def close_older_than(self, age_ms: int) -> None:
        limit = self._now() - age_ms * _MS
        while self._since:
            connection, since = next(iter(self._since.items()))
            if since > limit:
                break
            self._close(connection)

    def _check(self) -> None:
        self.close_older_than(self._limit_ms)
        self._checks = bool(self._since)
        if self._checks:
            self._loop.call_later(_CHECK_S, self._check)


def _hang_up(fd: int) -> None:
    borrowed = socket.socket(fileno=fd)
    with suppress(OSError):
        borrowed.shutdown(socket.SHUT_RDWR)
    borrowed.detach()
