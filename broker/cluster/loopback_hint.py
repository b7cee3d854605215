"""Tells the operator of a client on another host that is about to be sent to a loopback address."""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from odradek.broker.config.listeners import Endpoint
from odradek.network.server.connections.other_hosts import is_other_host

if TYPE_CHECKING:
    from odradek.broker.config.kafka_config import KafkaConfig
    from odradek.network.server.connections.connection_info import ConnectionInfo

logger = logging.getLogger("broker.cluster.loopback_hint")

_MAX_HOSTS = 1_000


class LoopbackHint:
    """Warns once that a client on another host is sent to a loopback address.

    Lock-free: a race only examines a host twice, and one `pop` decides who logs.
    """

    def __init__(self, config: KafkaConfig, is_elsewhere: Callable[[str], bool] = is_other_host) -> None:
        self._config = config
        self._is_elsewhere = is_elsewhere
        self._examined: set[tuple[str, str]] = set()
        self._unsaid = {"hint": True}

    def consider(self, connection: ConnectionInfo) -> None:
        """Log the warning if this client is on another host, and its listener advertises a loopback address.

        Call for a client that asks for the brokers' addresses. After `_MAX_HOSTS` hosts, no more are examined.
        """
        listener, host = client = connection.listener_name, connection.client_host
        if client in self._examined or len(self._examined) >= _MAX_HOSTS or not self._unsaid:
            return
        self._examined.add(client)
        advertised = self._config.advertised_listeners
        given = next((each for each in advertised if each.listener_name == listener and each.is_loopback), None)
        if given is not None and self._is_elsewhere(host) and self._unsaid.pop("hint", False):
            logger.warning(
                "the client at %s is on another host or in another container, but listener %s sends it to the "
                "loopback address %s:%d, where it will not find this broker; %s",
                host, listener, given.host, given.port, self._remedy(advertised),
            )  # fmt: skip

    def _remedy(self, advertised: Sequence[Endpoint]) -> str:
        control = self._config.control_plane_listener_name
        reachable = [each for each in advertised if each.host and not each.is_loopback]
        others = [str(each) for each in reachable if each.listener_name != control]
        change = "put an address that it can reach into advertised.listeners"
        return f"connect it to {' or '.join(others)}, or {change}" if others else change
