"""The orders of the benchmark, their schemas, and the codecs that a hand-written loop would use."""

from __future__ import annotations

import io
import json
from collections.abc import Callable
from typing import Any

import fastavro
import orjson
import polars as pl
from google.protobuf import message_factory

from odradek.schemas.framing import frame_head
from odradek.schemas.protobuf.schema import compile_schema
from odradek.schemas.registry.client import AVRO, PROTOBUF, Schema

KEY = "customer"
_FLAT = {
    "id": "long",
    KEY: "string",
    "country": "string",
    "amount": "double",
    "items": "int",
    "paid": "boolean",
    "note": "string",
}
_RECORDS = {"Address": {"street": "string", "zip": "string"}, "Line": {"sku": "string", "price": "double"}}
_IN_PROTOBUF = {"long": "int64", "int": "int32", "boolean": "bool"}


def frame(count: int, *, is_nested: bool) -> pl.DataFrame:
    """Orders of seven fields. Nested ones also have an address and two lines."""
    n = pl.int_range(count)
    columns = {
        "id": n,
        KEY: pl.format("customer-{}", n % 9973),
        "country": pl.lit("DE"),
        "amount": n % 1000 / 4,
        "items": (n % 7).cast(pl.Int32),
        "paid": n % 2 == 0,
        "note": pl.lit("a short note " * 3).str.head(13 * (n % 4)),
    }
    if is_nested:
        lines = [pl.struct(sku=pl.format("sku-{}", (n + k) % 5000), price=n % 900 / 4) for k in range(2)]
        address = pl.struct(street=pl.format("{} Main Street", n % 900), zip=(n % 99999).cast(pl.String))
        columns |= {"address": address, "lines": pl.concat_list(lines)}
    return pl.select(each.alias(name) for name, each in columns.items())


def schema(format_: str, *, is_nested: bool) -> Schema:
    """The schema of the orders in `Avro` or `Protobuf`. Its id is 1."""
    if format_ == "Avro":
        address, line = (_avro(*each) for each in _RECORDS.items())
        more = {"address": address, "lines": {"type": "array", "items": line}} if is_nested else {}
        return Schema(1, AVRO, json.dumps(_avro("Order", {**_FLAT, **more})))
    order = _FLAT | ({"address": "Address", "lines": "repeated Line"} if is_nested else {})
    return Schema(
        1, PROTOBUF, 'syntax = "proto3";' + "".join(_proto(*each) for each in {"Order": order, **_RECORDS}.items())
    )


def _avro(name: str, fields: dict[str, Any]) -> dict[str, Any]:
    return {"type": "record", "name": name, "fields": [{"name": key, "type": kind} for key, kind in fields.items()]}


def _proto(name: str, fields: dict[str, str]) -> str:
    lines = (f"{_IN_PROTOBUF.get(kind, kind)} {key} = {n};" for n, (key, kind) in enumerate(fields.items(), 1))
    return f"message {name} {{{' '.join(lines)}}}"


def codec(format_: str, *, is_nested: bool) -> tuple[Callable[[Any], bytes], Callable[[bytes], Any]]:
    """The functions that encode a row as a value, and decode a value as a row."""
    if format_ == "JSON":
        return orjson.dumps, json.loads
    own, head = schema(format_, is_nested=is_nested), frame_head(1)
    if format_ == "Avro":
        parsed = fastavro.parse_schema(json.loads(own.text))

        def encode(row: Any) -> bytes:
            fastavro.schemaless_writer(out := io.BytesIO(), parsed, row)
            return head + out.getvalue()

        return encode, lambda value: fastavro.schemaless_reader(io.BytesIO(value[5:]), parsed)
    order = message_factory.GetMessageClass(compile_schema(own).message_types_by_name["Order"])

    def decode(value: bytes) -> Any:
        found = order.FromString(value[6:])
        row = {name: getattr(found, name) for name in _FLAT}
        if is_nested:
            row["address"] = {"street": found.address.street, "zip": found.address.zip}
            row["lines"] = [{"sku": each.sku, "price": each.price} for each in found.lines]
        return row

    return lambda row: head + b"\0" + order(**row).SerializeToString(), decode
