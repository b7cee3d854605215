"""The steps that need a schema's meaning: canonical text, lookups and compatibility. They wait for child processes."""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from typing import NamedTuple

from odradek._registry import rules, settings
from odradek._registry.errors import Code, RestError
from odradek._registry.formats.pool import Pool
from odradek._registry.formats.values import InvalidSchemaError, Parsed, Source, TooExpensiveError
from odradek._registry.names import context_of
from odradek._registry.records import Json, Schema, Version
from odradek._registry.settings import Change
from odradek._registry.state import State

MAX_REMEMBERED = 50_000
"""Stored schemas whose printed forms are remembered. At the limit, all are forgotten."""


class StaleError(Exception):
    """The state changed while schemas were being compared, so the request has to be decided again."""


class _Prints(NamedTuple):
    """Digests of a schema's printed forms."""

    canonical: bytes
    normalized: bytes

    @classmethod
    def of(cls, parsed: Parsed) -> _Prints:
        return cls(*(hashlib.sha256(each.encode()).digest() for each in parsed))


class Comparisons:
    """The methods raise RestError and the errors of `formats.values`."""

    def __init__(self, state: State, pool: Pool) -> None:
        self._state = state
        self._pool = pool
        self._prints: dict[Version, _Prints | None] = {}

    async def serialized(self, version: Version) -> str:
        return await self._pool.serialized(self._source(version))

    async def look_up(self, subject: str, schema: Schema, *, normalize: bool, deleted: bool) -> Version:
        """The newest version with this schema. If none has the same canonical text, normalized forms are compared."""
        state, context = self._state, context_of(subject)
        versions = rules.existing_versions(state, subject, deleted=deleted)
        schema = rules.pinned(state, context, schema)
        config = settings.config_of(state, subject)
        found = [] if normalize else [each for each in versions if each.schema == schema]
        if not found:
            parsed = await self._pool.parse(rules.source(state, context, schema))
            for by_normalized in (False, True):
                found = found or await self._matches(versions, schema, parsed, config, normalize=by_normalized)
        if not found:
            raise RestError(Code.SCHEMA_NOT_FOUND, "Schema not found")
        return max(found, key=lambda each: (not each.deleted, each.version))

    async def check(self, subject: str, schema: Schema, number: int | None) -> list[str]:
        """The reasons against a schema: by one version, or without `number` by those that registering would compare."""
        state, context = self._state, context_of(subject)
        versions, config = state.versions(subject), settings.config_of(state, subject)
        schema = settings.completed(rules.pinned(state, context, schema), _latest(versions), config)
        if number is None:
            versions = rules.to_compare(versions, schema, config)
        elif number == rules.LATEST:
            versions = versions[-1:]
        else:
            versions = [rules.find_version(state, subject, number)]
        source = rules.source(state, context, schema)
        await self._pool.parse(source)
        return await self._reasons(source, versions, config)

    async def prepare(
        self, subject: str, schema: Schema, wanted: rules.Wanted, *, normalize: bool
    ) -> Callable[[], Change]:
        """Parse and compare a schema for registration, without holding up other writes.

        Returns the final step, which assigns the id, or raises StaleError if the basis of these checks has changed.
        """
        state, context = self._state, context_of(subject)
        versions, config = state.versions(subject), settings.config_of(state, subject)
        is_import = settings.mode_of(state, subject) == settings.IMPORT
        if not schema.text and versions and (schema.metadata or schema.rule_set):
            schema = versions[-1].schema._replace(metadata=schema.metadata, rule_set=schema.rule_set)
        schema = rules.pinned(state, context, schema)

        def basis() -> object:
            current = settings.config_of(state, subject), settings.mode_of(state, subject)
            return state.versions(subject), current, rules.referenced(state, context, schema)

        before, source = basis(), rules.source(state, context, schema)
        known = rules.registered([each for each in versions if each.schema == schema], wanted, is_import=is_import)
        new = schema
        if known is None:
            parsed = await self._pool.parse(source)
            inherited = None if is_import else config
            matches = await self._matches(versions, schema, parsed, inherited, normalize=normalize)
            known = rules.registered(matches, wanted, is_import=is_import)
            new = schema._replace(text=parsed.normalized if normalize else parsed.canonical)
        if known is None:
            rules.check_registration(state, subject, wanted)
        if known is None and not is_import:
            new = settings.completed(new, _latest(versions), config)
            if reasons := await self._reasons(source, rules.to_compare(versions, new, config), config):
                text = f"The schema is incompatible with an earlier schema for subject '{subject}': "
                raise RestError(Code.INCOMPATIBLE, text + "; ".join(reasons))
        elif known is None and wanted.id is not None:
            new = await self._spelled_as_stored(state.with_id(context, wanted.id)[-1:], new, parsed)

        def decide() -> Change:
            if basis() != before:
                raise StaleError
            return Change([], known.fields()) if known else rules.register(state, subject, new, wanted)

        return decide

    async def _spelled_as_stored(self, holders: list[Version], schema: Schema, parsed: Parsed) -> Schema:
        """An import may repeat an id whose text another registry has printed differently."""
        same = await self._matches(holders, schema, parsed, None, normalize=False)
        return same[0].schema if same else schema

    async def _matches(
        self, versions: list[Version], schema: Schema, parsed: Parsed, config: Json | None, *, normalize: bool
    ) -> list[Version]:
        """The versions with an equal schema, whichever registry printed their text.

        With `config`, a schema also equals a version that has the metadata and rules which it would inherit.
        """
        inherited = [] if config is None else [settings.completed(schema, _latest(versions), config)]
        shapes = {_shape(each, normalize=normalize) for each in (schema, *inherited)}
        prints, found = _Prints.of(parsed), []
        for each in versions:
            if _shape(each.schema, normalize=normalize) not in shapes:
                continue
            stored = prints if each.schema.text == parsed.canonical else await self._prints_of(each)
            if stored and (
                stored.normalized == prints.normalized if normalize else stored.canonical == prints.canonical
            ):
                found.append(each)
        return found

    async def _prints_of(self, version: Version) -> _Prints | None:
        """None for a stored schema that cannot be parsed."""
        if version not in self._prints:
            try:
                prints = _Prints.of(await self._pool.parse(self._source(version)))
            except TooExpensiveError:
                raise  # it may have been the machine's load, and a miss would register the schema a second time
            except (InvalidSchemaError, RestError):
                prints = None
            if len(self._prints) >= MAX_REMEMBERED:
                self._prints.clear()
            self._prints[version] = prints
        return self._prints[version]

    async def _reasons(self, new: Source, versions: list[Version], config: Json) -> list[str]:
        """The reasons of the first version that conflicts."""
        lenient = config.get("compatibilityPolicy") == "LENIENT"
        for version in versions:
            found = []
            for is_reader in rules.directions(config):
                old = self._source(version)
                reader, writer = (new, old) if is_reader else (old, new)
                if reasons := await self._pool.reasons(reader, writer, lenient=lenient):
                    names = ("the new schema", f"version {version.version}")[:: 1 if is_reader else -1]
                    roles = f"the reader is {names[0]} and the writer is {names[1]}"
                    found += [*reasons, f"Under {config[settings.LEVEL]} compatibility, {roles}"]
            if found:
                return found
        return []

    def _source(self, version: Version) -> Source:
        return rules.source(self._state, version.context, version.schema)


def _latest(versions: list[Version]) -> Schema | None:
    return versions[-1].schema if versions else None


def _shape(schema: Schema, *, normalize: bool) -> Schema:
    """Everything but the text. Normalizing ignores the order of references."""
    return schema._replace(text="", references=tuple(sorted(schema.references)) if normalize else schema.references)
