"""Kafka Connect's schemas, recovered from the forms in which its converters write them.

Every function raises ValueError, TypeError, LookupError, AttributeError or RecursionError for a malformed schema.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from odradek.schemas.avro.tree import AvroType

DECIMAL = "org.apache.kafka.connect.data.Decimal"
PRECISION = "connect.decimal.precision"
_AVRO_TYPES = {"int": "int32", "long": "int64", "enum": "string", "fixed": "bytes", "record": "struct"}
_AVRO_LOGICAL = {
    "decimal": DECIMAL,
    "date": "io.debezium.time.Date",
    "time-millis": "io.debezium.time.Time",
    "time-micros": "io.debezium.time.MicroTime",
    "timestamp-millis": "io.debezium.time.Timestamp",
    "timestamp-micros": "io.debezium.time.MicroTimestamp",
    "timestamp-nanos": "io.debezium.time.NanoTimestamp",
}
_JSON_TYPES = {"integer": "int64", "number": "double", "float32": "float", "float64": "double", "object": "struct"}


@dataclass(frozen=True)
class ConnectSchema:
    """A Kafka Connect schema.

    `type` has the names of JsonConverter, such as ``int32`` and ``struct``; `name` is the logical type.
    """

    type: str
    name: str | None = None
    parameters: Mapping[str, Any] = field(default_factory=dict)
    children: Mapping[str, ConnectSchema] = field(default_factory=dict)
    """A struct's fields, an array's ``items``, or a map's ``keys`` and ``values``."""


def from_json_converter(schema: Mapping[str, Any]) -> ConnectSchema:
    """Convert the ``schema`` that JsonConverter writes beside a payload."""
    if schema["type"] == "struct":
        children = {each["field"]: each for each in schema["fields"]}
    else:
        children = {part: schema[part] for part in ("items", "keys", "values") if part in schema}
    converted = {name: from_json_converter(each) for name, each in children.items()}
    return ConnectSchema(schema["type"], schema.get("name"), schema.get("parameters") or {}, converted)


def from_avro(avro: AvroType) -> ConnectSchema:
    """Convert a schema that an Avro converter has registered."""
    if avro.kind == "union":
        return from_avro(avro.members[0]) if len(avro.members) == 1 else ConnectSchema("union")
    notes = avro.attributes
    name = notes.get("connect.name") or _AVRO_LOGICAL.get((avro.logical or "").removeprefix("local-"))
    parameters = dict(notes.get("connect.parameters") or {})
    if avro.logical == "decimal" and not parameters:
        parameters = {"scale": notes.get("scale", 0), PRECISION: notes["precision"]}
    children = {each.name: from_avro(each.type) for each in avro.fields}
    if avro.kind == "record":
        name = name or avro.name
    elif avro.kind == "array":
        children = {"items": from_avro(avro.children[0])}
    elif avro.kind == "map":
        children = {"keys": ConnectSchema("string"), "values": from_avro(avro.children[0])}
    return ConnectSchema(_AVRO_TYPES.get(avro.kind, avro.kind), name, parameters, children)


def from_json_schema(schema: Mapping[str, Any], root: Mapping[str, Any]) -> ConnectSchema:
    """Convert a part of the schema `root` that a JSON Schema converter has registered."""
    if "$ref" in schema:
        target = root
        for step in schema["$ref"].removeprefix("#/").split("/"):
            target = target[step]
        return from_json_schema(target, root)
    if "oneOf" in schema:
        members = [each for each in schema["oneOf"] if each.get("type") != "null"]
        return from_json_schema(members[0], root) if len(members) == 1 else ConnectSchema("union")
    kind = "array" if schema["type"] == "array" else schema.get("connect.type", schema["type"])
    if kind == "array":
        children = {"items": schema["items"]}
    elif kind == "map":
        children = {"keys": {"type": "string"}, "values": schema["additionalProperties"]}
    else:
        children = dict(sorted(schema.get("properties", {}).items(), key=lambda each: each[1].get("connect.index", 0)))
    converted = {name: from_json_schema(each, root) for name, each in children.items()}
    parameters = schema.get("connect.parameters") or {}
    return ConnectSchema(_JSON_TYPES.get(kind, kind), schema.get("title"), parameters, converted)
