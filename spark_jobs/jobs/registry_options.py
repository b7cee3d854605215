"""The options with which jobs name a schema registry."""

from __future__ import annotations

import contextlib
import functools
import os
from collections.abc import Mapping
from typing import Any, cast
from urllib.parse import urlsplit

import click
from click.core import ParameterSource

from odradek.client.errors import CommandError
from odradek.log.files.properties_text import parse_properties
from odradek.network.client.registry_keys import KEYS, Login, with_client_file
from odradek.network.config_providers import resolve
from odradek.schemas.errors import RegistryError
from odradek.schemas.registry.admin import RegistryAdmin
from odradek.schemas.registry.client import open_registry
from odradek.spark_jobs.driver.session import CLIENT_SETTINGS, F
from odradek.spark_jobs.jobs import DEV_REGISTRY
from odradek.spark_jobs.options.connection import BOOTSTRAP

REGISTRY_VARIABLE = "ODRADEK_SCHEMA_REGISTRY"
_PASSWORD_VARIABLE = "ODRADEK_REGISTRY_PASSWORD"


def login_options(function: F) -> F:
    """Add ``--registry-user`` and ``--registry-ca`` to a job, for `login_of`."""
    user_help = f"User for the registry. The password is read from {_PASSWORD_VARIABLE}."
    ca_help = "PEM file with the certificate authority of the registry."
    with_ca = click.option("--registry-ca", metavar="FILE", help=ca_help)(function)
    return click.option("--registry-user", metavar="NAME", help=user_help)(with_ca)


def context_option(function: F) -> F:
    """Add ``--registry-context`` to a job, for `login_of`."""
    help_text = "Registry context in which schema ids are looked up."
    return click.option("--registry-context", metavar="NAME", help=help_text)(function)


def login_of(
    registry_user: str | None = None, registry_ca: str | None = None, registry_context: str | None = None
) -> Login:
    """Build a registry login from the options, and else from the environment."""
    user = registry_user or os.environ.get("ODRADEK_REGISTRY_USER") or None
    password = os.environ.get(_PASSWORD_VARIABLE) if user else None
    ca = registry_ca or os.environ.get("ODRADEK_REGISTRY_CA") or None
    return {"user": user, "password": password, "ca": ca, "context": registry_context}


def of_client_file(url: str | None, login: Login) -> tuple[str | None, Login]:
    """Complete a registry's URL and login from the file of ``--command-config``. Raises click.UsageError."""
    context = click.get_current_context(silent=True)
    settings = {} if context is None else context.meta.get(CLIENT_SETTINGS, {})
    if KEYS.isdisjoint(settings):
        return url, login
    try:
        return with_client_file(url, login, resolve(settings, parse_properties))
    except (OSError, ValueError) as error:
        raise click.UsageError(f"--command-config: {error}") from None


def dev_registry(kafka: Mapping[str, str], login: Login) -> tuple[str | None, Login]:
    """The URL and the completed login, if these options name a dev cluster. Raises CommandError if it has none."""
    context = click.get_current_context(silent=True)
    find = None if context is None else context.meta.get(DEV_REGISTRY)
    settings = {name.removeprefix("kafka."): value for name, value in kafka.items()}
    if find is None or (found := find(kafka.get(BOOTSTRAP, ""), settings, login["user"])) is None:
        return None, login
    url, defaults = found
    return url, {name: value or defaults.get(name) for name, value in login.items()}


def registry_options(function: F) -> F:
    """Add ``--schema-registry`` and its login to a job, which is given the registry, or None, as `registry`.

    It must stand below `kafka_options`. The job may add `context_option`.
    """

    @click.option(
        "--schema-registry",
        metavar="URL",
        envvar=REGISTRY_VARIABLE,
        help="The cluster's schema registry. Default: that of the client file, or of a dev cluster.",
    )
    @login_options
    @functools.wraps(function)
    def with_registry(*, schema_registry: str | None, **others: Any) -> Any:
        login = login_of(others.pop("registry_user"), others.pop("registry_ca"), others.pop("registry_context", None))
        return function(registry=_opened(schema_registry, login, others["kafka"]), **others)

    return cast(F, with_registry)


def _opened(url: str | None, login: Login, kafka: Mapping[str, str]) -> RegistryAdmin | None:
    context = click.get_current_context()
    if url and os.path.isdir(url) and context.get_parameter_source("schema_registry") is ParameterSource.ENVIRONMENT:
        url = None  # other commands take a folder of schemas
    url, login = of_client_file(url, login)
    if url is None:
        with contextlib.suppress(CommandError):  # the dev cluster has none
            url, login = dev_registry(kafka, login)
    if url is None:
        return None
    if not url.startswith(("http://", "https://")) or any("@" in urlsplit(each).netloc for each in url.split(",")):
        raise click.UsageError("--schema-registry must be an http:// or https:// URL without credentials")
    try:
        return RegistryAdmin(**vars(open_registry(url, **login)))
    except RegistryError as error:
        raise click.UsageError(f"--schema-registry: {error}") from None
