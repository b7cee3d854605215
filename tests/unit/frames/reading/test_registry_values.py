"""What a reader schema leaves out is kept or refused, by the compiled loop and by Python alike."""

import json
import struct
from math import inf

import pyarrow as pa
import pytest

from odradek.frames.reading import raw
from odradek.frames.reading.rows import Rows
from odradek.frames.reading.values import RegistryValues
from odradek.frames.record_columns import ALL, ERROR
from odradek.frames.records import spread
from odradek.frames.schemas import decoding
from odradek.frames.schemas.columnar import program
from odradek.schemas.framing import frame_head
from odradek.schemas.registry.client import open_registry


@pytest.fixture(params=["loop", "python"])
def read(request, monkeypatch, tmp_path):
    """Reads payloads as the last schema. Each is of the first schema, or a pair of a schema's number and bytes.

    Each payload is a batch of its own. It gives a table of the values, and the reasons of the refusals by row.
    """
    monkeypatch.setattr(spread, "GATHER_BATCHES", 1)
    if request.param == "python":
        monkeypatch.setattr(program, "is_compiled", lambda: False)

    def run(suffix, schemas, *payloads, sample_bytes=inf, on_left_out=None):
        for number, each in enumerate(schemas, 1):
            (tmp_path / f"{number}.{suffix}").write_text(each if isinstance(each, str) else json.dumps(each))
        registry = open_registry(str(tmp_path))
        rows = Rows(RegistryValues(registry, registry.by_id(len(schemas)), None, on_left_out), has_errors=True)
        pairs = [each if isinstance(each, tuple) else (1, each) for each in payloads]
        batches = [pa.RecordBatch.from_pylist([{"value": frame_head(n) + data}], raw.RAW) for n, data in pairs]
        schema, batches = rows.read(batches, sample_bytes)
        table = pa.Table.from_batches(batches, schema)
        table.validate(full=True)
        return table.drop_columns(list(ALL)), {n: each for n, each in enumerate(table[ERROR].to_pylist()) if each}

    yield run
    decoding.make_decoder.cache_clear()


def record(name="Order", /, **fields):
    return {"type": "record", "name": name, "fields": [{"name": key, "type": each} for key, each in fields.items()]}


def message(fields):
    return f'syntax = "proto3"; import "google/protobuf/timestamp.proto"; message Order {{ {fields} }}'


def properties(**fields):
    return {"type": "object", "properties": fields}


def array(items):
    return {"type": "array", "items": items}


def rows(found):
    table, refused = found
    assert not refused
    return table.to_pylist()


@pytest.mark.parametrize("default", [{"default": "NEW"}, {}])
def test_a_symbol_that_the_enum_has_lost_is_kept(read, default):
    old, new = ({"type": "enum", "name": "State", "symbols": each} | default for each in (["NEW", "PAID"], ["NEW"]))
    assert rows(read("avsc", [record(s=old), record(s=new)], b"\2")) == [{"s": "PAID"}]


def test_a_symbol_is_kept_if_the_whole_value_is_an_enum(read):
    schemas = [{"type": "enum", "name": "S", "symbols": each, "default": "A"} for each in (["A", "B"], ["A"])]
    assert rows(read("avsc", schemas, b"\2")) == [{"value": "B"}]


RENAMED = record() | {"fields": [{"name": "new", "type": "int", "aliases": ["old"]}]}


@pytest.mark.parametrize(
    ("suffix", "schemas", "payload"),
    [
        ("avsc", [record(old="int"), RENAMED], b"\2"),
        ("proto", [message("int32 old = 1;"), message("int32 new = 1;")], b"\0\x08\1"),
    ],
    ids=["Avro", "Protobuf"],
)
def test_a_renamed_field_has_one_column(read, suffix, schemas, payload):
    assert rows(read(suffix, schemas, payload)) == [{"new": 1}]


def test_a_removed_field_follows_those_of_the_reader_and_their_defaults(read):
    new = record(id="int")
    new["fields"].append({"name": "added", "type": "int", "default": 5})
    found = read("avsc", [record(gone="string", id="int"), new], (2, b"\4\6"), b"\2x\2")
    assert rows(found) == [{"id": 2, "added": 3, "gone": None}, {"id": 1, "added": 5, "gone": "x"}]


@pytest.mark.parametrize(
    ("wrap", "payload", "value"),
    [
        (lambda line: ["null", line], b"\2\2\4", {"a": 1, "b": 2}),
        (lambda line: ["string", line], b"\2\2\4", {"member0": None, "member1": {"a": 1, "b": 2}}),
        (lambda line: {"type": "array", "items": line}, b"\2\2\4\0", [{"a": 1, "b": 2}]),
        (lambda line: {"type": "map", "values": line}, b"\2\2k\2\4\0", [("k", {"a": 1, "b": 2})]),
    ],
    ids=["optional", "union", "array", "map"],
)
def test_a_removed_field_is_kept_at_any_depth(read, wrap, payload, value):
    schemas = [record(x=wrap(record("Line", a="int", **more))) for more in ({"b": "int"}, {})]
    assert rows(read("avsc", schemas, payload)) == [{"x": value}]


def test_a_removed_field_without_a_place_is_refused(read):
    old, new = record(x=["string", record("Line", a="int", b="int")]), record(x=[record("Line", a="int"), "string"])
    _, refused = read("avsc", [old, new], b"\2\2\4")
    assert "the versions differ in its shape" in refused[0]


def test_the_types_of_a_removed_field_are_widened_or_refused(read):
    schemas = [record(n=each) for each in ("int", "long", "string")] + [record()]
    table, refused = read("avsc", schemas, b"\2", (2, b"\x80\x80\x80\x80\x20"), (3, b"\2x"))
    assert table["n"].to_pylist() == [1, 2**32, None]
    assert refused == {2: "schema 3: field n: one version gives it the type int64, and another string"}


def test_a_removed_field_that_was_promoted_to_a_double_keeps_the_exact_integers(read):
    schemas = [record(n="long"), record(n="double"), record()]
    table, refused = read("avsc", schemas, b"\2", (2, struct.pack("<d", 1.5)), b"\x82" + b"\x80" * 6 + b"\x20")
    assert table["n"].to_pylist() == [1, 1.5, None]
    assert refused == {2: f"field n: {2**53 + 1} does not fit the type double exactly"}


def test_a_removed_field_that_a_scan_meets_late_is_refused_unless_it_is_null(read):
    schemas = [record(id="int", gone=["null", "int"]), record(id="int")]
    table, refused = read("avsc", schemas, (2, b"\2"), b"\4\0", b"\6\2\2", sample_bytes=0)
    assert table.to_pydict() == {"id": [1, 2, None]}
    assert refused == {2: "field gone: it appears only after the columns have been fixed"}


def test_a_chosen_version_gives_only_its_fields_and_names_the_others(read):
    warnings = []
    found = read("avsc", [record(a="int", b="int"), record(a="int")], b"\2\4", b"\2\4", on_left_out=warnings.append)
    assert rows(found) == [{"a": 1}] * 2
    assert warnings == ["records of schema 1 have fields that the chosen version lacks: b"]


@pytest.mark.parametrize("inner", ["int32 n = 2;", "string other = 1;", ""])
@pytest.mark.parametrize(
    ("field", "payload", "unwrap"),
    [
        ("Line", b"\0\x0a\2\x08\1", lambda found: found),
        ("repeated Line", b"\0\x0a\2\x08\1", lambda found: found[0]),
        ("map<int32, Line>", b"\0\x0a\6\x08\7\x12\2\x08\1", lambda found: dict(found)[7]),
    ],
    ids=["single", "repeated", "map"],
)
def test_a_protobuf_field_is_missed_by_its_number(read, inner, field, payload, unwrap):
    schemas = [message(f"message Line {{ {each} }} {field} line = 1;") for each in ("int32 n = 1;", inner)]
    (row,) = rows(read("proto", schemas, payload))
    assert unwrap(row["line"])["n"] == 1


def test_a_recursive_message_keeps_a_removed_field_in_its_text(read):
    schemas = [message(f"Order next = 1; {each}") for each in ("int32 n = 2;", "")]
    assert rows(read("proto", schemas, b"\0\x0a\2\x10\7")) == [{"next": '{"n": 7}', "n": 0}]


TIMES = [message("google.protobuf.Timestamp at = 1; repeated google.protobuf.Timestamp all = 2;")]
MICROSECOND, NANOSECONDS, YEAR_2514 = b"\3\x10\xe8\7", b"\3\x10\xe9\7", b"\6\x08\x80\x80\x80\x80\x40"


def test_only_a_field_with_nanoseconds_gets_that_unit(read):
    table, refused = read("proto", TIMES, b"\0\x0a" + YEAR_2514 + b"\x12" + MICROSECOND, b"\0\x12" + NANOSECONDS)
    assert not refused
    assert table.schema.types == [pa.timestamp("us", "UTC"), pa.list_(pa.timestamp("ns", "UTC"))]
    assert table["at"].cast(pa.int64()).to_pylist() == [2**34 * 10**6, None]
    assert table["all"].cast(pa.list_(pa.int64())).to_pylist() == [[1000], [1001]]


@pytest.mark.parametrize(
    ("times", "sample_bytes", "row"),
    [((YEAR_2514, NANOSECONDS), inf, 0), ((NANOSECONDS, YEAR_2514), inf, 1), ((MICROSECOND, NANOSECONDS), 0, 1)],
)
def test_a_timestamp_that_its_unit_cannot_hold_is_refused(read, times, sample_bytes, row):
    _, refused = read("proto", TIMES, *(b"\0\x0a" + each for each in times), sample_bytes=sample_bytes)
    assert list(refused) == [row]
    assert "fit the type timestamp" in refused[row]


INTEGER = {"type": "integer"}


@pytest.mark.parametrize(
    ("schema", "value"),
    [
        (lambda line: line, lambda line: line),
        (array, lambda line: [line]),
        (lambda line: {"type": "object", "additionalProperties": line}, lambda line: {"key": line}),
    ],
    ids=["object", "array", "map"],
)
def test_an_undeclared_property_within_a_removed_one_is_refused(read, schema, value):
    schemas = [properties(id=INTEGER, gone=schema(properties(a=INTEGER))), properties(id=INTEGER)]
    payloads = (json.dumps({"id": 1, "gone": value(each)}).encode() for each in ({"a": 1}, {"a": 1, "extra": 2}))
    _, refused = read("json", schemas, *payloads)
    assert list(refused) == [1]
    assert ".extra: the schema does not declare it" in refused[1]


def test_a_removed_property_is_kept_and_an_undeclared_one_is_refused(read):
    def schema(*names):
        return properties(lines=array(properties(**dict.fromkeys(names, INTEGER))))

    lines = [{"a": 1, "old": 2}, {"a": 1, "extra": 0}, {"a": 1, "extra": None}]
    payloads = (json.dumps({"lines": [each]}).encode() for each in lines)
    table, refused = read("json", [schema("a", "old"), schema("a")], *payloads)
    assert table["lines"].to_pylist() == [[{"a": 1, "old": 2}], None, [{"a": 1, "old": None}]]
    assert [(row, reason.partition(":")[0]) for row, reason in refused.items()] == [(1, "field lines.extra")]


def test_a_json_number_that_no_double_holds_is_refused(read):
    schema = properties(a={"type": "number"}, b=array({"type": "number"}))
    payloads = b'{"a": 0.10000000000000001}', b'{"a": 12345678901234567.89}', b'{"b": [0.5, 0.123456789012345678]}'
    table, errors = read("json", [schema], *payloads)
    assert table["a"].to_pylist() == [0.1, None, None]
    assert errors == {
        1: "schema 1: field a: 12345678901234567.89 is not exact as a double",
        2: "schema 1: field b: 0.123456789012345678 is not exact as a double",
    }
