"""The options with which `archive` and `restore` name a schema registry."""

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
from odradek.schemas._admin import RegistryAdmin
from odradek.schemas.registry import RegistryError, open_registry
from odradek.spark_jobs._driver.session import F
from odradek.spark_jobs._settings.connection import BOOTSTRAP
from odradek.spark_jobs.jobs import DEV_REGISTRY

PASSWORD_VARIABLE = "ODRADEK_REGISTRY_PASSWORD"
_OPTIONS = (
    click.option(
        "--schema-registry",
        metavar="URL",
        envvar="ODRADEK_SCHEMA_REGISTRY",
        help="The cluster's schema registry. Default: that of a dev cluster.",
    ),
    click.option(
        "--registry-user",
        metavar="NAME",
        envvar="ODRADEK_REGISTRY_USER",
        help=f"User for the registry. The password is read from {PASSWORD_VARIABLE}.",
    ),
    click.option(
        "--registry-ca",
        metavar="FILE",
        envvar="ODRADEK_REGISTRY_CA",
        help="PEM file with the certificate authority of the registry.",
    ),
)


def registry_options(function: F) -> F:
    """Below `kafka_options`: a job is given the registry, or None, as `registry`. It may add ``--registry-context``."""

    @functools.wraps(function)
    def with_registry(
        *,
        schema_registry: str | None,
        registry_user: str | None,
        registry_ca: str | None,
        registry_context: str | None = None,
        **others: Any,
    ) -> Any:
        password = os.environ.get(PASSWORD_VARIABLE) if registry_user else None
        login = {"user": registry_user, "password": password, "ca": registry_ca, "context": registry_context}
        return function(registry=_opened(schema_registry, login, others["kafka"]), **others)

    decorated: Any = with_registry
    for option in reversed(_OPTIONS):
        decorated = option(decorated)
    return cast(F, decorated)


def _opened(url: str | None, login: dict[str, Any], kafka: Mapping[str, str]) -> RegistryAdmin | None:
    context = click.get_current_context()
    if url and os.path.isdir(url) and context.get_parameter_source("schema_registry") is ParameterSource.ENVIRONMENT:
        url = None  # other commands take a folder of schemas
    if url is None and (find := context.meta.get(DEV_REGISTRY)):
        settings = {name.removeprefix("kafka."): value for name, value in kafka.items()}
        with contextlib.suppress(CommandError):  # the dev cluster has none
            if found := find(kafka[BOOTSTRAP], settings, login["user"]):
                url, defaults = found
                login = {name: value or defaults.get(name) for name, value in login.items()}
    if url is None:
        return None
    if not url.startswith(("http://", "https://")) or any("@" in urlsplit(each).netloc for each in url.split(",")):
        raise click.UsageError("--schema-registry must be an http:// or https:// URL without credentials")
    try:
        return RegistryAdmin(**vars(open_registry(url, **login)))
    except RegistryError as error:
        raise click.UsageError(f"--schema-registry: {error}") from None
