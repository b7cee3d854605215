"""The column that each value goes to while schemas evolve, in new tables and in those of earlier releases."""

import json
import pickle
from datetime import UTC, datetime
from decimal import Decimal
from types import SimpleNamespace

import pyarrow as pa
import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import SerializationContext
from google.protobuf import json_format, message_factory
from pyspark.sql import types as t

from odradek.frames.schemas.decoding import make_decoder
from odradek.schemas.protobuf.schema import compile_schema
from odradek.schemas.registry.client import AVRO, JSON, PROTOBUF, FolderRegistry, Schema
from odradek.spark_jobs.schemas.decoding import NULL, Decode, spark_type
from odradek.spark_jobs.tables.columns.decoder import DecodeForTable, grown
from odradek.spark_jobs.tables.columns.layout import Layout
from odradek.spark_jobs.tables.schema import SchemaConflictError, merged, value_columns
from odradek.spark_jobs.tables.writing.rows import groups_of
from tests.spark.tables import record
from tests.support.schema_registries import framed

PAID, SHIPPED = record("Paid", id="long", amount="long"), record("Shipped", id="long", by="string")
CANCELLED = record("Cancelled", id="long", why="string")
STRING, INTEGER = {"type": "string"}, {"type": "integer"}


def payload(schema, value):
    client, context = SchemaRegistryClient.new_client({"url": "mock://"}), SerializationContext("t", "value")
    if schema.kind == AVRO:
        return AvroSerializer(client, schema.text)(value, context)[5:]
    if schema.kind == JSON:
        return json.dumps(value).encode()
    kind = message_factory.GetMessageClass(compile_schema(schema).message_types_by_name["M"])
    return ProtobufSerializer(kind, client)(json_format.ParseDict(value, kind()), context)[5:]


def without_nulls(value):
    if isinstance(value, dict):
        return {name: without_nulls(each) for name, each in value.items() if each is not None}
    return type(value)(map(without_nulls, value)) if isinstance(value, list | tuple) else value


class Table:
    """A table's schema and property, which grow as in the job. Each `write` is a batch of its own."""

    def __init__(self, kind, released=None, has_json=False):
        """`released` is a schema for which an earlier release has created the columns."""
        self.kind, self.schema, self.property, self.has_json = kind, t.StructType(), None, has_json
        if isinstance(released, t.StructType):
            self.schema = released
        elif released is not None:
            self.schema = value_columns(spark_type(make_decoder("", self._schema(released), None).arrow_type))

    def _schema(self, text):
        return Schema(1, self.kind, text if self.kind == PROTOBUF else json.dumps(text))

    def layout(self):
        layout = Layout(SimpleNamespace(schema=self.schema), self.property)
        layout.holds_json = lambda _: self.has_json
        return layout

    def write(self, text, *values):
        """The rows without their nulls, or the errors."""
        schema, layout = self._schema(text), self.layout()
        work = Decode(FolderRegistry({1: schema}, {}, schema.text), schema, None, "v", "v", NULL, None)
        layout.root = grown(layout, work)
        for_table = pickle.loads(pickle.dumps(DecodeForTable(**vars(work), columns=layout.root)))
        (batch,) = for_table(
            [pa.record_batch({"v": pa.array([framed(1, payload(schema, each)) for each in values], pa.binary())})]
        )
        self.schema = merged(self.schema, value_columns(spark_type(for_table.arrow_type())))
        self.property = layout.changed() or self.property
        assert grown(self.layout(), work) == self.layout().root == layout.root, "the same schema changes it again"
        return [row["_error"] or without_nulls(row["v"]) for row in batch.to_pylist()]

    def field(self, kind, *values):
        """Write the field `f`."""
        schema = record("R", f=kind) if self.kind == AVRO else {"properties": {"f": kind}}
        return self.write(schema, *({"f": each} for each in values))


def event(name, **more):
    return name, {"id": 1, **more}


PLACES = {
    "top": (lambda kind: kind, lambda value: value, lambda row: row),
    "field": (lambda kind: record("R", f=kind), lambda value: {"f": value}, lambda row: row["f"]),
    "deep": (
        lambda kind: record(
            "R", f={"type": "map", "values": ["null", record("In", g={"type": "array", "items": kind})]}
        ),
        lambda value: {"f": {"k": {"g": [value]}}},
        lambda row: row["f"][0][1]["g"][0],
    ),
}


@pytest.mark.parametrize("is_released", [False, True])
@pytest.mark.parametrize("place", PLACES)
def test_each_branch_of_a_union_keeps_its_member(place, is_released):
    schema, wrap, unwrap = PLACES[place]
    table = Table(AVRO, schema([PAID, SHIPPED]) if is_released else None)
    events = {
        "Paid": event("Paid", amount=5),
        "Shipped": event("Shipped", by="x"),
        "Cancelled": event("Cancelled", why="y"),
    }
    members = {"Paid": "member0", "Shipped": "member1", "Cancelled": "member2"}
    unions = [
        [PAID, SHIPPED],
        [CANCELLED, PAID, SHIPPED],
        [SHIPPED, "null", CANCELLED],
        ["null", PAID],
        [SHIPPED, PAID],
    ]
    for union in unions[is_released:]:
        names = [each["name"] for each in union if each != "null"]
        rows = table.write(schema(union), *(wrap(events[name]) for name in names))
        assert [unwrap(row) for row in rows] == [{members[name]: events[name][1]} for name in names]


def test_released_members_of_one_form_keep_their_positions_or_get_new_ones():
    a, b, c = (record(name, id="long") for name in "ABC")
    table = Table(AVRO, record("R", f=[a, b]))
    assert table.field([a, b], event("B")) == table.field([c, b, a], event("B")) == [{"f": {"member1": {"id": 1}}}]
    assert Table(AVRO, record("R", f=[a, b])).field([c, a, b], event("C")) == [{"f": {"member2": {"id": 1}}}]


@pytest.mark.parametrize("is_released", [False, True])
def test_a_record_that_becomes_a_union_keeps_its_columns(is_released):
    paid, shipped = event("Paid", amount=5), event("Shipped", by="x")
    for schema, wrap, expected in (
        (*PLACES["field"][:2], [{"f": paid[1]}, {"f__Shipped": shipped[1]}]),
        (*PLACES["top"][:2], [paid[1], {"member0": shipped[1]}]),
    ):
        table = Table(AVRO, schema(PAID) if is_released else None)
        if not is_released:
            table.write(schema(PAID), wrap(paid[1]))
        assert table.write(schema([SHIPPED, PAID]), wrap(paid), wrap(shipped)) == expected
        assert table.write(schema(SHIPPED), wrap(shipped[1])) == expected[1:]


def logical(kind, name, **more):
    return {"type": kind, "logicalType": name, **more}


def money(precision, scale):
    return logical("bytes", "decimal", precision=precision, scale=scale)


def array(items):
    return {"type": "array", "items": items}


AT = datetime(2026, 1, 2, tzinfo=UTC)
TIME = {"type": "string", "format": "date-time"}
COLOR = {"type": "enum", "name": "Color", "symbols": ["RED"]}


@pytest.mark.parametrize(
    ("kind", "old", "new", "values", "rows"),
    [
        (AVRO, "string", ["long", "string"], ["A7", 7], [{"f": "A7"}, {"f__bigint": 7}]),
        (AVRO, ["int", "string"], ["string", "long"], ["a", 7], [{"f": {"member1": "a"}}, {"f": {"member0": 7}}]),
        (AVRO, ["string", COLOR], [COLOR, "long"], ["RED", 7], [{"f": {"member1": "RED"}}, {"f": {"member2": 7}}]),
        (AVRO, "long", "double", [2.0, 2.5], [{"f": 2}, {"f__double": 2.5}]),
        (AVRO, "string", "bytes", [b"a", b"\xff"], [{"f": "a"}, {"f__binary": b"\xff"}]),
        (AVRO, "bytes", "string", ["é"], [{"f": "é".encode()}]),
        (AVRO, COLOR, "string", ["x"], [{"f": "x"}]),
        (AVRO, money(4, 2), money(30, 2), [Decimal(10**27)], [{"f": 10**27}]),
        (AVRO, money(4, 2), money(6, 3), [Decimal("1.5"), Decimal("0.125")], [{"f": 1.5}, {"f__decimal": 0.125}]),
        (AVRO, "long", logical("long", "timestamp-millis"), [AT], [{"f__timestamp": AT}]),
        (AVRO, logical("int", "time-millis"), logical("long", "time-micros"), [5], [{"f__time_micros": 5}]),
        (AVRO, "null", ["null", "long"], [7], [{"f__bigint": 7}]),
        (AVRO, record("E"), record("E", n="int"), [{"n": 1}], [{"f__E": {"n": 1}}]),
        (AVRO, record("Old", n="int"), record("New", n="int"), [{"n": 1}], [{"f": {"n": 1}}]),
        (AVRO, ["null", PAID], ["null", SHIPPED], [{"id": 1, "by": "x"}], [{"f__Shipped": {"id": 1, "by": "x"}}]),
        (AVRO, array("string"), array(["long", "string"]), [[7]], [{"f__array": [{"member0": 7}]}]),
        (AVRO, "int", record("N", n=["null", "N"]), None, None),
        (JSON, STRING, {"type": ["string", "integer"]}, ["A7", 7], [{"f": "A7"}, {"f__bigint": 7}]),
        (JSON, STRING, {}, ["A7", 7, [1]], [{"f": "A7"}, {"f__json": "7"}, {"f__json": "[1]"}]),
        (JSON, {"type": ["string", "integer"]}, STRING, ["A7"], [{"f": '"A7"'}]),
        (JSON, INTEGER, {"type": "number"}, [2**60 + 1, 2.5], [{"f": 2**60 + 1}, {"f__double": 2.5}]),
        (JSON, {"type": "number"}, INTEGER, [2, 2**60 + 1], [{"f": 2.0}, {"f__bigint": 2**60 + 1}]),
        (JSON, INTEGER, {"oneOf": [INTEGER, {"properties": {"a": STRING}}]}, [{"a": "x"}], [{"f__struct": {"a": "x"}}]),
        (JSON, array(STRING), array({"type": ["string", "integer"]}), [["a", 7]], [{"f__array": ['"a"', "7"]}]),
        (JSON, {"type": "object"}, {"properties": {"a": STRING}}, [{"a": "x"}], [{"f": [("a", '"x"')]}]),
        (JSON, TIME, TIME, ["2026-01-02t01:00:00.000000999+0100"], [{"f": AT}]),
        (JSON, TIME, STRING, ["2026-01-02T00:00:00Z", "soon"], [{"f": AT}, {"f__string": "soon"}]),
        (JSON, STRING, TIME, ["2026-01-02T01:00:00+01:00"], [{"f": "2026-01-02T01:00:00+01:00"}]),
        (JSON, INTEGER, STRING, None, None),
        (AVRO, array("long"), array("string"), None, None),
    ],
)
def test_widening(kind, old, new, values, rows):
    table = Table(kind)
    table.field(old)
    if rows is None:
        with pytest.raises(
            SchemaConflictError, match=r"column f(\.item)? is bigint in the table and (string|struct) in"
        ):
            table.field(new)
        return
    assert table.field(new, *values) == rows
    schema = table.schema
    table.field(old)
    assert (table.field(new, *values), table.schema) == (rows, schema)


def test_the_columns_of_an_earlier_release_keep_their_form():
    def released(field, **more):
        return Table(JSON, {"properties": {"f": field}}, **more)

    either, text = {"type": ["string", "integer"]}, "2026-01-02T00:00:00Z"
    assert released(TIME).field(TIME, text) == [{"f": text}]
    assert released(STRING).field(either, "A7") == [{"f": "A7"}]
    assert released(either, has_json=True).field(either, "A7", 7) == [{"f": '"A7"'}, {"f": "7"}]
    both = {"allOf": [{"properties": {"a": STRING}}, {"properties": {"b": STRING}}]}
    assert released(both, has_json=True).field(both, {"a": "x"}) == [{"f": '{"a": "x"}'}]
    assert Table(JSON, both, has_json=True).write(both, {"a": "x"}) == [{"value": '{"a": "x"}'}]
    typed = {**both, "type": "object"}
    assert Table(JSON, typed, has_json=True).write(typed, {"a": "x"}) == [{"value": [("a", '"x"')]}]
    narrow = Table(AVRO, record("R", f=money(4, 2)))
    assert narrow.field(money(9, 2), Decimal("1.25"), Decimal(100)) == [{"f": 1.25}, {"f__decimal": 100}]


BASE = {"type": "object", "properties": {"id": INTEGER}}
MORE = {"properties": {"note": STRING}}


@pytest.mark.parametrize(
    "schema",
    [
        {**MORE, "allOf": [{"$ref": "#/definitions/base"}]},
        {"allOf": [{"$ref": "#/definitions/base"}, {"allOf": [MORE]}]},
        {"type": "object", "allOf": [BASE, MORE]},
        {**MORE, "$ref": "#/definitions/base"},
        {**BASE, "oneOf": [{**MORE, "required": ["note"]}, {"required": ["other"]}]},
        {"anyOf": [BASE, MORE, {"type": "null"}]},
        {**BASE, "if": {"properties": {"id": {"const": 1}}}, "then": MORE},
        {**BASE, "if": {"required": ["other"]}, "else": MORE},
        {**BASE, "dependencies": {"id": MORE, "note": ["id"]}},
    ],
)
def test_inherited_json_properties_are_stored(schema):
    value, definitions = {"id": 1, "note": "n"}, {"definitions": {"base": BASE}}
    assert Table(JSON).write(schema | definitions, value) == [value]
    assert Table(JSON).write({"properties": {"f": array(schema)}} | definitions, {"f": [value]}) == [{"f": [value]}]


def test_recursive_types_are_json_text_where_they_recur():
    proto = """syntax = "proto3"; import "google/protobuf/struct.proto";
        message M { google.protobuf.Struct s = 1; map<string, google.protobuf.Value> v = 2; repeated M m = 3; P p = 4; }
        message P { uint32 n = 1; }"""
    value = {"s": {"b": [None], "a": "x"}, "v": {"k": True}, "m": [{"p": {"n": 2}}], "p": {"n": 1}}
    assert Table(PROTOBUF).write(proto, value) == [
        {
            "s": '{"a": "x", "b": [null]}',
            "v": [("k", "true")],
            "m": ['{"m": [], "p": {"n": 2}, "v": {}}'],
            "p": {"n": 1},
        }
    ]
    chain = {"n": 1, "next": {"n": 2, "next": None}}
    expected = [{"n": 1, "next": '{"n": 2, "next": null}'}]
    assert Table(AVRO).write(record("N", n="int", next=["null", "N"]), chain) == expected
    assert (
        Table(JSON).write(
            {"type": "object", "properties": {"n": INTEGER, "next": {"oneOf": [{"type": "null"}, {"$ref": "#"}]}}},
            chain,
        )
        == expected
    )


def test_protobuf_numbers_widen():
    table = Table(PROTOBUF)
    table.write('syntax = "proto3"; message M { uint32 n = 1; }')
    rows = table.write('syntax = "proto3"; message M { uint64 n = 1; }', {"n": 1}, {"n": 2**64 - 1})
    assert rows == [{"n": 1}, {"n__decimal": 2**64 - 1}]


def test_a_rejected_record_names_its_field():
    def error(kind, inner, value):
        nested = record("In", g=inner) if kind == AVRO else {"properties": {"g": inner}}
        return Table(kind).field(nested, {"g": value})[0]

    assert "field f.g: '0001-01-01T00:00:00+01:00' is not a valid" in error(JSON, TIME, "0001-01-01T00:00:00+01:00")
    assert "field f.g: the value does not fit the type int64" in error(JSON, INTEGER, 2**63)
    assert "field f.g: the value does not fit the type string" in error(JSON, STRING, "\ud800")
    assert "field f.g: the value does not fit" in error(AVRO, logical("long", "timestamp-millis"), 2**62)
    assert "data.f.g must be integer" in error(JSON, INTEGER, "x")


def test_a_custom_decoding_need_not_take_the_layout():
    released, current = (lambda records: [records]), (lambda records, layout=None: [records, layout])
    assert groups_of(SimpleNamespace(groups=released), "records", "layout") == ["records"]
    assert groups_of(SimpleNamespace(groups=current), "records", "layout") == ["records", "layout"]


def test_entries_of_columns_that_were_never_added_are_ignored():
    table = Table(AVRO)
    table.field([PAID, SHIPPED])
    schema = table.schema
    table.field([PAID, SHIPPED, CANCELLED])
    table.schema = schema
    assert table.field([PAID, "string"], "x") == [{"f": {"member2": "x"}}]
    assert table.field([CANCELLED, PAID], event("Cancelled", why="y")) == [{"f": {"member3": {"id": 1, "why": "y"}}}]


def test_a_field_of_the_null_type_has_a_column():
    table = Table(AVRO)
    schema = record("R", n="int", nothing="null", inner=record("Inner", n="int", nothing="null"))
    table.write(schema, {"n": 1, "nothing": None, "inner": {"n": 2, "nothing": None}})
    assert table.schema.simpleString() == "struct<n:bigint,nothing:string,inner:struct<n:bigint,nothing:string>>"
