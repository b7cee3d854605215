"""Finds the cluster, the login and the schema registry of a call, and reports its failures."""

from __future__ import annotations

import contextlib
import os
import re
import warnings
from collections.abc import Iterator, Mapping

import click

from odradek.cli.connection.client import (
    TOPIC_PATIENCE_MS,
    command_settings,
    failures_reported,
    new_client,
    servers_option,
)
from odradek.cli.connection.client_settings import ClientSettings
from odradek.cli.schemas.registry_options import optional_registry, registry_options
from odradek.client.errors import CommandError
from odradek.cluster import Cluster
from odradek.errors import ClusterError, TopicWarning
from odradek.network.client.cluster_client import ClusterClient
from odradek.schemas.errors import SchemaError
from odradek.schemas.registry.client import Registry, open_registry
from odradek.timer.clock import SystemClock

Config = Mapping[str, object] | str | os.PathLike[str] | None
"""Client settings, or the path of a client file."""

_CLIENT_ID = "odradek-frames"
_ARGUMENTS = {
    "--bootstrap-server": "cluster=",
    "--command-config file": "config= settings",
    "--command-config": "config=",
    "-X": "config=",
    "--profile": "profile=",
    "--schema-registry": "registry=",
}
"""The arguments that replace the commands' options in a message."""
_OPTION = re.compile(rf"(?<![\w-])({'|'.join(_ARGUMENTS)})(?![\w-])")

# It never runs. Its options take their defaults from the environment, profiles and `odradek dev`, as in any command.
_COMMAND = click.command("frames")(servers_option(registry_options(lambda **_: None, "")))


class Access:
    """The cluster and the registry of one call. Use `client` and `registry` within `reported`.

    A `Cluster` brings its own login and registry, and the environment is then ignored. Raises ClusterError.
    """

    def __init__(
        self, cluster: str | Cluster | None, config: Config, profile: str | None, registry: str | None
    ) -> None:
        self._cluster, self._registry = cluster, registry
        if isinstance(cluster, Cluster):
            if profile is not None or not isinstance(config, Mapping | None):
                raise ValueError("a Cluster cannot be combined with a profile or a client file")
            self.servers = cluster.bootstrap_servers
            self._settings = ClientSettings(cluster.client_config | _texts(config or {}))
            return
        if not isinstance(cluster, str | None) or cluster == "":
            raise ValueError(f"cluster must be 'HOST:PORT,...' or a Cluster, not {cluster!r:.80}")
        options = {"bootstrap-server": cluster, "profile": profile, "schema-registry": registry}
        if isinstance(config, Mapping):
            arguments = [f"-X{key}={value}" for key, value in _texts(config).items()]
        else:
            arguments = [] if config is None else [f"--command-config={os.fspath(config)}"]
        arguments += [f"--{name}={value}" for name, value in options.items() if value is not None]
        with _as_cluster_error():
            self._context = _COMMAND.make_context("frames", arguments)
        self.servers = self._context.params["bootstrap_server"]

    def client(self) -> ClusterClient:
        """Return a new client, which the caller closes."""
        if isinstance(self._cluster, Cluster):
            wrap = self._settings.security(_CLIENT_ID)
            return ClusterClient(
                self.servers, _CLIENT_ID, SystemClock(), topic_patience_ms=TOPIC_PATIENCE_MS, wrap=wrap
            )
        with self._context.scope(cleanup=False):
            return new_client(self.servers, command_settings())

    def registry(self) -> Registry | None:
        """Return the schema registry, or None if none is known."""
        if not isinstance(self._cluster, Cluster):
            with self._context.scope(cleanup=False):
                return optional_registry()
        if self._registry is not None:
            return open_registry(os.fspath(self._registry))
        try:
            settings = self._cluster.schema_registry.client_config
        except ClusterError:
            return None
        user, _, password = settings.get("basic.auth.user.info", "").partition(":")
        return open_registry(settings["url"], user=user or None, password=password, ca=settings.get("ssl.ca.location"))

    @contextlib.contextmanager
    def reported(self) -> Iterator[None]:
        """Turn the failures of the cluster and the registry into a ClusterError."""
        with _as_cluster_error(), failures_reported(self.servers):
            yield


def warn(text: str) -> None:
    """Warn the caller. It is shown each time, because Python's default would hide the same loss in a later read."""
    warnings.warn_explicit(text, TopicWarning, "odradek", 0, "odradek")


def _texts(config: Mapping[str, object]) -> dict[str, str]:
    return {key: str(value).lower() if isinstance(value, bool) else str(value) for key, value in config.items()}


@contextlib.contextmanager
def _as_cluster_error() -> Iterator[None]:
    try:
        yield
    except (CommandError, SchemaError, click.ClickException) as error:
        raise ClusterError(_OPTION.sub(lambda found: _ARGUMENTS[found[0]], str(error))) from None
