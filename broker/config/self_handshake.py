"""Whether brokers could connect to each other with a listener's certificate: a handshake with itself, in memory.

Without this check, a broker that cannot reach its own controller is running, but serves nothing.
"""

from __future__ import annotations

import logging
import ssl
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple

from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.config.listener_values import Levels, ListenerValues
from odradek.broker.config.listeners import TLS_PROTOCOLS
from odradek.network.tls.settings import read_settings
from odradek.network.tls.stores import TlsConfigError

if TYPE_CHECKING:
    from odradek.broker.config.kafka_config import KafkaConfig

logger = logging.getLogger("broker.config.self_handshake")

_ROUNDS = 4
# OpenSSL's codes for the results of a verification.
_NOT_YET_VALID, _EXPIRED, _WRONG_PURPOSE = 9, 10, 26


class _Failure(NamedTuple):
    text: str
    is_for_all: bool
    """Whether every peer would reject the certificate. Otherwise, brokers with other trust stores may accept it."""


def client_auth(values: ListenerValues, security_protocol: str) -> str:
    """The `ssl.client.auth` that holds on a listener.

    With SASL a certificate is asked for only where that is said for this very listener (KIP-684).
    """
    key = "ssl.client.auth"
    return "none" if security_protocol == "SASL_SSL" and not values.is_own(key) else str(values[key] or "none")


def check_at_start(config: KafkaConfig, is_alone: Callable[[], bool]) -> None:
    """Raises `ConfigError` if this broker could not serve. One that can, as long as other brokers stay as they are,
    gets an error in the log. `is_alone` tells whether no other broker is registered."""
    of_controller = config.control_plane_listener_name or config.inter_broker_listener_name
    for listener in dict.fromkeys((of_controller, config.inter_broker_listener_name)):
        if failure := _failure(config, listener, config):
            # A broker that is alone connects to itself as the controller, and to nobody for replication.
            is_fatal = listener == of_controller if is_alone() else failure.is_for_all
            if is_fatal:
                raise ConfigError(failure.text)
            logger.error("%s", failure.text)


def check_update(config: KafkaConfig, listener: str, proposed: Levels) -> None:
    """Raises `ConfigError` if the proposed values would keep brokers from connecting to this listener."""
    if failure := _failure(config, listener, proposed):
        raise ConfigError(failure.text)


def _failure(config: KafkaConfig, listener: str, levels: Levels) -> _Failure | None:
    """Why the handshake fails with the values of `levels`. None also for a listener to which no broker connects with
    TLS. Host names are not compared, because a broker may be reached under any. Raises `ConfigError`."""
    protocol = config.protocol_map[listener]
    if protocol not in TLS_PROTOCOLS:
        return None
    if listener not in (config.inter_broker_listener_name, config.control_plane_listener_name):
        return None
    values = ListenerValues(levels, listener)
    try:
        settings = read_settings(values.__getitem__)
        server, client = settings.server_context(client_auth(values, protocol)), settings.client_context()
    except TlsConfigError as error:
        raise ConfigError(f"listener {listener}: {error}") from None
    client.check_hostname = False
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    for end in (client.wrap_bio(down, up), server.wrap_bio(up, down, server_side=True)) * _ROUNDS:
        try:
            with suppress(ssl.SSLWantReadError):
                end.do_handshake()
        except ssl.SSLError as error:
            code = getattr(error, "verify_code", None)
            if code == _NOT_YET_VALID:  # a new certificate and a clock that is behind
                return None
            cause = _cause(error, "clientAuth" if end.server_side else "serverAuth")
            text = f"listener {listener}: brokers connect to it, but a TLS handshake with itself fails: {cause}"
            return _Failure(text, code in (_EXPIRED, _WRONG_PURPOSE))
    return None


def _cause(error: ssl.SSLError, usage: str) -> str:
    if not isinstance(error, ssl.SSLCertVerificationError):
        return f"{error.reason}; the key must suit ssl.cipher.suites and ssl.enabled.protocols"
    if error.verify_code == _WRONG_PURPOSE:
        role = "client, which ssl.client.auth asks of brokers" if usage == "clientAuth" else "server"
        return f"its certificate is not valid for a {role}; issue one whose extended key usage includes {usage}"
    if error.verify_code == _EXPIRED:
        return "its certificate or an issuer's has expired; renew it"
    return f"its certificate is not trusted ({error.verify_message}); add its issuer to the trust store"
