"""Connections that outlive their client, for a program that creates one short-lived client after another."""

from __future__ import annotations

import contextlib
import os
from collections import defaultdict
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from odradek.network.client.connection import Connection


class SpareConnections:
    """Keeps idle connections for later clients with the same id and login.

    The clients share nothing else, so none inherits stale metadata. It is thread-safe without a lock, which a fork
    could inherit while it is held. A fork gets none of its parent's connections.
    """

    def __init__(self) -> None:
        self._kept: defaultdict[tuple[int, str, int], list[Connection]] = defaultdict(list)
        """By process, host and port. Lock-free: each use is one operation."""
        self._is_closed = False

    def take(self, host: str, port: int) -> Connection | None:
        """Remove and return a kept connection to this address, if any. The broker may have closed it meanwhile."""
        try:
            return self._kept[os.getpid(), host, port].pop()
        except IndexError:
            return None

    def keep(self, connection: Connection) -> None:
        """Keep a connection for a later client. It must be idle."""
        self._kept[os.getpid(), connection.host, connection.port].append(connection)
        if self._is_closed:
            self.close()

    def close(self) -> None:
        """Close the kept connections, and those that are handed in later. In a fork, the parent's stay open."""
        self._is_closed = True
        for kept in list(self._kept.values()):
            with contextlib.suppress(IndexError):
                while True:
                    kept.pop().close_descriptor()
