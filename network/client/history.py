"""What a client remembers of one address, and what follows from that for its next connection."""

from __future__ import annotations

from dataclasses import dataclass
from typing import NamedTuple

from odradek.network.client.connection import ConnectionFailed

RECENT_MS = 1_000
"""A broker that has responded within this time is assumed to be there still. No cluster drops a broker so soon."""
_MAX_DOUBLINGS = 31


class Doubling(NamedTuple):
    """A duration that doubles with each failure. It stays constant if the limit is below the first value."""

    first_ms: int
    limit_ms: int

    def after(self, failures: int) -> int:
        return max(self.first_ms, min(self.first_ms << min(failures, _MAX_DOUBLINGS), self.limit_ms))


@dataclass(slots=True)
class History:
    """The pool's lock protects it."""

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
        return self._responded_ms is not None and now_ms - self._responded_ms < RECENT_MS

    def check_backoff(self, now_ms: int, backoff: Doubling) -> None:
        """Raise the last error again if it is too early to reconnect. The caller can serve other brokers meanwhile."""
        if self._error is not None and now_ms < self._failed_ms + backoff.after(self.failures - 1):
            raise ConnectionFailed(str(self._error)) from self._error
