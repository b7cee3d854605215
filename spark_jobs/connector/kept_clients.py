"""Keeps a Python worker's connections and logins from one task to the next."""

from __future__ import annotations

import atexit
import contextlib
import os
import threading
from collections.abc import Hashable, Iterator
from typing import Any

from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.security import ClientSecurity
from odradek.spark_jobs.options.connection import ClientSettings, resolved_security
from odradek.timer.clock import Clock, SystemClock

MAX_CLIENTS = 8
MAX_AGE_MS = 300_000
"""A new client reads the key and trust stores again, which may have been replaced."""


class KeptClients:
    """The clients that no task is using, the last used last. Thread-safe."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._lock = threading.Lock()
        self._idle: dict[Hashable, tuple[ClusterClient, int]] = {}

    @contextlib.contextmanager
    def borrowed(
        self, settings: ClientSettings, servers: str, client_id: str, security: ClientSecurity, *more: Any
    ) -> Iterator[ClusterClient]:
        """A client as from `ClientSettings.open`, which knows no topic yet. It is closed if the block fails."""
        key = os.getpid(), settings, servers, client_id, resolved_security(security), more
        now = self._clock.monotonic_ms()
        with self._lock:
            for each in [each for each, (_, opened) in self._idle.items() if now - opened >= MAX_AGE_MS]:
                self._idle.pop(each)[0].close()
            kept = self._idle.pop(key, None)
        client, opened = kept or (settings.open(servers, client_id, security, self._clock, *more), now)
        client.forget_topics(client.known_topics())
        try:
            yield client
        except BaseException:
            client.close()
            raise
        with self._lock:
            if key in self._idle or len(self._idle) >= MAX_CLIENTS:
                self._idle.pop(key if key in self._idle else next(iter(self._idle)))[0].close()
            self._idle[key] = client, opened

    def close(self) -> None:
        with self._lock:
            while self._idle:
                self._idle.popitem()[1][0].close()


clients = KeptClients(SystemClock())
atexit.register(clients.close)
