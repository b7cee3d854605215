"""Asks the other brokers whether one that has fallen silent is still a member of the cluster.

A lost machine closes no connection, so a client would otherwise wait for its whole request timeout, long after the
partitions have new leaders. A broker that is only slow stays registered, and its requests are not disturbed.
"""

from __future__ import annotations

import threading
from collections.abc import Collection
from functools import partial
from typing import TYPE_CHECKING, Final

from odradek.network.background_calls import run_in_background
from odradek.network.client.any_broker import AnyBroker
from odradek.network.client.cluster_metadata import BrokerAddress, ClusterMetadata
from odradek.network.client.connection_pool import ConnectionPool, UnsupportedVersion
from odradek.network.protocol.errors import ProtocolError
from odradek.network.protocol.messages.metadata import MetadataRequest

if TYPE_CHECKING:
    from odradek.timer.clock import Clock

_INTERVAL_MS: Final = 500
_VALID_MS: Final = 1_000
_LOOKUP_MS: Final = 2_000


class Lookout:
    """Finds out from another broker whether a silent one has left the cluster.

    It is thread-safe. One lookup runs at a time, on its own thread, since the other broker may be silent too.
    """

    def __init__(self, pool: ConnectionPool, brokers: AnyBroker, clock: Clock) -> None:
        self._pool = pool
        self._brokers = brokers
        self._clock = clock
        self._asking = threading.Lock()
        self._last: tuple[int, Collection[int] | None] = -_VALID_MS, None
        """When the last lookup ended, and the members that it found. Lock-free: it is replaced as a whole."""

    def has_left(self, silent: BrokerAddress) -> bool:
        """Whether a recent lookup shows that the silent broker has left the cluster. Starts a lookup if one is due.

        It does not wait, so ask again while the silence lasts. It is never true of a bootstrap address.
        """
        if silent.id < 0:
            return False
        ended_ms, members = self._last
        age_ms = self._clock.monotonic_ms() - ended_ms
        if age_ms >= _INTERVAL_MS and self._asking.acquire(blocking=False):
            run_in_background("lookout", partial(self._ask, silent))
        return age_ms < _VALID_MS and members is not None and silent.id not in members

    def _ask(self, silent: BrokerAddress) -> None:
        try:
            members = self._look_up(silent, self._clock.monotonic_ms() + _LOOKUP_MS)
            self._last = self._clock.monotonic_ms(), members
        finally:
            self._asking.release()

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
