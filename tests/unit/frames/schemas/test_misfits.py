"""One record neither stops a job nor becomes another value."""

import json
import random
import re

import numpy as np
import pyarrow as pa
import pytest

from odradek.frames.records.columns import timestamps
from odradek.frames.schemas.columnar.arrays import RefusedError
from odradek.frames.schemas.columnar.program import Program
from odradek.frames.schemas.decoding import make_decoder
from odradek.frames.schemas.json_schema.checks import Checks, Kind
from odradek.schemas.errors import RecordError, RegistryError, UnknownSchemaError, UnsupportedSchemaError
from odradek.schemas.framing import frame_head
from odradek.schemas.json_schema import costs
from odradek.schemas.json_schema.patterns import python_pattern
from odradek.schemas.json_schema.validation import compiled
from odradek.schemas.registry.client import AVRO, JSON, PROTOBUF, FolderRegistry, HttpRegistry, Schema
from odradek.schemas.values import ValueDecoder, ValueEncoder
from odradek.spark_jobs.schemas.decoding import NULL, Decode
from odradek.spark_jobs.tables.columns.decoder import DecodeForTable
from odradek.spark_jobs.tables.columns.layout import Column, split_columns
from odradek.spark_jobs.tables.columns.placement import place
from tests.spark.decoders.avro import _long
from tests.spark.decoders.compare import agreed
from tests.spark.decoders.values import varint
from tests.unit.frames.schemas.encoding.test_encoder import record

DECIMAL = {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}
ENUM = {"type": "enum", "name": "E", "symbols": ["A", "B"]}
TIMESTAMP = "google.protobuf.Timestamp"


def read(writer, reader, payloads, **more):
    registry = FolderRegistry({1: writer}, {}, writer.text)
    work = Decode(registry, reader._replace(id=2), None, "value", "value", NULL, None, **more)
    values = [frame_head(1) + each for each in payloads]
    agreed(work, values)
    found, errors = work.decode(work.new_decoder(), pa.array(values))
    return [errors.get(row, each) for row, each in enumerate(found.to_pylist())]


@pytest.mark.parametrize(
    ("kind", "written", "wanted", "payload", "reason"),
    [
        (AVRO, ENUM, None, _long(-1), "field x: enum E has no symbol with index -1"),
        (AVRO, ["int", "long"], None, _long(-1) + b"\2", "the union has no branch with index -1"),
        (AVRO, "boolean", None, b"\2", "2 is not a boolean"),
        (AVRO, "long", None, b"\x82" + b"\x80" * 9 + b"\1", "more than 64 bits"),
        (AVRO, "int", "long", _long(2**31), "out of range for int"),
        (AVRO, "long", "double", _long(2**53 + 1), "not exact as a double"),
        (AVRO, "int", "float", _long(2**24 + 1), "not exact as a float"),
        (AVRO, DECIMAL, None, _long(10**6) + b"\1" * 10**6, "a decimal of 1000000 bytes is too long"),
        (AVRO, {**DECIMAL, "precision": 10**9, "scale": 10**9}, DECIMAL, b"\2\1", "does not fit decimal(9,2)"),
        (PROTOBUF, "int64", "int32", b"\0\x08" + varint(2**32 + 5), "field x: 4294967301 cannot be read"),
        (PROTOBUF, "int32", "uint32", b"\0\x08" + varint(-1), "-1 cannot be read"),
        (PROTOBUF, "int64", "double", b"\0\x08\1", "1 cannot be read"),
        (PROTOBUF, "map<int32, int64>", "map<int32, bool>", b"\0\x0a\4\x08\1\x10\2", "2 cannot be read"),
        (PROTOBUF, TIMESTAMP, None, b"\0\x0a\6\x10" + varint(10**9), "cannot have 1000000000 nanoseconds"),
        (JSON, {"type": "number"}, None, b'{"x": 9007199254740993}', "not exact as a double"),
        (JSON, {"type": "number"}, {"type": "number"}, b'{"x": 1e400}', "1e400 is beyond the range of a double"),
        (JSON, {"type": "number"}, {"type": "number"}, b'{"x": %s.0}' % (b"9" * 309), "beyond the range"),
        (JSON, {}, {"title": "text"}, b'{"x": [-2E+308]}', "beyond the range"),
        (JSON, {"type": "integer"}, None, b'{"x": 9007199254740993.0}', "may not be exact"),
        (JSON, {"type": "string", "pattern": r"^(\w+\s?)*$"}, None, b'{"x": "%s!"}' % (b"a" * 4000), "must match"),
        (JSON, {"type": "string", "pattern": r"^(?!b)(\w+)*$"}, None, b'{"x": "%s!"}' % (b"a" * 4000), "must match"),
        (JSON, {"type": "string", "pattern": r"^(a+)+\1$"}, None, b'{"x": "%s!"}' % (b"a" * 99), "takes too long"),
    ],
    ids=lambda each: str(each)[:30],
)
def test_a_value_is_rejected_rather_than_changed(monkeypatch, kind, written, wanted, payload, reason):
    monkeypatch.setattr(costs, "LIMIT_S", 0.05 if "long" in reason else 5)
    writer = record(kind, written)
    assert reason in read(writer, record(kind, wanted or written), [payload])[0]
    if wanted is None and "exact" not in reason and kind != PROTOBUF:
        with pytest.raises(RecordError, match=re.escape(reason)):
            ValueDecoder(FolderRegistry({1: writer}, {}, "")).decode(frame_head(1) + payload)


@pytest.mark.parametrize(
    ("kind", "written", "wanted", "payload", "value"),
    [
        (AVRO, "long", "double", _long(2**60), 2.0**60),
        (PROTOBUF, "int64", "int32", b"\0\x08" + varint(-5), -5),
        (JSON, {"type": "number"}, None, b'{"x": 12345678901234567000}', 1.2345678901234567e19),
        (JSON, {"type": "number"}, None, b'{"x": 1.7976931348623157E308}', 1.7976931348623157e308),
        (JSON, {"type": "number"}, None, b'{"x": -Infinity}', float("-inf")),
        (JSON, {"type": "string", "pattern": "^a{,3}$"}, None, b'{"x": "aa"}', "aa"),
    ],
)
def test_an_exact_value_is_kept(kind, written, wanted, payload, value):
    assert read(record(kind, written), record(kind, wanted or written), [payload]) == [{"x": value}]


def test_nested_choices_end(monkeypatch):
    monkeypatch.setattr(costs, "LIMIT_S", 0.05)
    branch = {"type": "array", "items": {"$ref": "#"}}
    schema = Schema(1, JSON, json.dumps({"oneOf": [branch, {**branch, "maxItems": 5}]}))
    assert "takes too long" in read(schema, schema, [b"[" * 60 + b"]" * 60])[0]


def test_only_a_long_string_pays_for_a_timer_to_check_its_format(monkeypatch):
    timers = []
    monkeypatch.setattr(costs.signal, "setitimer", lambda *arguments: timers.append(arguments))
    validate = compiled({"type": "string", "format": "email"}, ())
    validate("a@example.com")
    with pytest.raises(ValueError, match="email"):
        validate("a")
    assert not timers
    validate("a" * 1000 + "@example.com")
    assert timers


def test_re2_matches_what_python_matches():
    rng = random.Random(0)
    parts = [
        *[
            r"a",
            r"b",
            r"é",
            r".",
            r"\d",
            r"\w",
            r"\W",
            r"\s",
            r"\S",
            r"[^a]",
            r"[a-é]",
            r"\p{Lu}",
            r"(a|b)",
            r"(?:ab)",
            r"a*",
            r"\s?",
            r"b{1,2}",
            r"$",
            r"|",
            r"\u00e9",
            r"\.",
            r"[(|]",
        ]
    ]
    heads = ["", "^", "^(?=.*a)", r"^(?!\s*$)(?=a|b)"]
    for _ in range(300):
        pattern = python_pattern(given := rng.choice(heads) + "".join(rng.choices(parts, k=3)))
        if (linear := costs.linear(pattern)) is None:
            assert "|" in pattern
            continue
        texts = ["".join(rng.choices("abéÉ1 \n.(\U0001f600\ud800", k=rng.randint(0, 4))) for _ in range(20)]
        for text in texts:
            assert linear.search(text) == bool(re.search(pattern, text)), (pattern, text)
        column, refused = [None, *(text for text in texts if "\ud800" not in text)], set()
        try:
            Checks(lambda node: compiled(node, ())).of_values({"pattern": given}, Kind.STRING)(pa.array(column))
        except RefusedError as error:
            refused = set(error.positions)
        assert refused == {row for row, text in enumerate(column) if row and not re.search(pattern, text)}, pattern


def test_a_column_is_matched_at_once(monkeypatch):
    monkeypatch.delattr(costs.LinearPattern, "search")
    schema = record(JSON, {"type": "string", "pattern": "^(?!b)[a-z]+$", "maxLength": 3})
    work = Decode(FolderRegistry({1: schema}, {}, schema.text), schema, None, "value", "value", NULL, None)
    found, errors = work.decode(work.new_decoder(), pa.array([frame_head(1) + b'{"x": "abc"}']))
    assert (found.to_pylist(), errors) == ([{"x": "abc"}], {})


def test_records_with_different_faults_need_one_more_run(monkeypatch):
    runs, run = [], Program._run
    monkeypatch.setattr(Program, "_run", lambda *arguments: runs.append(1) or run(*arguments))
    names = [f"f{n}" for n in range(20)]
    schema = Schema(1, JSON, json.dumps({"properties": {name: {"type": "integer", "minimum": 0} for name in names}}))
    work = Decode(FolderRegistry({1: schema}, {}, "faults"), schema, None, "value", "value", NULL, None)
    values = [frame_head(1) + json.dumps({name: -1}).encode() for name in [*names, "good"]]
    assert (len(work.decode(work.new_decoder(), pa.array(values))[1]), len(runs)) == (20, 2)


def test_many_unknown_ids_need_few_requests(monkeypatch):
    paths, schema = [], record(AVRO, "int")

    def get(_, path):
        paths.append(path)
        if path.partition("?")[0] not in ("schemas/ids/1", "schemas/ids/50"):
            raise UnknownSchemaError(path)
        return {"schema": schema.text, "maxId": 50}

    monkeypatch.setattr(HttpRegistry, "get", get)
    work = Decode(HttpRegistry("http://unknown-ids.invalid"), schema, None, "value", "value", NULL, None)
    found, errors = work.decode(work.new_decoder(), pa.array([frame_head(n) + b"\2" for n in range(1, 2001)]))
    assert (len(errors), found[49].as_py(), len(paths)) == (1998, {"x": 1}, 50)


def test_the_highest_id_is_requested_with_the_readers_id(monkeypatch):
    paths, schema = [], record(AVRO, "int")._replace(id=7)

    def get(_, path):
        paths.append(path)
        if path.partition("?")[0] != "schemas/ids/7":
            raise UnknownSchemaError(path)
        return {"schema": schema.text, "maxId": 7}

    monkeypatch.setattr(HttpRegistry, "get", get)
    work = Decode(HttpRegistry("http://one-schema.invalid"), schema, None, "value", "value", NULL, None)
    _, errors = work.decode(work.new_decoder(), pa.array([frame_head(n) + b"\2" for n in range(7, 2008)]))
    assert (len(errors), len(paths)) == (2000, 9)


def test_unknown_ids_fail_only_their_records_if_the_highest_id_is_denied(monkeypatch):
    def get(_, path):
        raise RegistryError("HTTP 403") if "fetchMaxId" in path else UnknownSchemaError(path)

    monkeypatch.setattr(HttpRegistry, "get", get)
    work = Decode(HttpRegistry("http://denied.invalid"), record(AVRO, "int"), None, "value", "value", NULL, None)
    _, errors = work.decode(work.new_decoder(), pa.array([frame_head(n) + b"\2" for n in range(100, 120)]))
    assert len(errors) == 20


def test_schemas_that_spark_cannot_carry():
    nested = "int"
    for _ in range(70):
        nested = {"type": "array", "items": nested}
    twice = {"type": "record", "name": "T", "fields": [{"name": "a", "type": "int"}] * 2}
    doubling = "".join(f"message M{n} {{ M{n + 1} a = 1; M{n + 1} b = 2; }}" for n in range(40))
    for schema, reason in (
        (record(AVRO, nested), "nested more than 60 levels"),
        (record(AVRO, twice), "field x has a repeated field name"),
        (record(JSON, {"properties": {"\ud800": {}}}), "schema 1"),
        (Schema(1, PROTOBUF, f'syntax = "proto3"; {doubling} message M40 {{}}'), "expands to more than"),
    ):
        with pytest.raises(UnsupportedSchemaError, match=reason):
            make_decoder("", schema, None)


def test_a_missing_required_field_within_a_map_is_named():
    text = 'syntax = "proto2"; message M { map<string, M> m = 1; repeated M r = 2; required int32 x = 3; }'
    with pytest.raises(RecordError, match=r"missing required fields: m\.r\.x$"):
        ValueEncoder(None, Schema(1, PROTOBUF, text)).encode({"x": 1, "m": {"k": {"x": 1, "r": [{}]}}})


def test_a_timestamp_in_nanoseconds_is_null():
    found = timestamps(np.array([1_767_225_600_000, 1_767_225_600_000_000_000, -1]))
    assert found.cast(pa.int64()).to_pylist() == [1_767_225_600_000_000, None, -1000]


def test_unsigned_integers_as_decimals_and_the_warning_for_their_sibling():
    schema, payloads = record(JSON, {"type": "integer"}), [b'{"x": -1}', b'{"x": %d}' % (2**64 - 1)]
    assert read(schema, schema, payloads, has_decimal_integers=True) == [{"x": -1}, {"x": 2**64 - 1}]
    columns = place(Column("record", holds=frozenset()), make_decoder("", schema, None).shape(), lambda _: False)[0]
    assert not list(split_columns(columns))
    columns = place(columns, make_decoder("", schema, None, True).shape(), lambda _: False)[0].unused()
    given = FolderRegistry({1: schema}, {}, "unsigned"), schema, None, "value", "value", NULL, None
    work = DecodeForTable(*given, has_decimal_integers=True, columns=columns)
    rows, _ = work.decode(work.new_decoder(), pa.array([frame_head(1) + each for each in payloads]))
    assert rows.to_pylist() == [{"x": -1, "x__decimal": None}, {"x": None, "x__decimal": 2**64 - 1}]
    (warning,) = split_columns(columns)
    assert "coalesce(x__decimal, x)" in warning
