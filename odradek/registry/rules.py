"""The rules for versions and ids: pure functions from the state to a result, a change or a RestError."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from odradek.registry import settings
from odradek.registry.errors import Code, RestError
from odradek.registry.formats.values import Source
from odradek.registry.names import context_of, qualified
from odradek.registry.records import (
    DELETE_SUBJECT,
    MAX_INT,
    SCHEMA,
    Json,
    Key,
    Record,
    Schema,
    Version,
    ids_record,
    record,
    version_record,
)
from odradek.registry.settings import Change, subject_not_found
from odradek.registry.state import State
from odradek.schemas.registry.client import MAX_REFERENCES

LATEST = -1

# Here and in other errors, clients match Confluent's words.
_SOFT_DELETED = "was soft deleted.Set permanent=true to delete permanently"
_NOT_SOFT_DELETED = "was not deleted first before being permanently deleted"


class Wanted(NamedTuple):
    """The id and version that a registration asks for."""

    id: int | None = None
    version: int | None = None
    """LATEST asks for a new version unless the latest one has the schema."""

    def candidates(self, versions: list[Version]) -> list[Version]:
        """Those of a subject's versions that would fulfil the request if they had the schema."""
        if self.version == LATEST:
            return versions[-1:]
        return [each for each in versions if self.version in (None, each.version)]


def existing_versions(state: State, subject: str, *, deleted: bool = False) -> list[Version]:
    found = state.versions(subject, deleted=deleted)
    if not found:
        raise subject_not_found(subject)
    return found


def find_version(state: State, subject: str, number: int, *, deleted: bool = False) -> Version:
    found = state.version(subject, number)
    if found is not None and (deleted or not found.deleted):
        return found
    versions = existing_versions(state, subject, deleted=deleted)
    if number != LATEST:
        raise RestError(Code.VERSION_NOT_FOUND, f"Version {number} not found.")
    return versions[-1]


def pinned(state: State, context: str, schema: Schema) -> Schema:
    """A new schema whose references name existing versions by number. Raises RestError."""
    if len(schema.references) > MAX_REFERENCES:
        raise _too_many_references()
    if len({each.name for each in schema.references}) < len(schema.references):
        raise RestError(Code.INVALID_SCHEMA, "Invalid schema: two references have the same name")
    references = []
    for each in schema.references:
        live = state.versions(qualified(context, each.subject)) if each.version == LATEST else None
        references.append(each._replace(version=live[-1].version) if live else each)
    return schema._replace(references=tuple(references))


def referenced(state: State, context: str, schema: Schema, *, may_miss: bool = False) -> list[tuple[str, Version]]:
    """The direct and indirect references by name, each after those that it refers to. Raises RestError."""
    found: list[tuple[str, Version]] = []
    seen: set[tuple[str, Version]] = set()

    def visit(context: str, schema: Schema) -> None:
        for name, subject, number in schema.references:
            target = state.version(qualified(context, subject), number)
            if target is None and may_miss:
                continue
            if target is None:
                text = f"Invalid schema: the reference {name} names version {number} of '{subject}', which is missing"
                raise RestError(Code.INVALID_SCHEMA, text, may_be_stale=True)
            if (name, target) not in seen:
                seen.add((name, target))
                if len(seen) > MAX_REFERENCES:
                    raise _too_many_references()
                visit(target.context, target.schema)
                found.append((name, target))

    visit(context, schema)
    return found


def referenced_subjects(state: State, context: str, schema: Schema) -> set[str]:
    return {each.subject for _, each in referenced(state, context, schema, may_miss=True)}


def source(state: State, context: str, schema: Schema) -> Source:
    references = referenced(state, context, schema)
    return Source(schema.kind, schema.text, tuple((name, each.schema.text) for name, each in references))


def to_compare(versions: list[Version], schema: Schema, config: Json) -> list[Version]:
    """Those of a subject's versions that a new schema must be compatible with, the newest first."""
    group = config.get("compatibilityGroup")
    if group and isinstance(group, str):
        own = settings.properties(schema).get(group)
        versions = [each for each in versions if settings.properties(each.schema).get(group) == own]
    return versions[::-1] if config[settings.LEVEL].endswith("_TRANSITIVE") else versions[-1:]


def directions(config: Json) -> list[bool]:
    """For each comparison that the level demands, whether the new schema is the reader."""
    way = config[settings.LEVEL].removesuffix("_TRANSITIVE")
    return {"NONE": [], "BACKWARD": [True], "FORWARD": [False]}.get(way, [True, False])


def check_registration(state: State, subject: str, wanted: Wanted) -> None:
    """Whether the subject's mode allows a new version."""
    settings.check_writable(state, subject)
    is_import = settings.mode_of(state, subject) == settings.IMPORT
    if is_import and wanted.id is None:
        raise RestError(Code.NOT_PERMITTED, f"Subject '{subject}' is in IMPORT mode, so the request needs an id")
    if not is_import and wanted.id is not None:
        raise RestError(Code.NOT_PERMITTED, f"Subject '{subject}' is not in import mode, so the id cannot be chosen")


def registered(matches: list[Version], wanted: Wanted, *, is_import: bool) -> Version | None:
    """The version that makes a registration unnecessary, among the `candidates` with an equal schema."""
    with_id = [each for each in matches if wanted.id in (None, each.id)]
    if matches and not with_id and not is_import:
        raise RestError(Code.ID_MISMATCH, f"The schema is registered with id {matches[-1].id}, not {wanted.id}")
    return with_id[-1] if with_id else None


def next_version(state: State, subject: str) -> int:
    return max(state.subjects.get(subject, ()), default=0) + 1


def register(state: State, subject: str, schema: Schema, wanted: Wanted) -> Change:
    """Add a version whose schema is valid and, if the mode demands it, compatible."""
    check_registration(state, subject, wanted)
    context = context_of(subject)
    for name, target in referenced(state, context, schema) if wanted.id is None else ():
        if target.deleted:
            raise RestError(Code.INVALID_SCHEMA, f"Invalid schema: the reference {name} names a deleted version")
    number = next_version(state, subject)
    if wanted.id is None:
        if wanted.version not in (None, LATEST, number):
            text = f"the next version of '{subject}' is {number}, not {wanted.version}"
            raise RestError(Code.INVALID_SCHEMA, f"Version is not one more than previous version: {text}")
        same = [each for each in state.with_schema(context, schema)[:1] if _resolves_to(state, each)]
        schema_id = same[0].id if same else state.highest_ids.get(context, 0) + 1
    else:
        schema_id, number = wanted.id, wanted.version if wanted.version and wanted.version != LATEST else number
        if any(each.schema != schema for each in state.with_id(context, schema_id)):
            raise RestError(Code.NOT_PERMITTED, f"Overwrite new schema with id {schema_id} is not permitted")
        if (old := state.version(subject, number)) and old.id != schema_id:
            raise RestError(Code.NOT_PERMITTED, f"Version {number} of '{subject}' exists with id {old.id}")
    if max(schema_id, number) > MAX_INT:
        raise RestError(Code.NOT_PERMITTED, f"No id or version above {MAX_INT} can be assigned")
    new = Version(subject, number, schema_id, schema, schema.guid())
    raised = {context: schema_id} if schema_id > state.highest_ids.get(context, 0) else None
    return Change([version_record(new)], new.fields(), raised)


def delete_version(state: State, subject: str, number: int, *, permanent: bool) -> Change:
    found = find_version(state, subject, number, deleted=permanent or number != LATEST)
    settings.check_writable(state, subject)
    what = f"Subject '{subject}' Version {found.version}"
    if found.deleted and not permanent:
        raise RestError(Code.VERSION_SOFT_DELETED, f"{what} {_SOFT_DELETED}")
    _check_unreferenced(state, [found], permanent=permanent)
    if permanent and not found.deleted:
        raise RestError(Code.VERSION_NOT_SOFT_DELETED, f"{what} {_NOT_SOFT_DELETED}")
    if permanent:
        return Change(_erased(state, [found]), found.version)
    is_last = state.versions(subject) == [found]
    return Change([version_record(found, deleted=True), *settings.forget(state, subject) * is_last], found.version)


def delete_subject(state: State, subject: str, *, permanent: bool) -> Change:
    versions, live = existing_versions(state, subject, deleted=True), state.versions(subject)
    settings.check_writable(state, subject)
    what = f"Subject '{subject}'"
    if not live and not permanent:
        raise RestError(Code.SUBJECT_SOFT_DELETED, f"{what} {_SOFT_DELETED}")
    _check_unreferenced(state, versions if permanent else live, permanent=permanent)
    if live and permanent:
        raise RestError(Code.SUBJECT_NOT_SOFT_DELETED, f"{what} {_NOT_SOFT_DELETED}")
    if permanent:
        return Change(_erased(state, versions), [each.version for each in versions])
    deletion = record(Key(DELETE_SUBJECT, subject), {"subject": subject, "version": versions[-1].version})
    return Change([deletion, *settings.forget(state, subject)], [each.version for each in live])


def _resolves_to(state: State, version: Version) -> bool:
    """Whether a version's id still resolves to its schema. Another registry may have given the id to a second one."""
    return state.with_id(version.context, version.id)[-1].schema == version.schema


def _erased(state: State, versions: list[Version]) -> list[Record]:
    """Return the records that erase versions: tombstones, and the highest id, which must outlast their compaction."""
    context = versions[0].context
    keys = [Key(SCHEMA, each.subject, each.version) for each in versions]
    return [ids_record(context, state.highest_ids[context]), *(each for key in keys for each in state.tombstones(key))]


def _check_unreferenced(state: State, versions: Iterable[Version], *, permanent: bool) -> None:
    """Raise RestError if other schemas refer to the versions that are to be deleted.

    A soft-deleted schema still resolves by id, so it keeps its references from permanent deletion.
    """
    doomed = dict.fromkeys(versions)
    for version in doomed:
        ids = {each.id for each in state.referrers(version) if each not in doomed and (permanent or not each.deleted)}
        if ids:
            text = f"version {version.version} of '{version.subject}' is referenced by the ids {sorted(ids)[:20]}"
            raise RestError(Code.REFERENCED, f"One or more references exist to the schema: {text}")


def _too_many_references() -> RestError:
    return RestError(Code.SCHEMA_TOO_LARGE, f"The schema has more than {MAX_REFERENCES} direct and indirect references")
