"""Closes the connections to a broker that has left the cluster, or has lost the role for which it was called.

A lost machine resets no connection. Without this, a request would wait for its timeout before it went to the successor.
"""

from __future__ import annotations

import threading
from collections.abc import Callable

from odradek.network.client.connection import Connection


class TiedConnections:
    """Thread-safe. No method waits for the network."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._tied: list[tuple[Connection, Callable[[], bool]]] = []

    def add(self, connection: Connection, is_wanted: Callable[[], bool]) -> None:
        """Closes the connection as soon as the metadata makes `is_wanted` false, which it may have done already."""
        with self._lock:
            self._tied.append((connection, is_wanted))
        self.review()

    def review(self) -> None:
        with self._lock:
            self._tied = [(connection, is_wanted) for connection, is_wanted in self._tied if not connection.closed]
            unwanted = [connection for connection, is_wanted in self._tied if not is_wanted()]
        for connection in unwanted:
            connection.close()
