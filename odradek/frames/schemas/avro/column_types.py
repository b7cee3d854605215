"""The column type of each Avro type."""

from __future__ import annotations

import pyarrow as pa

from odradek.frames.schemas.shapes import AS_TEXT
from odradek.schemas.avro.tree import AvroType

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
_WIDENED = {frozenset({"int", "long"}): "long", frozenset({"float", "double"}): "double"}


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
    if AS_TEXT in avro.attributes:
        return pa.string()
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
