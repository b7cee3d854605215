"""Divides the assertions of a translated JSON schema between the loop and the row decoder's validator.

The loop checks types, the properties of objects and the number of items, and Arrow matches patterns. For any other
assertion, the validator of just that subschema sees just those values.
"""

from __future__ import annotations

import contextlib
import functools
import json
from collections.abc import Callable, Iterable
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from odradek.schemas.json_schema.costs import linear
from odradek.schemas.json_schema.nodes import NOTHING, Node
from odradek.schemas.json_schema.patterns import python_pattern
from odradek.spark_jobs.schemas.columnar import arrays
from odradek.spark_jobs.schemas.json_schema import loop

_TYPES = {
    loop.NULL: {"null"},
    loop.BOOLEAN: {"boolean"},
    loop.INTEGER: {"integer", "number"},
    loop.FLOAT: {"integer", "number"},  # 1.0 is an integer
    loop.STRING: {"string"},
    loop.ARRAY: {"array"},
    loop.OBJECT: {"object"},
}
KINDS = tuple(_TYPES)
_BOUNDS = {"minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum"}
_LENGTHS = {"minLength", "maxLength"}
IN_LOOP = {
    loop.ARRAY: {"items", "minItems", "maxItems"},
    loop.OBJECT: {"properties", "required", "additionalProperties"},
}
_OF_KIND = {
    loop.INTEGER: {*_BOUNDS, "multipleOf"},
    loop.FLOAT: {*_BOUNDS, "multipleOf"},
    loop.STRING: {*_LENGTHS, "pattern", "format"},
    loop.ARRAY: {*IN_LOOP[loop.ARRAY], "prefixItems", "uniqueItems", "contains"},
    loop.OBJECT: {*IN_LOOP[loop.OBJECT], "patternProperties", "propertyNames", "minProperties", "maxProperties"},
}
_OF_SOME_KIND = {keyword for each in _OF_KIND.values() for keyword in each}


def keywords(schema: Node, kind: int) -> set[str]:
    """The schema's own assertions, other than its type, that may concern a value of this kind."""
    return schema.keys() - {"type", "allOf"} - (_OF_SOME_KIND - _OF_KIND.get(kind, set()))


def _match(pattern: bytes, is_wanted: bool, texts: pa.Array) -> None:
    """Arrow has RE2 too, so this takes linear time."""
    if texts.null_count < len(texts):
        matches = pc.match_substring_regex(texts, pattern).fill_null(is_wanted)
        arrays.refuse(matches.to_numpy(zero_copy_only=False) != is_wanted)


class Checks:
    """For the subschemas of one schema. `compile` gives the validator of one."""

    def __init__(self, compile: Callable[[Node], Callable[[Any], Any]]) -> None:
        self._compile = compile
        self._applied: dict[tuple[int, int], list[Node] | None] = {}

    def applied(self, schemas: Iterable[Node], kind: int) -> list[Node] | None:
        """The schemas whose `keywords` a value of this kind must meet to meet all of these; None if it cannot."""
        found: dict[int, Node] = {}
        for schema in schemas:
            if (id(schema), kind) not in self._applied:
                self._applied[id(schema), kind] = self._parts(schema, kind)
            if (parts := self._applied[id(schema), kind]) is None:
                return None
            found |= {id(each): each for each in parts}
        return list(found.values())

    def _parts(self, schema: Node, kind: int) -> list[Node] | None:
        if schema == NOTHING or _TYPES[kind].isdisjoint(schema.get("type", _TYPES[kind])):
            return None
        if schema.keys() in ({"anyOf"}, {"oneOf"}):
            (branches,) = schema.values()
            possible = [parts for each in branches if (parts := self.applied([each], kind)) is not None]
            return [schema] if len(possible) > 1 else next(iter(possible), None)
        members = self.applied(schema.get("allOf", ()), kind)
        return None if members is None else [schema, *members]

    def of_values(self, schema: Node, kind: int) -> Callable[[pa.Array], None]:
        """Refuses the integers, floats or strings that break the schema."""
        pattern = linear(python_pattern(schema["pattern"])) if kind == loop.STRING and "pattern" in schema else None
        if pattern is not None:
            schema = {keyword: each for keyword, each in schema.items() if keyword != "pattern"}
        validate, own = self._validator(schema), keywords(schema, kind)
        is_interval = own <= _BOUNDS | _LENGTHS and "allOf" not in schema

        def check_rest(values: pa.Array) -> None:
            if is_interval and values.null_count < len(values):
                sizes = pc.utf8_length(values) if kind == loop.STRING else values
                with contextlib.suppress(*arrays.MISFITS):  # if the extremes are valid, all are
                    for each in pc.min_max(sizes).as_py().values():
                        validate("x" * each if kind == loop.STRING else each)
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
        """It is compiled for the first value, as most are for kinds of value that never come."""
        compiled = functools.cache(lambda: self._compile(schema))
        return lambda value: compiled()(value)
