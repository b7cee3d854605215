"""A broker's connection to another broker, which `close` interrupts at every step from the name lookup to the response.

The constructor does no I/O, so the owner can store the connection where other threads find it before anything blocks.
The first request opens it on a separate thread, because nothing wakes a call to a resolver, a KDC or a token endpoint.
That request is sent only after `PeerCheck` has asked who the peer is. Each connection resolves the name again.
"""

from __future__ import annotations

import contextlib
import socket
import threading
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from odradek.network.background_calls import run_in_background
from odradek.network.client.connection import Connection, RequestTimedOut
from odradek.network.protocol.errors import ErrorCode
from odradek.network.socket_wrappers import ConnectionFailed

if TYPE_CHECKING:
    from odradek.network.client.connection import Dial
    from odradek.network.client.peer_check import PeerCheck
    from odradek.network.protocol.message import Request

MAX_ABANDONED: Final = 4
"""While this many closed connections to one address still have a thread, further ones fail at once."""

Openings = set["PeerConnection"]
"""The connections of one owner that are being opened. It is lock-free: each use is a single operation of the set."""


class PeerConnection(Connection):
    """A connection to another broker, which `close` can interrupt even while it opens.

    One thread at a time sends requests. The first request raises what the constructor of `Connection` would.
    """

    def __init__(
        self,
        *arguments: Any,
        check: PeerCheck | None = None,
        broker_id: int = -1,
        openings: Openings | None = None,
        **named: Any,
    ) -> None:
        """With a `check`, the peer has to be the broker `broker_id`."""
        super().__init__(*arguments, rotation=0 if check is None else check.misses[broker_id], **named)
        self._check, self._broker_id = check, broker_id
        self._is_ready = self._is_proven = False
        self._openings = set() if openings is None else openings
        self._changed = threading.Condition()
        self._is_started = self._is_open = False
        self._failure: Exception | None = None
        self._duplicate: socket.socket | None = None

    def _begin(self, dial: Dial) -> None:
        self._dial = dial

    def call(self, message: Request, version: int, timeout_ms: int | None = None) -> Any:
        """Wait until the connection is open, send one request and return its response.

        `timeout_ms` also limits the wait for the opening, which then continues for the next request. If a peer that
        could not tell who it is refuses a broker epoch, it may be another broker, so the connection is closed.
        """
        if not self._is_ready:
            self._prepare(timeout_ms)
        response = super().call(message, version, timeout_ms)
        if not self._is_proven and getattr(response, "error_code", 0) == ErrorCode.STALE_BROKER_EPOCH:
            self.close()
        return response

    def send_request(self, message: Request, version: int, *, answered: bool = True) -> int:
        if not self._is_ready:
            self._prepare(None)
        return super().send_request(message, version, answered=answered)

    def close(self) -> None:
        with self._changed:
            if self._is_open:
                super().close()
                return
            self._closed = True
            if self._duplicate is not None:
                with contextlib.suppress(OSError):
                    self._duplicate.shutdown(socket.SHUT_RDWR)
            self._changed.notify_all()

    def _prepare(self, timeout_ms: int | None) -> None:
        """Wait until the connection is open, and check its peer."""
        self._await_open(timeout_ms)
        self._is_ready = True  # for the check's own requests
        if self._check is not None:
            ask = partial(super().call, timeout_ms=timeout_ms)
            try:
                self._is_proven = self._check.proves(ask, self._broker_id, f"{self.host}:{self.port}")
            except BaseException:
                self.close()
                raise

    def _await_open(self, timeout_ms: int | None) -> None:
        where = f"{self.host}:{self.port}"
        with self._changed:
            if not (self._is_started or self._closed):
                abandoned = [(each.host, each.port) for each in self._openings.copy() if each.closed]
                if abandoned.count((self.host, self.port)) >= MAX_ABANDONED:
                    self._closed = True
                    raise ConnectionFailed(f"cannot connect to {where}: earlier name lookups or logins still hang")
                run_in_background(f"connect-{where}", self._open)
                self._openings.add(self)
                self._is_started = True
            while not self._is_open:
                if self._closed:
                    raise self._failure or ConnectionFailed(f"connection to {where} was closed")
                if not self._clock.wait(self._changed, timeout_ms):
                    raise RequestTimedOut(f"the connection to {where} was not established in time")

    def _open(self) -> None:
        failure = None
        try:
            self._socket, self._session = self._dial(self._track)
        except Exception as error:
            failure = error
        with self._changed:
            self._openings.discard(self)
            self._untrack()
            if failure is not None:
                self._failure, self._closed = failure, True
            elif self._closed:
                self._socket.close()
            else:
                self._is_open = True
            self._changed.notify_all()

    def _track(self, sock: socket.socket) -> None:
        """Keeps a duplicate for `close` to shut down, because TLS takes the descriptor away from `sock`."""
        with self._changed:
            self._untrack()
            if self._closed:
                raise ConnectionAbortedError("the connection was closed")
            self._duplicate = sock.dup()

    def _untrack(self) -> None:
        duplicate, self._duplicate = self._duplicate, None
        if duplicate is not None:
            duplicate.close()
