"""Orders in Avro, Protobuf and JSON: ten fields, with a nested record, an array and a map.

Version N of a schema has N - 1 more optional fields.
"""

from __future__ import annotations

import io
import itertools
import json
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

import fastavro
from google.protobuf import message_factory

from odradek.log.records.core import Writer
from odradek.network.protocol.codec.primitives import encode_unsigned_varint
from odradek.schemas.framing import frame_head
from odradek.schemas.protobuf.schema import compile_schema
from odradek.schemas.registry.client import AVRO, JSON, PROTOBUF, Schema

KINDS = {"avro": AVRO, "protobuf": PROTOBUF, "json": JSON}
VERSIONS = 10
DISTINCT = 50_000
"""More than an Arrow batch holds."""
FIRST_MS = 1_767_225_600_000  # 2026-01-01
_SUFFIXES = {AVRO: "avsc", PROTOBUF: "proto", JSON: "json"}
_STATES = ["NEW", "PAID", "SHIPPED", "CANCELLED"]
_PROTO = """syntax = "proto3";
import "google/protobuf/timestamp.proto";
message Order {
  int64 id = 1; google.protobuf.Timestamp at = 2; string customer = 3; State state = 4; double total = 5;
  bool gift = 6; optional string note = 7; Address address = 8; repeated Item items = 9; map<string, string> tags = 10;
  %s
}
enum State { NEW = 0; PAID = 1; SHIPPED = 2; CANCELLED = 3; }
message Address { string street = 1; string city = 2; string zip = 3; }
message Item { string sku = 1; int32 quantity = 2; double price = 3; }
"""


def order(n: int, version: int, at_ms: int) -> dict[str, Any]:
    """The order with this number."""
    mixed = n * 7919 % 1_000_003
    return {
        "id": n,
        "at": at_ms,
        "customer": f"customer-{mixed}",
        "state": _STATES[mixed % 4],
        "total": (mixed % 50_000 + 1) / 100,
        "gift": mixed % 7 == 0,
        "note": None if mixed % 3 else f"leave at door {mixed % 100}",
        "address": {"street": f"{mixed % 900} Main Street", "city": f"City {mixed % 200}", "zip": f"{mixed % 99_999}"},
        "items": [
            {"sku": f"sku-{(mixed + k) % 5000}", "quantity": k + 1, "price": (mixed % 9000 + 1) / 100}
            for k in range(1 + mixed % 3)
        ],
        "tags": {"channel": "web" if mixed % 2 else "app", "campaign": f"c{mixed % 20}"},
        **{f"extra{k}": n + k for k in range(1, version)},
    }


def schema(name: str, version: int) -> Schema:
    """Of the format with this name. Every format and version has its own id."""
    extras = [f"extra{k}" for k in range(1, version)]
    if name == "protobuf":
        text = _PROTO % " ".join(f"optional int64 {each} = {11 + k};" for k, each in enumerate(extras))
    else:
        text = json.dumps(_avro(extras) if name == "avro" else _json(extras))
    return Schema(list(KINDS).index(name) * VERSIONS + version, KINDS[name], text)


def write_registry(folder: Path) -> None:
    """All schemas, as a folder that stands for a registry."""
    folder.mkdir()
    for each in (schema(name, version + 1) for name in KINDS for version in range(VERSIONS)):
        (folder / f"{each.id}.{_SUFFIXES[each.kind]}").write_text(each.text)


def values(written: Sequence[Schema], times: range) -> Iterator[bytes]:
    """An order for each of these times, in the schemas in turn.

    Each has its own id and time, which come first in all formats. The other fields repeat after `DISTINCT` orders,
    since serializing them would take longer than all measurements.
    """
    kind, writers, rests = written[0].kind, [serializer(each) for each in written], []
    for n in range(min(DISTINCT, len(times))):
        head = frame_head(written[n % len(written)].id) + b"\0" * (kind == PROTOBUF)
        whole = writers[n % len(written)](order(n, n % len(written) + 1, FIRST_MS + 1) | {"id": 1})
        start = head + _id_and_time(kind, 1, FIRST_MS + 1)
        assert whole.startswith(start)
        rests.append((head, whole[len(start) :]))
    for (n, at), (head, rest) in zip(enumerate(times), itertools.cycle(rests)):
        yield head + _id_and_time(kind, n, at) + rest


def _id_and_time(kind: str, n: int, at_ms: int) -> bytes:
    if kind == JSON:
        return b'{"id":%d,"at":%d' % (n, at_ms)
    if kind == AVRO:
        writer = Writer()
        writer.put_number(n)
        writer.put_number(at_ms)
        return writer.take()
    at = b"\x08" + encode_unsigned_varint(at_ms // 1000) + b"\x10" + encode_unsigned_varint(at_ms % 1000 * 10**6)
    return b"\x08" + encode_unsigned_varint(n) + b"\x12" + encode_unsigned_varint(len(at)) + at


def serializer(written: Schema) -> Callable[[dict[str, Any]], bytes]:
    """From an order to its framed value."""
    head = frame_head(written.id)
    if written.kind == JSON:
        return lambda value: head + json.dumps(value, separators=(",", ":")).encode()
    if written.kind == PROTOBUF:
        kind = message_factory.GetMessageClass(compile_schema(written).message_types_by_name["Order"])

        def protobuf(value: dict[str, Any]) -> bytes:
            at = {"seconds": value["at"] // 1000, "nanos": value["at"] % 1000 * 10**6}
            return head + b"\0" + bytes(kind(**{**value, "at": at}).SerializeToString())

        return protobuf
    parsed = fastavro.parse_schema(json.loads(written.text))

    def avro(value: dict[str, Any]) -> bytes:
        out = io.BytesIO()
        fastavro.schemaless_writer(out, parsed, value)
        return head + out.getvalue()

    return avro


def _avro(extras: list[str]) -> dict[str, Any]:
    def record(name: str, /, **fields: Any) -> dict[str, Any]:
        return {"type": "record", "name": name, "fields": [{"name": n, "type": each} for n, each in fields.items()]}

    found = record(
        "Order",
        id="long",
        at={"type": "long", "logicalType": "timestamp-millis"},
        customer="string",
        state={"type": "enum", "name": "State", "symbols": _STATES},
        total="double",
        gift="boolean",
        note=["null", "string"],
        address=record("Address", street="string", city="string", zip="string"),
        items={"type": "array", "items": record("Item", sku="string", quantity="int", price="double")},
        tags={"type": "map", "values": "string"},
    )
    found["fields"] += [{"name": each, "type": ["null", "long"], "default": None} for each in extras]
    return found


def _json(extras: list[str]) -> dict[str, Any]:
    def record(**fields: Any) -> dict[str, Any]:
        return {"type": "object", "properties": fields, "required": list(fields), "additionalProperties": False}

    text, amount = {"type": "string"}, {"type": "number", "minimum": 0}
    found = record(
        id={"type": "integer"},
        at={"type": "integer"},
        customer={**text, "maxLength": 64},
        state={**text, "enum": _STATES},
        total=amount,
        gift={"type": "boolean"},
        note={"oneOf": [{"type": "null"}, text]},
        address=record(street=text, city=text, zip=text),
        items={"type": "array", "items": record(sku=text, quantity={"type": "integer", "minimum": 1}, price=amount)},
        tags={"type": "object", "additionalProperties": text},
    )
    found["properties"] |= {each: {"type": "integer"} for each in extras}
    return found
