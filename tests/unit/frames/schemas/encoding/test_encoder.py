"""Columns to Confluent's wire format, without Spark."""

import io
import json
import math
import random
from datetime import UTC, date, datetime
from decimal import Decimal

import fastavro
import pyarrow as pa
import pytest
from google.protobuf import message_factory

from odradek.frames.schemas.encoding.derived import derived_schema
from odradek.frames.schemas.encoding.encoder import encode, writer
from odradek.schemas.errors import UnsupportedSchemaError
from odradek.schemas.framing import frame_head
from odradek.schemas.protobuf.schema import compile_schema
from odradek.schemas.registry.client import AVRO, JSON, PROTOBUF, Schema
from odradek.spark_jobs.schemas.decoding import DEAD_LETTER
from odradek.spark_jobs.schemas.encoding import Encode
from tests import sized
from tests.spark.decoders.compare import FORMATS
from tests.spark.decoders.test_round_trip import decoded

UTC_US = pa.timestamp("us", tz="UTC")
AT = datetime(2026, 1, 2, 3, 4, 5, 6, tzinfo=UTC)


def record(kind, field):
    """A schema with the one field x."""
    if kind == PROTOBUF:
        imports = 'import "google/protobuf/timestamp.proto"; enum E { A = 0; }'
        return Schema(1, kind, f'syntax = "proto3"; {imports} message M {{ {field} x = 1; }}')
    if kind == AVRO:
        return Schema(1, kind, json.dumps({"type": "record", "name": "R", "fields": [{"name": "x", "type": field}]}))
    return Schema(1, kind, json.dumps({"properties": {"x": field}, "required": ["x"], "additionalProperties": False}))


def structs(values, kind):
    return pa.StructArray.from_arrays([pa.array(values, kind)], ["x"])


@pytest.mark.parametrize("seed", sized.seeds(12))
def test_protobuf_has_the_bytes_of_its_own_library(seed):
    text, payload = next(FORMATS["protobuf"].versions(random.Random(seed), 1))
    schema = Schema(1, PROTOBUF, text)
    kind = message_factory.GetMessageClass(compile_schema(schema).message_types_by_name["M0"])
    records, _ = encode(schema, decoded(schema, pa.array([frame_head(1) + payload() for _ in range(30)]))[0])
    for each in filter(None, records.to_pylist()):
        again = kind.FromString(each[6:]).SerializeToString()
        assert (
            sorted(again) == sorted(each[6:])
            if "Entry" in repr(kind.DESCRIPTOR.file.serialized_pb)
            else again == each[6:]
        )


MILLIS = {"type": "long", "logicalType": "timestamp-millis"}
PRICE = {"type": "bytes", "logicalType": "decimal", "precision": 4, "scale": 2}
SHORT = {"type": "fixed", "name": "F", "size": 1}


@pytest.mark.parametrize(
    ("kind", "field", "column", "good", "bad", "reason"),
    [
        (AVRO, "int", pa.int64(), -(2**31), 2**31, "2147483648 is out of range for int"),
        (AVRO, "long", pa.decimal128(38, 1), Decimal(2**63 - 1), Decimal(2**63), "out of range for long"),
        (AVRO, "long", pa.decimal128(5, 1), Decimal(-1), Decimal("1.5"), "1.5 does not fit"),
        (AVRO, "string", pa.string(), "", None, "null is not allowed"),
        (AVRO, "float", pa.float64(), 0.5, 0.1, "0.1 is not exact as a float"),
        (AVRO, "float", pa.float64(), math.inf, 1e300, "not exact"),
        (AVRO, "double", pa.int64(), 2**53, 2**53 + 1, "not exact as a double"),
        (AVRO, "double", pa.int64(), -(2**63), 2**63 - 1, "not exact as a double"),
        (AVRO, MILLIS, UTC_US, AT.replace(microsecond=1000), AT, "more digits than timestamp-millis"),
        (AVRO, PRICE, pa.decimal128(9, 3), Decimal("-99.99"), Decimal("1.005"), "1.005 does not fit decimal(4,2)"),
        (AVRO, PRICE, pa.decimal128(38, 0), Decimal(99), Decimal(10**37), "does not fit decimal(4,2)"),
        (AVRO, PRICE, pa.int32(), 99, 100, "does not fit decimal(4,2)"),
        (AVRO, {**PRICE, **SHORT, "precision": 2}, pa.decimal128(3, 2), Decimal("-0.99"), Decimal(1), "does not fit"),
        (AVRO, SHORT, pa.binary(), b"a", b"ab", "does not have the 1 bytes"),
        (AVRO, {"type": "enum", "name": "E", "symbols": ["A"]}, pa.string(), "A", "B", "'B' is not a symbol of E"),
        (AVRO, {"type": "array", "items": "int"}, pa.list_(pa.int64()), [1], [1, None], "null is not allowed"),
        (AVRO, {"type": "int", "logicalType": "time-millis"}, pa.int32(), 0, -1, "out of range for time-millis"),
        (PROTOBUF, "uint32", pa.int64(), 2**32 - 1, -1, "-1 is out of range for uint32"),
        (PROTOBUF, "uint64", pa.decimal128(20, 0), Decimal(2**64 - 1), Decimal(2**64), "out of range for uint64"),
        (PROTOBUF, "int32", pa.int32(), 0, None, "null is not allowed"),
        (PROTOBUF, "repeated string", pa.list_(pa.string()), [""], None, "null is not allowed"),
        (PROTOBUF, "E", pa.string(), "A", "B", "'B' is not a value of E"),
        (PROTOBUF, "google.protobuf.Timestamp", UTC_US, AT, 2**62, "outside the years 1 to 9999"),
        (JSON, {"type": "number"}, pa.float64(), -0.0, math.nan, "is not a JSON number"),
        (JSON, {"type": "integer", "minimum": 0}, pa.int64(), 0, -1, "must be bigger than or equal to 0"),
        (JSON, {"type": "string"}, pa.string(), '"\\\n\0é', None, "null is not allowed"),
        (JSON, {}, pa.string(), "[1]", '1, "y": 2', "must be JSON text"),
        (JSON, {}, pa.string(), "[1]", "[1e400]", "1e400 is beyond the range of a double"),
    ],
)
def test_a_value_that_does_not_fit_fails_only_its_record(kind, field, column, good, bad, reason):
    schema = record(kind, field)
    records, errors = encode(schema, structs([good, bad, good], column))
    assert list(errors) == [1]
    assert reason in errors[1]
    assert "field x" in errors[1] or "data.x" in errors[1]
    assert decoded(schema, records)[0].to_pylist() == [{"x": good}, None, {"x": good}]


@pytest.mark.parametrize(("kind", "field"), [(AVRO, "string"), (PROTOBUF, "string"), (JSON, {"type": "string"})])
def test_types_and_fields_that_cannot_fit_are_refused_with_their_path(kind, field):
    schema = record(kind, field)
    with pytest.raises(
        UnsupportedSchemaError, match="field x: the type bigint cannot be written as string; convert it"
    ):
        writer(schema, pa.struct([("x", pa.int64())]), None)
    with pytest.raises(UnsupportedSchemaError, match="field y: the schema lacks it"):
        writer(schema, pa.struct([("x", pa.string()), ("y", pa.string())]), None)
    if kind != PROTOBUF:
        with pytest.raises(UnsupportedSchemaError, match="field x: the column lacks it"):
            writer(schema, pa.struct([]), None)
    not_text = pa.StructArray.from_arrays([pa.array([b"a", b"\xff"]).view(pa.string())], ["X"])
    records, errors = encode(schema, not_text)
    assert (decoded(schema, records)[0].to_pylist(), list(errors)) == ([{"x": "a"}, None], [1])


NODE = {
    "type": "record",
    "name": "N",
    "fields": [{"name": "x", "type": ["null", "N"]}, {"name": "d", "type": "double"}],
}
STRUCT = """syntax = "proto3"; import "google/protobuf/struct.proto";
message M { google.protobuf.Struct x = 1; double d = 2; }"""


@pytest.mark.parametrize(
    "schema", [Schema(1, AVRO, json.dumps(NODE)), Schema(1, PROTOBUF, STRUCT)], ids=[AVRO, PROTOBUF]
)
def test_a_number_in_json_text_does_not_become_infinity(schema):
    _, errors = encode(
        schema, pa.array([{"x": f'{{"x": null, "d": {text}}}', "d": 0.0} for text in ("1e300", "-1e400")])
    )
    assert list(errors) == [1]
    assert "field x" in errors[1]
    assert "-1e400 is beyond the range of a double" in errors[1]


def test_avro_defaults_and_recursion():
    fields = [
        {"name": "id", "type": "long"},
        {"name": "state", "type": "string", "default": "new"},
        {"name": "parts", "type": {"type": "array", "items": "Node"}, "default": []},
        {"name": "next", "type": ["null", "Node"], "default": None},
    ]
    parsed = {"type": "record", "name": "Node", "fields": fields}
    inner = {"id": 2, "state": "new", "parts": [], "next": None}
    for given in ({"id": 2}, '{"id": 2}'):
        (data,), _ = encode(Schema(1, AVRO, json.dumps(parsed)), pa.array([{"next": given, "id": 1}]))
        assert fastavro.schemaless_reader(io.BytesIO(data.as_py()[5:]), parsed) == {**inner, "id": 1, "next": inner}


ROW = {
    "id": 1,
    "flag": True,
    "price": Decimal("-12.30"),
    "at": AT,
    "day": date(2026, 1, 2),
    "data": b"\xff",
    "note": None,
    "items": [{"sku": "a", "weight": 1.5}],
    "tags": [("k", "v")],
}
TYPE = pa.struct(
    [
        pa.field("id", pa.int64(), nullable=False),
        *{"flag": pa.bool_(), "price": pa.decimal128(6, 2), "at": UTC_US, "day": pa.date32()}.items(),
        *{"data": pa.binary(), "note": pa.string()}.items(),
        ("items", pa.list_(pa.struct([("sku", pa.string()), ("weight", pa.float64())]))),
        ("tags", pa.map_(pa.string(), pa.string())),
    ]
)


@pytest.mark.parametrize(
    ("kind", "differences"),
    [
        (AVRO, {}),
        (PROTOBUF, {"day": {"year": 2026, "month": 1, "day": 2}}),
        (JSON, {"price": -12.3, "at": "2026-01-02T03:04:05.000006Z", "day": "2026-01-02", "data": "/w=="}),
    ],
)
def test_a_derived_schema_holds_its_column(kind, differences):
    schema = Schema(1, kind, derived_schema(kind, TYPE, None))
    records, errors = encode(schema, pa.array([ROW, None], TYPE))
    assert (errors, records[1].as_py()) == ({}, None)
    assert decoded(schema, records)[0].to_pylist() == [ROW | differences, None]


def test_derived_protobuf_fields_keep_their_numbers():
    schema = None
    for names, numbers in (("abc", [1, 2, 3]), ("dba", [4, 2, 1]), ("a", [1]), ("ea", [5, 1])):
        inner = pa.struct([(name, pa.int64()) for name in names])
        schema = Schema(1, PROTOBUF, derived_schema(PROTOBUF, pa.struct([("s", pa.list_(inner))]), schema))
        (field,) = compile_schema(schema).message_types_by_name["Row"].fields
        assert [each.number for each in field.message_type.fields] == numbers


def test_a_dead_letter_has_the_value_as_json():
    work = Encode(record(JSON, {"type": "number"}), None, "value", "value", DEAD_LETTER, None)
    batch = pa.record_batch({"key": [{"id": 1}, {"id": 2}], "value": structs([1.0, -math.inf], pa.float64())})
    ((_, _, errors),) = work._by_batch(iter([batch]))
    (letter,) = work._letters(batch, errors).to_pylist()
    assert (letter["key"], letter["value"]) == (b'{"id":2}', b'{"x":-Infinity}')
    assert letter["headers"][0]["value"].startswith(b"cannot encode value: schema 1: field x: -inf")
