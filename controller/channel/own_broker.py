"""A connection between the controller and its own broker, which works even if the advertised address does not.

A Kubernetes Service leads only to ready pods, and a broker is ready only once it has the controller's metadata. When
the broker stops, its Service may be gone already.

The advertised address is tried first, because the controller's own IP address depends on the route, and ACLs and
connection limits may name it.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from odradek.network.protocol.errors import ErrorCode, ProtocolError
from odradek.network.socket_wrappers import ConnectionFailed, SocketWrapper

if TYPE_CHECKING:
    from odradek.controller.channel.interface import BrokerConnection
    from odradek.network.protocol.message import Request, Response

logger = logging.getLogger("controller.channel.own_broker")

Address = tuple[str, int]
LocalAddress = Callable[[str], Address | None]
"""Where this process reaches one of its own listeners, if that is bound."""
Connector = Callable[[Address, int, SocketWrapper | None], "BrokerConnection"]
"""Makes a connection to an address, with a time limit for connecting, and with TLS or SASL."""

_ADVERTISED_CONNECT_MS: Final = 3_000
"""How long connecting to the advertised address may take, since a Service without pods may drop all packets."""


def to_own_broker(
    at: Connector, advertised: Address, local: Address | None, connect_ms: int, wrap: SocketWrapper | None
) -> BrokerConnection:
    """Make a connection to this process's listener. At either address, TLS and Kerberos expect the advertised name."""
    if local == advertised:
        return at(advertised, connect_ms, wrap)
    first = at(advertised, min(connect_ms, _ADVERTISED_CONNECT_MS), wrap)
    if local is None:
        return first
    return OwnBrokerConnection(first, at(local, connect_ms, wrap and (lambda sock, _: wrap(sock, advertised[0]))))


class OwnBrokerConnection:
    """Uses the `local` connection if the first request fails on the `advertised` one. Each opens at its first call."""

    def __init__(self, advertised: BrokerConnection, local: BrokerConnection) -> None:
        self._advertised, self._local = advertised, local
        self._chosen: BrokerConnection | None = None

    @property
    def closed(self) -> bool:
        return (self._chosen or self._local).closed

    def call(self, message: Request, version: int) -> Response:
        if self._chosen is not None:
            return self._chosen.call(message, version)
        try:
            response, self._chosen = self._advertised.call(message, version), self._advertised
        except (OSError, ProtocolError) as error:
            self._advertised.close()
            response = self._local.call(message, version)
            if getattr(response, "error_code", 0) == ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
                # Otherwise the request would be lost, although the advertised address may work in a moment.
                raise ConnectionFailed(f"{error}; the ACLs deny the controller at the local address") from None
            self._chosen = self._local
            logger.warning("The controller uses its own broker's local address, as the advertised one fails: %s", error)
        return response

    def close(self) -> None:
        self._local.close()  # first, or a call that is woken would go on with it
        self._advertised.close()
