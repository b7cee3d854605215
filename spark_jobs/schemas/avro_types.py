"""Avro schemas as trees with every name resolved, and the column type of each."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import pyarrow as pa

from odradek.spark_jobs.schemas.decimals import MAX_PRECISION

NO_DEFAULT: Any = object()

SCALARS = {
    "null": pa.null(),
    "boolean": pa.bool_(),
    "int": pa.int32(),
    "long": pa.int64(),
    "float": pa.float32(),
    "double": pa.float64(),
    "bytes": pa.binary(),
    "string": pa.string(),
    "enum": pa.string(),
    "fixed": pa.binary(),
}
TIMESTAMPS = {
    "timestamp-millis": pa.timestamp("us", tz="UTC"),
    "timestamp-micros": pa.timestamp("us", tz="UTC"),
    "local-timestamp-millis": pa.timestamp("us"),
    "local-timestamp-micros": pa.timestamp("us"),
}
# Logical types that give a number its unit, and the types they may annotate. On any other type they are ignored.
_LOGICAL = {
    "decimal": ("bytes", "fixed"),
    "date": ("int",),
    "time-millis": ("int",),
    **dict.fromkeys((*TIMESTAMPS, "time-micros", "timestamp-nanos", "local-timestamp-nanos"), ("long",)),
}
_WIDENED = {frozenset({"int", "long"}): "long", frozenset({"float", "double"}): "double"}


class Field(NamedTuple):
    """A field of a record. `default` is the JSON of the schema, or NO_DEFAULT."""

    name: str
    type: AvroType
    aliases: tuple[str, ...]
    default: Any


@dataclass(eq=False, repr=False)
class AvroType:
    """One type. All uses of a named type share one instance, and instances compare by identity."""

    kind: str
    """A key of SCALARS, or record, array, map or union."""
    attributes: Mapping[str, Any] = field(default_factory=dict)
    logical: str | None = None
    children: tuple[AvroType, ...] = ()
    """The branches of a union, or the element type of an array or map."""
    fields: tuple[Field, ...] = ()

    @property
    def name(self) -> str:
        """The full name of a named type, or else the kind."""
        return str(self.attributes["name"]) if self.kind in ("record", "enum", "fixed") else self.kind

    @property
    def members(self) -> list[AvroType]:
        """The branches of a union other than null."""
        return [each for each in self.children if each.kind != "null"]

    @property
    def is_decimal(self) -> bool:
        """Whether it is a decimal that Spark can hold."""
        return self.logical == "decimal" and self.attributes["precision"] <= MAX_PRECISION


def avro_type(parsed: Any, named: Mapping[str, Any]) -> AvroType:
    """The tree of a schema that fastavro has parsed and that is not recursive."""
    built: dict[int, AvroType] = {}

    def build(schema: Any) -> AvroType:
        if isinstance(schema, list):
            return AvroType("union", children=tuple(build(each) for each in schema))
        if isinstance(schema, str):
            return build(named[schema]) if schema in named else AvroType(schema)
        if id(schema) not in built:
            built[id(schema)] = define(schema)
        return built[id(schema)]

    def define(schema: Mapping[str, Any]) -> AvroType:
        kind = schema["type"]
        if kind in ("record", "error"):
            fields = tuple(
                Field(
                    each["name"], build(each["type"]), tuple(each.get("aliases", ())), each.get("default", NO_DEFAULT)
                )
                for each in schema["fields"]
            )
            return AvroType("record", schema, fields=fields)
        if kind in ("array", "map"):
            return AvroType(kind, children=(build(schema["items" if kind == "array" else "values"]),))
        logical = str(schema.get("logicalType"))
        is_valid = kind in _LOGICAL.get(logical, ()) and (logical != "decimal" or schema.get("precision"))
        return AvroType(kind, schema, logical if is_valid else None)

    return build(parsed)


def single_type(union: AvroType) -> AvroType | None:
    """The type of a union's column; None if the column is a struct with one member for each branch."""
    members = union.members
    if len(members) == 1:
        return members[0]
    widened = _WIDENED.get(frozenset(each.kind for each in members))
    if widened is None or len(members) != 2 or any(each.logical in (*TIMESTAMPS, "date") for each in members):
        return None
    return AvroType(widened)


def column_type(avro: AvroType) -> pa.DataType:
    """The Arrow type of a column of this type."""
    if avro.kind == "union":
        single = single_type(avro)
        if single is not None:
            return column_type(single)
        return pa.struct([pa.field(f"member{n}", column_type(each)) for n, each in enumerate(avro.members)])
    if avro.kind == "record":
        return pa.struct([pa.field(each.name, column_type(each.type)) for each in avro.fields])
    if avro.kind == "array":
        return pa.list_(column_type(avro.children[0]))
    if avro.kind == "map":
        return pa.map_(pa.string(), column_type(avro.children[0]))
    if avro.is_decimal:
        return pa.decimal128(avro.attributes["precision"], avro.attributes.get("scale", 0))
    if avro.logical == "date":
        return pa.date32()
    return TIMESTAMPS.get(avro.logical or "", SCALARS[avro.kind])
