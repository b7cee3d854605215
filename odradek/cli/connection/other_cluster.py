"""The options and the client for a second cluster, such as the target of a copy."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import click

from odradek.cli.connection.client import F, failures_reported, new_client
from odradek.cli.connection.client_keys import BOOTSTRAP
from odradek.cli.connection.client_settings import ClientSettings, read_settings
from odradek.cli.connection.profiles import Found, find
from odradek.client.errors import CommandError
from odradek.network.client.cluster_client import ClusterClient


class OtherCluster(NamedTuple):
    """A cluster with its own client settings. It never gets the login or the `-X` of the command's first cluster."""

    servers: str
    settings: ClientSettings
    option: str

    def client(self) -> ClusterClient:
        """A new client. Use it within `failures_reported`. Raises CommandError."""
        return new_client(self.servers, self.settings, self.option)

    @contextmanager
    def failures_reported(self) -> Iterator[None]:
        """Turn the failures of requests into a CommandError whose advice names this cluster's own client file."""
        try:
            with failures_reported(self.servers):
                yield
        except CommandError as error:
            error.args = (str(error).replace("--command-config", f"{self.option}-command-config"),)
            raise


def other_cluster_options(option: str, role: str) -> Callable[[F], F]:
    """Adds OPTION, OPTION-profile and OPTION-command-config, as `other_servers`, `other_profile` and `other_config`."""
    file = click.Path(exists=True, dir_okay=False, path_type=Path)
    options = (
        click.option(option, "other_servers", metavar="HOST:PORT,...", help=f"Brokers of the {role} cluster."),
        click.option(f"{option}-profile", "other_profile", metavar="NAME", help=f"Profile of the {role} cluster."),
        click.option(f"{option}-command-config", "other_config", type=file, help=f"Client file of the {role} cluster."),
    )
    return lambda function: options[0](options[1](options[2](function)))


def other_cluster(option: str, servers: str | None, profile: str | None, config: Path | None) -> OtherCluster | None:
    """The cluster that the three options name; None if none is given. Raises CommandError."""
    if servers is None and profile is None and config is None:
        return None
    if servers is not None and profile is not None:
        raise CommandError(f"{option} cannot be combined with {option}-profile", exit_code=2)
    found = Found(servers or "") if profile is None else find(profile)
    settings = ClientSettings()
    if file := config or found.command_config:
        source = f"{option}-command-config {file}"
        settings = ClientSettings(of_file=read_settings(file, source), source=source)
    if not (addresses := found.servers or settings.get(BOOTSTRAP)):
        raise CommandError(f"{option} needs HOST:PORT,..., or a client file with {BOOTSTRAP}", exit_code=2)
    return OtherCluster(addresses, settings, option)
