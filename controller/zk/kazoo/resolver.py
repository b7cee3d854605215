"""Resolves the names of ZooKeeper's servers side by side, so that a slow one does not hold up the others."""

from __future__ import annotations

import logging
import socket
import threading
from collections.abc import Callable, Sequence
from functools import partial

from odradek.timer.executor import ThreadExecutor

Address = tuple[str, str, int]
"""Host name, IP address and port."""
_Server = tuple[str, int]

_GRACE_S = 0.2


class Resolver:
    """For one thread. A lookup cannot be cancelled, so each server has at most one under way."""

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
