"""Finds the schema registry of a running `odradek dev`, and a login for it."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from pathlib import Path

import click

from odradek.cli.connection.client_settings import read_settings
from odradek.client.errors import CommandError, NoRegistryError
from odradek.dev.cluster.brokers import HOST
from odradek.dev.cluster.registry import bypass_proxy
from odradek.dev.discovery.registry_note import DOWN, RegistryNote
from odradek.dev.discovery.running import RunningCluster, running_clusters
from odradek.network.client.cluster_client import parse_bootstrap
from odradek.network.client.librdkafka_keys import with_java_keys
from odradek.network.sasl.jaas import parse_single
from odradek.platform import IS_WINDOWS


def dev_registry(
    servers: str, settings: Mapping[str, str] | None, user: str | None
) -> tuple[str, dict[str, str]] | None:
    """The URL, and `user`, `password` and `ca` for `open_registry`; None unless `servers` are a dev cluster's.

    The login is that of `user` in the cluster's files, else that of the command's client `settings`, and for a command
    without a connection to the brokers (None) the admin's. Raises CommandError.
    """
    cluster = _cluster_at(servers)
    if cluster is None:
        return None
    note = RegistryNote.of(cluster)
    if note is None:
        cure = "use WSL" if IS_WINDOWS else "start it with the `schemas` extra installed and without --no-registry"
        raise NoRegistryError(
            f"the cluster of `odradek dev` has no schema registry: {cure}, or pass --schema-registry", exit_code=2
        )
    if note.state == DOWN:
        raise CommandError("the schema registry of `odradek dev` has exited; see `odradek dev logs`")
    click.echo(f"odradek: using the schema registry of `odradek dev` at {note.url}", err=True)
    bypass_proxy()
    if not cluster.client_config:
        return note.url, {}
    admin = Path(cluster.client_config)
    if user is not None:
        own = admin.with_name(f"{user}.properties") if user.isalpha() else None
        settings = read_settings(own, str(own)) if own is not None and own.is_file() else {}
    elif settings is None:
        settings = read_settings(admin, str(admin))
    authority = {"ca": str(admin.with_name("ca.pem"))} if note.url.startswith("https:") else {}
    return note.url, authority | _login(settings)


def _cluster_at(servers: str) -> RunningCluster | None:
    try:
        addresses = parse_bootstrap(servers)
    except ValueError:
        return None
    for cluster in running_clusters():
        if all(each.host in (HOST, "localhost") and each.port in cluster.ports for each in addresses):
            return cluster
    return None


def _login(settings: Mapping[str, str]) -> dict[str, str]:
    """Return the SASL user and password of the settings, or nothing if they lack them.

    The connection to the brokers reports the settings' errors.
    """
    with contextlib.suppress(KeyError, ValueError):
        options = parse_single(with_java_keys(settings)["sasl.jaas.config"]).options
        return {"user": options["username"], "password": options["password"]}
    return {}
