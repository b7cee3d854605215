"""``odradek registry``: one instance of the schema registry in the foreground."""

from __future__ import annotations

import ipaddress
import logging
import socket
import ssl
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from urllib.parse import urlsplit

import click

from odradek.broker.monitoring.logging.formats import TextFormatter
from odradek.cli.connection.client import cluster, command_settings, servers_option
from odradek.cli.servers.server import LOG_LEVELS
from odradek.cli.terminal.output import warn
from odradek.client.errors import CommandError, MissingPrerequisiteError
from odradek.dev.cluster.registry import NEEDS_EXTRA, READY, is_installed
from odradek.network.addresses import create_server, listen_on
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.librdkafka_keys import overlay, with_java_keys
from odradek.network.client.mechanisms import client_mechanism
from odradek.network.client.security import chain, client_security
from odradek.network.dns_rebinding import host_name
from odradek.network.inputs.text_files import PEM, TextError, read_text
from odradek.network.sasl.login import login_wrapper
from odradek.network.tls.settings import load_keys
from odradek.network.tls.stores import TlsConfigError, pem_certificates, pem_key_store
from odradek.reporting.audit import keep_audit_on
from odradek.timer.clock import Clock

_FILE = click.Path(exists=True, dir_okay=False, path_type=Path)
_PASSWORD_MECHANISMS = ("SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN")
_USER_CLIENT_ID = "odradek-registry-login"
_USER_TIMEOUT_MS = 9_000


@click.command("registry")
@servers_option
@click.option("--host", default="127.0.0.1", show_default=True, help="Address to listen on.")
@click.option(
    "--port", default=8081, show_default=True, type=click.IntRange(0, 65535), help="HTTP port; 0 selects a free port."
)
@click.option(
    "--advertised-url",
    metavar="URL",
    help="Where other instances reach this one.  [default: from --host and --port]",
)
@click.option(
    "--allowed-host",
    multiple=True,
    metavar="NAME",
    help="Refuse other host names than these, localhost and its own. Repeatable.  [default: any name, unless it is "
    "on the loopback interface without login]",
)
@click.option("--topic", default="_schemas", show_default=True, help="The compacted topic that stores the schemas.")
@click.option(
    "--replication-factor",
    type=click.IntRange(1, 32767),
    help="For the topic, if it has to be created.  [default: the number of brokers, at most 3]",
)
@click.option("--tls-certificate", type=_FILE, help="Serve HTTPS with this PEM certificate chain.")
@click.option("--tls-key", type=_FILE, help="Its unencrypted PEM key.  [default: in the certificate's file]")
@click.option("--tls-ca", type=_FILE, help="PEM certificates that sign those of the other instances.")
@click.option("--no-login", is_flag=True, help="Let everybody do everything, although the cluster uses SASL.")
@click.option(
    "--log-level",
    type=click.Choice(LOG_LEVELS, case_sensitive=False),
    default="INFO",
    help="Level of the log on standard error.  [default: INFO]",
)
@click.option("--listener-fd", type=click.IntRange(3, 2**31 - 1), multiple=True, hidden=True)
@click.option("--faults", type=click.Path(path_type=Path), hidden=True)
def command(
    bootstrap_server: str,
    host: str,
    port: int,
    advertised_url: str | None,
    allowed_host: tuple[str, ...],
    topic: str,
    replication_factor: int | None,
    tls_certificate: Path | None,
    tls_key: Path | None,
    tls_ca: Path | None,
    no_login: bool,
    log_level: str,
    listener_fd: tuple[int, ...],
    faults: Path | None,
) -> None:
    """Run a schema registry with Confluent's REST API until Ctrl-C or SIGTERM.

    Prints its URL when it is ready. If it logs in to the cluster with SASL, callers must log in as users of the
    cluster, and the cluster's ACLs apply. Several instances may share a topic.
    """
    if not is_installed():
        raise MissingPrerequisiteError(NEEDS_EXTRA)
    from odradek.dev.faults.registry import with_faults
    from odradek.registry import server

    tls = _tls(tls_certificate, tls_key, tls_ca)
    scheme = "http" if tls_certificate is None else "https"
    advertised_url = advertised_url and _checked_url(advertised_url, scheme)
    handler = logging.StreamHandler()
    handler.setFormatter(TextFormatter())
    logging.basicConfig(level=log_level.upper(), handlers=[handler])
    keep_audit_on()
    inherited = [socket.socket(fileno=each) for each in listener_fd]  # from `odradek dev`
    with cluster(bootstrap_server) as client, inherited[0] if inherited else _listener(host, port) as listener:
        given = command_settings()
        java = with_java_keys(overlay(given.of_file, given.given))
        has_login = java.get("security.protocol", "").upper().startswith("SASL_") and not no_login
        address, port = listener.getsockname()[:2]
        bound = ipaddress.ip_address(address)
        if not bound.is_loopback and not has_login:
            warn(f"everybody who can reach {host} can read and change all schemas")
        elif not bound.is_loopback and tls_certificate is None:
            warn("passwords travel in plain text; use --tls-certificate")
        name = socket.gethostname() if bound.is_unspecified else f"[{host}]" if ":" in host else host
        url = f"{scheme}://{name}:{port}"
        names = (*allowed_host, name, urlsplit(advertised_url or url).netloc)
        is_guarded = allowed_host or (bound.is_loopback and not has_login)
        settings = server.Settings(
            topic,
            replication_factor,
            advertised_url or url,
            *tls,
            _as_user(bootstrap_server, java, client.clock) if has_login else None,
            sorted(_PASSWORD_MECHANISMS, key=lambda each: each != java.get("sasl.mechanism")),
            more_listeners=inherited[1:],
            hosts=frozenset(filter(None, map(host_name, names))) if is_guarded else None,
            wrap=None if faults is None else partial(with_faults, faults),
        )
        server.run(client, listener, settings, lambda: click.echo(READY + url))


def _listener(host: str, port: int) -> socket.socket:
    """Open the registry's listener. Connections wait in its backlog while the topic is loaded."""
    try:
        return listen_on(host, port, create_server)
    except (OSError, UnicodeError) as error:
        raise CommandError(f"cannot listen on {host}:{port}: {getattr(error, 'strerror', error)}") from None


def _checked_url(url: str, scheme: str) -> str:
    """The error does not repeat the URL, which may hold a password."""
    try:
        parts = urlsplit(url)
        is_valid = parts.scheme in (scheme, "https") and parts.hostname and parts.port != 0
    except ValueError:
        is_valid = False
    if not is_valid or "@" in parts.netloc or parts.query or parts.fragment:
        raise CommandError(f"--advertised-url must have the form {scheme}://HOST:PORT", exit_code=2)
    return url.rstrip("/")


def _tls(
    certificate: Path | None, key: Path | None, authority: Path | None
) -> tuple[ssl.SSLContext | None, ssl.SSLContext | None]:
    """The contexts for serving and for reaching other instances."""
    if certificate is None:
        if key or authority:
            raise CommandError("--tls-key and --tls-ca need --tls-certificate", exit_code=2)
        return None, None
    serving = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    source = f"--tls-certificate {certificate}"
    key_source = source if key is None else f"--tls-key {key}"
    try:
        chain = _pem_text(source, certificate)
        load_keys(
            serving, pem_key_store(chain if key is None else _pem_text(key_source, key), chain, key_source, source)
        )
        source = f"--tls-ca {authority}"
        trusted = None if authority is None else b"".join(pem_certificates(_pem_text(source, authority), source))
        return serving, ssl.create_default_context(cadata=trusted)
    except TlsConfigError as error:
        raise CommandError(str(error), exit_code=2) from None
    except ssl.SSLError as error:
        problem = error.reason or "expected PEM certificates and an unencrypted key"
        raise CommandError(f"{source}: {problem}", exit_code=2) from None


def _pem_text(source: str, path: Path) -> str:
    try:
        return read_text(path, PEM)
    except TextError as error:
        raise TlsConfigError(f"{source} is not a PEM file: {error}") from None


def _as_user(servers: str, java: Mapping[str, str], clock: Clock) -> Callable[[str, str, str], ClusterClient]:
    """Makes clients with the registry's own TLS settings and a caller's login."""
    protocol = java["security.protocol"].upper().removeprefix("SASL_")
    tls = client_security({**java, "security.protocol": protocol}, clock)

    def connect(mechanism: str, user: str, password: str) -> ClusterClient:
        make = client_mechanism(mechanism, {"username": user, "password": password}, clock)
        wrap = chain([*filter(None, [tls]), login_wrapper(make, _USER_CLIENT_ID, clock)])
        return ClusterClient(servers, _USER_CLIENT_ID, clock, request_timeout_ms=_USER_TIMEOUT_MS, wrap=wrap)

    return connect
