"""JSON payloads: checked against the writer's schema, and read by the reader's.

Objects with properties are structs, other objects maps of JSON text; integer is bigint, number double; what has no
single type comes as its JSON text. What a record lacks is null, or the reader's default.
"""

from __future__ import annotations

import functools
import json
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import pyarrow as pa

from odradek.frames.schemas.columnar.program import Program
from odradek.frames.schemas.json_schema.readers import ArrayReader, MapReader, RecordReader
from odradek.frames.schemas.json_schema.shapes import (
    MAX_DEPTH,
    UNSIGNED,
    Limits,
    as_text,
    json_shape,
    limits_of,
    referred,
)
from odradek.frames.schemas.shapes import ARRAY, RECORD, FieldError, Shape
from odradek.network.inputs.json_text import RoundedFloat
from odradek.schemas.cache import remembered
from odradek.schemas.errors import RecordError, UnsupportedSchemaError
from odradek.schemas.exact import check_double, json_double, json_integer
from odradek.schemas.json_schema.digits import parse_with_digits, text_of
from odradek.schemas.json_schema.schema import parse_json_schema
from odradek.schemas.json_schema.translations import kept_validator, translation
from odradek.schemas.registry.client import Schema

Reader = Callable[[Any], Any]
_PRIMITIVES = {"string": pa.string(), "integer": pa.int64(), "number": pa.float64(), "boolean": pa.bool_()}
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
    """Decodes JSON payloads as one reader schema.

    A writer's schema is compiled when its first record is read in Python.
    """

    def __init__(self, reader: Schema, has_decimal_integers: bool = False, *, is_exact: bool = False) -> None:
        self._is_exact = is_exact
        self._integer = UNSIGNED if has_decimal_integers else pa.int64()
        self._root = parse_json_schema(reader)
        translation(reader)  # what is wrong with it, or not installed, is told now
        self._limits = limits_of(self._root)
        try:
            self.arrow_type, self.convert = self._type(self._root, (), self._limits)
        except _RecursiveSchemaError:
            self.arrow_type, self.convert = _shaped(self.shape())
        self._validators: dict[int, Callable[[Any], Any]] = {}

    def read(self, writer: Schema, payload: bytes) -> Any:
        """The value as Python objects of the reader's form."""
        value = self.read_plain(writer, payload)
        try:
            found = self.convert(value)
            if self._is_exact:
                _check_doubles(found)
            return found
        except (ValueError, OverflowError, RecursionError) as error:
            raise RecordError(f"schema {writer.id}: {error}") from None

    def shape(self) -> Shape:
        """The shape of the values that `read_plain` returns for the reader schema as the writer's."""
        return json_shape(self._limits, self._integer)

    def read_plain(self, writer: Schema, payload: bytes) -> Any:
        """The parsed and validated JSON."""
        validate = remembered(self._validators, writer, kept_validator)
        try:
            value = parse_with_digits(text_of(payload))
            validate(value)
            return value
        except (json.JSONDecodeError, UnicodeDecodeError) as error:
            raise RecordError(f"schema {writer.id}: the value is not valid JSON: {error}") from None
        except (ValueError, OverflowError, RecursionError) as error:  # also what the validator says
            raise RecordError(f"schema {writer.id}: {error}") from None

    def to_arrow(self, values: Sequence[Any]) -> pa.Array:
        """One array of the reader's type."""
        return pa.array(values, self.arrow_type)

    def program(self, writer: Schema, shape: Shape | None = None) -> Program | None:
        """Return the program that decodes a writer's payloads, or None if only the row decoder can.

        With a shape, its arrays have that form instead of the reader's. Raises UnsupportedSchemaError.
        """
        from odradek.frames.schemas.json_schema.plan import Target, json_program

        root, compile_part = translation(writer)
        target = Target(self.arrow_type, self.convert) if shape is None else Target(*_shaped(shape))
        return json_program(root, compile_part, target, is_exact=self._is_exact)

    def _type(self, schema: Any, within: tuple[int, ...], limits: Limits) -> tuple[pa.DataType, Reader]:
        """The Arrow type, and how to read a value as it. `within` are the identities of the enclosing schemas.

        `limits` is all that the document says about this value, also outside `schema`.
        """
        if not isinstance(schema, Mapping):
            return pa.string(), as_text
        if id(schema) in within or len(within) > MAX_DEPTH:
            raise _RecursiveSchemaError("the schema contains itself; Spark does not support recursive types")
        within = (*within, id(schema))
        if "$ref" in schema:
            try:
                target = referred(self._root, schema["$ref"])
            except UnsupportedSchemaError:  # the validator resolves more, such as anchors
                return pa.string(), as_text
            return self._type(target, within, limits)
        kind = _single(_declared(schema))
        if kind is None:
            branch = self._only_branch(schema)
            if branch is not None:
                try:
                    return self._type(branch, within, limits)
                except _RecursiveSchemaError:  # such as the optional `next` of a linked list
                    return pa.string(), as_text
            kind = _single(self._kinds(schema, ()))
            if kind not in _PRIMITIVES:
                return pa.string(), as_text
        if kind in _PRIMITIVES:
            return self._integer if kind == "integer" else _PRIMITIVES[kind], _of_kind(kind)
        if kind == "array" and "items" in schema:
            inner, read = self._type("prefixItems" in schema or schema["items"], within, limits.items or Limits())
            return pa.list_(inner), ArrayReader(read)
        if kind == "object" and schema.get("properties"):
            return self._struct(schema["properties"], within, limits)
        if kind == "object":
            others = schema.get("additionalProperties", True)
            allowed = (self._kinds(others, ()) or set()) | {"null"}
            patterns = [self._kinds(each, ()) for each in (schema.get("patternProperties") or {}).values()]
            has_more = any(each is None or _common(each, allowed) != each for each in patterns)
            inner, read = self._type(has_more or others, within, limits.others or Limits())
            return pa.map_(pa.string(), inner), MapReader(read)
        return pa.string(), as_text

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
                return self._kinds(referred(self._root, schema["$ref"]), within)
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

    def _struct(self, own: Mapping[str, Any], within: tuple[int, ...], limits: Limits) -> tuple[pa.DataType, Reader]:
        """The schema's own properties come first, then those that it inherits."""
        fields = []
        for name in {**own, **limits.properties}:
            inner = limits.properties.get(name, Limits())
            shape = json_shape(inner, self._integer)
            typed = self._type(own[name], within, inner) if name in own else _shaped(shape)
            fields.append((name, *typed, shape.default))
        return _record(fields)


def _shaped(shape: Shape) -> tuple[pa.DataType, Reader]:
    """The Arrow type of a shape, and how to read a value as it."""
    if shape.is_untyped:
        return pa.string(), as_text
    (branch,) = shape.branches
    if branch.kind == RECORD:
        return _record([(name, *_shaped(each), each.default) for name, each in branch.fields.items()])
    if branch.type == UNSIGNED:
        return UNSIGNED, _of_kind("integer")
    if branch.item is None:
        kind = next((name for name, each in _PRIMITIVES.items() if each == branch.type), "string")
        return _PRIMITIVES[kind], _of_kind(kind)
    inner, read = _shaped(branch.item)
    return (
        (pa.list_(inner), ArrayReader(read)) if branch.kind == ARRAY else (pa.map_(pa.string(), inner), MapReader(read))
    )


def _record(fields: list[tuple[str, pa.DataType, Reader, Any]]) -> tuple[pa.DataType, Reader]:
    """Return the struct type and the reader for fields that each have a name, a type, a reader and a default."""
    return pa.struct([pa.field(name, kind) for name, kind, _, _ in fields]), RecordReader(fields)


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
    """Return the JSON types that are in both sets, given that every integer is a number."""
    is_mixed = ("integer" in one and "number" in other) or ("number" in one and "integer" in other)
    return (one & other) | ({"integer"} if is_mixed else set())


def _of_kind(kind: str) -> Reader:
    wanted = {"string": (str,), "boolean": (bool,)}.get(kind, (int, float, RoundedFloat))

    def read(value: Any) -> Any:
        if value is None:
            return None
        if type(value) not in wanted:
            raise ValueError(f"{as_text(value)} is not of type {kind}")
        if kind == "number" and type(value) is int:
            return json_double(value)
        return json_integer(value) if kind == "integer" else value

    return read


def _check_doubles(value: Any) -> None:
    """Raise ValueError if a value that has been read has a number that its double rounds, at any depth."""
    if isinstance(value, RoundedFloat):
        check_double(value)
    elif isinstance(value, list | tuple):
        for each in value:
            _check_doubles(each)
    elif isinstance(value, dict):
        for name, each in value.items():
            try:
                _check_doubles(each)
            except ValueError as error:
                raise FieldError(name, error) from None
