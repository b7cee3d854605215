"""A follower's connection to its leader, which needs few system calls for a small response.

Each system call hands the GIL to the broker's other threads, and a record with acks=all waits for two round trips.
"""

from __future__ import annotations

import socket
from struct import Struct
from typing import Any, Final

from odradek.network.client.connection import Session
from odradek.network.client.peer_connection import PeerConnection
from odradek.network.protocol.api import ApiKey
from odradek.platform.sockets import limit_silence

_FETCH: Final = int(ApiKey.FETCH)
_START: Final = Struct(">ihhi").pack  # size, API key, version and correlation id
_SIZE: Final = Struct(">i").unpack_from
_READ_AHEAD_BYTES: Final = 64 << 10
_SLACK_MS: Final = 20
"""The socket's timeout is left as it is while it differs by no more than this from the time that is left."""
_SILENCE_S: Final = 3
"""TCP doubles its wait after each loss, so after a cut of this length a new connection is quicker than the old one."""


class LeaderConnection(PeerConnection):
    """For `call` and `fetch`. A response's start is read together with its size, so `fileno` does not announce it."""

    def __init__(self, *arguments: Any, **named: Any) -> None:
        super().__init__(*arguments, **named)
        self._timeout_ms: float | None = None
        self._buffer = memoryview(bytearray(_READ_AHEAD_BYTES))
        self._ahead = self._buffer[:0]
        name = self.client_id.encode()
        self._header_end = len(name).to_bytes(2) + name + b"\0"

    def fetch(self, body: bytes, version: int) -> tuple[int, memoryview]:
        """`call` for an encoded Fetch request of a flexible version. Returns the correlation id and the response."""
        if not self._is_open:
            self._await_open(None)
        self._begin_use()
        try:
            if self._session is not None and self._session.is_due():
                self._renew(self._session)
            correlation_id, rest = self._ids.take(), self._header_end + body
            deadline_ms = self._clock.monotonic_ms() + self._socket_timeout_ms
            try:
                self._send_all([_START(8 + len(rest), _FETCH, version, correlation_id) + rest], deadline_ms)
                return correlation_id, self._receive_frame(deadline_ms)
            except OSError as error:
                self._fail(error)
        except BaseException:
            self.close()
            raise
        finally:
            self._end_use()

    def _track(self, sock: socket.socket) -> None:
        super()._track(sock)
        limit_silence(sock, _SILENCE_S)

    def _renew(self, session: Session) -> None:
        self._timeout_ms = None
        super()._renew(session)

    def _wait_limit(self, deadline_ms: int) -> None:
        left = deadline_ms - self._clock.monotonic_ms()
        if left <= 0 or self._timeout_ms is None or abs(left - self._timeout_ms) > _SLACK_MS:
            super()._wait_limit(deadline_ms)
            self._timeout_ms = left

    def _receive_frame(self, deadline_ms: int) -> memoryview:
        if not self._ahead:
            self._wait_limit(deadline_ms)
            buffer = self._buffer
            count = self._socket.recv_into(buffer)
            if count >= 8 and _SIZE(buffer)[0] == count - 4:
                return memoryview(bytearray(buffer[4:count]))
            self._ahead = buffer[:count]
        return super()._receive_frame(deadline_ms)

    def _receive_into(self, buffer: memoryview, deadline_ms: int) -> None:
        ahead, size = self._ahead, len(buffer)
        taken, self._ahead = ahead[:size], ahead[size:]
        buffer[: len(taken)] = taken
        if len(taken) < size:
            super()._receive_into(buffer[len(taken) :], deadline_ms)
