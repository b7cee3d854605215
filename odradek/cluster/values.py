"""The values that a `Cluster` returns: its records, and what clients need to use its schema registry."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from odradek.errors import ClusterError


class Record(NamedTuple):
    """A stored record. `timestamp` is in milliseconds since the epoch."""

    value: bytes | None
    key: bytes | None
    headers: tuple[tuple[str, bytes | None], ...]
    partition: int
    offset: int
    timestamp: int


class SchemaRegistry:
    """The schema registry of a `Cluster`, with Confluent's REST API. It stops with the cluster."""

    def __init__(self, description: Mapping[str, Any]) -> None:
        """Get it from `Cluster.schema_registry` or from the fixture `schema_registry`."""
        self._description = description

    def __repr__(self) -> str:
        return f"SchemaRegistry({self.url!r})"

    @property
    def url(self) -> str:
        """``http://127.0.0.1:PORT``, or ``https://`` if the cluster uses TLS."""
        return str(self._description["url"])

    @property
    def container_url(self) -> str:
        """The URL for clients in containers. Needs the cluster's ``containers``."""
        if not (url := self._description["container_url"]):
            raise ClusterError("the cluster has no listener for containers; pass containers=True")
        return str(url)

    @property
    def client_config(self) -> dict[str, str]:
        """Settings for confluent-kafka's `SchemaRegistryClient`, including `url`. With SASL, the user is "admin"."""
        return self.client_config_of(next(iter(self._description["clients"])))

    def client_config_of(self, user: str) -> dict[str, str]:
        """The same for "admin", "alice" (who reads and registers schemas), "bob" (who reads them) or a user of the
        cluster's ``cluster_file``."""
        return config_of(self._description["clients"], user)


def config_of(clients: Mapping[str, Mapping[str, str]], user: str) -> dict[str, str]:
    """A copy of one user's client settings. Raises ClusterError."""
    if user not in clients:
        raise ClusterError(f"there is no user {user}: the cluster has {', '.join(filter(None, clients)) or 'none'}")
    return dict(clients[user])
