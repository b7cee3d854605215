"""Avro schemas as trees with every name resolved."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from odradek.schemas.decimals import MAX_PRECISION

NO_DEFAULT: Any = object()

SCALARS = frozenset({"null", "boolean", "int", "long", "float", "double", "bytes", "string", "enum", "fixed"})
# Logical types that give a number its unit, and the types they may annotate. On any other type they are ignored.
_LOGICAL = {
    "decimal": ("bytes", "fixed"),
    "date": ("int",),
    "time-millis": ("int",),
    "time-micros": ("long",),
    **{f"{zone}timestamp-{unit}": ("long",) for zone in ("", "local-") for unit in ("millis", "micros", "nanos")},
}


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
    """One of SCALARS, or record, array, map or union."""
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


def logical_type(schema: Mapping[str, Any]) -> str | None:
    """The logical type that gives a scalar its unit or scale, if it has a valid one."""
    logical = str(schema.get("logicalType"))
    is_valid = schema["type"] in _LOGICAL.get(logical, ()) and (logical != "decimal" or schema.get("precision"))
    return logical if is_valid else None


def avro_type(parsed: Any, named: Mapping[str, Any]) -> AvroType:
    """The tree of a schema that fastavro has parsed. A recursive schema gives a graph with cycles."""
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
            record = built[id(schema)] = AvroType("record", schema)
            record.fields = tuple(
                Field(
                    each["name"], build(each["type"]), tuple(each.get("aliases", ())), each.get("default", NO_DEFAULT)
                )
                for each in schema["fields"]
            )
            return record
        if kind in ("array", "map"):
            return AvroType(kind, children=(build(schema["items" if kind == "array" else "values"]),))
        return AvroType(kind, schema, logical_type(schema))

    return build(parsed)
