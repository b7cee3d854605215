"""The options that name a schema registry and its login, and the client that they lead to."""

from __future__ import annotations

import functools
import os
import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

import click

from odradek.cli.connection.client import command_settings
from odradek.cli.connection.client_settings import ClientSettings, read_settings
from odradek.cli.connection.profiles import find
from odradek.client.errors import CommandError, NoRegistryError
from odradek.network.client.librdkafka_keys import overlay
from odradek.network.client.registry_keys import URL, Login, with_client_file

if TYPE_CHECKING:
    from odradek.schemas.registry.admin import RegistryAdmin
    from odradek.schemas.registry.client import Registry

REGISTRY_VARIABLE = "ODRADEK_SCHEMA_REGISTRY"
PASSWORD_VARIABLE = "ODRADEK_REGISTRY_PASSWORD"
SOURCE_PASSWORD_VARIABLE = "ODRADEK_SOURCE_REGISTRY_PASSWORD"

_Command = TypeVar("_Command", bound=Callable[..., Any])
_FILE_VARIABLE = "ODRADEK_COMMAND_CONFIG"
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


def client_file_option(command: _Command) -> _Command:
    """Add `--command-config` to a command that has no options for brokers."""
    file = click.Path(exists=True, dir_okay=False, path_type=Path)
    help_text = f"Client file with {URL} and its login."
    option = click.option("--command-config", "-F", type=file, expose_value=False, callback=_keep, help=help_text)
    return option(command)


def chosen_registry(needed_by: str, *, has_brokers: bool = True) -> Registry:
    """The registry that the options name, else that of the client settings, else that of a dev cluster.

    A command without options for brokers uses the cluster that others would by default. Raises CommandError.
    """
    place, user = given("schema_registry"), given("registry_user")
    login = {"user": user, "password": os.environ.get(PASSWORD_VARIABLE), "ca": given("registry_ca")}
    servers, settings = _cluster_of_command() if has_brokers else _default_cluster(is_needed=place is None)
    if settings is not None:
        place, login = _with_settings(place, login, settings)
    if place is None:
        from odradek.cli.schemas.dev_registry import dev_registry

        merged = None if settings is None else overlay(settings.of_file, settings.given)
        found = dev_registry(servers, merged, user) if servers else None
        if found is None:
            text = f"{needed_by} needs --schema-registry or {REGISTRY_VARIABLE}, or a dev cluster with a registry"
            raise NoRegistryError(f"{text}, or a client file with {URL}", exit_code=2)
        place, defaults = found
        if user is None:
            login["password"] = None  # it is meant for another registry
        login = {name: value or defaults.get(name) for name, value in login.items()}
    return opened(place, "--schema-registry", login | {"context": given("registry_context")})


def optional_registry() -> Registry | None:
    """The registry of `chosen_registry`, or None if nothing names one. Raises CommandError."""
    try:
        return chosen_registry("")
    except NoRegistryError:
        return None


def _with_settings(place: str | None, login: Login, settings: ClientSettings) -> tuple[str | None, Login]:
    """Complete the registry's URL and login from `-X` and the client file.

    A URL from `-X` gets the file's login only if the file has that URL too.
    """
    try:
        place, login = with_client_file(place, login, {URL: place or "", **settings.given})
        own = {key: value for key, value in settings.given.items() if key != URL}
        return with_client_file(place, login, overlay(settings.of_file, own))
    except ValueError as error:
        raise CommandError(f"{settings.source or '-X'}: {error}", exit_code=2) from None


def _cluster_of_command() -> tuple[str | None, ClientSettings | None]:
    servers = click.get_current_context().params.get("bootstrap_server")
    return (servers, command_settings()) if servers else (None, None)


def _default_cluster(*, is_needed: bool) -> tuple[str | None, ClientSettings | None]:
    """Return the default cluster's addresses and client settings.

    Without `is_needed`, it returns only a client file that the user has named.
    """
    said, named = given("command_config"), os.environ.get(_FILE_VARIABLE)
    file = said or (Path(named) if named else None)
    read = functools.cache(_read)  # a pipe can be read only once
    if not is_needed or (said and read(said).get(URL)):
        return None, read(file) if file else None
    try:
        found = find(None)
    except CommandError as error:
        from odradek.dev.discovery.running import running_clusters

        if len(running_clusters()) > 1 and not (file and read(file).get(URL)):
            text = "several dev clusters are running: pass a URL from `odradek dev status` as --schema-registry"
            raise CommandError(text, exit_code=2) from error
        return None, read(file) if file else None
    file = said or (found.command_config if found.profile or not named else file)
    return found.servers, read(file) if file else None


def _read(file: Path) -> ClientSettings:
    source = f"command-config {file}"
    return ClientSettings(of_file=read_settings(file, source), source=source)


def opened(place: str, option: str, arguments: Mapping[str, Any]) -> Registry:
    """Open the registry that an option names by its URL or directory. Raises CommandError."""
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
    """Return the admin client of a registry. Raises CommandError for a directory of schemas."""
    from odradek.schemas.registry.admin import RegistryAdmin
    from odradek.schemas.registry.client import HttpRegistry

    if not isinstance(registry, HttpRegistry):
        raise CommandError(f"{registry.place} is a directory, and this command needs a registry's URL", exit_code=2)
    return RegistryAdmin(**vars(registry))
