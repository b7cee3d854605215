"""The schema for a column's type. The functions raise ValueError for a type that the format lacks.

Every field is nullable. Spark's nullability changes with a literal, a filter or a ``coalesce``, and a registry would
refuse the changed schema.
"""

from __future__ import annotations

import json
import re
from typing import Any

import pyarrow as pa

from odradek.schemas.protobuf import chosen_message, compile_schema
from odradek.schemas.registry import AVRO, PROTOBUF, Schema
from odradek.spark_jobs.schemas._encoding import values as v

NAME = "Row"
"""Of the record, message or title. It must not change, because registries compare it."""
_IDENTIFIER = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_INSTANT, _LOCAL = pa.timestamp("us", tz="UTC"), pa.timestamp("us")
_SCALARS: dict[pa.DataType, tuple[Any, str | None, dict[str, str]]] = {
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
_IMPORTS = {
    "google.protobuf.Timestamp": "google/protobuf/timestamp.proto",
    "google.type.Date": "google/type/date.proto",
    "confluent.type.Decimal": "confluent/type/decimal.proto",
    "(confluent.field_meta)": "confluent/meta.proto",
}
_RESERVED_NUMBERS = range(19_000, 20_000)


def derived_schema(format_: str, kind: pa.DataType, previous: Schema | None) -> str:
    """Protobuf's fields keep the numbers that they have in the `previous` version."""
    if kind == pa.null():
        raise ValueError("it has only tombstones, and so no type; cast it, or use the subject without register=True")
    if format_ == AVRO:
        return json.dumps(_avro(kind, NAME, set()))
    if format_ != PROTOBUF:
        return json.dumps({"$schema": "http://json-schema.org/draft-07/schema#", "title": NAME, **_json(kind)})
    before = None
    if previous is not None and previous.kind == PROTOBUF:
        file = compile_schema(previous)
        before = file.pool.FindMessageTypeByName(chosen_message(previous, file, None))
    text = "\n".join(_message(kind, NAME, before))
    imports = "".join(f'import "{file}";\n' for name, file in _IMPORTS.items() if name in text)
    return f'syntax = "proto3";\n{imports}\n{text}\n'


def _identifier(name: str) -> str:
    if not _IDENTIFIER.fullmatch(name):
        raise ValueError("the format allows only letters, digits and _ in a name; rename it with alias()")
    return name


def _unused(name: str, taken: set[str]) -> str:
    while name in taken:
        name += "_"
    taken.add(name)
    return name


def _avro(kind: pa.DataType, name: str, taken: set[str]) -> Any:
    def of(field: pa.Field, name: str) -> Any:
        found = _avro(field.type, name, taken)
        return ["null", found] if found != "null" else found

    if pa.types.is_struct(kind):
        name, fields = _unused(name, taken), []
        for each in kind:
            with v.in_field(each.name):
                fields.append(
                    {"name": _identifier(each.name), "type": of(each, f"{name}_{each.name}"), "default": None}
                )
        return {"type": "record", "name": name, "fields": fields}
    if pa.types.is_map(kind) and v.is_text(kind.key_type):
        return {"type": "map", "values": of(kind.item_field, name)}
    if pa.types.is_list(kind):
        return {"type": "array", "items": of(kind.value_field, name)}
    if pa.types.is_decimal(kind):
        return {"type": "bytes", "logicalType": "decimal", "precision": kind.precision, "scale": kind.scale}
    if kind != pa.null() and kind not in _SCALARS:
        raise v.mismatch(kind, "Avro")
    return _SCALARS[kind][0] if kind in _SCALARS else "null"


def _json(kind: pa.DataType) -> dict[str, Any]:
    def of(field: pa.Field) -> dict[str, Any]:
        found = _json(field.type)
        return {"oneOf": [{"type": "null"}, found]} if field.type != pa.null() else found

    if pa.types.is_struct(kind):
        properties = {}
        for each in kind:
            with v.in_field(each.name):
                properties[each.name] = of(each)
        # Only a closed object can gain a property compatibly.
        return {"type": "object", "properties": properties, "additionalProperties": False}
    if pa.types.is_map(kind):
        return {"type": "object", "additionalProperties": of(kind.item_field)}
    if pa.types.is_list(kind):
        return {"type": "array", "items": of(kind.value_field)}
    if pa.types.is_decimal(kind) or kind == pa.null():
        return {"type": "null" if kind == pa.null() else "number"}
    if kind not in _SCALARS:
        raise v.mismatch(kind, "JSON")
    return _SCALARS[kind][2]


def _message(kind: pa.DataType, name: str, before: Any) -> list[str]:
    """The lines of a message. The number of a field that is gone is never used again."""
    if not pa.types.is_struct(kind):
        raise v.mismatch(kind, "a Protobuf message; put it in a struct")
    known = {} if before is None else dict(before.fields_by_name)
    gone = sorted([*_reserved(before), *((f.number, f.number) for n, f in known.items() if n not in kind.names)])
    last = max([0, *(end for _, end in gone), *(each.number for each in known.values())])
    lines = [f"reserved {first} to {end};" if first < end else f"reserved {first};" for first, end in gone]
    taken = set(kind.names)
    for each in kind:
        if (field := known.get(each.name)) is None:
            last = _RESERVED_NUMBERS.stop if last + 1 in _RESERVED_NUMBERS else last + 1
        with v.in_field(each.name):
            lines += _field(each, last if field is None else field.number, field and field.message_type, taken)
    return [f"message {name} {{", *(f"  {line}" for line in lines), "}"]


def _reserved(message: Any) -> list[tuple[int, int]]:
    from google.protobuf import descriptor_pb2

    described = descriptor_pb2.DescriptorProto()
    if message is not None:
        message.CopyToProto(described)
    return [(each.start, each.end - 1) for each in described.reserved_range]


def _field(field: pa.Field, number: int, before: Any, taken: set[str]) -> list[str]:
    name, kind, lines, options = _identifier(field.name), field.type, [], ""
    form = "{}" if pa.types.is_struct(kind) else "optional {}"
    if pa.types.is_map(kind):
        if not (v.is_text(kind.key_type) or pa.types.is_integer(kind.key_type) or kind.key_type == pa.bool_()):
            raise v.mismatch(kind, "Protobuf")
        form, kind = f"map<{_SCALARS[kind.key_type][1]}, {{}}>", kind.item_type
        before = before.fields[1].message_type if before and before.GetOptions().map_entry else None
    elif pa.types.is_list(kind):
        form, kind = "repeated {}", kind.value_type
    if pa.types.is_struct(kind):
        single: str | None = _unused(f"{NAME}_{name}", taken)
        lines = _message(kind, str(single), before)
    elif pa.types.is_decimal(kind):
        single = "confluent.type.Decimal"
        pairs = (f'{{key: "{key}", value: "{getattr(kind, key)}"}}' for key in ("precision", "scale"))
        options = f" [(confluent.field_meta) = {{params: [{', '.join(pairs)}]}}]"
    else:
        single = _SCALARS[kind][1] if kind in _SCALARS else None
    if single is None:
        raise v.mismatch(field.type, "Protobuf")
    return [*lines, f"{form.format(single)} {name} = {number}{options};"]
