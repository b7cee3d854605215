"""Derives Avro schemas. Readers resolve the underlying types, and many then apply their own scale or unit."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

import pyarrow as pa

from odradek.frames.schemas.avro.column_types import column_type
from odradek.frames.schemas.avro.resolution import PROMOTIONS
from odradek.frames.schemas.encoding import values as v
from odradek.frames.schemas.encoding.derived.earlier import (
    Earlier,
    agreed,
    binding,
    latest,
    misread,
    parsed,
    within,
)
from odradek.frames.schemas.encoding.derived.names import NAME, SCALARS, identifier, unused
from odradek.schemas.avro.schema import parse_avro
from odradek.schemas.avro.tree import AvroType, avro_type
from odradek.schemas.decimals import MAX_PRECISION
from odradek.schemas.registry.client import Schema

Types = Sequence[Earlier[AvroType]]

_ROUNDING = {"int": ("float",), "long": ("float", "double")}
"""The promotions that round, the narrowest first."""


def avro_text(kind: pa.DataType, versions: Sequence[Earlier[Schema]]) -> str:
    return json.dumps(_type(kind, NAME, set(), parsed(versions, lambda each: avro_type(*parse_avro(each)))))


def _type(kind: pa.DataType, name: str, taken: set[str], earlier: Types) -> Any:
    def nullable(field: pa.Field, name: str, earlier: Types) -> Any:
        found = _type(field.type, name, taken, earlier)
        return ["null", found] if found != "null" else found

    if pa.types.is_struct(kind):
        name, fields = unused(name, taken), []
        for each in kind:
            with v.in_field(each.name):
                inner = nullable(each, f"{name}_{each.name}", within(earlier, _fields, each.name))
                fields.append({"name": identifier(each.name), "type": inner, "default": None})
        return {"type": "record", "name": name, "fields": fields}
    if pa.types.is_map(kind) and v.is_text(kind.key_type):
        return {"type": "map", "values": nullable(kind.item_field, name, within(earlier, _items, "map"))}
    if pa.types.is_list(kind):
        return {"type": "array", "items": nullable(kind.value_field, name, within(earlier, _items, "array"))}
    return "null" if kind == pa.null() else _scalar(kind, earlier)


def _scalar(kind: pa.DataType, earlier: Types) -> Any:
    if not pa.types.is_decimal(kind) and kind not in SCALARS:
        raise v.mismatch(kind, "Avro")
    schema = _conformed(kind, latest(earlier))
    own = avro_type(schema, {})
    if any(
        (each.part.kind, each.part.logical) == (own.kind, own.logical) for each in within(latest(earlier), _branches)
    ):
        return schema
    return _conformed(kind, binding(earlier))


def _conformed(kind: pa.DataType, earlier: Types) -> Any:
    """Return the type that all these versions read as it was written."""
    schema = SCALARS[kind][0] if kind in SCALARS else _decimal(kind.precision, kind.scale)
    own = avro_type(schema, {})
    if not (earlier := within(earlier, _resolving, own.kind)):
        return schema
    for each in earlier:
        # A column has a logical type that Spark lacks, such as a time of day, as the underlying type.
        has_other_meaning = _meaning(each.part) != _meaning(own) and column_type(each.part) != kind
        # Java's reader of a string replaces the bytes that are not UTF-8.
        if has_other_meaning or (own.kind, each.part.kind) == ("bytes", "string"):
            raise misread(own.logical or own.kind, each, each.part.logical or each.part.kind)
    if own.logical == "decimal":
        scale = agreed(within(earlier, lambda each: [each.attributes.get("scale", 0)]), "scale")
        precision = min(kind.precision - kind.scale + scale, MAX_PRECISION)
        return _decimal(max(precision, earlier[0].part.attributes["precision"]), scale)
    if units := within(earlier, lambda each: [] if each.logical in (None, "decimal") else [each.logical]):
        return {"type": own.kind, "logicalType": agreed(units, "unit")}
    # As the reader's type, a value that it would round fails when it is written.
    kinds = {each.part.kind for each in earlier}
    return next((each for each in _ROUNDING.get(own.kind, ()) if each in kinds), schema)


def _decimal(precision: int, scale: int) -> dict[str, Any]:
    return {"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale}


def _meaning(avro: AvroType) -> str:
    """Return the logical type without its unit."""
    return (avro.logical or "").rsplit("-", 1)[0]


def _branches(avro: AvroType) -> list[AvroType]:
    return avro.members if avro.kind == "union" else [avro]


def _fields(avro: AvroType, name: str) -> list[AvroType]:
    return [field.type for each in _branches(avro) for field in each.fields if name in (field.name, *field.aliases)]


def _items(avro: AvroType, kind: str) -> list[AvroType]:
    return [each.children[0] for each in _branches(avro) if each.kind == kind]


def _resolving(avro: AvroType, kind: str) -> list[AvroType]:
    """Find the branches that read a value of this kind without an error, or whose values it reads."""
    branches = _branches(avro)
    return [each for each in branches if each.kind == kind] or [
        each for each in branches if each.kind in PROMOTIONS.get(kind, ()) or kind in PROMOTIONS.get(each.kind, ())
    ]
