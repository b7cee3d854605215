"""The names in derived schemas, and the scalar types of each format."""

from __future__ import annotations

import re
from typing import Any

import pyarrow as pa

NAME = "Row"
"""Of the record, message or title. It must not change, because registries compare it."""
_IDENTIFIER = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_INSTANT, _LOCAL = pa.timestamp("us", tz="UTC"), pa.timestamp("us")
SCALARS: dict[pa.DataType, tuple[Any, str | None, dict[str, str]]] = {
    pa.bool_(): ("boolean", "bool", {"type": "boolean"}),
    **dict.fromkeys((pa.int8(), pa.int16(), pa.int32()), ("int", "int32", {"type": "integer"})),
    pa.int64(): ("long", "int64", {"type": "integer"}),
    pa.float32(): ("float", "float", {"type": "number"}),
    pa.float64(): ("double", "double", {"type": "number"}),
    pa.string(): ("string", "string", {"type": "string"}),
    pa.binary(): ("bytes", "bytes", {"type": "string", "contentEncoding": "base64"}),
    pa.date32(): ({"type": "int", "logicalType": "date"}, "google.type.Date", {"type": "string", "format": "date"}),
    _INSTANT: (
        {"type": "long", "logicalType": "timestamp-micros"},
        "google.protobuf.Timestamp",
        {"type": "string", "format": "date-time"},
    ),
    _LOCAL: ({"type": "long", "logicalType": "local-timestamp-micros"}, None, {"type": "string"}),
}
"""In Avro, Protobuf and JSON Schema."""


def identifier(name: str) -> str:
    if not _IDENTIFIER.fullmatch(name):
        raise ValueError("the format allows only letters, digits and _ in a name; rename it")
    return name


def unused(name: str, taken: set[str]) -> str:
    while name in taken:
        name += "_"
    taken.add(name)
    return name
