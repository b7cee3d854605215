"""Derives JSON schemas. A JSON value shows its own type and scale, except that Base64 looks like any other string."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

import pyarrow as pa

from odradek.frames.schemas.encoding import values as v
from odradek.frames.schemas.encoding.derived.earlier import Earlier, binding, latest, misread, parsed, within
from odradek.frames.schemas.encoding.derived.names import NAME, SCALARS
from odradek.schemas.json_schema.schema import parse_json_schema
from odradek.schemas.registry.client import Schema


def json_text(kind: pa.DataType, versions: Sequence[Earlier[Schema]]) -> str:
    root = _type(kind, parsed(versions, parse_json_schema))
    return json.dumps({"$schema": "http://json-schema.org/draft-07/schema#", "title": NAME, **root})


def _type(kind: pa.DataType, earlier: Sequence[Earlier[Any]]) -> dict[str, Any]:
    def nullable(field: pa.Field, *keys: str) -> dict[str, Any]:
        found = _type(field.type, within(within(earlier, _branches), _at, keys))
        return {"oneOf": [{"type": "null"}, found]} if field.type != pa.null() else found

    if pa.types.is_struct(kind):
        properties = {}
        for each in kind:
            with v.in_field(each.name):
                properties[each.name] = nullable(each, "properties", each.name)
        # Only a closed object can gain a property compatibly.
        return {"type": "object", "properties": properties, "additionalProperties": False}
    if pa.types.is_map(kind):
        return {"type": "object", "additionalProperties": nullable(kind.item_field, "additionalProperties")}
    if pa.types.is_list(kind):
        return {"type": "array", "items": nullable(kind.value_field, "items")}
    if pa.types.is_decimal(kind) or kind == pa.null():
        return {"type": "null" if kind == pa.null() else "number"}
    if kind not in SCALARS:
        raise v.mismatch(kind, "JSON")
    own = SCALARS[kind][2]
    if any(_content(each.part) == _content(own) for each in within(latest(earlier), _branches)):
        return own
    for each in within(binding(earlier), _branches):
        if {_content(own), _content(each.part)} == {"text", "base64"}:
            raise misread(_content(own), each, _content(each.part))
    return own


def _content(schema: dict[str, Any]) -> str:
    """Return how the schema's strings are encoded, or nothing if it has none."""
    return str(schema.get("contentEncoding", "text")) if "string" in schema.get("type", ()) else ""


def _branches(schema: Any) -> list[dict[str, Any]]:
    if not isinstance(schema, dict):
        return []
    inner = [each for keyword in ("oneOf", "anyOf", "allOf") for each in schema.get(keyword, ())]
    return [schema, *(branch for each in inner for branch in _branches(each))]


def _at(schema: Any, keys: Sequence[str]) -> list[Any]:
    for key in keys:
        if not isinstance(schema, dict) or key not in schema:
            return []
        schema = schema[key]
    return [schema]
