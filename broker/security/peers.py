"""How this broker's own connections to other brokers are secured, by the listener they are made to.

A wrapper is applied to the connected socket. With TLS and SASL there are two: first the one that encrypts, then the one
that logs in over what the first made.
"""

from __future__ import annotations

import ssl
from typing import TYPE_CHECKING

from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.config.listener_values import ListenerValues
from odradek.broker.config.listeners import TLS_PROTOCOLS
from odradek.broker.security.sasl.peer_logins import PeerLogins
from odradek.network.client.security import chain
from odradek.network.tls.client import CurrentContext, tls_wrapper
from odradek.network.tls.stores import TlsConfigError

if TYPE_CHECKING:
    from odradek.broker.config.kafka_config import KafkaConfig
    from odradek.network.socket_wrappers import SocketWrapper
    from odradek.timer.clock import Clock


class PeerTls:
    """The client's side of a listener's TLS, with the keys of the listener itself."""

    def __init__(self, config: KafkaConfig, listener: str) -> None:
        self._listener = listener
        self._current = CurrentContext(ListenerValues(config, listener).__getitem__, listener)

    def context(self) -> ssl.SSLContext:
        """What new connections use. Raises OSError when there is none, and never was one."""
        try:
            return self._current()
        except (TlsConfigError, ConfigError) as error:
            raise OSError(f"cannot set up TLS for connections to {self._listener}: {error}") from None


class PeerSecurity:
    """Makes the wrappers of connections to a listener; wrappers read the values that hold when they are called."""

    def __init__(self, config: KafkaConfig, clock: Clock) -> None:
        self._config = config
        self._logins = PeerLogins(config, clock)

    def wrapper(self, listener: str, login: SocketWrapper | None = None) -> SocketWrapper | None:
        """Secures connections to that listener of any broker, with `login` in place of this broker's own.

        Returns None where the plain socket is used.
        """
        wrappers: list[SocketWrapper] = []
        protocol = self._config.protocol_map[listener]
        if protocol in TLS_PROTOCOLS:
            wrappers.append(tls_wrapper(PeerTls(self._config, listener).context))
        if protocol.startswith("SASL_"):
            wrappers.append(login or self._logins.wrapper(listener))
        return chain(wrappers)

    def reload(self) -> None:
        """Log in by the values that hold now."""
        self._logins.reload()

    @property
    def inter_broker(self) -> SocketWrapper | None:
        """Return the wrapper of connections to the listener that brokers use among themselves."""
        return self.wrapper(self._config.inter_broker_listener_name)

    @property
    def to_controller(self) -> SocketWrapper | None:
        """Return the wrapper of connections to the controller, and of the controller's to brokers."""
        return self.wrapper(self._config.control_plane_listener_name or self._config.inter_broker_listener_name)
