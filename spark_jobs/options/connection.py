"""How driver and executors get into the cluster: `kafka.bootstrap.servers`, and the options that secure a connection.

The options travel to the executors, files do not: what `kafka.ssl.*.location` names must be on every machine, as for
the connector. Nothing here shows a value of an option, because options are passwords.
"""

from __future__ import annotations

import logging
import socket
from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

from odradek.log.files.properties_text import parse_properties
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.security import ClientSecurity
from odradek.network.config_providers import PROVIDERS, resolve
from odradek.spark_jobs.options.checks import OptionError, count, positive
from odradek.spark_jobs.options.jvm_login import with_jvm_login
from odradek.spark_jobs.workers.contact import Contact
from odradek.timer.clock import SystemClock

if TYPE_CHECKING:
    from odradek.network.socket_wrappers import SocketWrapper
    from odradek.timer.clock import Clock

logger = logging.getLogger("spark_jobs.options.connection")

BOOTSTRAP = "kafka.bootstrap.servers"
CLIENT_ID = "odradek-spark"
_PREFIX = "kafka."
SECURITY_KEYS = ("security.protocol", "sasl.", "ssl.", PROVIDERS)
_TIME_KEYS = ("request.timeout.ms", "socket.connection.", "retry.backoff.", "reconnect.backoff.", "connections.max.")
_OF_CONNECTIONS = (BOOTSTRAP, "kafka.client.id", *(_PREFIX + key for key in (*SECURITY_KEYS, *_TIME_KEYS)))
_OF_LOOKUPS = ("kafka.default.api.timeout.ms", "fetchoffset.")


@dataclass(frozen=True, slots=True)
class ClientSettings:
    """The timeouts and backoffs of Kafka's clients, with their defaults."""

    request_timeout_ms: int = 30_000
    api_timeout_ms: int = 60_000
    connect_timeout_ms: int = 10_000
    retry_backoff_ms: int = 100
    retry_backoff_max_ms: int = 1_000
    metadata_max_age_ms: int = 300_000
    connect_timeout_max_ms: int = 30_000
    reconnect_backoff_ms: int = 50
    reconnect_backoff_max_ms: int = 1_000
    max_idle_ms: int = 540_000
    lookup_attempts: int = 3

    @property
    def lookup_timeout_ms(self) -> int:
        """The time limit of a lookup. The connector gives each of its attempts at a lookup the whole API timeout."""
        return self.api_timeout_ms * max(1, self.lookup_attempts)

    def open(
        self,
        servers: str,
        client_id: str,
        security: ClientSecurity,
        clock: Clock,
        topic_patience_ms: int = 1_000,
        receive_buffer_bytes: int = -1,
    ) -> ClusterClient:
        """A client with these settings. Raises OptionError."""
        return ClusterClient(
            servers,
            client_id,
            clock,
            request_timeout_ms=self.request_timeout_ms,
            connect_timeout_ms=self.connect_timeout_ms,
            retry_backoff_ms=self.retry_backoff_ms,
            retry_backoff_max_ms=self.retry_backoff_max_ms,
            metadata_max_age_ms=self.metadata_max_age_ms,
            topic_patience_ms=topic_patience_ms,
            wrap=socket_wrapper(security, clock),
            receive_buffer_bytes=receive_buffer_bytes,
            api_timeout_ms=self.lookup_timeout_ms,
            reached=Contact(servers),
            connect_timeout_max_ms=self.connect_timeout_max_ms,
            reconnect_backoff_ms=self.reconnect_backoff_ms,
            reconnect_backoff_max_ms=self.reconnect_backoff_max_ms,
            max_idle_ms=self.max_idle_ms,
            warn=logger.warning,
        )


def client_settings(given: Mapping[str, str]) -> ClientSettings:
    """The timeouts and backoffs in lower-cased options. Raises OptionError."""
    default = ClientSettings()
    return ClientSettings(
        request_timeout_ms=positive(given, "kafka.request.timeout.ms") or default.request_timeout_ms,
        api_timeout_ms=positive(given, "kafka.default.api.timeout.ms") or default.api_timeout_ms,
        connect_timeout_ms=positive(given, "kafka.socket.connection.setup.timeout.ms") or default.connect_timeout_ms,
        retry_backoff_ms=count(given, "kafka.retry.backoff.ms", default.retry_backoff_ms),
        retry_backoff_max_ms=count(given, "kafka.retry.backoff.max.ms", default.retry_backoff_max_ms),
        metadata_max_age_ms=count(given, "kafka.metadata.max.age.ms", default.metadata_max_age_ms),
        connect_timeout_max_ms=count(
            given, "kafka.socket.connection.setup.timeout.max.ms", default.connect_timeout_max_ms
        ),
        reconnect_backoff_ms=count(given, "kafka.reconnect.backoff.ms", default.reconnect_backoff_ms),
        reconnect_backoff_max_ms=count(given, "kafka.reconnect.backoff.max.ms", default.reconnect_backoff_max_ms),
        max_idle_ms=count_or_unset(given, "kafka.connections.max.idle.ms", default.max_idle_ms),
        lookup_attempts=count(given, "fetchOffset.numRetries", default.lookup_attempts),
    )


def count_or_unset(given: Mapping[str, str], name: str, default: int) -> int:
    """Read an option that may also be -1. Raises OptionError."""
    return -1 if given.get(name, "").strip() == "-1" else count(given, name, default)


def client_security_of(given: Mapping[str, str]) -> ClientSecurity:
    """How connections are secured, of lower-cased options. Raises OptionError, without secrets."""
    properties = {name.removeprefix(_PREFIX): value for name, value in given.items() if name.startswith(_PREFIX)}
    # Placeholders stay in it: each executor resolves them itself, and no resolved secret travels.
    security = ClientSecurity(tuple(each for each in properties.items() if each[0].startswith(SECURITY_KEYS)))
    socket_wrapper(security, SystemClock())
    return security


def socket_wrapper(security: ClientSecurity, clock: Clock) -> SocketWrapper | None:
    """What is done to each connected socket, where the connection is made; None for plain text. Raises OptionError,
    which names the machine, for a file that is not there."""
    resolved = resolved_security(security)
    try:
        return resolved.wrapper(clock)
    except ValueError as error:
        raise _told(error) from None


def resolved_security(security: ClientSecurity) -> ClientSecurity:
    """Return the settings with the values that their placeholders and JAAS file have now, on this machine.

    Raises OptionError.
    """
    try:
        return ClientSecurity(tuple(with_jvm_login(resolve(dict(security.properties), parse_properties)).items()))
    except ValueError as error:
        raise _told(error) from None


def _told(error: ValueError) -> OptionError:
    text = f"option kafka.{error}"
    if text.endswith("login.config' is not set"):
        text += f" on {socket.gethostname()}; set it in the extraJavaOptions of the driver and of the executors"
    elif any(each in text for each in (".location: ", "cannot be resolved", "the JAAS file")):
        text += f" (on {socket.gethostname()}: driver and executors each read their own files)"
    return OptionError(text)


def required_bootstrap(given: Mapping[str, str]) -> str:
    """The bootstrap servers of lower-cased options. Raises OptionError."""
    properties = {
        name.removeprefix(_PREFIX): value
        for name, value in given.items()
        if name == BOOTSTRAP or name.startswith(_PREFIX + PROVIDERS)
    }
    try:
        servers = resolve(properties, parse_properties).get("bootstrap.servers", "").strip()
    except ValueError as error:
        raise _told(error) from None
    if not servers:
        raise OptionError(f"option {BOOTSTRAP} is missing; set it to host:port[,host:port...]")
    return servers


def connection_options(options: Mapping[str, str]) -> dict[str, str]:
    """Those of a source's or a sink's options that say which cluster and how to get into it: good for the other."""
    return {name: value for name, value in options.items() if name.lower().startswith(_OF_CONNECTIONS)}


def lookup_options(options: Mapping[str, str]) -> dict[str, str]:
    """Select the `connection_options`, and those that say how long a read waits for the cluster."""
    return {name: value for name, value in options.items() if name.lower().startswith(_OF_CONNECTIONS + _OF_LOOKUPS)}


def open_cluster(options: Mapping[str, str]) -> ClusterClient:
    """A client of that cluster, for what a job asks beside reading and writing. Raises OptionError."""
    given = {name.lower(): value for name, value in options.items()}
    return client_settings(given).open(required_bootstrap(given), CLIENT_ID, client_security_of(given), SystemClock())
