"""Encoders and decoders neither guess nor round without saying so."""

import json
from types import SimpleNamespace

import fastjsonschema
import pyarrow as pa
import pytest
from pyspark.sql.types import BinaryType, StructField, StructType

from odradek.frames.schemas.encoding.choice import Choice
from odradek.frames.schemas.encoding.encoder import encode
from odradek.schemas.errors import UnsupportedSchemaError
from odradek.schemas.framing import frame_head
from odradek.schemas.registry.client import AVRO, JSON, PROTOBUF, FolderRegistry, Schema
from odradek.spark_jobs.schemas.decoding import NULL, Decode
from odradek.spark_jobs.schemas.headers import encoded_part
from odradek.spark_jobs.tables.columns.decoder import DecodeForTable, grown
from odradek.spark_jobs.tables.columns.layout import Layout
from tests.spark.decoders.compare import RowByRow
from tests.unit.frames.schemas.encoding.test_encoder import PRICE, record

LONG = "12345678901234567.89"


def reading(*schemas):
    registry = FolderRegistry({each.id: each for each in schemas}, {}, schemas[0].text)
    return Decode(registry, schemas[0], None, "value", "value", NULL, None)


@pytest.mark.parametrize("for_table", [False, True])
@pytest.mark.parametrize("way", [RowByRow, lambda decoder: decoder], ids=["rows", "columns"])
def test_json_text_keeps_every_digit(way, for_table):
    work = reading(Schema(1, JSON, '{"properties": {"x": {}, "n": {"type": "number"}, "i": {"type": "integer"}}}'))
    if for_table:
        work = DecodeForTable(**vars(work), columns=grown(Layout(SimpleNamespace(schema=[]), None), work))
    texts = [LONG, f'{{"é": [{LONG}, 0.1, null]}}', "1e-400", "1e-99999999999999999999", "-0.0"]
    payloads = [*(f'{{"x": {each}, "n": {LONG}}}' for each in texts), '{"i": 1.00000000000000000001}']
    found, errors = work.decode(way(work.new_decoder()), pa.array([frame_head(1) + each.encode() for each in payloads]))
    assert found.to_pylist() == [*({"x": each, "n": float(LONG), "i": None} for each in texts), None]
    assert "is not an integer" in errors[len(texts)]


@pytest.mark.parametrize("way", [RowByRow, lambda decoder: decoder], ids=["rows", "columns"])
@pytest.mark.parametrize(
    ("writer", "reader", "kept", "refused", "reason"),
    [
        ("int64 a = 1; int64 b = 2;", "int64 b = 1; int64 a = 2;", b"", b"\x08\1", "that of the writer's a"),
        ("repeated string a = 1;", "string a = 1;", b"\n\1x", b"\n\1x\n\1y", "it has 2 values"),
        ("int32 a = 1;", "bytes a = 1;", b"", b"\x08\7", "7 cannot be read"),
        (
            "enum E { Z = 0; PAID = 1; VOID = 2; OPEN = 3; } E a = 1;",
            "enum E { Z = 0; VOID = 1; PAID = 2; RENAMED = 3; } E a = 1;",
            b"\x08\3", b"\x08\1", "PAID has another meaning",
        ),
    ],
)  # fmt: skip
def test_only_the_protobuf_records_whose_values_would_change_are_refused(way, writer, reader, kept, refused, reason):
    texts = (f'syntax = "proto3"; message M {{ {body} }}' for body in (reader, writer))
    work = reading(*(Schema(number, PROTOBUF, text) for number, text in enumerate(texts)))
    _, errors = work.decode(
        way(work.new_decoder()), pa.array([frame_head(1) + b"\0" + each for each in (kept, refused)])
    )
    assert list(errors) == [1]
    assert reason in errors[1]


@pytest.mark.parametrize("way", [RowByRow, lambda decoder: decoder], ids=["rows", "columns"])
def test_a_string_is_not_read_as_a_decimal(way):
    price = {"type": "bytes", "logicalType": "decimal", "precision": 20, "scale": 2}
    work = reading(record(AVRO, price), Schema(9, AVRO, record(AVRO, "string").text))
    _, errors = work.decode(way(work.new_decoder()), pa.array([frame_head(9) + b"\x0a12.50"]))
    assert "string cannot be read as decimal" in errors[0]


def test_a_json_version_is_compiled_only_for_a_record_that_needs_it(monkeypatch):
    compiled, compile_ = [], fastjsonschema.compile
    monkeypatch.setattr(fastjsonschema, "compile", lambda each, **more: compiled.append(each) or compile_(each, **more))
    work = reading(*(Schema(n, JSON, json.dumps({"properties": {f"v{n}": {"type": "array"}}})) for n in range(20)))
    records = pa.array([frame_head(n) + b'{"v7": 1}' for n in range(20)])
    assert (list(work.decode(work.new_decoder(), records)[1]), len(compiled)) == ([7], 1)


def test_an_undeclared_property_is_written_with_one_warning(caplog):
    schema = record(JSON, {"properties": {"total": {}, "free": {"type": "object"}}, "patternProperties": {"^x_": {}}})
    choice, registry = Choice(None, "latest", 1, None, None, False, None), FolderRegistry({1: schema}, {}, "")
    right, wrong = pa.array([{"x": {"TOTAL": 1, "x_a": 1, "free": {"any": 1}}}]), pa.array([{"x": {"totl": 1}}])
    for rows in (right, wrong, wrong):
        choice.schema(registry, rows.type)
    (warning,) = caplog.messages
    assert "does not declare 'x.totl';" in warning
    assert encode(schema, wrong)[0][0].as_py()[5:] == b'{"x":{"totl":1}}'


def event(name, *fields):
    return {"type": "record", "name": name, "fields": [{"name": n, "type": "long", "default": 0} for n in fields]}


@pytest.mark.parametrize(
    ("branches", "value"),
    [
        ([event("A", "id"), event("B", "id")], {"id": 1}),
        ([event("A", "id", "n"), event("B", "id")], {"id": 1}),
        ([{"type": "enum", "name": name, "symbols": ["ON", "OFF"]} for name in "AB"], "ON"),
        ([{"type": "fixed", "name": name, "size": 1} for name in "AB"], b"a"),
    ],
)
def test_a_column_that_fits_two_branches_must_name_one(branches, value):
    with pytest.raises(UnsupportedSchemaError, match=r"field x: it fits .* A \(member0\) and B \(member1\)"):
        encode(record(AVRO, branches), pa.array([{"x": value}]))
    assert encode(record(AVRO, branches), pa.array([{"x": {"member1": value}}]))[0][0].as_py()[5] == 2


def test_a_column_that_is_clearly_one_record_need_not():
    schema = record(AVRO, [event("A", "id"), event("B", "id", "n")])
    assert [encode(schema, pa.array([{"x": each}]))[0][0].as_py()[5] for each in ({"id": 1}, {"n": 1})] == [0, 2]


def test_decimals_and_integers_in_json_text_are_not_rounded():
    fields = [{"name": name, "type": ["null", kind], "default": None} for name, kind in (("n", PRICE), ("x", "R"))]
    avro = Schema(1, AVRO, json.dumps({"type": "record", "name": "R", "fields": fields}))
    text = 'syntax = "proto3"; import "google/protobuf/struct.proto"; message M { google.protobuf.Struct x = 1; }'
    for schema, number in ((avro, "1.00000000000000000001"), (Schema(1, PROTOBUF, text), 2**53 + 1)):
        assert list(encode(schema, pa.array([{"x": f'{{"n": {each}}}'} for each in (1, 1.25, number)]))[1]) == [2]


@pytest.mark.parametrize(
    ("binary", "column", "target", "subject", "part"),
    [
        ("value", "value", "KEY", "t-value", "key"),
        ("value", "order", "out", "t-value", "value"),
        ("value", "key", "out", None, "key"),
        ("key", "order", "order", "shop.Order", "value"),
        ("value", "id", "id", None, None),
    ],
)
def test_whose_schema_header_is_removed(binary, column, target, subject, part):
    assert encoded_part(StructType([StructField(binary, BinaryType())]), column, target, subject) == part
