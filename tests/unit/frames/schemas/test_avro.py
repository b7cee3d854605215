"""Avro unions and schema resolution. Confluent's serializer writes the payloads; a tuple names a union's branch."""

from __future__ import annotations

import io
import json
import random
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any

import pytest

pytest.importorskip("pyspark.sql.datasource")

import fastavro
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from odradek.schemas.registry.client import AVRO, Schema
from tests.unit.frames.schemas.test_decoders import decode, framed, record

CREATED = record("Created", ("id", "long"))
PAID = record("Paid", ("id", "long"), ("amount", "long"))
COLOR = {"type": "enum", "name": "Color", "symbols": ["RED", "BLUE"]}
PAIR = {"type": "fixed", "name": "Pair", "size": 2}
AT = datetime(2026, 1, 2, tzinfo=UTC)
AT_MS = int(AT.timestamp()) * 1000


def logical(kind: str, name: str, **more: Any) -> dict[str, Any]:
    return {"type": kind, "logicalType": name, **more}


def money(precision: int, scale: int) -> dict[str, Any]:
    return logical("bytes", "decimal", precision=precision, scale=scale)


def members(count: int, index: int, value: Any) -> dict[str, Any]:
    return {f"member{n}": value if n == index else None for n in range(count)}


def read(writer: Any, reader: Any, *values: Any) -> list[Any]:
    """Each value as the reader sees it, or the text of its error."""
    schemas = {number: Schema(number, AVRO, json.dumps(each)) for number, each in ((1, writer), (2, reader))}
    client = SchemaRegistryClient.new_client({"url": "mock://"})
    serialize = AvroSerializer(client, schemas[1].text)
    context = SerializationContext("t", MessageField.VALUE)
    _, rows, errors = decode(schemas, 2, [framed(1, serialize(each, context)[5:]) for each in values])
    return [errors.get(number, row) for number, row in enumerate(rows)]


def read_field(writer: Any, reader: Any, *values: Any) -> list[Any]:
    rows = read(record("R", ("f", writer)), record("R", ("f", reader)), *({"f": each} for each in values))
    return [row["f"] if isinstance(row, dict) else row for row in rows]


def test_a_record_that_fits_an_earlier_branch_keeps_its_own() -> None:
    union = [CREATED, PAID]
    assert read_field(union, union, ("Paid", {"id": 7, "amount": 50}), ("Created", {"id": 7})) == [
        {"member0": None, "member1": {"id": 7, "amount": 50}},
        {"member0": {"id": 7}, "member1": None},
    ]


@pytest.mark.parametrize(
    ("union", "value", "index", "expected"),
    [
        (["int", "long", "string"], ("long", 5), 1, 5),
        (["double", "int"], ("int", 5), 1, 5),
        (["float", "double", "string"], ("double", 0.1), 1, 0.1),
        (["string", COLOR], ("Color", "RED"), 1, "RED"),
        ([COLOR, "string"], ("string", "RED"), 1, "RED"),
        ([COLOR, {**COLOR, "name": "Flag"}], ("Flag", "RED"), 1, "RED"),
        (["bytes", PAIR], ("Pair", b"ab"), 1, b"ab"),
        ([{"type": "map", "values": "long"}, CREATED], ("Created", {"id": 1}), 1, {"id": 1}),
        ([CREATED, {"type": "map", "values": "long"}], ("map", {"id": 1}), 1, [("id", 1)]),
        ([logical("int", "date"), logical("long", "timestamp-millis")], ("long", AT_MS), 1, AT),
        ([logical("int", "date"), "long"], ("long", 3), 1, 3),
        (["long", logical("int", "date")], ("int", 1), 1, date(1970, 1, 2)),
        (["string", money(5, 2)], Decimal("-1.25"), 1, Decimal("-1.25")),
        ([record("Empty"), record("Other")], ("Other", {}), 1, {}),
    ],
)
def test_the_encoded_branch_is_the_member(union: list[Any], value: Any, index: int, expected: Any) -> None:
    assert read_field(union, union, value) == [members(len(union), index, expected)]
    nullable = [union[0], "null", *union[1:]]
    assert read_field(nullable, nullable, value, None) == [members(len(union), index, expected), None]


def test_unions_in_collections_with_reused_named_types() -> None:
    schema = record(
        "shop.Order",
        ("first", [CREATED, PAID]),
        ("all", {"type": "array", "items": ["Created", "shop.Paid"]}),
        ("by", {"type": "map", "values": ["null", record("Box", ("in", ["Created", "Paid"])), "Paid"]}),
    )
    paid = {"id": 7, "amount": 50}
    tagged, found = ("shop.Paid", paid), members(2, 1, paid)
    value = {"first": tagged, "all": [tagged], "by": {"a": ("shop.Box", {"in": tagged}), "b": None}}
    assert read(schema, schema, value) == [
        {"first": found, "all": [found], "by": [("a", members(2, 0, {"in": found})), ("b", None)]}
    ]


def test_a_named_type_that_the_reader_defines_in_another_field() -> None:
    writer = record("R", ("a", CREATED), ("b", "Created"), ("c", ["null", "Created"]))
    wider = record("Created", ("id", "long"), ("by", "string", "?"))
    reader = record("R", ("c", ["null", wider]), ("b", {"type": "Created"}))
    assert read(writer, reader, {"a": {"id": 1}, "b": {"id": 2}, "c": {"id": 3}}) == [
        {"c": {"id": 3, "by": "?"}, "b": {"id": 2, "by": "?"}}
    ]


def test_a_top_level_union_of_references_that_share_a_type() -> None:
    created, paid = record("Created", ("c", COLOR)), record("Paid", ("c", COLOR), ("amount", "long"))
    references = (("Created", json.dumps(created)), ("Paid", json.dumps(paid)))
    schemas = {
        1: Schema(1, AVRO, '["Created", "Paid"]', references),
        2: Schema(2, AVRO, '["Paid", "Created"]', references),
        3: Schema(3, AVRO, json.dumps(paid)),
    }
    values: list[bytes | None] = [framed(1, b"\2\2\x64"), framed(2, b"\0\2\x64"), framed(3, b"\2\x64")]
    assert decode(schemas, 1, values)[1:] == ([members(2, 1, {"c": "BLUE", "amount": 50})] * 3, {})


@pytest.mark.parametrize(
    ("writer", "reader", "value", "expected"),
    [
        ([CREATED, PAID], ["string", PAID, CREATED], ("Created", {"id": 1}), members(3, 2, {"id": 1})),
        (PAID, [CREATED, PAID], {"id": 1, "amount": 2}, members(2, 1, {"id": 1, "amount": 2})),
        ([CREATED, PAID], PAID, ("Paid", {"id": 1, "amount": 2}), {"id": 1, "amount": 2}),
        (CREATED, [PAID, {**CREATED, "name": "New", "aliases": ["Created"]}], {"id": 1}, members(2, 1, {"id": 1})),
        (CREATED, [PAID, {**CREATED, "namespace": "moved"}], {"id": 1}, members(2, 1, {"id": 1})),
        ("int", ["string", "double", "int"], 1, members(3, 2, 1)),
        ("int", ["string", "double"], 1, members(2, 1, 1.0)),
        ("long", "double", 2**60, float(2**60)),
        ("string", "bytes", "é", "é".encode()),
        ("bytes", ["null", "string"], "é".encode(), "é"),
        (["int", "long"], [{"type": "int"}, {"type": "null"}, "long"], ("int", 1), 1),
        (COLOR, {**COLOR, "symbols": ["RED", "OTHER"], "default": "OTHER"}, "BLUE", "OTHER"),
        ("long", logical("long", "timestamp-millis"), AT_MS, AT),
        (logical("long", "timestamp-millis"), logical("long", "timestamp-micros"), AT, AT),
        (logical("long", "timestamp-micros"), ["null", logical("long", "timestamp-millis")], AT, AT),
        (logical("long", "timestamp-millis"), "long", AT, AT_MS),
        (logical("int", "time-millis"), logical("long", "time-micros"), 5, 5000),
        (money(5, 2), money(38, 4), Decimal("1.25"), Decimal("1.25")),
        (money(38, 2), money(38, 2), Decimal("9" * 36 + ".99"), Decimal("9" * 36 + ".99")),
        (money(40, 2), money(40, 2), Decimal("0.05"), b"\5"),
        ("string", logical("string", "date"), "x", "x"),
    ],
)
def test_resolution(writer: Any, reader: Any, value: Any, expected: Any) -> None:
    assert read_field(writer, reader, value) == [expected]


@pytest.mark.parametrize(
    ("writer", "reader", "value", "message"),
    [
        (
            [CREATED, PAID],
            [CREATED, "string"],
            ("Paid", {"id": 1, "amount": 2}),
            "Paid cannot be read as Created or string",
        ),
        (["null", "int"], "int", None, "null cannot be read as int"),
        (COLOR, {**COLOR, "symbols": ["RED"]}, "BLUE", "has no symbol BLUE"),
        (PAIR, {**PAIR, "size": 3}, b"ab", "Pair cannot be read as Pair"),
        (CREATED, {**PAID, "name": "Created"}, {"id": 1}, "field f.amount: the writer's Created lacks it"),
        (logical("int", "date"), logical("long", "timestamp-millis"), 1, "date cannot be read as timestamp-millis"),
        (
            logical("long", "timestamp-nanos"),
            logical("long", "timestamp-micros"),
            1,
            "nanos cannot be read as timestamp-micros",
        ),
        (money(5, 2), money(5, 1), Decimal("1.25"), "does not fit"),
        ("string", money(20, 2), "12.50", "string cannot be read as decimal"),
        ("bytes", ["null", money(20, 2)], b"12.50", "bytes cannot be read as decimal"),
        (money(5, 2), "string", Decimal("0.65"), "decimal cannot be read as string"),
        (logical("long", "timestamp-millis"), logical("long", "local-timestamp-millis"), 1, "cannot be read as local"),
        (logical("long", "local-timestamp-millis"), logical("long", "timestamp-micros"), 1, "cannot be read as time"),
        (
            [{**CREATED, "namespace": "a"}, {**CREATED, "namespace": "b"}],
            [{**CREATED, "namespace": "a"}, "string"],
            ("b.Created", {"id": 1}),
            "b.Created cannot be read as a.Created",
        ),
    ],
)
def test_a_value_without_a_counterpart_is_an_error(writer: Any, reader: Any, value: Any, message: str) -> None:
    (error,) = read_field(writer, reader, value)
    assert message in error


@pytest.mark.parametrize(
    ("kind", "default", "expected"),
    [
        (["long", "string"], 1, members(2, 0, 1)),
        ([PAID, CREATED], {"id": 1, "amount": 2}, members(2, 0, {"id": 1, "amount": 2})),
        (["null", "long", "string"], None, None),
        (logical("long", "timestamp-millis"), AT_MS, AT),
        (money(5, 2), "\u00ff", Decimal("-0.01")),
        ("bytes", "\u00ff", b"\xff"),
        ("string", None, None),
        (["string", "null"], None, None),
        ({"type": "array", "items": [COLOR, "string"]}, ["RED"], [members(2, 0, "RED")]),
        (record("In", ("x", "double", 1)), {}, {"x": 1.0}),
    ],
)
def test_defaults(kind: Any, default: Any, expected: Any) -> None:
    reader = record("R", ("id", "long"), ("f", kind, default))
    assert read(record("R", ("id", "long")), reader, {"id": 1}, {"id": 2}) == [
        {"id": 1, "f": expected},
        {"id": 2, "f": expected},
    ]


@pytest.mark.parametrize("default", [None, "7", 1.5, {}])
def test_a_default_that_does_not_fit_matters_only_to_records_that_need_it(default: Any) -> None:
    schemas = {1: Schema(1, AVRO, json.dumps(record("R", ("n", "int", default), ("c", {**COLOR, "default": "X"}))))}
    schemas[2] = Schema(2, AVRO, json.dumps(record("R", ("c", COLOR))))
    _, rows, errors = decode(schemas, 1, [framed(1, b"\x0e\0"), framed(2, b"\0")])
    assert rows[0] == {"n": 7, "c": "RED"}
    assert rows[1] == {"n": None, "c": "RED"} if default is None else "field n: the default" in errors[1]


@pytest.mark.parametrize("value", [b"", b"\2a", b"\xff" * 200])
def test_top_level_bytes_have_no_length(value: bytes) -> None:
    assert read("bytes", "bytes", value) == read({"type": "bytes"}, ["null", "bytes"], value) == [value]
    assert read(["null", "bytes"], "bytes", value) == [value]


def test_a_recursive_type_is_json_text_where_it_recurs() -> None:
    tree = record("Tree", ("c", COLOR), ("of", {"type": "array", "items": ["Tree", "long"]}))
    value = {"c": "RED", "of": [1, {"c": "BLUE", "of": [2]}]}
    inner = '{"c": "BLUE", "of": [{"long": 2}]}'
    assert read(tree, tree, value) == [{"c": "RED", "of": [members(2, 1, 1), members(2, 0, inner)]}]


def test_corrupt_bytes_are_reported_with_their_field() -> None:
    schema = Schema(1, AVRO, json.dumps(record("R", ("a", "int"), ("b", record("In", ("c", "int"), ("d", "string"))))))
    assert decode({1: schema}, 1, [framed(1, b"\2\2\x08ab")])[2][0] == "schema 1: field b.d: the value ends too early"


def test_field_aliases() -> None:
    reader = record("R", ("new", "long"), ("unread0", "long", 9))
    reader["fields"][0]["aliases"] = ["old"]
    writer = record("R", ("dropped", "long"), ("old", "long"))
    assert read(writer, reader, {"dropped": 1, "old": 2}) == [{"new": 2, "unread0": 9}]


def generate(draw: random.Random, depth: int) -> tuple[Any, Any, Any]:
    """A schema, a value for fastavro's writer, and the row that it must become."""
    kind = draw.choice(["long", "string", "timestamp", *(["record", "array", "map", "union"] * 2 if depth else [])])
    if kind in ("long", "string", "timestamp"):
        return {
            "long": ("long", 7, 7),
            "string": ("string", "s", "s"),
            "timestamp": (logical("long", "timestamp-millis"), AT_MS, AT),
        }[kind]
    schema, value, row = generate(draw, depth - 1)
    if kind == "array":
        return {"type": "array", "items": schema}, [value, value], [row, row]
    if kind == "map":
        return {"type": "map", "values": schema}, {"k": value}, [("k", row)]
    names = [f"R{draw.getrandbits(60)}" for _ in range(draw.randint(2, 4))]
    if kind == "record":
        return record(names[0], ("f", schema)), {"f": value}, {"f": row}
    index = draw.randrange(len(names))
    union: list[Any] = [record(name, ("f", schema)) if n == index else record(name) for n, name in enumerate(names)]
    if draw.random() < 0.5:
        union.insert(draw.randrange(len(names)), "null")
    return union, (names[index], {"f": value}), members(len(names), index, {"f": row})


def test_generated_schemas() -> None:
    for seed in range(300):
        schema, value, row = generate(random.Random(seed), 4)
        out = io.BytesIO()
        fastavro.schemaless_writer(out, schema, value)
        assert decode({1: Schema(1, AVRO, json.dumps(schema))}, 1, [framed(1, out.getvalue())])[1:] == ([row], {}), seed
