"""What stands between a listener's sockets and its requests, by its security protocol.

Below the framing a transport (`network/server/connections/transport.py`): the socket itself, or TLS. Above it an
authenticator (`network/server/connections/authenticator.py`): none, or SASL. Both are made for each connection by a
factory of the listener.
"""

from __future__ import annotations

import hashlib
import logging
import os
import socket
import ssl
from collections.abc import Callable
from typing import TYPE_CHECKING

from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.config.listener_values import Levels, ListenerValues
from odradek.broker.config.listeners import TLS_PROTOCOLS
from odradek.broker.config.self_handshake import check_update, client_auth
from odradek.broker.security.principal_mapping import NoMatchingRule, PrincipalMapper
from odradek.broker.security.sasl.jaas_sources import java_property
from odradek.network.server.config import ListenerConfig
from odradek.network.server.connections.tls_transport import HandshakeFailed, TlsTransport
from odradek.network.server.connections.transport import PlaintextTransport, Transport, TransportFactory
from odradek.network.server.reactor.acceptor import bind
from odradek.network.tls.certificates import distinguished_name, not_after, subject
from odradek.network.tls.settings import TlsSettings, check_replaceable, is_current, read_settings
from odradek.network.tls.stores import TlsConfigError

if TYPE_CHECKING:
    from odradek.broker.config.kafka_config import KafkaConfig
    from odradek.broker.config.listeners import Endpoint
    from odradek.broker.security.lockouts import Lockouts
    from odradek.broker.security.sasl.listeners import SaslListeners
    from odradek.network.server.connections.authenticator import AuthenticatorFactory

logger = logging.getLogger("broker.security.listeners")

_REVOCATION = "com.sun.net.ssl.checkRevocation"
"""Java's own switch, the only one that Kafka has for certificates that were revoked."""


class ListenerTls:
    """The TLS of one listener: a factory of transports that can be given new keys while it runs."""

    def __init__(self, config: KafkaConfig, listener: str, security_protocol: str) -> None:
        """Read the listener's keys and principal mapping rules. Raises `ConfigError`."""
        self.listener = listener
        self._config = config
        self._values = ListenerValues(config, listener)
        self._security_protocol = security_protocol
        self._settings, self._context = self._read()
        self._mapper = PrincipalMapper(self._values["ssl.principal.mapping.rules"])

    def __call__(self, sock: socket.socket) -> Transport:
        return TlsTransport(sock, self._context, self._principal)

    def reload(self) -> bool:
        """Take new values and files for connections that begin from now on; whether there were any. Raises
        `ConfigError`, and goes on with the old ones."""
        if is_current(self._settings, self._values.__getitem__):
            return False
        settings, context = self._read()
        try:
            check_replaceable(
                self._settings.keys,
                settings.keys,
                allow_dn_changes=self._values["ssl.allow.dn.changes"],
                allow_san_changes=self._values["ssl.allow.san.changes"],
            )
        except TlsConfigError as error:
            raise ConfigError(f"listener {self.listener}: {error}") from None
        check_update(self._config, self.listener, self._config)
        self._settings, self._context = settings, context
        return True

    def seconds_left(self, now_s: float) -> float:
        """How long the certificate that clients are shown is still valid."""
        assert self._settings.keys is not None
        return not_after(self._settings.keys.chain[0]).timestamp() - now_s

    def digest(self) -> str:
        """Identifies the certificates that the listener presents and trusts."""
        settings = self._settings
        assert settings.keys is not None
        return hashlib.sha256(b"".join([*settings.keys.chain, *sorted(settings.trusted or ())])).hexdigest()

    def _read(self) -> tuple[TlsSettings, ssl.SSLContext]:
        try:
            settings = read_settings(self._values.__getitem__)
            return settings, settings.server_context(client_auth(self._values, self._security_protocol))
        except TlsConfigError as error:
            raise ConfigError(f"listener {self.listener}: {error}") from None

    def _principal(self, certificate: bytes) -> str:
        try:
            return f"User:{self._mapper.name(distinguished_name(subject(certificate)))}"
        except (NoMatchingRule, ValueError) as error:
            raise HandshakeFailed(f"cannot derive a principal from the client certificate: {error}") from None


class ListenerSecurity:
    """Makes the factories of each listener."""

    def __init__(self, config: KafkaConfig, sasl: SaslListeners, lockouts: Lockouts) -> None:
        self._config = config
        self._sasl = sasl
        self.lockouts = lockouts
        self.tls: dict[str, ListenerTls] = {}
        """By the name of the listener."""
        self.on_tls: Callable[[], None] = lambda: None
        """Called when a listener has loaded its certificate."""

    def transport(self, endpoint: Endpoint) -> TransportFactory:
        """Return the factory of a listener's transports, which are TLS or plain text. Raises `ConfigError`."""
        if endpoint.security_protocol not in TLS_PROTOCOLS:
            return PlaintextTransport
        if (java_property(os.environ, _REVOCATION) or "").lower() == "true":
            raise ConfigError(
                f"KAFKA_OPTS has -D{_REVOCATION}=true, but certificate revocation checks are not supported; remove "
                "the option"
            )
        made = ListenerTls(self._config, endpoint.listener_name, endpoint.security_protocol)
        self.tls[endpoint.listener_name] = made
        self.on_tls()
        return made

    def authenticator(self, endpoint: Endpoint) -> AuthenticatorFactory | None:
        """Return the factory of a listener's SASL authenticators, or None if it has no SASL.

        Clients are then who the transport says, or ANONYMOUS.
        """
        return self._sasl.factory(endpoint.listener_name) if endpoint.security_protocol.startswith("SASL_") else None

    def check(self, endpoint: Endpoint, proposed: Levels) -> None:
        """Raise `ConfigError` unless a listener could be secured with these values. Nothing of the trial stays."""
        listener = endpoint.listener_name
        if endpoint.security_protocol in TLS_PROTOCOLS:
            own = ListenerValues(proposed, listener)
            try:
                read_settings(own.__getitem__).server_context(str(own["ssl.client.auth"]))
            except TlsConfigError as error:
                raise ConfigError(f"listener {listener}: {error}") from None
            PrincipalMapper(own["ssl.principal.mapping.rules"])
        if endpoint.security_protocol.startswith("SASL_"):
            self._sasl.check(listener, proposed)

    def forget(self, listener: str) -> None:
        """Drop the TLS and SASL state of a listener that has been removed."""
        self.tls.pop(listener, None)
        self._sasl.forget(listener)

    def reload(self) -> None:
        """Give every listener the keys that its values and files now say. One that cannot be given them keeps its old
        ones, with an error in the log."""
        for listener in list(self.tls.values()):
            try:
                if listener.reload():
                    logger.info("listener %s has new TLS settings", listener.listener)
            except ConfigError as error:
                logger.error("cannot apply the new TLS settings, keeping the previous ones: %s", error)
            except Exception:  # what is wrong with one listener's files is no reason to keep others from theirs
                logger.exception(
                    "cannot apply the new TLS settings of listener %s, keeping the previous ones", listener.listener
                )


class ListenerTrial:
    """Tries a proposed listener: that its keys can be read, its logins exist, and its port can be bound.

    Nothing of the trial stays, so somebody else may take the port before the listener is added. That is then an error
    in the log.
    """

    def __init__(self, security: ListenerSecurity) -> None:
        self._security = security

    def __call__(self, endpoint: Endpoint, proposed: Levels, with_port: bool) -> None:
        """Raise `ConfigError` unless the listener could be served with these values.

        Without `with_port` the port is not tried: it may still be this broker's.
        """
        self._security.check(endpoint, proposed)
        if with_port:
            listener = ListenerConfig(endpoint.listener_name, endpoint.host, endpoint.port, endpoint.security_protocol)
            try:
                bind(listener, backlog=1, receive_buffer_bytes=-1).close()
            except (OSError, UnicodeError) as error:
                raise ConfigError(str(error)) from None
