"""Divides the assertions of a translated JSON schema between the loop and the row decoder's validator.

The loop checks types, the properties of objects and the number of items, and Arrow matches patterns. For any other
assertion, the validator of just that subschema sees just those values.
"""

from __future__ import annotations

import contextlib
import functools
import json
from collections.abc import Callable, Iterable
from enum import Enum
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from odradek.frames.schemas.columnar import arrays
from odradek.schemas.json_schema.costs import linear
from odradek.schemas.json_schema.form import NOTHING, Node
from odradek.schemas.json_schema.patterns import python_pattern


class Kind(Enum):
    """A kind of JSON value, with its column in `nodes.Node`."""

    NULL = "if_null"
    BOOLEAN = "if_boolean"
    INTEGER = "if_integer"
    FLOAT = "if_float"
    STRING = "if_string"
    ARRAY = "if_array"
    OBJECT = "if_object"


_TYPES = {
    Kind.NULL: {"null"},
    Kind.BOOLEAN: {"boolean"},
    Kind.INTEGER: {"integer", "number"},
    Kind.FLOAT: {"integer", "number"},  # 1.0 is an integer
    Kind.STRING: {"string"},
    Kind.ARRAY: {"array"},
    Kind.OBJECT: {"object"},
}
_BOUNDS = {"minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum"}
_LENGTHS = {"minLength", "maxLength"}
IN_LOOP = {
    Kind.ARRAY: {"items", "minItems", "maxItems"},
    Kind.OBJECT: {"properties", "required", "additionalProperties"},
}
_OF_KIND = {
    Kind.INTEGER: {*_BOUNDS, "multipleOf"},
    Kind.FLOAT: {*_BOUNDS, "multipleOf"},
    Kind.STRING: {*_LENGTHS, "pattern", "format"},
    Kind.ARRAY: {*IN_LOOP[Kind.ARRAY], "prefixItems", "uniqueItems", "contains"},
    Kind.OBJECT: {*IN_LOOP[Kind.OBJECT], "patternProperties", "propertyNames", "minProperties", "maxProperties"},
}
_OF_SOME_KIND = {keyword for each in _OF_KIND.values() for keyword in each}


def keywords(schema: Node, kind: Kind) -> set[str]:
    """The schema's own assertions, other than its type, that may concern a value of this kind."""
    return schema.keys() - {"type", "allOf"} - (_OF_SOME_KIND - _OF_KIND.get(kind, set()))


def _match(pattern: bytes, is_wanted: bool, texts: pa.Array) -> None:
    """Refuse the texts whose match with a pattern is not as wanted. Arrow has RE2 too, so this takes linear time."""
    if texts.null_count < len(texts):
        matches = pc.match_substring_regex(texts, pattern).fill_null(is_wanted)
        arrays.refuse(matches.to_numpy(zero_copy_only=False) != is_wanted)


def no_validator(_: Node) -> Callable[[Any], Any]:
    """Stands in for the compiler of validators if the loop checks all of a schema. It needs no package of an extra."""
    return lambda _: None


class Checks:
    """Builds the checks of whole arrays for the subschemas of one schema. `compile` gives the validator of one."""

    def __init__(self, compile: Callable[[Node], Callable[[Any], Any]]) -> None:
        self._compile = compile
        self._applied: dict[tuple[int, Kind], list[Node] | None] = {}

    def applied(self, schemas: Iterable[Node], kind: Kind) -> list[Node] | None:
        """The schemas whose `keywords` a value of this kind must meet to meet all of these; None if it cannot."""
        found: dict[int, Node] = {}
        for schema in schemas:
            if (id(schema), kind) not in self._applied:
                self._applied[id(schema), kind] = self._parts(schema, kind)
            if (parts := self._applied[id(schema), kind]) is None:
                return None
            found |= {id(each): each for each in parts}
        return list(found.values())

    def _parts(self, schema: Node, kind: Kind) -> list[Node] | None:
        if schema == NOTHING or _TYPES[kind].isdisjoint(schema.get("type", _TYPES[kind])):
            return None
        if schema.keys() in ({"anyOf"}, {"oneOf"}):
            (branches,) = schema.values()
            possible = [parts for each in branches if (parts := self.applied([each], kind)) is not None]
            return [schema] if len(possible) > 1 else next(iter(possible), None)
        members = self.applied(schema.get("allOf", ()), kind)
        return None if members is None else [schema, *members]

    def of_values(self, schema: Node, kind: Kind) -> Callable[[pa.Array], None]:
        """Return a check that refuses the integers, floats or strings that break the schema."""
        pattern = linear(python_pattern(schema["pattern"])) if kind == Kind.STRING and "pattern" in schema else None
        if pattern is not None:
            schema = {keyword: each for keyword, each in schema.items() if keyword != "pattern"}
        validate, own = self._validator(schema), keywords(schema, kind)
        is_interval = own <= _BOUNDS | _LENGTHS and "allOf" not in schema

        def check_rest(values: pa.Array) -> None:
            if is_interval and values.null_count < len(values):
                sizes = pc.utf8_length(values) if kind == Kind.STRING else values
                with contextlib.suppress(*arrays.MISFITS):  # if the extremes are valid, all are
                    for each in pc.min_max(sizes).as_py().values():
                        validate("x" * each if kind == Kind.STRING else each)
                    return
            arrays.each_value(values, validate, None)

        checks: list[Callable[[pa.Array], None]] = [check_rest]
        checks += [functools.partial(_match, *each) for each in (pattern.conditions if pattern else ())]

        def check(values: pa.Array) -> None:
            arrays.each_built(checks, values)

        return check

    def of_texts(self, schema: Node) -> Callable[[pa.Array], None]:
        """Refuses the JSON texts whose values break the schema."""
        validate = self._validator(schema)
        return lambda texts: arrays.each_value(texts, lambda text: validate(json.loads(text)), None)

    def _validator(self, schema: Node) -> Callable[[Any], Any]:
        """Return a subschema's validator, which is compiled only for its first value.

        Most are for kinds of value that never come.
        """
        compiled = functools.cache(lambda: self._compile(schema))
        return lambda value: compiled()(value)
