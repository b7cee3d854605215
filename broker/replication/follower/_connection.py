"""A follower's connection to its leader, which needs few system calls for a small response.

Each system call hands the GIL to the broker's other threads, and a record with acks=all waits for two round trips.
"""

from __future__ import annotations

from typing import Any, Final

from odradek.network.client._peer_connection import PeerConnection
from odradek.network.client.connection import Session

_READ_AHEAD_BYTES: Final = 64 << 10
_SLACK_MS: Final = 20
"""The socket's timeout is left as it is while it differs by no more than this from the time that is left."""


class LeaderConnection(PeerConnection):
    """For `call` only: the start of a response is read together with its size, so `fileno` does not announce it."""

    def __init__(self, *arguments: Any, **named: Any) -> None:
        super().__init__(*arguments, **named)
        self._timeout_ms: float | None = None
        self._buffer = memoryview(bytearray(_READ_AHEAD_BYTES))
        self._ahead = self._buffer[:0]

    def _renew(self, session: Session) -> None:
        self._timeout_ms = None
        super()._renew(session)

    def _wait_limit(self, deadline_ms: int) -> None:
        left = deadline_ms - self._clock.monotonic_ms()
        if left <= 0 or self._timeout_ms is None or abs(left - self._timeout_ms) > _SLACK_MS:
            super()._wait_limit(deadline_ms)
            self._timeout_ms = left

    def _receive_into(self, buffer: memoryview, deadline_ms: int) -> None:
        ahead, size = self._ahead, len(buffer)
        if not ahead and buffer is self._head:
            self._wait_limit(deadline_ms)
            ahead = self._buffer[: self._socket.recv_into(self._buffer)]
        taken, self._ahead = ahead[:size], ahead[size:]
        buffer[: len(taken)] = taken
        if len(taken) < size:
            super()._receive_into(buffer[len(taken) :], deadline_ms)
