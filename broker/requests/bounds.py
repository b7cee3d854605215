"""What bounds the readers that a broker keeps between their fetches."""

from __future__ import annotations

import threading
from typing import Any, Final

from odradek.broker.requests.fetch_session_cache import SessionCache

MAX_SUBSCRIPTIONS: Final = 100_000
"""All connections of a broker keep this many, at almost 1 KB each."""


class Bounds:
    """Sessions have the slots of their cache. The readers of connections share `MAX_SUBSCRIPTIONS`."""

    def __init__(self, sessions: SessionCache[Any]) -> None:
        self.sessions = sessions
        self.subscriptions = 0
        self._sizes: dict[object, int] = {}
        self._lock = threading.Lock()

    def size_of(self, session_id: int) -> int:
        """The partitions that a session's next fetch has to look at, beside those that it names."""
        session = self.sessions.get(session_id)
        return 0 if session is None else session.cost

    def resize(self, reader: object, size: int) -> bool:
        """A connection's reader wants to keep this many. Returns False, and changes nothing, if there is no room."""
        with self._lock:
            growth = size - self._sizes.get(reader, 0)
            if growth > 0 and self.subscriptions + growth > MAX_SUBSCRIPTIONS:
                return False
            self.subscriptions += growth
            if size:
                self._sizes[reader] = size
            else:
                self._sizes.pop(reader, None)
            return True
