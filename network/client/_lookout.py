"""Asks the other brokers whether one that has fallen silent is still a member of the cluster.

A lost machine closes no connection, so a client would otherwise wait for its whole request timeout, long after the
partitions have new leaders. A broker that is only slow stays registered, and its requests are not disturbed.
"""

from __future__ import annotations

import threading
from collections.abc import Collection
from typing import TYPE_CHECKING, Final

from odradek.network.client._any_broker import AnyBroker
from odradek.network.client.cluster_metadata import BrokerAddress, ClusterMetadata
from odradek.network.client.connection_pool import ConnectionPool, UnsupportedVersion
from odradek.network.protocol.errors import ProtocolError
from odradek.network.protocol.messages.metadata import MetadataRequest

if TYPE_CHECKING:
    from odradek.timer.clock import Clock

_FRESH_MS: Final = 400
"""For this long, one response serves all who ask."""
_LOOKUP_MS: Final = 2_000


class Lookout:
    """It is thread-safe, and works on its callers' threads. One of them asks at a time, and the others do not wait."""

    def __init__(self, pool: ConnectionPool, brokers: AnyBroker, clock: Clock) -> None:
        self._pool = pool
        self._brokers = brokers
        self._clock = clock
        self._asking = threading.Lock()
        self._last: tuple[int, Collection[int] | None] = -_FRESH_MS, None
        """When the last lookup ended, and the members that it found. Lock-free: it is replaced as a whole."""

    def has_left(self, silent: BrokerAddress, left_ms: int = _LOOKUP_MS) -> bool:
        """False if nobody can tell within `left_ms`, and for a bootstrap address."""
        if silent.id < 0:
            return False
        if not self._is_fresh() and self._asking.acquire(blocking=False):
            try:
                members = self._look_up(silent, self._clock.monotonic_ms() + min(left_ms, _LOOKUP_MS))
                self._last = self._clock.monotonic_ms(), members
            finally:
                self._asking.release()
        _, members = self._last
        return self._is_fresh() and members is not None and silent.id not in members

    def _is_fresh(self) -> bool:
        return self._clock.monotonic_ms() - self._last[0] < _FRESH_MS

    def _look_up(self, silent: BrokerAddress, deadline_ms: int) -> Collection[int] | None:
        try:
            other = self._brokers.choose(deadline_ms, without=silent)
            found = ClusterMetadata.of(self._pool.call(other, MetadataRequest(topics=[]), deadline_ms))
        except (OSError, ProtocolError, UnsupportedVersion):
            return None
        if found.controller_id not in found.brokers:  # a broker that is starting lists only itself
            return None
        self._brokers.update(found.brokers.values())
        return found.brokers
