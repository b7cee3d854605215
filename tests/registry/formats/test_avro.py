"""Avro without a JVM: errors, references, normalization and the wording of reasons."""

import json
import random

import pytest

from odradek.registry.formats.operations import parse, reasons
from odradek.registry.formats.values import MAX_REASONS, InvalidSchemaError, Source
from tests.registry.formats.avro_pairs import pair
from tests.support.avro_schemas import doubling, record


def source(schema, *references):
    return Source("AVRO", json.dumps(schema), tuple((f"ref{n}", json.dumps(each)) for n, each in enumerate(references)))


def enum(*symbols):
    return {"type": "enum", "name": "E", "symbols": list(symbols)}


def test_the_two_printed_forms():
    field = {"z": 1, "default": "1", "type": {"type": "double"}, "name": "x", "a": 2}
    parsed = parse(source({"fields": [field], "aliases": ["n.Z", "Y"], "name": "n.R", "type": "record"}))
    assert parsed.canonical == (
        '{"type":"record","name":"R","namespace":"n",'
        '"fields":[{"name":"x","type":"double","default":1.0,"z":1,"a":2}],"aliases":["Z","Y"]}'
    )
    assert parsed.normalized == (
        '{"type":"record","name":"n.R",'
        '"fields":[{"name":"x","type":"double","default":1.0,"a":2,"z":1}],"aliases":["n.Y","n.Z"]}'
    )


def test_both_printed_forms_parse_to_the_same_identity():
    valid = 0
    for seed in range(300):
        text, _, references = pair(random.Random(seed))
        given = Source("AVRO", text, tuple(("shared", each) for each in references))
        try:
            parsed = parse(given)
        except InvalidSchemaError:
            continue
        valid += 1
        assert parse(given._replace(text=parsed.canonical)) == parsed, seed
        assert parse(given._replace(text=parsed.normalized)).normalized == parsed.normalized, seed
    assert valid > 200


def test_a_referenced_type_is_printed_by_name_and_compared_by_content():
    def version(*symbols):
        return source(record("R", {"type": "Inner"}), enum(*symbols), record("Inner", "E"))

    assert parse(version("A")).canonical == '{"type":"record","name":"R","fields":[{"name":"f0","type":"Inner"}]}'
    assert reasons(version("A", "B"), version("A")) == []
    assert reasons(version("A"), version("A", "B")) == [
        "MISSING_ENUM_SYMBOLS at R.f0.f0: the reader's enum has no default and lacks B"
    ]


@pytest.mark.parametrize(
    ("given", "message"),
    [
        (Source("AVRO", ""), "not valid JSON"),
        (Source("AVRO", '"int" /* open'), "not valid JSON"),
        (Source("XML", "<a/>"), "not one of AVRO, JSON, PROTOBUF"),
        (Source("AVRO", '"\ud800"'), "surrogate"),
        (source(3), "expected a type, but found 3"),
        (source(record("R", "Other")), "the type Other is not defined"),
        (source({"type": "record", "name": "R"}), 'the record R has no valid "fields"'),
        (source(["int", {"type": "int", "logicalType": "date"}]), "a union has the type int more than once"),
        (source(record("R", enum("A"), enum("B"))), "the type E has two different definitions"),
        (source(enum("A") | {"default": "B"}), "the default B of the enum E"),
        (source("int", record("R", "Other")), "in the reference ref0: the type Other"),
    ],
)
def test_invalid_schemas(given, message):
    with pytest.raises(InvalidSchemaError, match=message):
        parse(given)


def defaulted(kind, default):
    return source({"type": "record", "name": "R", "fields": [{"name": "x", "type": kind, "default": default}]})


@pytest.mark.parametrize(
    "schema", [record("a-b"), record("a-b.R"), record("1"), enum("a b"), enum("A") | {"aliases": ["-"]}]
)
def test_an_invalid_name_is_a_fault_but_not_of_a_schema_that_refers_to_it(schema):
    [fault] = parse(source(schema)).faults
    assert "must start with a letter" in fault
    assert parse(source(record("Outer", schema["name"]), schema)).faults == ()


@pytest.mark.parametrize(
    ("kind", "right", "wrong"),
    [
        ("int", -(2**31), [None, 2**31, 1.0, True, "1"]),
        ("long", 2**31, [2**63]),
        ("double", 1, [None, False]),
        ("null", None, ["null"]),
        ("bytes", "", [[]]),
        (["null", "string"], "a", [1]),
        ({"type": "array", "items": "int"}, [1], [["a"], {}]),
        ({"type": "map", "values": "int"}, {"a": 1}, [{"a": None}, []]),
        (record("Inner", ["null", "int"]), {"f0": None}, [{}, {"f0": "a"}]),
    ],
    ids=str,
)
def test_a_default_must_have_its_type(kind, right, wrong):
    assert not parse(defaulted(kind, right)).faults
    assert reasons(defaulted(kind, right), source(record("R"))) == []
    for each in wrong:
        assert "is not a value of its type" in parse(defaulted(kind, each)).faults[0]
        assert reasons(defaulted(kind, each), source(record("R")))
        assert reasons(defaulted(kind, each), defaulted(kind, right)) == []


@pytest.mark.parametrize("kind", [enum("A"), {"type": "fixed", "name": "F", "size": 1}, "R"], ids=str)
def test_a_default_that_java_parses_but_cannot_use_reads_no_old_record(kind):
    assert reasons(defaulted(kind, {} if kind == "R" else "BB"), source(record("R")))


def test_every_reason_has_its_place():
    def order(price, *more):
        lines = {"type": "array", "items": ["null", record("Line", {"type": "map", "values": price})]}
        return source(record("shop.Order", lines, *more))

    assert [each.partition(":")[0] for each in reasons(order("int", "string"), order("long"))] == [
        "MISSING_UNION_BRANCH at Order.f0[]",
        "TYPE_MISMATCH at Order.f0[].f0{}",
        "READER_FIELD_MISSING_DEFAULT_VALUE at Order.f1",
    ]


def test_the_reasons_are_bounded_where_a_type_is_used_in_very_many_places():
    assert len(reasons(source(doubling(50, "int")), source(doubling(50, "long")))) == MAX_REASONS


def test_a_type_is_not_excused_by_a_recursion_that_turns_out_incompatible():
    def named(name, **fields):
        return {"type": "record", "name": name, "fields": [{"name": n, "type": each} for n, each in fields.items()]}

    def outer(kind):
        return named("A", b=["null", named("B", a="A")], x=kind)

    writer = named("Top", u=outer("string"), v="B")
    reader = named("Top", u=[outer("int"), named("Other") | {"aliases": ["A"]}], v="B")
    assert any(each.startswith("TYPE_MISMATCH at Top.v.a.x") for each in reasons(source(reader), source(writer)))
