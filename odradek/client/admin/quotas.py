"""Lists and changes the quotas of users, client ids and IP addresses."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any, NamedTuple

from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.message import Request
from odradek.network.protocol.messages import alter_client_quotas as alter
from odradek.network.protocol.messages.describe_client_quotas import DescribeClientQuotasRequest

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


def list_quotas(call: Callable[[Request], Any]) -> dict[QuotaEntity, dict[str, float]]:
    """All quotas, according to the broker that `call` reaches. Raises ApiError."""
    response = call(DescribeClientQuotasRequest(components=[]))
    if response.error_code:
        raise ApiError(ErrorCode.of(response.error_code), response.error_message)
    return {QuotaEntity.of(each.entity): {it.key: it.value for it in each.values} for each in response.entries or ()}


def alter_quotas(
    client: ClusterClient, changes: Mapping[QuotaEntity, Mapping[str, float | None]], *, validate_only: bool = False
) -> list[tuple[int, str | None]]:
    """Set quotas, and delete those without a value. Returns the error code and message of each entity, in order."""
    entries = [
        alter.EntryDataRequest(
            entity=[
                alter.EntityData(entity_type=kind, entity_name=None if name == DEFAULT_ENTITY else name)
                for kind, name in entity.parts.items()
            ],
            ops=[alter.OpData(key=key, value=value or 0.0, remove=value is None) for key, value in values.items()],
        )
        for entity, values in changes.items()
    ]
    response = client.call_controller(alter.AlterClientQuotasRequest(entries=entries, validate_only=validate_only))
    results = {QuotaEntity.of(each.entity): (each.error_code, each.error_message) for each in response.entries}
    return [results[entity] for entity in changes]


def quota_text(value: float) -> str:
    """A quota without a needless fraction."""
    return repr(value) if value % 1 else str(int(value))
