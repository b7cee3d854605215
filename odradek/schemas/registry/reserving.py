"""Reads the highest id of a registry, and makes another registry assign only higher ones.

The REST API has no call that sets it. So a placeholder is imported with that id, and deleted for good.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from odradek.schemas.errors import RegistryError
from odradek.schemas.registry.admin import NO_SCHEMA, RefusedError, RegistryAdmin, Version
from odradek.schemas.registry.subjects import context_of

_SUBJECT = "odradek-highest-id"
_PLACEHOLDER = '{"type":"fixed","name":"odradek.HighestId","size":1}'


def highest_ids(registry: RegistryAdmin, versions: Iterable[Version]) -> dict[str, int]:
    """Return the highest id that was ever assigned in each context of these versions. Raises RegistryError.

    The default context also counts if the login sees none of its subjects.
    """
    known: dict[str, int] = {}
    for each in versions:
        context = context_of(each.subject)
        known[context] = max(each.id, known.get(context, 0))
    found = {context: registry.highest_id(context, schema_id) for context, schema_id in known.items()}
    hidden_id = 0 if "" in found or context_of(registry.subject or "") else registry.hidden().highest_id
    return found | {"": hidden_id} if hidden_id else found


def reserve_ids(registry: RegistryAdmin, highest: Mapping[str, int], imports: Iterable[Version] = ()) -> None:
    """Keep the registry from assigning the ids up to `highest`, unless `imports` will. Raises RegistryError."""
    covered = {(context_of(each.subject), each.id) for each in imports}
    for context, schema_id in sorted(highest.items() - covered):
        if _has_reached(registry, context, schema_id):
            continue
        try:
            registry.set_mode(context + _SUBJECT, "IMPORT")
            registry.register(context + _SUBJECT, {"schema": _PLACEHOLDER, "id": schema_id, "version": 1})
            release_placeholders(registry, [context])
        except RefusedError as error:
            raise RegistryError(
                f"cannot reserve the ids up to {schema_id} with the subject {context}{_SUBJECT}: {error}"
            ) from None


def release_placeholders(registry: RegistryAdmin, contexts: Iterable[str]) -> None:
    """Delete the placeholders of these contexts, which an interrupted run may have left. Raises RegistryError."""
    for subject in sorted({context + _SUBJECT for context in contexts} & set(registry.subjects(deleted=True))):
        registry.delete(subject, None, permanent=True)
        registry.set_mode(subject, "")


def _has_reached(registry: RegistryAdmin, context: str, schema_id: int) -> bool:
    """Whether the registry has assigned this id or a higher one. Only the id of a schema can be asked for that."""
    for subject in registry.subjects(deleted=True):
        if context_of(subject) == context:
            first = registry.version(subject, registry.versions(subject, deleted=True)[0], deleted=True)
            return registry.highest_id(context, first.id) >= schema_id or _is_taken(registry, context, schema_id)
    return False


def _is_taken(registry: RegistryAdmin, context: str, schema_id: int) -> bool:
    """Whether a schema has this id, for a registry that does not tell its highest."""
    try:
        registry.highest_id(context, schema_id)
    except RefusedError as error:
        if error.code == NO_SCHEMA:
            return False
        raise
    return True
