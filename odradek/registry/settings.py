"""Configs and modes: which apply to a subject, and how they change.

A scope is a subject, a context (`:.eu:`), or the empty string for the whole registry.
"""

from __future__ import annotations

import json
from typing import Any, NamedTuple

from odradek.registry.contracts import with_typed_contracts
from odradek.registry.errors import Code, RestError
from odradek.registry.names import check_subject, context_of, qualified, split
from odradek.registry.records import CONFIG, MODE, Json, Key, Record, Schema, field, frozen, record
from odradek.registry.state import State
from odradek.schemas.registry.admin import UNSUPPORTED_CONFIGS

LEVEL = "compatibilityLevel"
DEFAULT_LEVEL = "BACKWARD"
LEVELS = ("NONE", *(f"{way}{reach}" for way in ("BACKWARD", "FORWARD", "FULL") for reach in ("", "_TRANSITIVE")))
READWRITE, READONLY, READONLY_OVERRIDE, IMPORT = MODES = ("READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT")

_STAMP = "confluent:version"
_FIELDS = {
    "compatibility": str,
    "compatibilityPolicy": str,
    "compatibilityGroup": str,
    "alias": str,
    "normalize": bool,
    "validateNewSchemas": bool,
    **UNSUPPORTED_CONFIGS,
    "defaultMetadata": dict,
    "overrideMetadata": dict,
    "defaultRuleSet": dict,
    "overrideRuleSet": dict,
}


class Change(NamedTuple):
    """The records to write in one transaction, if any, and the body of the response."""

    records: list[Record]
    response: Any
    highest_ids: dict[str, int] | None = None
    """By context, if the records raise one."""
    is_repeated: bool = False
    """Whether the records only say again what is stored."""


def config_of(state: State, scope: str) -> Json:
    """Each field from the narrowest scope that sets it. An alias is not inherited."""
    found: Json = {LEVEL: DEFAULT_LEVEL}
    for each in reversed(_scopes(scope)):
        found.pop("alias", None)
        found |= state.configs.get(each, {})
    return found


def mode_of(state: State, scope: str) -> str:
    modes = [state.modes[each] for each in _scopes(scope) if each in state.modes]
    return READONLY_OVERRIDE if READONLY_OVERRIDE in modes else next(iter(modes), READWRITE)


def own_config(state: State, scope: str) -> Json:
    """Return the config that is set for exactly this scope. Raises RestError for a subject or context without one."""
    if scope and scope not in state.configs:
        raise RestError(
            Code.NO_SUBJECT_CONFIG, f"Subject '{scope}' does not have subject-level compatibility configured"
        )
    return state.configs[scope] if scope else config_of(state, scope)


def own_mode(state: State, scope: str) -> str:
    """Return the mode that is set for exactly this scope. Raises RestError for a subject or context without one."""
    if scope and scope not in state.modes:
        raise RestError(Code.NO_SUBJECT_MODE, f"Subject '{scope}' does not have subject-level mode configured")
    return state.modes.get(scope, READWRITE)


def behind_alias(state: State, subject: str) -> str:
    alias = state.configs.get(subject, {}).get("alias") if subject else None
    return qualified(context_of(subject), alias) if alias and isinstance(alias, str) else subject


def check_writable(state: State, scope: str) -> None:
    mode = mode_of(state, scope)
    if mode not in (READWRITE, IMPORT):
        raise RestError(Code.NOT_PERMITTED, f"{_named(scope)} is in read-only mode ({mode})")


def set_config(state: State, scope: str, request: Json) -> Change:
    """Return the change that sets a scope's config. Fields that the request leaves out keep their values."""
    check_subject(scope, may_be_context=True)
    try:
        request = with_typed_contracts(request)
        given = {name: field(request, name, kind) for name, kind in _FIELDS.items() if request.get(name) is not None}
    except ValueError as error:
        raise RestError(Code.INVALID_LEVEL, f"Invalid config: {error}") from None
    if not given:
        raise RestError(Code.INVALID_LEVEL, f"The request sets none of {', '.join(_FIELDS)}")
    for name, choices in (("compatibility", LEVELS), ("compatibilityPolicy", ("STRICT", "LENIENT"))):
        if name in given:
            label = "compatibility level" if name == "compatibility" else name
            given[name] = _choice(given[name], choices, Code.INVALID_LEVEL, label)
    for name in UNSUPPORTED_CONFIGS:
        if given.get(name):
            raise RestError(Code.INVALID_LEVEL, f"This registry does not support {name}")
    if given.get("alias"):
        if not split(scope)[1]:
            raise RestError(Code.INVALID_LEVEL, "Only a subject can have an alias")
        check_subject(qualified(context_of(scope), given["alias"]))
    check_writable(state, scope)
    stored = state.configs.get(scope, {}) | {LEVEL if name == "compatibility" else name: v for name, v in given.items()}
    return Change(
        [record(Key(CONFIG, scope), _with_subject(scope, stored))],
        given,
        is_repeated=stored == state.configs.get(scope),
    )


def delete_config(state: State, scope: str) -> Change:
    if scope and scope not in state.configs:
        raise subject_not_found(scope)
    check_writable(state, scope)
    return Change(state.tombstones(Key(CONFIG, scope)), config_of(state, scope))


def set_mode(state: State, scope: str, request: Json, *, force: bool) -> Change:
    check_subject(scope, may_be_context=True)
    mode = _choice(request.get("mode"), MODES, Code.INVALID_MODE, "mode")
    if mode == IMPORT and mode_of(state, scope) != IMPORT and not force:
        covered = state.within(scope) if scope else state.subjects
        if any(state.versions(each) for each in covered):
            raise RestError(Code.NOT_PERMITTED, f"{_named(scope)} already has schemas, so IMPORT needs force=true")
    records = [record(Key(MODE, scope), _with_subject(scope, {"mode": mode}))]
    return Change(records, {"mode": mode}, is_repeated=mode == state.modes.get(scope))


def delete_mode(state: State, scope: str, *, recursive: bool) -> Change:
    """Return the change that deletes a scope's mode. With `recursive`, a context's subjects lose their modes too."""
    context, name = split(scope)
    inner = [each for each in state.modes if recursive and not name and each != scope and context_of(each) == context]
    if scope and scope not in state.modes and not inner:
        raise subject_not_found(scope)
    tombstones = [each for one in (scope, *inner) for each in state.tombstones(Key(MODE, one))]
    return Change(tombstones, {"mode": state.modes.get(scope) or mode_of(state, scope)})


def forget(state: State, subject: str) -> list[Record]:
    """The tombstones of a deleted subject's config and mode."""
    kinds = [kind for kind, scopes in ((CONFIG, state.configs), (MODE, state.modes)) if subject in scopes]
    return [each for kind in kinds for each in state.tombstones(Key(kind, subject))]


def completed(schema: Schema, previous: Schema | None, config: Json) -> Schema:
    """A schema with the metadata and rules that it inherits from the previous version and gets from the config."""
    metadata = schema.metadata or (previous.metadata if previous else "")
    rule_set = schema.rule_set or (previous.rule_set if previous else "")
    return schema._replace(
        metadata=_layered(config.get("defaultMetadata"), metadata, config.get("overrideMetadata")),
        rule_set=_layered(config.get("defaultRuleSet"), rule_set, config.get("overrideRuleSet")),
    )


def stamp(schema: Schema) -> Any:
    """The version number in the metadata, by which an earlier schema gets a new id when it returns; or None."""
    return properties(schema).get(_STAMP) if _STAMP in schema.metadata else None


def stamped(schema: Schema, number: int | None) -> Schema:
    """The schema with another `stamp`, or with none."""
    if number is None and stamp(schema) is None:
        return schema
    found = {name: each for name, each in properties(schema).items() if name != _STAMP}
    found |= {} if number is None else {_STAMP: str(number)}
    return schema._replace(metadata=frozen(json.loads(schema.metadata or "{}") | {"properties": found}))


def rule_types(schema: Schema) -> list[Any]:
    groups = [each for each in json.loads(schema.rule_set or "{}").values() if isinstance(each, list)]
    return [each.get("type") for group in groups for each in group if isinstance(each, dict)]


def properties(schema: Schema) -> Json:
    found = json.loads(schema.metadata or "{}").get("properties")
    return found if isinstance(found, dict) else {}


def subject_not_found(subject: str) -> RestError:
    return RestError(Code.SUBJECT_NOT_FOUND, f"Subject '{subject}' not found.")


def _layered(default: Any, own: str, override: Any) -> str:
    if not (default or override):
        return own
    merged: Json = {}
    for layer in (default, json.loads(own or "{}"), override):
        for name, value in layer.items() if isinstance(layer, dict) else ():
            merged[name] = _merged(merged.get(name), value)
    return frozen(merged)


def _merged(lower: Any, upper: Any) -> Any:
    """Merge two values of metadata or rules, of which `upper` wins.

    Properties and tags merge by key, rules by name, and sensitive keys as a set.
    """
    if isinstance(lower, dict) and isinstance(upper, dict):
        return lower | upper
    if isinstance(lower, list) and isinstance(upper, list):
        named = {repr(each.get("name") if isinstance(each, dict) else each): each for each in lower + upper}
        return list(named.values())
    return lower if upper is None else upper


def _scopes(scope: str) -> list[str]:
    """The scope and those that contain it, the narrowest first."""
    return list(dict.fromkeys((scope, qualified(context_of(scope), ""), "")))


def _choice(value: Any, choices: tuple[str, ...], code: Code, name: str) -> str:
    if not isinstance(value, str) or value.upper() not in choices:
        raise RestError(code, f"Invalid {name}. Valid values are {', '.join(choices)}")
    return value.upper()


def _with_subject(scope: str, value: Json) -> Json:
    return {"subject": scope} | value if scope else value


def _named(scope: str) -> str:
    context, name = split(scope)
    return f"Subject '{scope}'" if name else f"Context '{context}'" if scope else "The registry"
