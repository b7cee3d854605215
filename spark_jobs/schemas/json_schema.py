"""JSON payloads: checked against the writer's schema by fastjsonschema, and read by the reader's.

Objects with properties are structs, other objects maps of JSON text; integer is bigint, number double; what has no
single type comes as its JSON text. What a record lacks is null, or the reader's default.
"""

from __future__ import annotations

import functools
import json
from collections.abc import Callable, Mapping, Sequence
from typing import Any
from urllib.parse import unquote

import pyarrow as pa

from odradek.schemas.json_schema import ONLY_LOCAL, parse_json_schema, validator
from odradek.schemas.registry import Schema
from odradek.spark_jobs.schemas.decoders import RecordError, UnsupportedSchemaError, remembered

Reader = Callable[[Any], Any]
_PRIMITIVES = {"string": pa.string(), "integer": pa.int64(), "number": pa.float64(), "boolean": pa.bool_()}
_MAX_DEPTH = 64
_KINDS = {
    type(None): "null",
    bool: "boolean",
    int: "integer",
    float: "number",
    str: "string",
    list: "array",
    dict: "object",
}
_SHAPE = frozenset(
    {"$ref", "type", "const", "enum", "allOf", "anyOf", "oneOf", "if", "items", "dependencies", "dependentSchemas"}
    | {"properties", "additionalProperties", "patternProperties"}
)


class _RecursiveSchemaError(UnsupportedSchemaError):
    """A schema that contains itself."""


class JsonDecoder:
    """For one reader schema. Writers' schemas are compiled once each."""

    def __init__(self, reader: Schema) -> None:
        self._root = parse_json_schema(reader)
        validator(reader)  # what is wrong with it, or not installed, is told now
        self.arrow_type, self._convert = self._type(self._root, ())
        self._validators: dict[int, Callable[[Any], Any]] = {}

    def read(self, writer: Schema, payload: bytes) -> Any:
        """The value as Python objects of the reader's form."""
        validate = remembered(self._validators, writer, validator)
        try:
            value = json.loads(payload)
            validate(value)
            return self._convert(value)
        except (json.JSONDecodeError, UnicodeDecodeError) as error:
            raise RecordError(f"schema {writer.id}: the value is not valid JSON: {error}") from None
        except (ValueError, OverflowError, RecursionError) as error:  # also what fastjsonschema says
            raise RecordError(f"schema {writer.id}: {error}") from None

    def to_arrow(self, values: Sequence[Any]) -> pa.Array:
        """One array of the reader's type."""
        return pa.array(values, self.arrow_type)

    def _type(self, schema: Any, within: tuple[int, ...]) -> tuple[pa.DataType, Reader]:
        """The Arrow type, and how to read a value as it. `within` are the identities of the enclosing schemas."""
        if not isinstance(schema, Mapping):
            return pa.string(), _as_text
        if id(schema) in within or len(within) > _MAX_DEPTH:
            raise _RecursiveSchemaError("the schema contains itself; Spark does not support recursive types")
        within = (*within, id(schema))
        if "$ref" in schema:
            return self._type(self._referred(schema["$ref"]), within)
        kind = _single(_declared(schema))
        if kind is None:
            branch = self._only_branch(schema)
            if branch is not None:
                try:
                    return self._type(branch, within)
                except _RecursiveSchemaError:  # such as the optional `next` of a linked list
                    return pa.string(), _as_text
            kind = _single(self._kinds(schema, ()))
            if kind not in _PRIMITIVES:
                return pa.string(), _as_text
        if kind in _PRIMITIVES:
            return _PRIMITIVES[kind], _of_kind(kind)
        if kind == "array" and "items" in schema:
            inner, read = self._type(schema["items"], within)
            return pa.list_(inner), _array(read)
        if kind == "object" and schema.get("properties"):
            return self._struct(schema["properties"], within)
        if kind == "object":
            inner, read = self._type(schema.get("additionalProperties", True), within)
            return pa.map_(pa.string(), inner), _map(read)
        return pa.string(), _as_text

    def _only_branch(self, schema: Mapping[str, Any]) -> Any:
        """The one subschema that describes every value but null, or None."""
        for name in ("oneOf", "anyOf"):
            others = [each for each in schema.get(name) or () if self._kinds(each, ()) not in (set(), {"null"})]
            if len(others) == 1:
                return others[0]
        parts = [each for each in schema.get("allOf") or () if not _is_annotation(each)]
        is_wrapper = _is_annotation({name: each for name, each in schema.items() if name != "allOf"})
        return parts[0] if len(parts) == 1 and is_wrapper else None

    def _kinds(self, schema: Any, within: tuple[int, ...]) -> set[str] | None:
        """The JSON types that a schema's values can have; None for any."""
        if schema is False:
            return set()
        if not isinstance(schema, Mapping) or id(schema) in within:
            return None
        within = (*within, id(schema))
        if "$ref" in schema:
            try:
                return self._kinds(self._referred(schema["$ref"]), within)
            except UnsupportedSchemaError:  # the validator may resolve more, such as anchors
                return None
        limits = [_declared(schema), *(self._kinds(each, within) for each in schema.get("allOf") or ())]
        if "const" in schema:
            limits.append({_KINDS[type(schema["const"])]})
        if "enum" in schema:
            limits.append({_KINDS[type(each)] for each in schema["enum"]})
        for name in ("oneOf", "anyOf"):
            branches = [self._kinds(each, within) for each in schema.get(name) or ()]
            if branches and None not in branches:
                limits.append({kind for each in branches for kind in each or ()})
        known = [each for each in limits if each is not None]
        return functools.reduce(_common, known) if known else None

    def _struct(self, properties: Mapping[str, Any], within: tuple[int, ...]) -> tuple[pa.DataType, Reader]:
        fields = []
        readers: list[tuple[str, Reader, Any]] = []
        for name, schema in properties.items():
            inner, read = self._type(schema, within)
            fields.append(pa.field(name, inner))
            readers.append((name, read, schema.get("default") if isinstance(schema, Mapping) else None))

        def convert(value: Any) -> Any:
            if value is None:
                return None
            if not isinstance(value, dict):
                raise ValueError(f"{_as_text(value)} is not an object")
            return {name: read(value.get(name, default)) for name, read, default in readers}

        return pa.struct(fields), convert

    def _referred(self, reference: str) -> Any:
        if not reference.startswith("#"):
            raise UnsupportedSchemaError(f"the schema refers to {reference}: {ONLY_LOCAL}")
        if reference[1:2] not in ("", "/"):
            raise UnsupportedSchemaError(f"the schema refers to the anchor {reference}: use a JSON pointer")
        found = self._root
        for part in unquote(reference[1:]).split("/")[1:]:
            try:
                found = found[int(part) if isinstance(found, list) else part.replace("~1", "/").replace("~0", "~")]
            except (LookupError, TypeError, ValueError):
                raise UnsupportedSchemaError(f"the schema has no {reference}, which a $ref refers to") from None
        return found


def _is_annotation(schema: Any) -> bool:
    """Whether a schema adds nothing to the shape of a value."""
    return isinstance(schema, Mapping) and _SHAPE.isdisjoint(schema)


def _declared(schema: Mapping[str, Any]) -> set[str] | None:
    kinds = schema.get("type", "object" if "properties" in schema else None)
    if kinds is None:
        return None
    return set(kinds) if isinstance(kinds, list) else {kinds}


def _single(kinds: set[str] | None) -> str | None:
    others = (kinds or set()) - {"null"}
    return others.pop() if len(others) == 1 else None


def _common(one: set[str], other: set[str]) -> set[str]:
    """Every integer is a number."""
    is_mixed = ("integer" in one and "number" in other) or ("number" in one and "integer" in other)
    return (one & other) | ({"integer"} if is_mixed else set())


def _as_text(value: Any) -> Any:
    return None if value is None else json.dumps(value, ensure_ascii=False)


def _of_kind(kind: str) -> Reader:
    wanted: tuple[type, ...] = {"string": (str,), "integer": (int, float), "number": (int, float), "boolean": (bool,)}[
        kind
    ]

    def read(value: Any) -> Any:
        if value is None:
            return None
        if type(value) not in wanted:
            raise ValueError(f"{_as_text(value)} is not of type {kind}")
        if kind == "integer":
            if value != int(value):
                raise ValueError(f"{value} is not an integer")
            return int(value)
        return float(value) if kind == "number" else value

    return read


def _array(read: Reader) -> Reader:
    def convert(value: Any) -> Any:
        if value is None:
            return None
        if not isinstance(value, list):
            raise ValueError(f"{_as_text(value)} is not an array")
        return [read(each) for each in value]

    return convert


def _map(read: Reader) -> Reader:
    def convert(value: Any) -> Any:
        if value is None:
            return None
        if not isinstance(value, dict):
            raise ValueError(f"{_as_text(value)} is not an object")
        return [(key, read(each)) for key, each in value.items()]

    return convert
