"""How a client secures its connections, from the keys of Java clients: `security.protocol`, `ssl.*`, `sasl.*`."""

from __future__ import annotations

import functools
import os
import socket
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from odradek.network.client.jaas_file import DEFAULT_MECHANISM, JAAS_CONFIG, login_of_file
from odradek.network.client.mechanisms import CLIENT_HANDLER, SERVED, client_mechanism
from odradek.network.oauth.keys import KEYS as OAUTH_KEYS
from odradek.network.sasl.jaas import JaasError, parse_single
from odradek.network.sasl.kerberos import SERVICE_NAME
from odradek.network.sasl.login import login_wrapper
from odradek.network.socket_wrappers import Secured
from odradek.network.tls.client import CurrentContext, tls_wrapper
from odradek.network.tls.settings import KEYS as TLS_KEYS

if TYPE_CHECKING:
    from odradek.network.socket_wrappers import Session, SocketWrapper
    from odradek.timer.clock import Clock

CLIENT_KEYS = ("security.protocol", "sasl.mechanism", JAAS_CONFIG, SERVICE_NAME, CLIENT_HANDLER, *OAUTH_KEYS, *TLS_KEYS)
PROTOCOLS = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")
_JAVA_CLASSES = ("security.providers", "ssl.engine.factory.class", "sasl.login.class")


@dataclass(frozen=True, slots=True)
class ClientSecurity:
    """The properties, to be carried to where connections are made. Its text shows none of them."""

    properties: tuple[tuple[str, str], ...] = field(default=(), repr=False)

    @classmethod
    def of(cls, properties: Mapping[str, str], clock: Clock) -> ClientSecurity:
        """Those of `properties` that are about security. Raises ValueError as `client_security` does."""
        own = {name: value for name, value in properties.items() if name in CLIENT_KEYS or name.startswith("ssl.")}
        client_security(own, clock)
        return cls(tuple(own.items()))

    def wrapper(self, clock: Clock) -> SocketWrapper | None:
        """What is done to each connected socket; None for plain text. Made once in a process for equal properties, for
        it costs more than a connection. Raises ValueError as `client_security` does, for instance where a file is
        missing."""
        return _made(self, clock)  # type: ignore[arg-type] # every clock has a hash


@functools.lru_cache(maxsize=16)
def _made(security: ClientSecurity, clock: Clock) -> SocketWrapper | None:
    return client_security(dict(security.properties), clock)


def client_security(properties: Mapping[str, str], clock: Clock) -> SocketWrapper | None:
    """What is done to each connected socket; None for plain text. Raises ValueError, without secrets, for properties
    that make no sense, and for a protocol or mechanism that is not served."""
    properties = {name: value.strip() for name, value in properties.items()}
    for name in _JAVA_CLASSES:
        if properties.get(name):
            raise ValueError(f"{name}: Java classes cannot be loaded")
    protocol = properties.get("security.protocol", "PLAINTEXT").upper()
    if protocol not in PROTOCOLS:
        raise ValueError(f"security.protocol: unsupported value {protocol}; supported values: {', '.join(PROTOCOLS)}")
    wrappers: list[SocketWrapper] = []
    if protocol.endswith("SSL"):
        context = CurrentContext(properties.get, "brokers")
        context()  # a mistake is told now
        wrappers.append(tls_wrapper(context))
    if protocol.startswith("SASL_"):
        wrappers.append(_login(properties, clock))
    return chain(wrappers)


def chain(wrappers: list[SocketWrapper]) -> SocketWrapper | None:
    """One wrapper that applies all, the first first."""
    if not wrappers:
        return None

    def wrap(sock: socket.socket, host: str) -> socket.socket | Secured:
        session: Session | None = None
        for each in wrappers:
            made = each(sock, host)
            sock, session = made if isinstance(made, Secured) else (made, session)
        return sock if session is None else Secured(sock, session)

    return wrap


def _login(properties: Mapping[str, str], clock: Clock) -> SocketWrapper:
    mechanism = properties.get("sasl.mechanism", DEFAULT_MECHANISM)
    text = properties.get(JAAS_CONFIG)
    where = JAAS_CONFIG
    options: Mapping[str, str]
    try:
        if text is None and mechanism not in SERVED:  # the missing login is only a consequence
            where, options = "sasl.mechanism", {}
        elif text is not None:
            options = parse_single(text).options
        else:
            where, options = login_of_file(mechanism, os.environ)
        make = client_mechanism(mechanism, options, clock, properties.get)
    except JaasError as error:
        raise ValueError(f"{where}: {error}") from None
    return login_wrapper(make, properties.get("client.id", ""), clock)
