"""The console's schema registry, which only the broker's configuration names."""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.console.schemas.worker import SchemaWorker
from odradek.schemas.errors import RegistryError
from odradek.schemas.registry.client import open_registry

if TYPE_CHECKING:
    from odradek.broker.config.kafka_config import KafkaConfig

URL = "odradek.console.schema.registry.url"
USER = "odradek.console.schema.registry.user"
PASSWORD = "odradek.console.schema.registry.password"
CA = "odradek.console.schema.registry.ca.location"


def configured_worker(config: KafkaConfig) -> SchemaWorker | None:
    """Return the `SchemaWorker` of the configured registry, or None without one.

    It starts no process and opens no connection. Raises `ConfigError`.
    """
    url, user, password, ca = (config[key] or None for key in (URL, USER, PASSWORD, CA))
    if url is None:
        return None
    for each in url.split(","):
        _check_url(each.strip())
    if password is not None and user is None:
        raise ConfigError(f"{PASSWORD} requires {USER}")
    try:
        open_registry(url, ca=ca)
    except RegistryError as error:
        raise ConfigError(f"{CA}: {error}") from None
    return SchemaWorker(url, user, password, ca)


def _check_url(url: str) -> None:
    """Raise `ConfigError` for a registry URL that is invalid or has credentials.

    The messages do not quote the URL, which may contain a password.
    """
    if "@" in url:
        raise ConfigError(f"{URL} must not contain credentials; set {USER} and {PASSWORD}")
    try:
        parts = urlsplit(url)
        is_valid = url.startswith(("http://", "https://")) and bool(parts.hostname) and parts.port != 0
    except ValueError:
        is_valid = False
    if not is_valid:
        raise ConfigError(f"{URL} must be http://HOST[:PORT] or https://HOST[:PORT], or a list of those")
