"""Our encoder and decoder against Confluent's serializers and deserializers, through one registry."""

import base64
import json
from datetime import UTC, date, datetime, time
from decimal import Decimal
from uuid import UUID

import pytest
from confluent_kafka.schema_registry import Schema, SchemaReference
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import message_factory

from odradek.schemas.errors import RecordError
from odradek.schemas.protobuf.schema import compile_schema
from odradek.schemas.registry import client as registry
from odradek.schemas.values import ValueDecoder, ValueEncoder
from tests.support.schema_registries import framed

CONTEXT = SerializationContext("t", MessageField.VALUE)


@pytest.fixture
def both(empty_registry):
    """Confluent's client and ours."""
    client, url = empty_registry
    return client, registry.open_registry(url)


def logical(kind, name, **attributes):
    return {"type": kind, "logicalType": name, **attributes}


# The type, the value for Confluent's serializer, and our JSON form.
AVRO_FIELDS = {
    "id": ("long", 2**62, 2**62),
    "ratio": ("float", 0.5, 0.5),
    "limit": ("double", float("-inf"), "-Infinity"),
    "raw": ("bytes", b"\xff\0", "/wA="),
    "pair": ({"type": "fixed", "name": "Pair", "size": 2}, b"ab", "YWI="),
    "color": ({"type": "enum", "name": "Color", "symbols": ["RED", "BLUE"]}, "BLUE", "BLUE"),
    "note": (["null", "string"], "é", "é"),
    "either": (["null", "string", "Color", "long"], 7, {"long": 7}),
    "total": (logical("bytes", "decimal", precision=9, scale=2), Decimal("-19.90"), "-19.90"),
    "wide": (logical("fixed", "decimal", precision=9, scale=3) | {"name": "W", "size": 8}, Decimal("-1.5"), "-1.500"),
    "day": (logical("int", "date"), date(1969, 12, 31), "1969-12-31"),
    "at": (logical("long", "timestamp-millis"), datetime(2026, 1, 2, 3, 4, 5, 6000, UTC), "2026-01-02T03:04:05.006Z"),
    "local": (
        logical("long", "local-timestamp-micros"),
        datetime(1960, 1, 2, 0, 0, 0, 7),
        "1960-01-02T00:00:00.000007",
    ),
    "clock": (logical("int", "time-millis"), time(3, 4, 5), "03:04:05.000"),
    "uuid": (logical("string", "uuid"), UUID(int=1), str(UUID(int=1))),
    "tags": ({"type": "map", "values": {"type": "array", "items": "int"}}, {"a": [1, 2]}, {"a": [1, 2]}),
    "part": ("shop.Part", {"n": 1}, {"n": 1}),
}


def test_avro_with_a_reference(both):
    client, ours = both
    part = {"type": "record", "name": "shop.Part", "fields": [{"name": "n", "type": "int"}]}
    client.register_schema("part", Schema(json.dumps(part), "AVRO"))
    fields = [{"name": name, "type": each[0]} for name, each in AVRO_FIELDS.items()]
    text = json.dumps({"type": "record", "name": "Order", "fields": fields})
    native, form = ({name: each[at] for name, each in AVRO_FIELDS.items()} for at in (1, 2))
    data = AvroSerializer(client, Schema(text, "AVRO", [SchemaReference("shop.Part", "part", 1)]))(native, CONTEXT)

    assert ValueDecoder(ours).decode(data) == (form, client.get_latest_version("t-value").schema_id, "AVRO")
    encoded = ValueEncoder(ours, "t-value").encode(form)
    assert encoded == data
    assert AvroDeserializer(client)(encoded, CONTEXT) == native


@pytest.mark.parametrize(
    ("schema", "native", "form"),
    [('"string"', "k", "k"), ('"long"', -3, -3), ('"bytes"', b"\2a", "AmE="), ('{"type": "bytes"}', b"", "")],
)
def test_avro_primitives_as_keys_have_them(both, schema, native, form):
    client, ours = both
    data = AvroSerializer(client, schema)(native, CONTEXT)
    assert ValueDecoder(ours).decode(data).value == form
    assert ValueEncoder(ours, "t-value:1").encode(form) == data


COMMON = 'syntax = "proto3"; package shop; enum Color { RED = 0; BLUE = 1; } message Part { repeated double x = 1; }'
ORDER = """syntax = "proto3"; package shop;
import "google/protobuf/timestamp.proto"; import "google/protobuf/any.proto"; import "common.proto";
message First { string note = 1; }
message Outer {
  map<string, int32> sums = 1;
  message Order {
    int64 order_id = 1; bytes raw = 2; Color color = 3; google.protobuf.Timestamp at = 4; map<int32, Part> parts = 5;
    optional string page = 6; oneof paid { bool cash = 7; string card = 8; } Order next = 9;
    google.protobuf.Any any = 10;
  }
}
"""


def message_class(name):
    file = compile_schema(registry.Schema(0, "PROTOBUF", ORDER, (("common.proto", COMMON),)))
    return message_factory.GetMessageClass(file.pool.FindMessageTypeByName(name))


def test_a_nested_protobuf_message_with_a_reference(both):
    client, ours = both
    order = message_class("shop.Outer.Order")
    message = order(order_id=2**62, raw=b"\xff", color=1, parts={3: {"x": [float("inf")]}}, cash=False, next={})
    message.at.nanos = 1
    message.any.type_url, message.any.value = "type.googleapis.com/shop.First", b"\n\1a"
    data = ProtobufSerializer(order, client, {"use.deprecated.format": False})(message, CONTEXT)

    decoded = ValueDecoder(ours).decode(data)
    assert decoded.kind == "PROTOBUF"
    form = {
        "order_id": str(2**62),
        "raw": "/w==",
        "color": "BLUE",
        "at": "1970-01-01T00:00:00.000000001Z",
        "parts": {"3": {"x": ["Infinity"]}},
        "cash": False,
        "next": {"order_id": "0", "raw": "", "color": "RED", "parts": {}},
        "any": {"@type": "type.googleapis.com/shop.First", "note": "a"},
    }
    assert decoded.value == form
    encoded = ValueEncoder(ours, decoded.schema_id, "shop.Outer.Order").encode(decoded.value)
    # The serializer counted the map's entry. The registry returns text, in which Java's serializer does not.
    assert (data[5:8], encoded) == (b"\4\2\2", data[:5] + b"\4\2\0" + data[8:])
    assert ValueDecoder(ours).decode(encoded).value == form
    assert ProtobufDeserializer(order, {"use.deprecated.format": False})(encoded, CONTEXT) == message
    compiled = base64.b64encode(order.DESCRIPTOR.file.serialized_pb).decode()
    as_descriptor = ours.by_id(decoded.schema_id)._replace(text=compiled)
    assert ValueEncoder(ours, as_descriptor, "shop.Outer.Order").encode(decoded.value) == data


def test_the_first_protobuf_message_is_the_default(both):
    client, ours = both
    first = message_class("shop.First")
    data = ProtobufSerializer(first, client, {"use.deprecated.format": False})(first(note="a"), CONTEXT)
    assert ValueEncoder(ours, "t-value").encode({"note": "a"}) == data


def test_json_schema_with_a_reference(both):
    client, ours = both
    client.register_schema("part", Schema('{"type": "integer", "minimum": 1}', "JSON"))
    text = json.dumps({"title": "Order", "type": "object", "properties": {"n": {"$ref": "part.json"}}})
    schema = Schema(text, "JSON", [SchemaReference("part.json", "part", 1)])
    value = {"n": 2, "more": ["é", None, 1.5]}
    decoded = ValueDecoder(ours).decode(JSONSerializer(schema, client)(value, CONTEXT))
    assert (decoded.value, decoded.kind) == (value, "JSON")

    encoder = ValueEncoder(ours, "t-value")
    assert JSONDeserializer(None, schema_registry_client=client)(encoder.encode(value), CONTEXT) == value
    with pytest.raises(RecordError, match=r"does not match schema \d+: field n must be bigger"):
        encoder.encode({"n": 0})


def test_an_unknown_id_is_an_error_of_the_record(both):
    with pytest.raises(RecordError, match="the registry has no schema 99"):
        ValueDecoder(both[1]).decode(framed(99, b""))
