"""The shape of a JSON schema, with the properties that it gets from ``$ref``, combinators and conditionals."""

from __future__ import annotations

import functools
import itertools
import json
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any
from urllib.parse import unquote

import pyarrow as pa

from odradek.frames.schemas.shapes import ARRAY, MAP, RECORD, SCALAR, TIMESTAMP, Branch, Shape
from odradek.network.inputs.json_text import exact_json
from odradek.schemas.errors import UnsupportedSchemaError
from odradek.schemas.exact import json_integer
from odradek.schemas.json_schema.references import ONLY_LOCAL_REFERENCES

MAX_DEPTH = 64
MAX_SUBSCHEMAS = 20_000
"""Subschemas, counted at every use."""
UNSIGNED = pa.decimal128(20, 0)
"""The type of integers, on request: it holds those of 64 bits with and without a sign."""

_SCALARS = {"string": pa.string(), "integer": pa.int64(), "number": pa.float64(), "boolean": pa.bool_()}
_PYTHON_TYPES: dict[str, tuple[type, ...]] = {
    "string": (str,),
    "integer": (int, float),
    "number": (int, float),
    "boolean": (bool,),
    "array": (list,),
    "object": (dict,),
}
_KINDS = {str: "string", int: "integer", float: "number", bool: "boolean", list: "array", dict: "object"}
_ENCODER = json.JSONEncoder(ensure_ascii=False)
_ALL = frozenset(_PYTHON_TYPES)


@dataclass(frozen=True)
class Limits:
    """What a schema says about values other than null. The default says nothing."""

    kinds: frozenset[str] | None = None
    properties: Mapping[str, Limits] = field(default_factory=dict)
    others: Limits | None = None
    """The values of undeclared properties."""
    items: Limits | None = None
    is_time: bool = False
    needs_text: bool = False
    """Whether a struct or array would lose part of an object or array, as it would of a recursive one."""
    default: Any = None

    def allows(self, kind: str) -> bool:
        return self.kinds is None or kind in self.kinds


_ANY = Limits()


def referred(root: Any, reference: str) -> Any:
    """The subschema that a ``$ref`` points to. Raises UnsupportedSchemaError."""
    if not reference.startswith("#"):
        raise UnsupportedSchemaError(f"the schema refers to {reference}: {ONLY_LOCAL_REFERENCES}")
    if reference[1:2] not in ("", "/"):
        raise UnsupportedSchemaError(f"the schema refers to the anchor {reference}: use a JSON pointer")
    found = root
    for part in unquote(reference[1:]).split("/")[1:]:
        try:
            found = found[int(part) if isinstance(found, list) else part.replace("~1", "/").replace("~0", "~")]
        except (LookupError, TypeError, ValueError):
            raise UnsupportedSchemaError(f"the schema has no {reference}, which a $ref refers to") from None
    return found


def limits_of(root: Any) -> Limits:
    """The limits of a whole schema; of only its outer levels if it expands too far. Raises UnsupportedSchemaError."""
    for depth in (MAX_DEPTH, 12, 6, 3, 1):
        try:
            return _limits_within(root, depth)
        except _TooLargeError:
            continue
        except (TypeError, AttributeError) as error:  # in a keyword that the validator ignores
            raise UnsupportedSchemaError(f"the schema is not a valid JSON schema: {error}") from None
    raise UnsupportedSchemaError(f"the schema has more than {MAX_SUBSCHEMAS} subschemas")


class _TooLargeError(Exception):
    """A schema expands to more than `MAX_SUBSCHEMAS`."""


def _limits_within(root: Any, depth: int) -> Limits:
    counter = itertools.count()

    def read(schema: Any, within: tuple[int, ...]) -> Limits:
        if next(counter) > MAX_SUBSCHEMAS:
            raise _TooLargeError
        if not isinstance(schema, Mapping):
            return Limits(frozenset()) if schema is False else _ANY
        if id(schema) in within or len(within) > depth:
            return Limits(needs_text=True)
        return _combined(schema, root, functools.partial(read, within=(*within, id(schema))))

    return read(root, ())


def _combined(schema: Mapping[str, Any], root: Any, read: Callable[[Any], Limits]) -> Limits:
    parts = [_own(schema, read), *map(read, schema.get("allOf") or ())]
    if isinstance(schema.get("$ref"), str):
        try:
            target = referred(root, schema["$ref"])
        except UnsupportedSchemaError:  # the validator resolves more, such as anchors
            target = True
        parts.append(read(target))
    parts += [_either(map(read, schema[name])) for name in ("oneOf", "anyOf") if schema.get(name)]
    found = functools.reduce(_both, parts)
    outcomes = [schema[name] for name in ("then", "else") if name in schema]
    for name in ("dependencies", "dependentSchemas"):
        outcomes += [each for each in (schema.get(name) or {}).values() if isinstance(each, Mapping)]
    if "then" in schema and "else" in schema:
        found = _both(found, Limits(_either(map(read, outcomes[:2])).kinds))
    found = _with_optional(found, [read(each) for each in outcomes])
    # A condition only tests its properties, so it says nothing about their types.
    tested = read(schema["if"]).properties if "if" in schema and found.properties else {}
    return replace(found, properties={**found.properties, **{n: _ANY for n in tested if n not in found.properties}})


def _own(schema: Mapping[str, Any], read: Callable[[Any], Limits]) -> Limits:
    declared = schema.get("type", "object" if "properties" in schema else None)
    kinds = None if declared is None else _ALL.intersection(declared if isinstance(declared, list) else [declared])
    listed = [schema["const"]] if "const" in schema else schema.get("enum")
    if listed is not None and kinds is None:
        kinds = frozenset(_KINDS.get(type(each), "number") for each in listed if each is not None)
    patterns = [read(each) for each in (schema.get("patternProperties") or {}).values()]
    others = None
    if patterns or "additionalProperties" in schema:
        others = _either([read(schema.get("additionalProperties", True)), *patterns])
    return Limits(
        kinds,
        {name: read(each) for name, each in (schema.get("properties") or {}).items()},
        others,
        (_ANY if "prefixItems" in schema else read(schema["items"])) if "items" in schema else None,
        is_time=schema.get("format") == "date-time",
        default=schema.get("default"),
    )


def _both(one: Limits, other: Limits) -> Limits:
    kinds = other.kinds if one.kinds is None else one.kinds
    if one.kinds is not None and other.kinds is not None:
        kinds = one.kinds & other.kinds
        if "number" not in kinds and all(each & {"integer", "number"} for each in (one.kinds, other.kinds)):
            kinds |= {"integer"}
    properties = dict(one.properties)
    for name, each in other.properties.items():
        properties[name] = _both(properties[name], each) if name in properties else each
    others, items = (
        _both(a, b) if a and b else a or b for a, b in ((one.others, other.others), (one.items, other.items))
    )
    default = other.default if one.default is None else one.default
    needs_text = one.needs_text or other.needs_text
    return Limits(kinds, properties, others, items, one.is_time or other.is_time, needs_text, default)


def _either(alternatives: Iterable[Limits]) -> Limits:
    parts = [each for each in alternatives if each.kinds != frozenset()]
    if len(parts) < 2:
        return parts[0] if parts else Limits(frozenset())
    known = [each.kinds for each in parts if each.kinds is not None]
    objects, arrays, strings = ([each for each in parts if each.allows(kind)] for kind in ("object", "array", "string"))
    return Limits(
        frozenset().union(*known) if len(known) == len(parts) else None,
        _optional_properties(objects),
        _either(each.others or _ANY for each in objects) if any(each.others for each in objects) else None,
        _either(each.items or _ANY for each in arrays) if any(each.items for each in arrays) else None,
        is_time=bool(strings) and all(each.is_time for each in strings),
        # A struct would drop the entries of an alternative that is a map.
        needs_text=any(each.needs_text for each in parts)
        or (any(each.properties for each in objects) and any(map(_is_map, objects))),
    )


def _is_map(limits: Limits) -> bool:
    return limits.kinds is not None and not limits.properties and limits.others != Limits(frozenset())


def _optional_properties(parts: list[Limits]) -> dict[str, Limits]:
    names = dict.fromkeys(name for each in parts for name in each.properties)
    found = {name: _either(each.properties[name] for each in parts if name in each.properties) for name in names}
    return found if len(parts) == 1 else {name: replace(each, default=None) for name, each in found.items()}


def _with_optional(limits: Limits, outcomes: list[Limits]) -> Limits:
    """Add the properties of subschemas that apply only to some values. They do not narrow a declared type."""
    if not outcomes:
        return limits
    properties = dict(limits.properties)
    for name, each in _optional_properties(outcomes).items():
        is_declared = name in properties
        properties[name] = _with_optional(properties[name], [each]) if is_declared else replace(each, default=None)
    items = limits.items and _with_optional(limits.items, [each.items for each in outcomes if each.items])
    return replace(limits, properties=properties, items=items)


def json_shape(limits: Limits, integer: pa.DataType = _SCALARS["integer"]) -> Shape:
    """The shape of the values within these limits."""
    if limits.kinds is None and not limits.properties and not limits.items:
        return replace(_ANY_SHAPE, default=limits.default)
    kinds = _ALL if limits.kinds is None else limits.kinds
    names = [name for name in _PYTHON_TYPES if name in kinds and (name != "integer" or "number" not in kinds)]
    branches = tuple(_branch(name, limits, integer) for name in names)
    is_untyped = len(kinds) != 1 or (names == ["array"] and limits.items is None)
    is_untyped |= limits.needs_text and names[:1] in (["object"], ["array"])
    fits = any(type(limits.default) in _PYTHON_TYPES[name] for name in names)
    default = limits.default if fits else None
    return Shape(branches, _chooser(names), is_json=True, is_untyped=is_untyped, default=default)


def _branch(kind: str, limits: Limits, integer: pa.DataType) -> Branch:
    if kind == "integer":
        return Branch(SCALAR, integer)
    if kind in _SCALARS:
        return Branch(SCALAR, TIMESTAMP if kind == "string" and limits.is_time else _SCALARS[kind])
    if kind == "array":
        return Branch(ARRAY, item=json_shape(limits.items or _ANY, integer))
    if not limits.properties:
        return Branch(MAP, pa.string(), item=json_shape(limits.others or _ANY, integer))
    fields = {name: json_shape(each, integer) for name, each in limits.properties.items()}
    return Branch(RECORD, pa.string(), fields=fields, item=_ANY_SHAPE)


def _chooser(kinds: list[str]) -> Callable[[Any], tuple[int, Any]]:
    indexes = {each: index for index, kind in enumerate(kinds) for each in _PYTHON_TYPES[kind]}
    is_whole = "integer" in kinds

    def choose(value: Any) -> tuple[int, Any]:
        given = float if isinstance(value, float) else type(value)
        if given not in indexes or (is_whole and given is float and not value.is_integer()):
            raise ValueError(f"{as_text(value)} is not of type {' or '.join(kinds) or 'null'}")
        return indexes[given], json_integer(value) if is_whole and given is float else value

    return choose


def as_text(value: Any) -> str | None:
    """A value as the text of a JSON column."""
    return None if value is None else exact_json(value, _ENCODER)


def _any_shape() -> Shape:
    kinds = ["string", "number", "boolean", "array", "object"]
    shape = Shape((), _chooser(kinds), is_json=True, is_untyped=True)
    scalars = (Branch(SCALAR, _SCALARS[each]) for each in kinds[:3])
    shape.branches = (*scalars, Branch(ARRAY, item=shape), Branch(MAP, pa.string(), item=shape))
    return shape


_ANY_SHAPE = _any_shape()
