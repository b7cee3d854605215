"""Avro payloads by fastavro, with the reader schema resolved against each writer's as Avro's specification says.

Types are those of Spark's own ``from_avro``: a union with null is its other branch, int with long is bigint, float
with double is double, and every other union a struct of ``member0``, ``member1`` and so on, all but one of them null.
Logical types without a type in Spark (times, durations, uuids) come as what they are stored as.
A record that contains itself is JSON text where it recurs.
"""

from __future__ import annotations

import functools
import io
from collections.abc import Sequence
from dataclasses import replace
from typing import Any, NamedTuple

import pyarrow as pa

from odradek.frames.schemas.avro.column_types import column_type, single_type
from odradek.frames.schemas.avro.plan import avro_program
from odradek.frames.schemas.avro.resolution import Plan, left_out, resolve
from odradek.frames.schemas.avro.values import ANY_SYMBOL
from odradek.frames.schemas.carried import MAX_TYPES
from odradek.frames.schemas.columnar.program import Program
from odradek.frames.schemas.shapes import ARRAY, AS_TEXT, JSON_TEXT, MAP, RECORD, SCALAR, Branch, FieldError, Shape
from odradek.schemas.avro.checks import check_payload
from odradek.schemas.avro.codec import AvroCodec
from odradek.schemas.avro.faults import payload_fault
from odradek.schemas.avro.hazards import endless
from odradek.schemas.avro.schema import parse_avro, read_payload
from odradek.schemas.avro.tree import AvroType, avro_type
from odradek.schemas.avro.values import read_value, with_length
from odradek.schemas.cache import remembered
from odradek.schemas.errors import RecordError, UnsupportedSchemaError
from odradek.schemas.registry.client import Schema

MAX_READER_TYPES = MAX_TYPES
"""Types in a reader schema once its named types are expanded, as a Spark schema needs them."""


class _Writer(NamedTuple):
    root: AvroType
    plan: Plan
    depth_check: AvroCodec | None
    """For a recursive schema, with which fastavro must not read a value of unknown depth."""


class AvroDecoder:
    """Decodes Avro payloads as one reader schema. Writers' schemas are parsed once each.

    If it `is_exact`, a symbol that the reader's enum lacks stays as it was written.
    """

    def __init__(self, reader: Schema, *, is_exact: bool = False) -> None:
        parsed, named = parse_avro(reader)
        for each in named.values():
            if is_exact and each["type"] == "enum":
                each[ANY_SYMBOL] = True
        self._reader = avro_type(parsed, named)
        if endless(parsed, named) is not None:
            self._reader = _without_recursion(self._reader)
        if _expanded_types(self._reader) > MAX_READER_TYPES:
            raise UnsupportedSchemaError(f"schema {reader.id} expands to more than {MAX_READER_TYPES} types")
        self.arrow_type = column_type(self._reader)
        self._writers: dict[int, _Writer] = {}

    def read(self, writer: Schema, payload: bytes) -> Any:
        """The value as Python objects."""
        root, (schema, convert), depth_check = remembered(self._writers, writer, self._plan)
        if depth_check is not None:
            depth_check.decode(payload)
        payload = with_length(root, payload)
        check_payload(writer.id, root, payload)
        try:
            return read_payload(writer.id, schema, payload, convert)
        except RecordError as error:
            cause = error.__context__
            if isinstance(cause, FieldError):
                raise RecordError(f"schema {writer.id}: {cause}") from None
            if cause is None or root.kind != "record":
                raise
            found = _unreadable(schema, schema, root, io.BytesIO(payload))
            raise (error if found is None else RecordError(f"schema {writer.id}: {found}")) from None

    read_plain = read

    def to_arrow(self, values: Sequence[Any]) -> pa.Array:
        """One array of the reader's type."""
        return pa.array(values, self.arrow_type)

    def shape(self) -> Shape:
        """The shape of the values that `read_plain` returns."""
        return _shape(self._reader)

    def program(self, writer: Schema) -> Program | None:
        root, _, depth_check = remembered(self._writers, writer, self._plan)
        return avro_program(root, self._reader) if depth_check is None else None

    def left_out(self, writer: Schema) -> list[tuple[str, ...]]:
        """The paths of a writer's fields that the reader lacks."""
        return list(left_out(remembered(self._writers, writer, self._plan).root, self._reader))

    def _plan(self, writer: Schema) -> _Writer:
        from fastavro import parse_schema

        parsed, named = parse_avro(writer)
        depth_check = None if endless(parsed, named) is None else AvroCodec(writer)
        root = avro_type(parsed, named)
        schema, convert = resolve(root, self._reader)
        return _Writer(root, Plan(parse_schema(schema), convert), depth_check)


def _unreadable(top: Any, wire: Any, writer: AvroType, stream: io.BytesIO) -> FieldError | None:
    """The first field of a record that its bytes do not fit. `wire` is its part of the parsed wire schema `top`."""
    for part, field in zip(wire["fields"], writer.fields, strict=False):
        start = stream.tell()
        try:
            read_value(stream, {**top, "fields": [part]})
        except Exception as error:  # whatever garbage leads to
            stream.seek(start)
            is_nested = field.type.kind == "record" and isinstance(part["type"], dict)
            inner = _unreadable(top, part["type"], field.type, stream) if is_nested else None
            return FieldError(field.name, inner or payload_fault(error))
    return None


def _without_recursion(root: AvroType) -> AvroType:
    """The type in which every record that leads back to the record around it is marked `AS_TEXT` and has no fields."""

    @functools.cache
    def copy(avro: AvroType, owner: AvroType | None) -> AvroType:
        if avro.kind != "record":
            return replace(avro, children=tuple(copy(each, owner) for each in avro.children))
        if owner is None:
            return replace(avro, fields=tuple(each._replace(type=copy(each.type, avro)) for each in avro.fields))
        recurs = owner.name in reached(avro)
        return AvroType("record", {**avro.attributes, AS_TEXT: True}) if recurs else copy(avro, None)

    @functools.cache
    def reached(start: AvroType) -> set[str]:
        found, left = set(), [start]
        while left:
            avro = left.pop()
            if avro not in found:
                found.add(avro)
                left += [*avro.children, *(each.type for each in avro.fields)]
        return {each.name for each in found if each.kind == "record"}

    return copy(root, None)


def _expanded_types(root: AvroType) -> int:
    """The number of types in a finite type, counting a named type at every use."""

    @functools.cache
    def size(avro: AvroType) -> int:
        return 1 + sum(map(size, (*avro.children, *(each.type for each in avro.fields))))

    return size(root)


def _shape(avro: AvroType) -> Shape:
    """The shape of the values that are read with this finite type as the reader schema."""
    if avro.kind != "union":
        return Shape(() if avro.kind == "null" else (_branch(avro),))
    if (single := single_type(avro)) is not None:
        return Shape((_branch(single),), is_union=True)
    return Shape(tuple(map(_branch, avro.members)), _member, is_union=True)


def _member(value: dict[str, Any]) -> tuple[int, Any]:
    ((name, inner),) = value.items()
    return int(name.removeprefix("member")), inner


def _branch(avro: AvroType) -> Branch:
    name, aliases = avro.name, tuple(avro.attributes.get("aliases", ()))
    if AS_TEXT in avro.attributes:
        return Branch(JSON_TEXT, name=name, aliases=aliases)
    if avro.kind == "record":
        fields = {each.name: _shape(each.type) for each in avro.fields}
        return Branch(RECORD, name=name, aliases=aliases, fields=fields)
    if avro.kind in (ARRAY, MAP):
        return Branch(avro.kind, pa.string(), name, item=_shape(avro.children[0]))
    kind = column_type(avro)
    unit = avro.logical if avro.logical and (pa.types.is_integer(kind) or kind == pa.binary()) else ""
    if unit == "decimal":
        unit = f"decimal with scale {avro.attributes.get('scale', 0)}"
    return Branch(SCALAR, kind, name, aliases, unit)
