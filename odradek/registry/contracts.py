"""The types within metadata and rule sets. Clients decode both into classes, and fail on a value of another type."""

from __future__ import annotations

from typing import Any

from odradek.registry.records import Json, check_type, compact

_TEXTS = ("name", "doc", "kind", "mode", "type", "expr", "onSuccess", "onFailure")
_RULE = dict.fromkeys(_TEXTS, str) | {"tags": [str], "params": {str: str}, "disabled": bool}
_METADATA = {"properties": {str: str}, "tags": {str: [str]}, "sensitive": [str]}
_RULE_SET = {name: [_RULE] for name in ("migrationRules", "domainRules", "encodingRules")}
_SHAPES = {
    **dict.fromkeys(("metadata", "defaultMetadata", "overrideMetadata"), _METADATA),
    **dict.fromkeys(("ruleSet", "defaultRuleSet", "overrideRuleSet"), _RULE_SET),
}
"""A list stands for an array, and a dict for an object: with these fields, or with any keys if its key is `str`."""


def with_typed_contracts(body: Json) -> Json:
    """A request's body in which each number or boolean among `properties` or `params` is a string.

    Unknown fields are kept. Raises ValueError.
    """
    return dict(_typed(body, _SHAPES, ""))


def _typed(value: Any, shape: Any, path: str) -> Any:
    kind = shape if isinstance(shape, type) else type(shape)
    check_type(value, kind, path)
    if kind is list:
        return [_typed(each, shape[0], f"{path}[]") for each in value]
    if kind is not dict:
        return value
    found = {}
    for name, each in value.items():
        if shape.get(str) is str and isinstance(each, int | float):
            each = compact(each)
        inner = shape.get(str) or shape.get(name)
        found[name] = each if each is None or inner is None else _typed(each, inner, f"{path}.{name}".lstrip("."))
    return found
