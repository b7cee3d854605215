"""``python -m odradek.dev.compose``: security of the cluster in containers, as `odradek dev --secure` has it.

`files` makes what brokers and clients need in ``/security``, before there is a broker: for the containers, and in
``/security/host`` the same for clients on the host. `users` makes the users when all brokers serve. Both may run again.
"""

from __future__ import annotations

import shutil
import sys
from dataclasses import replace
from pathlib import Path

import click

from odradek.client.errors import CommandError
from odradek.dev.cluster.users import make_missing
from odradek.dev.security.client_access import ClientFiles
from odradek.dev.security.settings import BROKER, DevSecurity, prepare
from odradek.dev.security.zookeeper_login import write_jaas
from odradek.log.files.properties_text import format_properties
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError
from odradek.network.sasl.nonces import new_nonce
from odradek.platform import deny_others
from odradek.platform.private_files import write_private
from odradek.timer.clock import SystemClock

_PROTOCOL = "SASL_SSL"
_BROKERS = 3
_LISTENERS = ("INTERNAL", "EXTERNAL")
_INSIDE = ",".join(f"broker-{number}:19092" for number in range(_BROKERS))
_TIMEOUT_MS = 60_000


@click.group()
def main() -> None:
    """Files and users of a secured cluster in containers."""
    deny_others()


@main.command()
@click.option("--root", default="/", type=click.Path(path_type=Path), help="Where the directory `security` is.")
@click.option("--host-bootstrap", required=True, help="The brokers' addresses for clients on the host.")
@click.option("--host-directory", required=True, help="Where the files for clients will be on the host.")
def files(root: Path, host_bootstrap: str, host_directory: str) -> None:
    """Make what is missing."""
    security = _prepare(root)
    from odradek.dev.security.authority import Authority  # `_prepare` reports a missing `security` extra

    for number in range(_BROKERS):
        settings = security.broker_settings(number, _LISTENERS)
        text = format_properties(settings, "of odradek")
        write_private(security.directory / f"broker-{number}.properties", text.encode("latin-1"))
    security.files(BROKER).write(security.access(BROKER, _INSIDE))
    authority = Authority(security.directory / "authority.pem", security.directory / "ca.pem", SystemClock().wall_ms())
    authority.provide(security.directory / "registry.pem", "registry")
    if not (jaas := security.directory / "zookeeper.jaas").exists():  # a running ZooKeeper keeps its password
        write_jaas(jaas)
    host = security.directory / "host"
    host.mkdir(mode=0o700, exist_ok=True)
    shutil.copy(security.directory / "ca.pem", host)
    password = security.directory / "metrics.password"
    if not password.exists():
        write_private(password, new_nonce().encode())
    shutil.copy(password, host)
    there = replace(security, directory=Path(host_directory))
    for name in security.names:
        ClientFiles(host, name).write(there.access(name, host_bootstrap))


@main.command()
@click.option("--root", default="/", type=click.Path(path_type=Path))
def users(root: Path) -> None:
    """Make those who are missing."""
    clock = SystemClock()
    security = _prepare(root)
    wrap = security.wrapper(BROKER, clock)
    try:
        with ClusterClient(_INSIDE, "odradek-compose", clock, request_timeout_ms=_TIMEOUT_MS, wrap=wrap) as client:
            made = make_missing(client, security)
    except (CommandError, OSError, ApiError) as error:
        sys.exit(f"odradek: cannot create the users: {error}")
    click.echo(f"created users: {', '.join(made) or 'none was missing'}")


def _prepare(root: Path) -> DevSecurity:
    try:
        return prepare(_PROTOCOL, root, _BROKERS, _INSIDE, SystemClock())
    except CommandError as error:
        sys.exit(f"odradek: {error}")


if __name__ == "__main__":
    main()
