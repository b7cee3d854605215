"""kazoo's connection loop, changed to fail over as ZooKeeper's Java client does.

- A server gets its share of the session timeout to accept the session, not all of it. Opening a new session needs a
  sync of the servers' disks, so that handshake gets twice the time after each timeout, up to the session timeout.
- A server that sends nothing for two thirds of the session timeout is dropped, however much is sent to it.
- A name that resolves slowly does not delay the other servers.
- After a lost connection the other servers are tried first.
- A server's refusal of an unknown request ends the connection, not the session.
- Watches survive a reconnect, and those that missed a change fire.

All of this runs on kazoo's connection thread. kazoo has no public hooks for it, so its version is capped.
"""

from __future__ import annotations

import logging
import socket
import threading
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from kazoo.client import KazooClient
from kazoo.exceptions import AuthFailedError, ConnectionDropped
from kazoo.protocol import connection, serialization
from kazoo.protocol.states import Callback
from kazoo.retry import ForceRetryError

from odradek.controller.zk.kazoo.handlers import Change
from odradek.controller.zk.kazoo.outages import ServerNews
from odradek.controller.zk.kazoo.watches import Watches, WatchKind
from odradek.controller.zk.ops import Code
from odradek.platform.chance import SystemChance
from odradek.timer.backoff import Backoff
from odradek.timer.executor import ThreadExecutor

Address = tuple[str, str, int]
"""Host name, IP address and port."""
_Server = tuple[str, int]

_GRACE_S = 0.2
# Event type: the change that it reports, and the watches that it uses up.
_EVENTS = {
    connection.CREATED_EVENT: (Change.CREATED, (WatchKind.DATA, WatchKind.EXISTS)),
    connection.CHANGED_EVENT: (Change.CHANGED, (WatchKind.DATA, WatchKind.EXISTS)),
    connection.DELETED_EVENT: (Change.DELETED, tuple(WatchKind)),
    connection.CHILD_EVENT: (Change.CHILDREN, (WatchKind.CHILDREN,)),
}
# Request type and result: the watch that the server has set, if the request asked for one.
_WATCH_SET = {
    (serialization.GetData.type, Code.OK): WatchKind.DATA,
    (serialization.Exists.type, Code.OK): WatchKind.DATA,
    (serialization.Exists.type, Code.NO_NODE): WatchKind.EXISTS,
    (serialization.GetChildren2.type, Code.OK): WatchKind.CHILDREN,
}
_SET_WATCHES_XID = -8
# A standalone server that is still loading its data accepts connections that it neither serves nor closes. Waiting the
# whole session timeout on one would expire the session, so the first silent reconnect gets a third of it at most.
_RECONNECT_SHARES = 3


class Resolver:
    """Resolves the names of ZooKeeper's servers side by side, so that a slow one does not hold up the others.

    It is for one thread. A lookup cannot be cancelled, so each server has at most one under way.
    """

    def __init__(self, servers: Sequence[_Server], logger: logging.Logger) -> None:
        self._logger = logger
        self._changed = threading.Condition()
        self._found: dict[_Server, list[Address]] = {(host.strip(), port): [] for host, port in servers}
        self._under_way: set[_Server] = set()

    def addresses(self, must_stop: Callable[[], bool]) -> list[Address]:
        """Look all names up again. A slow one keeps its last addresses, and is awaited only while no server has one."""
        with self._changed:
            lookups = ThreadExecutor("zk-resolver", len(self._found))
            for server in self._found.keys() - self._under_way:
                self._under_way.add(server)
                lookups.submit(partial(self._look_up, server))
            lookups.shutdown(0)
            while not self._changed.wait_for(lambda: not self._under_way, _GRACE_S):
                if any(self._found.values()) or must_stop():
                    break
            return [address for found in self._found.values() for address in found]

    def _look_up(self, server: _Server) -> None:
        (host, port), found = server, []
        try:
            found = [(host, str(each[4][0]), port) for each in socket.getaddrinfo(host, port, 0, 0, socket.IPPROTO_TCP)]
        except OSError as error:
            self._logger.warning("Cannot resolve %s: %s", host, error)
        finally:
            with self._changed:
                self._found[server] = found
                self._under_way.discard(server)
                self._changed.notify()


class FailoverConnection(connection.ConnectionHandler):  # type: ignore[misc]
    """Replaces the connection of a client that has not started and whose handler is a `OneSessionThreads`."""

    def __init__(
        self,
        client: KazooClient,
        session_timeout_ms: int,
        watches: Watches,
        on_change: Callable[[Change, str], None],
        on_connected: Callable[[], None],
    ) -> None:
        """Install this connection in `client`.

        `on_change` is called on the watch thread, instead of the watchers of requests. `on_connected` is called when a
        connection is authenticated and has its watches; it must not block.
        """
        original = client._connection
        super().__init__(client, original.retry_sleeper, original.logger, original.sasl_options)
        client._connection = self
        self._session_timeout_ms: float = session_timeout_ms
        self._watches = watches
        self._on_change = on_change
        self._on_connected = on_connected
        self._server_count = len(client.hosts)
        self._resolver = Resolver(client.hosts, original.logger)
        self._min_shares = 1
        self._last_server: Address = ("", "", 0)
        self._established = False
        self._login_worked = False
        self._watches_zxid = 0

    def limit_first_connect(self, timeout_ms: int) -> None:
        """Shorten the time that the servers share for the first connect to `timeout_ms`, for which the caller waits."""
        self._session_timeout_ms = min(self._session_timeout_ms, timeout_ms)

    @property
    def timeout_ms(self) -> int:
        """The session timeout. Once connected, it is the one that the server has granted."""
        return round(self._session_timeout_ms)

    def _expand_client_hosts(self) -> list[Address]:
        with self.handler.waiting_for_network():
            addresses = self._resolver.addresses(must_stop=self.retry_sleeper.interrupt)
        self._server_count = max(len(addresses), len(self.client.hosts))
        host, ip, port = self._last_server
        lot = SystemChance().randrange if self.client.randomize_hosts else lambda _: 0
        return sorted(addresses, key=lambda it: (it[1:] == (ip, port), (it[0], it[2]) == (host, port), lot(1 << 30)))

    def _connect_attempt(self, host: str, hostip: str, port: int, retry: Any) -> object:
        self._established = False
        status = super()._connect_attempt(host, hostip, port, retry)
        if self._established and status is not connection.STOP_CONNECTING:
            self._last_server = (host, hostip, port)
            # Not advanced by a connection that ends before all watches are restored.
            self._watches_zxid = self.client.last_zxid
            raise ForceRetryError("start a new round of the servers")
        return status

    def _connect(self, host: str, hostip: str, port: int) -> tuple[float, float]:
        self.handler.limit_silence(self._session_timeout_ms / max(self._server_count, self._min_shares))
        try:
            read_timeout_ms, connect_timeout_ms = super()._connect(host, hostip, port)
        except self.handler.timeout_exception:
            self._min_shares = 1  # the server may just be slow
            raise
        self._min_shares = _RECONNECT_SHARES
        self._session_timeout_ms = read_timeout_ms * 3 / 2  # as negotiated
        self.handler.limit_silence(read_timeout_ms)
        self._restore_watches(read_timeout_ms / 1000)
        self._established = True
        self._on_connected()
        return read_timeout_ms, connect_timeout_ms

    def _invoke(self, timeout_s: float, request: Any, xid: int | None = None) -> Any:
        """Send a request of the handshake for kazoo. A new session gets more time after each handshake timeout."""
        if not isinstance(request, serialization.Connect):
            return super()._invoke(timeout_s, request, xid)
        news: ServerNews = self.handler.news
        if request.session_id:
            try:
                return super()._invoke(timeout_s, request, xid)
            except ConnectionDropped:
                news.refused(self.handler.server)
                raise
        share_ms = self._session_timeout_ms / self._server_count
        limit_ms = Backoff(share_ms, self._session_timeout_ms).after(news.handshake_timeouts + 1)
        self.handler.limit_silence(limit_ms)
        try:
            response = super()._invoke(limit_ms / 1000, request, xid)
        except self.handler.timeout_exception:
            news.handshake_timed_out(limit_ms)
            raise
        if not self.retry_sleeper.interrupt():  # otherwise it came too late for the caller, who tries again
            news.session_opened()
        return response

    def _authenticate_with_sasl(self, host: str, timeout: float) -> None:
        """Log in by SASL, and treat a dropped connection as such if the last login worked.

        kazoo takes it for wrong credentials and abandons the session, but an election is the likelier cause.
        """
        worked_before, self._login_worked = self._login_worked, False
        try:
            super()._authenticate_with_sasl(host, timeout)
        except AuthFailedError as error:
            if worked_before and isinstance(error.__cause__, ConnectionDropped):
                raise error.__cause__ from None
            raise
        self._login_worked = True

    def _restore_watches(self, timeout_s: float) -> None:
        for request in self._watches.requests(self._watches_zxid):
            result = self.handler.async_result()
            self._submit(request, timeout_s, _SET_WATCHES_XID)
            self.client._pending.append((request, result, _SET_WATCHES_XID))
            while not result.ready():
                self._read_socket(timeout_s)
            if not result.successful():
                raise ConnectionDropped(f"the server did not restore the watches: {result.exception!r}")

    def _read_socket(self, read_timeout: float) -> object:
        """Read what the server has sent, also the response to a ping, and note that it was heard from."""
        result = super()._read_socket(read_timeout)
        self.handler.news.heard()
        return result

    def _read_response(self, header: Any, buffer: bytes, offset: int) -> object:
        pending = self.client._pending
        if header.err == Code.UNIMPLEMENTED:
            # A server sends this ahead of earlier responses, for which kazoo would end the session, and disconnects.
            pending.rotate(-[xid for _, _, xid in pending].index(header.xid))
            super()._read_response(header, buffer, offset)
            raise ConnectionDropped("the server does not implement a request")
        request, result, xid = pending[0]
        kind = _WATCH_SET.get((request.type, header.err))
        if kind is not None and request.watcher:
            self._watches.add(request.path, kind)
            pending[0] = (type(request)(request.path, None), result, xid)  # or kazoo would keep it too, for ever
        return super()._read_response(header, buffer, offset)

    def _read_watch_event(self, buffer: bytes, offset: int) -> None:
        event, _ = serialization.Watch.deserialize(buffer, offset)
        if event.type in _EVENTS:
            change, kinds = _EVENTS[event.type]
            if self._watches.remove(event.path, *kinds):
                self.handler.dispatch_callback(Callback("watch", self._on_change, (change, event.path)))
