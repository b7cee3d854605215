"""The options that name a schema registry and its login, and the client that they lead to."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

import click

from odradek.cli.connection.client import command_settings
from odradek.cli.connection.client_settings import read_settings
from odradek.cli.connection.profiles import find
from odradek.client.errors import CommandError
from odradek.network.client.librdkafka_keys import overlay

if TYPE_CHECKING:
    from odradek.schemas.registry.admin import RegistryAdmin
    from odradek.schemas.registry.client import Registry

REGISTRY_VARIABLE = "ODRADEK_SCHEMA_REGISTRY"
PASSWORD_VARIABLE = "ODRADEK_REGISTRY_PASSWORD"

_Command = TypeVar("_Command", bound=Callable[..., Any])
_META = "odradek.schema_options"
_URL_WITH_LOGIN = re.compile(r"https?://[^/,]*@")


def _keep(context: click.Context, parameter: click.Parameter, value: Any) -> None:
    if value == "":
        raise click.BadParameter("the value must not be empty")
    context.meta.setdefault(_META, {})[parameter.name] = value


def kept_option(name: str, **settings: Any) -> Any:
    """An option whose value `given` returns."""
    return click.option(name, expose_value=False, callback=_keep, **settings)


def given(name: str) -> Any:
    context = click.get_current_context(silent=True)
    return None if context is None else context.meta.get(_META, {}).get(name)


def registry_options(
    command: _Command, registry_help: str, *own: Any, metavar: str = "URL|FOLDER", contexts: bool = True
) -> _Command:
    """Adds the options that `chosen_registry` reads, and `own`."""
    options = [
        kept_option("--schema-registry", metavar=metavar, envvar=REGISTRY_VARIABLE, help=registry_help),
        *own,
        kept_option(
            "--registry-user", metavar="NAME", envvar="ODRADEK_REGISTRY_USER",
            help=f"User for the registry. The password is read from {PASSWORD_VARIABLE}.",
        ),
        kept_option(
            "--registry-ca", metavar="FILE", envvar="ODRADEK_REGISTRY_CA",
            help="PEM file with the certificate authority of the registry.",
        ),
    ]  # fmt: skip
    if contexts:
        context_help = "Registry context of the subjects and schema ids."
        options.append(kept_option("--registry-context", metavar="NAME", help=context_help))
    for option in reversed(options):
        command = option(command)
    return command


def chosen_registry(needed_by: str, *, has_brokers: bool = True) -> Registry:
    """The registry that the options name, else that of the command's cluster if it is a dev cluster.

    A command without options for brokers uses the cluster that others would by default. Raises CommandError.
    """
    place, user = given("schema_registry"), given("registry_user")
    login = {"user": user, "password": os.environ.get(PASSWORD_VARIABLE), "ca": given("registry_ca")}
    if place is None:
        from odradek.cli.schemas.dev_registry import dev_registry

        servers, settings = _cluster_of_command() if has_brokers else _default_cluster()
        found = dev_registry(servers, settings, user) if servers else None
        if found is None:
            text = f"{needed_by} needs --schema-registry or {REGISTRY_VARIABLE}, or a dev cluster with a registry"
            raise CommandError(text, exit_code=2)
        place, defaults = found
        if user is None:
            login["password"] = None  # it is meant for another registry
        login = {name: value or defaults.get(name) for name, value in login.items()}
    return opened(place, "--schema-registry", login | {"context": given("registry_context")})


def _cluster_of_command() -> tuple[str | None, Mapping[str, str] | None]:
    if not (servers := click.get_current_context().params.get("bootstrap_server")):
        return None, None
    settings = command_settings()
    return servers, overlay(settings.of_file, settings.given)


def _default_cluster() -> tuple[str | None, Mapping[str, str] | None]:
    try:
        found = find(None)
    except CommandError as error:
        from odradek.dev.discovery.running import running_clusters

        if len(running_clusters()) > 1:
            text = "several dev clusters are running: pass a URL from `odradek dev status` as --schema-registry"
            raise CommandError(text, exit_code=2) from error
        return None, None
    named = os.environ.get("ODRADEK_COMMAND_CONFIG")
    file = found.command_config if found.profile or not named else Path(named)
    return found.servers, None if file is None else read_settings(file, f"command-config {file}")


def opened(place: str, option: str, arguments: Mapping[str, Any]) -> Registry:
    """`open_registry` for the value of an option. Raises CommandError."""
    from odradek.schemas.errors import RegistryError
    from odradek.schemas.registry.client import open_registry

    if _URL_WITH_LOGIN.search(place):
        remedy = "--from-user" if option == "--from" else f"--registry-user and {PASSWORD_VARIABLE}"
        raise CommandError(f"the registry URL must not contain credentials; use {remedy}", exit_code=2)
    if not place.startswith(("http://", "https://")) and not os.path.isdir(place):
        raise CommandError(
            f"the schema registry {place!r} is neither an http:// or https:// URL nor a directory", exit_code=2
        )
    try:
        return open_registry(place, **arguments)
    except RegistryError as error:
        raise CommandError(f"{option}: {error}", exit_code=2) from None


def admin_of(registry: Registry) -> RegistryAdmin:
    """Raises CommandError for a directory of schemas."""
    from odradek.schemas.registry.admin import RegistryAdmin
    from odradek.schemas.registry.client import HttpRegistry

    if not isinstance(registry, HttpRegistry):
        raise CommandError(f"{registry.place} is a directory, and this command needs a registry's URL", exit_code=2)
    return RegistryAdmin(**vars(registry))
