"""Lists and changes the quotas of users, client ids and IP addresses."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.message import Request
from odradek.network.protocol.messages import alter_client_quotas as alter
from odradek.network.protocol.messages.describe_client_quotas import (
    ComponentData,
    DescribeClientQuotasRequest,
    EntryData,
)

DEFAULT_ENTITY = "<default>"
"""In place of a name: whoever has no quota of their own."""
ENTITY_TYPES = ("user", "client-id", "ip")


class QuotaEntity(NamedTuple):
    """Whom a quota limits: a user, a client id, both together, or an address."""

    user: str | None = None
    client_id: str | None = None
    ip: str | None = None

    def __str__(self) -> str:
        return ", ".join(f"{kind} {name}" for kind, name in self.parts.items())

    @classmethod
    def of(cls, parts: Iterable[Any]) -> QuotaEntity:
        """The entity of a response."""
        names = {each.entity_type: DEFAULT_ENTITY if each.entity_name is None else each.entity_name for each in parts}
        return cls(*map(names.get, ENTITY_TYPES))

    @property
    def parts(self) -> dict[str, str]:
        """The names by the types of the protocol."""
        return {kind: name for kind, name in zip(ENTITY_TYPES, self, strict=True) if name is not None}


def describe_quotas(call: Callable[[Request], Any], components: Sequence[ComponentData] = ()) -> list[EntryData]:
    """The quotas of the entities that have exactly these components, or of all. Raises ApiError."""
    response = call(DescribeClientQuotasRequest(components=list(components), strict=bool(components)))
    if response.error_code:
        raise ApiError(ErrorCode.of(response.error_code), response.error_message)
    return list(response.entries or ())


def list_quotas(call: Callable[[Request], Any]) -> dict[QuotaEntity, dict[str, float]]:
    """All quotas, according to the broker that `call` reaches. Raises ApiError."""
    return {QuotaEntity.of(each.entity): {it.key: it.value for it in each.values} for each in describe_quotas(call)}


def alter_quotas(
    client: ClusterClient, changes: Mapping[QuotaEntity, Mapping[str, float | None]], *, validate_only: bool = False
) -> list[tuple[int, str | None]]:
    """Set quotas, and delete those without a value. Returns the error code and message of each entity, in order."""
    entries = [
        ([(kind, None if name == DEFAULT_ENTITY else name) for kind, name in entity.parts.items()], values)
        for entity, values in changes.items()
    ]
    found = alter_quota_entries(client, entries, validate_only=validate_only)
    results = {QuotaEntity.of(each.entity): (each.error_code, each.error_message) for each in found}
    return [results[entity] for entity in changes]


def alter_quota_entries(
    client: ClusterClient,
    changes: Iterable[tuple[Iterable[tuple[str, str | None]], Mapping[str, float | None]]],
    *,
    validate_only: bool,
) -> list[Any]:
    """Do as `alter_quotas` for entities as pairs of type and name, with None for the default. Returns the results."""
    entries = [
        alter.EntryDataRequest(
            entity=[alter.EntityData(entity_type=kind, entity_name=name) for kind, name in parts],
            ops=[alter.OpData(key=key, value=value or 0.0, remove=value is None) for key, value in values.items()],
        )
        for parts, values in changes
    ]
    return list(
        client.call_controller(alter.AlterClientQuotasRequest(entries=entries, validate_only=validate_only)).entries
    )


def quota_text(value: float) -> str:
    """A quota without a needless fraction."""
    return repr(value) if value % 1 else str(int(value))
