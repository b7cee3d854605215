"""The routes of the REST API. A handler checks permissions and returns the body of the response."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, NamedTuple

from odradek.registry import rules, settings
from odradek.registry.access import Operation
from odradek.registry.comparisons import Comparisons, Verdict
from odradek.registry.errors import Code, RestError
from odradek.registry.formats.values import KINDS, InvalidSchemaError, SchemaTooLargeError, TooExpensiveError
from odradek.registry.names import DEFAULT_CONTEXT, check_subject, context_of, matches_prefix, qualified, split
from odradek.registry.records import Json, Schema, Version
from odradek.registry.rest.calls import Call, integer, unsupported
from odradek.registry.rest.writes import Writes
from odradek.registry.state import State

MAX_LISTED_SCHEMAS = 1000
MAX_LISTED_CHARACTERS = 64 << 20


class Text(NamedTuple):
    """A body that is sent as it is."""

    text: str


class Route(NamedTuple):
    method: str
    pattern: str
    handler: Callable[[Api, Call], Awaitable[Any]]
    action: str = ""
    """What the audit log calls it. Every route that writes has one, and no other."""


class Api:
    """The handlers raise RestError and the errors of `formats.values`."""

    def __init__(self, state: State, comparisons: Comparisons, writes: Writes) -> None:
        self._state = state
        self._comparisons = comparisons
        self._writes = writes

    async def root(self, call: Call) -> Json:
        return {}

    async def types(self, call: Call) -> list[str]:
        return list(KINDS)

    async def contexts(self, call: Call) -> list[str]:
        visible = await call.caller.allowed(Operation.DESCRIBE, list(self._state.subjects))
        prefix = call.query.get("contextPrefix", "")
        found = {DEFAULT_CONTEXT, *map(context_of, visible)}
        return call.page(sorted(each for each in found if each.startswith((prefix, f".{prefix}"))))

    async def hidden(self, call: Call) -> Json:
        """Tell a copy how many subjects it lacks, and which ids they may use, but not their names."""
        subjects = list(self._state.subjects)
        count = len(subjects) - len(await call.caller.allowed(Operation.DESCRIBE, subjects))
        return {"subjects": count, "maxId": self._state.highest_ids.get(DEFAULT_CONTEXT, 0) if count else 0}

    # Schemas by id and GUID

    async def schemas(self, call: Call) -> list[Json]:
        aliases = await self._aliases(call) if call.flag("aliases") else {}
        subjects = await call.caller.allowed(Operation.DESCRIBE, aliases) | set(await self._subjects(call))
        deleted, only_latest, found = call.flag("deleted"), call.flag("latestOnly"), []
        for subject in sorted(subjects):
            versions = self._state.versions(subject, deleted=deleted)
            found += versions[-1:] if only_latest else versions
        if rule_type := call.query.get("ruleType"):
            found = [each for each in found if rule_type in settings.rule_types(each.schema)]
        found = call.page(found, MAX_LISTED_SCHEMAS)
        if sum(len(each.schema.text) for each in found) > MAX_LISTED_CHARACTERS:
            raise RestError(
                Code.BAD_REQUEST, f"These schemas exceed {MAX_LISTED_CHARACTERS >> 20} MiB; lower the limit"
            )
        return [
            _fields(each) | ({"aliases": aliases[each.subject]} if each.subject in aliases else {}) for each in found
        ]

    async def schema_by_id(self, call: Call) -> Json:
        version = (await self._with_id(call))[-1]
        found = await self._formatted(call, version, version.schema.fields() | {"guid": version.guid})
        if call.query and call.flag("fetchMaxId"):
            found["maxId"] = self._state.highest_ids[version.context]
        return found

    async def text_by_id(self, call: Call) -> Text:
        return Text((await self.schema_by_id(call))["schema"])

    async def subjects_by_id(self, call: Call) -> list[str]:
        return call.page(sorted({each.subject for each in await _listed(call, await self._with_id(call))}))

    async def versions_by_id(self, call: Call) -> list[Json]:
        found = sorted((each.subject, each.version) for each in await _listed(call, await self._with_id(call)))
        return [{"subject": subject, "version": version} for subject, version in call.page(found)]

    async def schema_by_guid(self, call: Call) -> Json:
        """Return the first schema with the GUID.

        A GUID does not cover the schema type, so a later schema may share it. That one must not replace the first.
        """
        version = (await self._with_guid(call))[0]
        return await self._formatted(call, version, version.schema.fields() | {"guid": call.path["guid"].lower()})

    async def ids_by_guid(self, call: Call) -> list[Json]:
        found = sorted({(each.context, each.id) for each in await _visible(call, await self._with_guid(call))})
        return [{"context": context, "id": schema_id} for context, schema_id in found]

    # Subjects and versions

    async def subjects(self, call: Call) -> list[str]:
        def is_listed(subject: str) -> bool:
            is_live = any(not each.deleted for each in self._state.subjects.get(subject, {}).values())
            return not is_live if only_deleted else is_live or deleted

        deleted, only_deleted = call.flag("deleted"), call.flag("deletedOnly")
        return call.page(list(filter(is_listed, await self._subjects(call))))

    async def versions(self, call: Call) -> list[int]:
        subject, only_deleted = await self._subject(call, Operation.DESCRIBE), call.flag("deletedOnly")
        found = rules.existing_versions(self._state, subject, deleted=only_deleted or call.flag("deleted"))
        return call.page([each.version for each in found if each.deleted or not only_deleted])

    async def version(self, call: Call) -> Json:
        return await self._described(call, await self._version(call, deleted=call.flag("deleted")))

    async def text_of_version(self, call: Call) -> Text:
        return Text((await self.version(call))["schema"])

    async def referenced_by(self, call: Call) -> list[int]:
        referrers = self._state.referrers(await self._version(call, deleted=True))
        return call.page(sorted({each.id for each in await _listed(call, referrers)}))

    async def latest_with_metadata(self, call: Call) -> Json:
        subject = await self._subject(call, Operation.DESCRIBE)
        wanted = dict(zip(call.query.getall("key", []), call.query.getall("value", []), strict=False))
        for each in reversed(rules.existing_versions(self._state, subject, deleted=call.flag("deleted"))):
            if wanted.items() <= settings.properties(each.schema).items():
                return await self._described(call, each)
        raise RestError(Code.SCHEMA_NOT_FOUND, "Schema not found")

    async def look_up(self, call: Call) -> Json:
        subject = await self._subject(call, Operation.DESCRIBE)
        schema, _ = await self._given(call, subject)
        normalize, deleted = self._normalizes(call, subject), call.flag("deleted")
        found = await self._comparisons.look_up(subject, schema, normalize=normalize, deleted=deleted)
        return await self._described(call, found)

    async def compatibility(self, call: Call) -> Json:
        subject = await self._subject(call, Operation.DESCRIBE)
        number = call.version() if "version" in call.path else None
        schema, _ = await self._given(call, subject)
        is_verbose = call.flag("verbose")
        try:
            verdict = await self._comparisons.check(call.caller, subject, schema, number)
        except (InvalidSchemaError, RestError) as error:
            # A missing reference may not have been read yet, and a limit says nothing about the schema's validity.
            is_missing = isinstance(error, RestError) and error.code is Code.INVALID_SCHEMA and call.is_current
            is_final = not isinstance(error, RestError | SchemaTooLargeError | TooExpensiveError)
            if not (is_verbose and (is_missing or is_final)):
                raise
            verdict = Verdict([str(error) if is_missing else f"Invalid schema: {error}"], [])
        messages = {"messages": verdict.reasons + verdict.uncompared} if is_verbose else {}
        return {"is_compatible": not verdict.reasons} | messages

    async def register(self, call: Call) -> Any:
        check_subject(call.subject())
        await self._subject(call, Operation.WRITE)
        if call.flag("force"):
            raise unsupported("the parameter force in a registration; set the compatibility level to NONE")

        async def prepare() -> Callable[[], settings.Change]:
            subject = await self._subject(call, Operation.WRITE)  # the alias is current only after catching up
            schema, wanted = await self._given(call, subject)
            if not schema.text:  # the response has the latest version's schema
                for latest in self._state.versions(subject)[-1:]:
                    await self._require_format(call, latest)
            normalize = self._normalizes(call, subject)
            return await self._comparisons.prepare(call.caller, subject, schema, wanted, normalize=normalize)

        found = await self._writes.run(call, call.subject(), prepare)
        if isinstance(found, dict) and (form := call.query.get("format", "").lower()):  # else the writer has done it
            found["schema"] = await self._comparisons.formatted(context_of(found["subject"]), Schema.of(found), form)
        return found

    async def delete_subject(self, call: Call) -> Any:
        return await self._change(call, Operation.DELETE, rules.delete_subject, permanent=call.flag("permanent"))

    async def delete_version(self, call: Call) -> Any:
        number, permanent = call.version(), call.flag("permanent")
        return await self._change(call, Operation.DELETE, rules.delete_version, number=number, permanent=permanent)

    # Configs and modes

    async def config(self, call: Call) -> Json:
        find = settings.config_of if call.flag("defaultToGlobal") else settings.own_config
        return find(self._state, await _readable_scope(call))

    async def set_config(self, call: Call) -> Any:
        return await self._change(call, Operation.ALTER_CONFIGS, settings.set_config, request=call.body())

    async def delete_config(self, call: Call) -> Any:
        return await self._change(call, Operation.ALTER_CONFIGS, settings.delete_config)

    async def mode(self, call: Call) -> Json:
        find = settings.mode_of if call.flag("defaultToGlobal") else settings.own_mode
        return {"mode": find(self._state, await _readable_scope(call))}

    async def set_mode(self, call: Call) -> Any:
        """Set the mode of a subject, a context or the registry.

        Any mode needs the cluster's permission, because IMPORT chooses ids that all subjects share.
        """
        await call.caller.require(Operation.ALTER_CONFIGS, "")
        decide = partial(settings.set_mode, self._state, call.subject(), call.body(), force=call.flag("force"))
        return await self._writes.apply(call, call.subject(), decide)

    async def delete_mode(self, call: Call) -> Any:
        await call.caller.require(Operation.ALTER_CONFIGS, "")
        decide = partial(settings.delete_mode, self._state, call.subject(), recursive=call.flag("recursive"))
        return await self._writes.apply(call, call.subject(), decide)

    async def _change(self, call: Call, operation: Operation, rule: Callable[..., settings.Change], **more: Any) -> Any:
        scope = call.subject()
        await call.caller.require(operation, scope)
        return await self._writes.apply(call, scope, partial(rule, self._state, scope, **more))

    async def _subject(self, call: Call, operation: Operation) -> str:
        """The subject of the path, or the one for which it is an alias."""
        subject = settings.behind_alias(self._state, call.subject())
        if not split(subject)[1]:
            raise settings.subject_not_found(subject)
        try:
            await call.caller.require(operation, subject)
        except RestError:  # the error names the target, which is part of the alias's config
            if subject != call.subject():
                await call.caller.require(Operation.DESCRIBE, call.subject())
            raise
        return subject

    async def _subjects(self, call: Call) -> list[str]:
        prefix = call.prefix()
        found = [each for each in self._state.subjects if matches_prefix(each, prefix)]
        return sorted(await call.caller.allowed(Operation.DESCRIBE, found))

    async def _aliases(self, call: Call) -> dict[str, list[str]]:
        """The visible aliases by their target, where either has the prefix."""
        state, prefix = self._state, call.prefix()
        targets = {each: settings.behind_alias(state, each) for each in state.configs}
        names = [each for each, target in targets.items() if each != target]
        found: dict[str, list[str]] = {}
        for each in sorted(await call.caller.allowed(Operation.DESCRIBE, names)):
            if matches_prefix(each, prefix) or matches_prefix(targets[each], prefix):
                found.setdefault(targets[each], []).append(each)
        return found

    async def _version(self, call: Call, *, deleted: bool) -> Version:
        number = call.version()
        return rules.find_version(self._state, await self._subject(call, Operation.DESCRIBE), number, deleted=deleted)

    async def _with_id(self, call: Call) -> list[Version]:
        """An id that the default context lacks is looked for in those contexts where `subject` has it."""
        state, schema_id = self._state, integer(call.path["id"])
        if schema_id is None:
            raise RestError(Code.SCHEMA_NOT_FOUND, "Schema not found")
        given = call.query.get("subject", "")
        found = state.with_id(context_of(qualified(call.context, given)), schema_id)
        if not found and call.is_current and given and not given.startswith(":.") and call.context == DEFAULT_CONTEXT:
            candidates = (each for context in sorted(state.highest_ids) for each in state.with_id(context, schema_id))
            first = next((each for each in candidates if split(each.subject)[1] == given), None)
            found = state.with_id(first.context, schema_id) if first else []
        return await _readable(call, found, str(schema_id))

    async def _with_guid(self, call: Call) -> list[Version]:
        guid = call.path["guid"].lower()
        return await _readable(call, self._state.with_guid(guid), guid)

    async def _given(self, call: Call, subject: str) -> tuple[Schema, rules.Wanted]:
        """The schema in the body, pinned, if the caller may read its references."""
        schema, wanted = call.schema()
        context = context_of(subject)
        schema = rules.pinned(self._state, context, schema)
        # The direct ones first, because resolving them would reveal which versions exist and what those refer to.
        await _require_describe(call, {qualified(context, each.subject) for each in schema.references})
        await _require_describe(call, rules.referenced_subjects(self._state, context, schema))
        return schema, wanted

    def _normalizes(self, call: Call, subject: str) -> bool:
        return call.flag("normalize") or settings.config_of(self._state, subject).get("normalize") is True

    async def _described(self, call: Call, version: Version) -> Json:
        return await self._formatted(call, version, _fields(version))

    async def _require_format(self, call: Call, version: Version) -> None:
        """Require Describe on a schema's references if the requested format would reveal them."""
        if (call.query.get("format", "").lower(), version.schema.kind) == ("resolved", "AVRO"):
            await _require_describe(call, rules.referenced_subjects(self._state, version.context, version.schema))

    async def _formatted(self, call: Call, version: Version, fields: Json) -> Json:
        if form := call.query.get("format", "").lower():
            await self._require_format(call, version)
            fields["schema"] = await self._comparisons.formatted(version.context, version.schema, form)
        if call.query.get("referenceFormat", "").lower() == "qualified":
            for each in fields.get("references", ()):
                each["subject"] = qualified(version.context, each["subject"])
        return fields


def _fields(version: Version) -> Json:
    return version.fields() | ({"deleted": True} if version.deleted else {})


async def _require_describe(call: Call, subjects: set[str]) -> None:
    for denied in sorted(subjects - await call.caller.allowed(Operation.DESCRIBE, subjects)):
        await call.caller.require(Operation.DESCRIBE, denied)


async def _visible(call: Call, versions: list[Version]) -> list[Version]:
    versions = list(versions)  # the state may change while the brokers are asked
    allowed = await call.caller.allowed(Operation.DESCRIBE, {each.subject for each in versions})
    return [each for each in versions if each.subject in allowed]


async def _readable(call: Call, versions: list[Version], name: str) -> list[Version]:
    """The versions of one schema, if the caller may see any of them."""
    if not versions:
        raise RestError(Code.SCHEMA_NOT_FOUND, f"Schema {name} not found")
    newest = versions[-1:]
    if not await call.caller.may_describe_any(each.subject for each in versions):
        text = f"Schema {name} needs Describe on the topic resource of one of its subjects"
        raise RestError(Code.FORBIDDEN, text, may_be_stale=True)
    return versions or newest  # it may have been deleted while the brokers were asked


async def _readable_scope(call: Call) -> str:
    scope = call.subject()
    if split(scope)[1]:
        await call.caller.require(Operation.DESCRIBE, scope)
    return scope


async def _listed(call: Call, versions: list[Version]) -> list[Version]:
    return await _visible(call, versions if call.flag("deleted") else [each for each in versions if not each.deleted])


ROUTES = (
    Route("GET", "", Api.root),
    Route("GET", "contexts", Api.contexts),
    Route("GET", "hidden", Api.hidden),
    Route("GET", "schemas", Api.schemas),
    Route("GET", "schemas/types", Api.types),
    Route("GET", "schemas/ids/{id}", Api.schema_by_id),
    Route("GET", "schemas/ids/{id}/schema", Api.text_by_id),
    Route("GET", "schemas/ids/{id}/subjects", Api.subjects_by_id),
    Route("GET", "schemas/ids/{id}/versions", Api.versions_by_id),
    Route("GET", "schemas/guids/{guid}", Api.schema_by_guid),
    Route("GET", "schemas/guids/{guid}/ids", Api.ids_by_guid),
    Route("GET", "subjects", Api.subjects),
    Route("POST", "subjects/{subject}", Api.look_up),
    Route("DELETE", "subjects/{subject}", Api.delete_subject, "delete-subject"),
    Route("GET", "subjects/{subject}/metadata", Api.latest_with_metadata),
    Route("GET", "subjects/{subject}/versions", Api.versions),
    Route("POST", "subjects/{subject}/versions", Api.register, "register"),
    Route("GET", "subjects/{subject}/versions/{version}", Api.version),
    Route("DELETE", "subjects/{subject}/versions/{version}", Api.delete_version, "delete-version"),
    Route("GET", "subjects/{subject}/versions/{version}/schema", Api.text_of_version),
    Route("GET", "subjects/{subject}/versions/{version}/referencedby", Api.referenced_by),
    Route("POST", "compatibility/subjects/{subject}/versions", Api.compatibility),
    Route("POST", "compatibility/subjects/{subject}/versions/{version}", Api.compatibility),
    *(
        route
        for scope in ("", "/{subject}")
        for route in (
            Route("GET", f"config{scope}", Api.config),
            Route("PUT", f"config{scope}", Api.set_config, "set-config"),
            Route("DELETE", f"config{scope}", Api.delete_config, "delete-config"),
            Route("GET", f"mode{scope}", Api.mode),
            Route("PUT", f"mode{scope}", Api.set_mode, "set-mode"),
            Route("DELETE", f"mode{scope}", Api.delete_mode, "delete-mode"),
        )
    ),
)
