"""The steps that need a schema's meaning: canonical text, lookups and compatibility. They wait for child processes."""

from __future__ import annotations

import hashlib
import logging
from collections.abc import Callable
from typing import NamedTuple
from weakref import WeakKeyDictionary

from odradek.registry import rules, settings
from odradek.registry.access import Caller, Operation
from odradek.registry.errors import Code, RestError
from odradek.registry.formats.pool import Pool
from odradek.registry.formats.values import InvalidSchemaError, Parsed, Source, TooExpensiveError
from odradek.registry.names import context_of
from odradek.registry.records import Json, Schema, Version
from odradek.registry.settings import Change
from odradek.registry.state import State
from odradek.schemas.protobuf.dialect import declared_paths, spells_map_entries

logger = logging.getLogger("registry.comparisons")

_NO_FAULTS: frozenset[str] = frozenset()
_WITHHELD = "The reasons are withheld, because they need Describe on every subject that the two schemas refer to"


class StaleError(Exception):
    """The state changed while schemas were being compared, so the request has to be decided again."""


class Verdict(NamedTuple):
    reasons: list[str]
    """Empty if the schema is compatible."""
    uncompared: list[str]
    """A remark for each stored version that cannot be parsed, and was left out."""


class _Prints(NamedTuple):
    """Digests of a schema's printed forms, and its faults."""

    canonical: bytes
    normalized: bytes
    expanded: bytes
    outline: bytes
    faults: frozenset[str]

    @classmethod
    def of(cls, parsed: Parsed) -> _Prints:
        def digest(text: str) -> bytes:
            return hashlib.sha256(text.encode()).digest() if text else b""

        forms = parsed.canonical, parsed.normalized, parsed.expanded, parsed.outline
        canonical, normalized, expanded, outline = map(digest, forms)
        return cls(canonical, normalized, expanded, outline, frozenset(parsed.faults) or _NO_FAULTS)


class Comparisons:
    """The methods take schemas that are `rules.pinned`, and raise RestError and the errors of `formats.values`."""

    def __init__(self, state: State, pool: Pool) -> None:
        self.uncompared = 0
        """How often a registration was not compared with a version because that cannot be parsed."""
        self._state = state
        self._pool = pool
        self._prints: WeakKeyDictionary[Version, _Prints | None] = WeakKeyDictionary()

    async def formatted(self, context: str, schema: Schema, form: str) -> str:
        """The text in the form that the parameter `format` names. A form of another schema type changes nothing."""
        if (schema.kind, form) == ("PROTOBUF", "serialized"):
            return await self._pool.serialized(rules.source(self._state, context, schema))
        if (schema.kind, form) == ("AVRO", "resolved") and schema.references:
            return await self._pool.resolved(rules.source(self._state, context, schema))
        return schema.text

    async def look_up(self, subject: str, schema: Schema, *, normalize: bool, deleted: bool) -> Version:
        """The newest version with this schema. If none has the same canonical text, looser forms are compared."""
        state, context = self._state, context_of(subject)
        versions = rules.existing_versions(state, subject, deleted=deleted)
        config = settings.config_of(state, subject)
        found = [each for each in versions if each.schema == schema]
        if not found or (normalize and await self._prints_of(found[-1])):
            parsed = await self._pool.parse(rules.source(state, context, schema))
            found, inherited = [], settings.completed(schema, _latest(versions), config)
            for by_normalized in (False, True):
                if not found or any(_distance(found[0].schema, schema)):  # the looser form may have a closer match
                    more = await self._matches(versions, schema, parsed, inherited, normalize=by_normalized)
                    found = min(filter(None, (found, more)), key=lambda x: _distance(x[0].schema, schema), default=[])
            if not found and parsed.outline:
                found = await self._matches(versions, schema, parsed, inherited, normalize=True, by_outline=True)
        if not found:
            raise RestError(Code.SCHEMA_NOT_FOUND, "Schema not found")
        return max(found, key=lambda each: (not each.deleted, each.version))

    async def check(self, caller: Caller, subject: str, schema: Schema, number: int | None) -> Verdict:
        """Compare with one version, or without `number` with those that registering would compare."""
        state, context = self._state, context_of(subject)
        versions, config = state.versions(subject), settings.config_of(state, subject)
        schema = settings.completed(schema, _latest(versions), config)
        compared = rules.to_compare(versions, schema, config)
        if number is not None:
            compared = rules.Wanted(version=number).candidates(versions)
            if not compared and number != rules.LATEST:
                raise RestError(Code.VERSION_NOT_FOUND, f"Version {number} not found.")
        await self._check_faults(await self._pool.parse(rules.source(state, context, schema)), versions, config)
        return await self._verdict(caller, schema, compared, config)

    async def prepare(
        self, caller: Caller, subject: str, schema: Schema, wanted: rules.Wanted, *, normalize: bool
    ) -> Callable[[], Change]:
        """Parse and compare a schema for registration, without holding up other writes.

        Returns the final step, which assigns the id, or raises StaleError if the basis of these checks has changed.
        """
        state, context = self._state, context_of(subject)
        versions, is_import = state.versions(subject), settings.mode_of(state, subject) == settings.IMPORT
        if not schema.text and versions and (schema.metadata or schema.rule_set):
            schema = versions[-1].schema._replace(metadata=schema.metadata, rule_set=schema.rule_set)

        def basis() -> object:
            current = settings.config_of(state, subject), settings.mode_of(state, subject)
            references = rules.referenced(state, context, schema, may_miss=True)
            return state.versions(subject), rules.next_version(state, subject), current, references

        before = basis()
        same = [each for each in wanted.candidates(versions) if each.schema == schema]
        outcome: Version | Schema | None = rules.registered(same, wanted, is_import=is_import)
        if outcome is None and is_import:
            outcome = await self._imported(subject, schema, wanted, normalize=normalize)
        elif outcome is None:
            outcome = await self._admitted(caller, subject, schema, wanted, normalize=normalize)

        def decide() -> Change:
            if basis() != before:
                raise StaleError
            if isinstance(outcome, Version):
                return Change([], outcome.fields())
            return rules.register(state, subject, outcome, wanted)

        return decide

    async def _admitted(
        self, caller: Caller, subject: str, schema: Schema, wanted: rules.Wanted, *, normalize: bool
    ) -> Version | Schema:
        """The version that has the schema already, or the schema to store."""
        state = self._state
        versions, config = state.versions(subject), settings.config_of(state, subject)
        source = rules.source(state, context_of(subject), schema)
        parsed = await self._pool.parse(source)
        new = settings.completed(schema, _latest(versions), config)
        matches = await self._matches(wanted.candidates(versions), schema, parsed, new, normalize=normalize)
        if known := rules.registered(matches, wanted, is_import=False):
            return known
        rules.check_registration(state, subject, wanted)
        await self._check_faults(parsed, versions, config)
        reasons, uncompared = await self._verdict(caller, schema, rules.to_compare(versions, new, config), config)
        if reasons:
            text = f'Schema being registered is incompatible with an earlier schema for subject "{subject}", details: '
            raise RestError(Code.INCOMPATIBLE, text + "; ".join(reasons))
        for each in uncompared:
            logger.warning("registering under %r: %s", subject, each)
            self.uncompared += 1
        if wanted.version is not None or settings.stamp(new) is not None:
            new = settings.stamped(new, rules.next_version(state, subject))
        return new._replace(text=await self._text_to_store(source, parsed, normalize=normalize))

    async def _imported(
        self, subject: str, schema: Schema, wanted: rules.Wanted, *, normalize: bool
    ) -> Version | Schema:
        """Return the matching version or the schema to store for an import, as `_admitted` does for a registration.

        Another registry has accepted the schema, so one that cannot be parsed is kept as it is.
        """
        state, context = self._state, context_of(subject)
        if not schema.text.strip():
            raise InvalidSchemaError("the schema is empty")
        holders = [] if wanted.id is None else state.with_id(context, wanted.id)[-1:]
        try:
            source = rules.source(state, context, schema)
            parsed = await self._pool.parse(source)
        except (InvalidSchemaError, RestError) as error:
            logger.warning("importing a schema under %r that cannot be parsed: %s", subject, error)
            return schema
        candidates = [each for each in wanted.candidates(state.versions(subject)) if wanted.id in (None, each.id)]
        if matches := await self._matches(candidates, schema, parsed, None, normalize=normalize):
            return matches[-1]
        # An import may repeat an id whose text another registry has printed differently.
        if same := await self._matches(holders, schema, parsed, None, normalize=False):
            return same[0].schema
        if schema.kind == "PROTOBUF" and spells_map_entries(schema.text):
            return schema  # its records count the entries in their message indexes
        return schema._replace(text=await self._text_to_store(source, parsed, normalize=normalize))

    async def _text_to_store(self, source: Source, parsed: Parsed, *, normalize: bool) -> str:
        """The printed text if it parses to the same schema, else the given one, which does."""
        text = parsed.normalized if normalize else parsed.canonical
        is_spelled = source.kind == "PROTOBUF" and spells_map_entries(source.text)
        if is_spelled and not declared_paths(text).items() <= declared_paths(source.text).items():
            return source.text  # without its entry messages, others would have new indexes
        try:
            again = parsed if text == source.text else await self._pool.parse(source._replace(text=text))
            if again.normalized == parsed.normalized:
                return text
        except TooExpensiveError:
            raise
        except InvalidSchemaError:
            pass
        logger.warning("a %s schema is stored as it was sent, because printing it would change it", source.kind)
        return source.text

    async def _check_faults(self, parsed: Parsed, versions: list[Version], config: Json) -> None:
        """A fault that the latest version has too is tolerated, so that its subject can still evolve."""
        if parsed.faults and config.get("validateNewSchemas") is not False:
            latest = await self._prints_of(versions[-1]) if versions else None
            for each in parsed.faults:
                if latest is None or each not in latest.faults:
                    raise InvalidSchemaError(f"{each}. The config validateNewSchemas=false turns this check off")

    async def _matches(
        self,
        versions: list[Version],
        schema: Schema,
        parsed: Parsed,
        inherited: Schema | None,
        *,
        normalize: bool,
        by_outline: bool = False,
    ) -> list[Version]:
        """The versions with an equal schema, whichever registry printed their text.

        `inherited` is the schema with the metadata and rules that it would inherit. If it is given, a version may also
        have those, a stamp, or references for the Avro types that the schema writes out.
        """
        shapes = {_shape(schema, normalize=normalize)}
        if inherited is not None and settings.stamp(schema) is None:
            shapes.add(_shape(settings.stamped(inherited, None), normalize=normalize))
        elif inherited is not None:
            shapes.add(_shape(inherited, normalize=normalize))
        prints, found = _Prints.of(parsed), []
        for each in versions:
            old, is_expanded = each.schema, False
            if inherited is not None:
                is_expanded = old.kind == "AVRO" and bool(old.references) and not schema.references
                old = old._replace(references=()) if is_expanded else old
                old = settings.stamped(old, None) if settings.stamp(schema) is None else old
            if _shape(old, normalize=normalize) not in shapes:
                continue
            stored = prints if old.text == parsed.canonical and not is_expanded else await self._prints_of(each)
            if stored is None:
                continue
            if is_expanded:
                is_equal = stored.expanded == prints.normalized
            elif by_outline:
                is_equal = stored.outline == prints.outline
            else:
                is_equal = stored.normalized == prints.normalized if normalize else stored.canonical == prints.canonical
            if is_equal:
                found.append(each)
        # A closer match comes first, so that a schema keeps the id that it has had.
        closest = min((_distance(each.schema, schema) for each in found), default=None)
        return [each for each in found if _distance(each.schema, schema) == closest]

    async def _prints_of(self, version: Version) -> _Prints | None:
        """Return the cached digests of a stored version, or None if its schema cannot be parsed."""
        if version not in self._prints:
            try:
                prints = _Prints.of(await self._pool.parse(self._source(version)))
            except TooExpensiveError:
                raise  # it may have been the machine's load, and a miss would register the schema a second time
            except InvalidSchemaError:
                prints = None
            except RestError:
                return None  # a missing reference may still be imported
            self._prints[version] = prints
        return self._prints[version]

    async def _verdict(self, caller: Caller, schema: Schema, versions: list[Version], config: Json) -> Verdict:
        """Check a schema's compatibility with these versions.

        The reasons are those of the first version that conflicts.
        """
        uncompared = []
        for version in versions:
            try:
                reasons = await self._reasons(caller, schema, version, config)
                if not reasons and rules.directions(config):
                    reasons = await self._changed_meanings(caller, schema, version, versions[0])
                if reasons:
                    return Verdict(reasons, [])
            except (InvalidSchemaError, RestError):
                if await self._prints_of(version) is not None:
                    raise
                uncompared.append(f"Version {version.version} cannot be parsed, so it was not compared")
        return Verdict([], uncompared)

    async def _reasons(self, caller: Caller, schema: Schema, version: Version, config: Json) -> list[str]:
        lenient, found = config.get("compatibilityPolicy") == "LENIENT", []
        for is_reader in rules.directions(config):
            new, old = rules.source(self._state, version.context, schema), self._source(version)
            reader, writer = (new, old) if is_reader else (old, new)
            if reasons := await self._pool.reasons(reader, writer, lenient=lenient):
                if not await self._may_read_references(caller, version.context, schema, version.schema):
                    reasons = [_WITHHELD]
                names = ("the new schema", f"version {version.version}")[:: 1 if is_reader else -1]
                roles = f"the reader is {names[0]} and the writer is {names[1]}"
                found += [*reasons, f"Under {config[settings.LEVEL]} compatibility, {roles}"]
        return found

    async def _changed_meanings(self, caller: Caller, schema: Schema, version: Version, latest: Version) -> list[str]:
        """What `latest` has already changed of an earlier version is tolerated, so that the subject can evolve."""
        new, old = rules.source(self._state, version.context, schema), self._source(version)
        reasons = await self._pool.changed_meanings(new, old)
        if reasons and version is not latest and await self._prints_of(latest) is not None:
            tolerated = await self._pool.changed_meanings(self._source(latest), old)
            places = {each.partition(": ")[0] for each in tolerated}
            reasons = [each for each in reasons if each.partition(": ")[0] not in places]
        if not reasons:
            return []
        if not await self._may_read_references(caller, version.context, schema, version.schema):
            reasons = [_WITHHELD]
        return [
            *reasons,
            f"The new schema is the reader, and would change the meaning of values of version {version.version}. Add a "
            "new field instead, or register it under the compatibility level NONE",
        ]

    async def _may_read_references(self, caller: Caller, context: str, *schemas: Schema) -> bool:
        subjects = {name for each in schemas for name in rules.referenced_subjects(self._state, context, each)}
        return await caller.allowed(Operation.DESCRIBE, subjects) == subjects

    def _source(self, version: Version) -> Source:
        return rules.source(self._state, version.context, version.schema)


def _distance(stored: Schema, given: Schema) -> tuple[bool, bool]:
    return bool(stored.references) != bool(given.references), settings.stamp(stored) != settings.stamp(given)


def _latest(versions: list[Version]) -> Schema | None:
    return versions[-1].schema if versions else None


def _shape(schema: Schema, *, normalize: bool) -> Schema:
    """Return the schema without its text. Normalizing ignores the order of references."""
    return schema._replace(text="", references=tuple(sorted(schema.references)) if normalize else schema.references)
