"""Connections of a client to the brokers of a cluster, and what versions each broker serves."""

from __future__ import annotations

import contextlib
import selectors
import threading
from collections import OrderedDict
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol

from odradek.network.client.cluster_metadata import BrokerAddress
from odradek.network.client.connection import Connection, RequestTimedOut
from odradek.network.client.long_waits import LongWaits
from odradek.network.protocol.api import API, ApiKey
from odradek.network.protocol.errors import ErrorCode, MissingFieldError, ProtocolError
from odradek.network.protocol.messages.api_versions import ApiVersionsRequest
from odradek.network.socket_wrappers import AuthenticationFailed, ConnectionFailed, SocketWrapper
from odradek.network.version import SOFTWARE_NAME, VERSION
from odradek.timer.backoff import Backoff

if TYPE_CHECKING:
    from odradek.network.protocol.message import Request
    from odradek.timer.clock import Clock


CONNECTIONS_PER_BROKER = 16
IDLE_PER_BROKER = 4
KNOWN_ADDRESSES = 1024

_RECENT_MS = 1_000
"""A broker that has responded within this time is assumed to be there still. No cluster drops a broker so soon."""

_FIRST_ASKED = 3
_ANSWERED_ALWAYS = 0
_DEFAULT_MAX_VERSIONS: dict[int, int] = {
    ApiKey.PRODUCE: 11,  # 12 is for transaction version 2, and 13 takes topic ids instead of names
    ApiKey.END_TXN: 4,  # 5 bumps the producer epoch
    ApiKey.TXN_OFFSET_COMMIT: 4,  # as for Produce
    ApiKey.METADATA: 12,  # 13 promises to return to the bootstrap servers on request
    ApiKey.OFFSET_COMMIT: 9,  # 10 takes topic ids instead of names
    ApiKey.OFFSET_FETCH: 9,  # likewise
    ApiKey.LIST_CLIENT_METRICS_RESOURCES: 0,  # in 1 an empty request lists every type of resource
}
"""Later versions change what a request means, so a caller has to ask for them with `max_version`."""

VersionRange = tuple[int, int]
Versions = dict[int, VersionRange]


class UnsupportedVersion(Exception):
    """Broker and client have no version of an API in common."""


@dataclass(slots=True)
class _History:
    """What the pool remembers of one address, for its next connection. The pool's lock protects it."""

    failures: int = 0
    """The number of connections that could not be set up since the last response."""
    rotation: int = 0
    """Each failure moves on to another of the host's IP addresses."""
    broker_id: int = -1
    """It is negative while the address is known only for bootstrapping."""
    _responded_ms: int | None = None
    _failed_ms: int = 0
    _error: ConnectionFailed | None = None

    def responded(self, now_ms: int) -> None:
        self.failures, self._responded_ms, self._error = 0, now_ms, None

    def lost_connection(self) -> None:
        self._responded_ms = None
        self.rotation += 1

    def failed_to_connect(self, now_ms: int, error: ConnectionFailed) -> None:
        self.lost_connection()
        self.failures += 1
        self._failed_ms, self._error = now_ms, error

    def has_just_responded(self, now_ms: int) -> bool:
        return self._responded_ms is not None and now_ms - self._responded_ms < _RECENT_MS

    def check_backoff(self, now_ms: int, backoff: Backoff[int]) -> None:
        """Raise the last error again if it is too early to reconnect. The caller can serve other brokers meanwhile."""
        if self._error is not None and now_ms < self._failed_ms + backoff.after(self.failures):
            raise ConnectionFailed(str(self._error)) from self._error


class Spares(Protocol):
    """Keeps idle connections that outlive their pool."""

    def take(self, host: str, port: int) -> Connection | None: ...

    def keep(self, connection: Connection) -> None: ...


class ConnectionPool:
    """Keeps idle connections by address; thread-safe.

    At most `CONNECTIONS_PER_BROKER` connections are open to one address: one call more waits for one to come free.
    `IDLE_PER_BROKER` are kept for the next calls. The arguments are those of `ClusterClient`.
    """

    def __init__(
        self,
        client_id: str,
        clock: Clock,
        *,
        connect_timeout_ms: int,
        wrap: SocketWrapper | None = None,
        send_timeout_ms: int = 30_000,
        receive_buffer_bytes: int = -1,
        connect_timeout_max_ms: int = 0,
        reconnect_backoff_ms: int = 0,
        reconnect_backoff_max_ms: int = 0,
        max_idle_ms: int = -1,
        waits: LongWaits | None = None,
        on_lost_response: Callable[[Request], None] | None = None,
        spares: Spares | None = None,
        has_left: Callable[[BrokerAddress], bool] = lambda broker: False,
    ) -> None:
        self._spares = spares
        self._send_timeout_ms = send_timeout_ms
        self._has_left = has_left
        self._on_lost_response = on_lost_response
        self._waits = waits or LongWaits(clock)
        self._open_connection = partial(
            Connection,
            client_id=client_id,
            clock=clock,
            socket_timeout_ms=send_timeout_ms,
            wrap=wrap,
            receive_buffer_bytes=receive_buffer_bytes,
        )
        self._clock = clock
        # A maximum below the first value keeps that value constant.
        self._connect_timeout = Backoff(connect_timeout_ms, max(connect_timeout_ms, connect_timeout_max_ms))
        self._reconnect_backoff = Backoff(reconnect_backoff_ms, max(reconnect_backoff_ms, reconnect_backoff_max_ms))
        self._max_idle_ms = max_idle_ms
        self._condition = threading.Condition()
        self._idle: dict[tuple[str, int], list[tuple[Connection, int]]] = {}  # with the time of the last use
        self._histories: OrderedDict[tuple[str, int], _History] = OrderedDict()
        self._open: dict[tuple[str, int], int] = {}
        self._busy: set[Connection] = set()
        self._versions: OrderedDict[tuple[str, int], Versions] = OrderedDict()
        self._closed = False

    def call(
        self,
        broker: BrokerAddress,
        message: Request,
        deadline_ms: int,
        max_version: int | None = None,
        *,
        step_ms: int | None = None,
    ) -> Any:
        """One request, one answer, in the newest version that both sides know.

        `step_ms` limits the setup of a connection and the request separately, since a slow network delays both.
        Raises `ConnectionFailed`, `UnsupportedVersion`, `ProtocolError`.
        """

        def end_of_step() -> int:
            return deadline_ms if step_ms is None else min(deadline_ms, self._clock.monotonic_ms() + step_ms)

        with self.borrowed(broker, end_of_step()) as (connection, versions), self._waits.on(broker):
            version = choose_version(message.API_KEY, versions, max_version)
            try:
                response = connection.call(message, version, self._left(end_of_step()))
            except MissingFieldError as error:
                if version == max_version or version < versions[message.API_KEY][1]:  # the broker is not the limit
                    raise
                raise UnsupportedVersion(f"the broker is too old for this request: {error}") from None
            except ConnectionFailed:
                if self._on_lost_response is not None:
                    self._on_lost_response(message)
                raise
        self._waits.responded(broker)
        with self._condition:
            self._history(broker).responded(self._clock.monotonic_ms())
        return response

    def has_just_responded(self, broker: BrokerAddress) -> bool:
        with self._condition:
            return self._history(broker).has_just_responded(self._clock.monotonic_ms())

    def probe(self, broker: BrokerAddress, deadline_ms: int) -> None:
        """Return once the broker has responded on a connection, which the next call can use. Raises as `call` does."""
        connection = self._take(broker, deadline_ms, True)
        try:
            if not self.has_just_responded(broker):
                connection, _ = self._negotiate(broker, connection, deadline_ms)
        finally:
            self._give_back(broker, connection)

    @contextlib.contextmanager
    def borrowed(
        self, broker: BrokerAddress, deadline_ms: int, *, negotiate: bool = True
    ) -> Iterator[tuple[Connection, Versions]]:
        """A connection for one user who has several requests in flight on it, and what its broker serves.

        Without `negotiate`, the versions are empty unless they are known already. A connection with unanswered
        requests is closed at the end. Raises `ConnectionFailed`, `UnsupportedVersion`.
        """
        with self._waits.on(broker):
            connection = self._take(broker, deadline_ms, negotiate)
        try:
            versions = self._versions.get((broker.host, broker.port))
            if versions is None and negotiate:  # never requested, or forgotten to stay within the bound
                with self._waits.on(broker):
                    connection, versions = self._negotiate(broker, connection, deadline_ms)
            yield connection, dict(versions or {})
        finally:
            self._give_back(broker, connection)

    def versions(self, broker: BrokerAddress, deadline_ms: int) -> Versions:
        """API key to (first, last) version that the broker serves."""
        known = self._versions.get((broker.host, broker.port))
        if known is not None:
            return dict(known)
        with self.borrowed(broker, deadline_ms) as (_, versions):
            return versions

    def close(self) -> None:
        """Close every connection, except idle ones that become spares; calls that wait for an answer fail."""
        with self._condition:
            self._closed = True
            self._has_left = lambda broker: False  # it refers to the client, which only a full collection would free
            idle, busy = [each for kept in self._idle.values() for each, _ in kept], list(self._busy)
            self._idle.clear()
            self._condition.notify_all()
        for connection in busy:
            connection.close()
        for connection in idle:
            if self._spares is None:
                connection.close()
            else:
                self._spares.keep(connection)

    def _left(self, deadline_ms: int) -> int:
        return max(1, deadline_ms - self._clock.monotonic_ms())

    def _history(self, broker: BrokerAddress) -> _History:
        """The history of a broker's address, created on first use. The caller holds the lock."""
        history = self._histories.setdefault((broker.host, broker.port), _History())
        if len(self._histories) > KNOWN_ADDRESSES:
            self._histories.popitem(last=False)
        return history

    def _take(self, broker: BrokerAddress, deadline_ms: int, negotiate: bool) -> Connection:
        address = (broker.host, broker.port)
        with self._condition:
            if broker.id >= 0:
                self._history(broker).broker_id = broker.id
            while True:
                if self._closed:
                    raise ConnectionFailed("the client is closed")
                idle = self._idle.get(address)
                if idle:
                    connection, used_ms = idle.pop()
                    if 0 <= self._max_idle_ms < self._clock.monotonic_ms() - used_ms or _was_closed_by_peer(connection):
                        connection.close()
                        self._forget_one(address)
                        continue
                    self._busy.add(connection)
                    return connection
                self._history(broker).check_backoff(self._clock.monotonic_ms(), self._reconnect_backoff)
                if self._open.get(address, 0) < CONNECTIONS_PER_BROKER:
                    self._open[address] = self._open.get(address, 0) + 1
                    break
                left = deadline_ms - self._clock.monotonic_ms()
                if left <= 0:
                    raise RequestTimedOut(f"timed out waiting for a free connection to {broker}")
                self._clock.wait(self._condition, left)
        opened: Connection | None = None
        try:
            opened = self._connect(broker, deadline_ms)
            if negotiate:
                opened, _ = self._negotiate(broker, opened, deadline_ms)
            return opened
        except BaseException as error:
            if opened is not None:
                opened.close()
            if isinstance(error, ConnectionFailed) and not isinstance(error, AuthenticationFailed):
                with self._condition:
                    self._history(broker).failed_to_connect(self._clock.monotonic_ms(), error)
            self._forget_one(address)
            raise

    def _connect(self, broker: BrokerAddress, deadline_ms: int) -> Connection:
        with self._condition:
            history = self._history(broker)
            timeout = min(self._connect_timeout.after(history.failures + 1), self._left(deadline_ms))
            rotation = history.rotation

        def has_left() -> bool:
            return self._has_left(BrokerAddress(history.broker_id, broker.host, broker.port))

        connection = self._spare(broker, has_left) or self._open_connection(
            broker.host, broker.port, connect_timeout_ms=timeout, rotation=rotation, has_left=has_left
        )
        with self._condition:
            self._busy.add(connection)
            if self._closed:
                connection.close()
        return connection

    def _spare(self, broker: BrokerAddress, has_left: Callable[[], bool]) -> Connection | None:
        """Take a spare connection to the broker that is still open, or return None.

        It counts as new, so its broker has to show that it responds.
        """
        while self._spares is not None and (connection := self._spares.take(broker.host, broker.port)):
            if not _was_closed_by_peer(connection):
                connection.adopt(self._send_timeout_ms, has_left)
                return connection
            connection.close()
        return None

    def _negotiate(
        self, broker: BrokerAddress, connection: Connection, deadline_ms: int
    ) -> tuple[Connection, Versions]:
        """Ask for the broker's versions. One that does not know our version of the question answers in version 0."""
        request = ApiVersionsRequest(client_software_name=SOFTWARE_NAME, client_software_version=VERSION)
        try:
            response = connection.call(request, _FIRST_ASKED, self._left(deadline_ms))
        except ProtocolError:
            response = None
        if response is None or response.error_code == ErrorCode.UNSUPPORTED_VERSION:
            connection.close()
            with self._condition:
                self._busy.discard(connection)
            connection = self._connect(broker, deadline_ms)
            response = connection.call(ApiVersionsRequest(), _ANSWERED_ALWAYS, self._left(deadline_ms))
        if response.error_code:
            connection.close()  # the caller may know only its predecessor
            raise UnsupportedVersion(
                f"ApiVersions request to {broker} failed with {ErrorCode.of(response.error_code).name}"
            )
        versions = {each.api_key: (each.min_version, each.max_version) for each in response.api_keys}
        self._waits.responded(broker)
        with self._condition:
            self._history(broker).responded(self._clock.monotonic_ms())
            self._versions[(broker.host, broker.port)] = versions
            if len(self._versions) > KNOWN_ADDRESSES:
                self._versions.popitem(last=False)
        return connection, versions

    def _give_back(self, broker: BrokerAddress, connection: Connection) -> None:
        address = (broker.host, broker.port)
        with self._condition:
            idle = self._idle.setdefault(address, [])
            keep = not (connection.closed or connection.in_flight or self._closed) and len(idle) < IDLE_PER_BROKER
            if keep:
                self._busy.discard(connection)
                idle.append((connection, self._clock.monotonic_ms()))
                self._condition.notify()
            elif connection.closed:  # the idle ones may be as dead, and each would take a timeout to show it
                self._history(broker).lost_connection()
                while idle:
                    idle.pop()[0].close()
                    self._forget_one(address)
        if not keep:
            connection.close()
            self._forget_one(address)

    def _forget_one(self, address: tuple[str, int]) -> None:
        with self._condition:
            self._busy = {each for each in self._busy if not each.closed}
            self._open[address] -= 1
            if not self._open[address]:
                del self._open[address]
            self._condition.notify()


def _was_closed_by_peer(connection: Connection) -> bool:
    """Whether the peer has closed an idle connection.

    Nothing else makes an idle connection readable. A request on it would fail, and not all can be repeated.
    """
    with getattr(selectors, "PollSelector", selectors.DefaultSelector)() as selector:  # poll needs no descriptor
        selector.register(connection.fileno(), selectors.EVENT_READ)
        return bool(selector.select(0))


def choose_version(api_key: int, served: Versions, max_version: int | None = None) -> int:
    """The newest version of an API that we and the broker know. Raises `UnsupportedVersion`."""
    spec = API[api_key]
    if api_key not in served:
        raise UnsupportedVersion(f"the broker does not support {spec.name}")
    low, high = served[api_key]
    if max_version is None:
        max_version = _DEFAULT_MAX_VERSIONS.get(api_key, spec.max_version)
    newest = min(spec.max_version, max_version)
    version = min(high, newest)
    if version < max(low, spec.min_version):
        raise UnsupportedVersion(
            f"the broker supports {spec.name} versions {low} to {high}, but this client needs version {newest} or lower"
        )
    return version
