"""Compatibility of Protobuf schemas. The protobuf library's parser judges the data."""

import random

import pytest
from google.protobuf import message_factory, unknown_fields
from google.protobuf.message import DecodeError, Message

from odradek.registry.formats.operations import reasons
from odradek.registry.formats.values import Source
from odradek.schemas.protobuf.schema import compile_schema
from odradek.schemas.registry.client import Schema
from tests.registry.formats.protobuf_files import fill, versions


def source(body, syntax="proto3", package="p", others="", references=()):
    text = f'syntax = "{syntax}"; package {package}; {others} message M {{ {body} }} message N {{}} enum E {{ Z = 0; }}'
    return Source("PROTOBUF", text, references)


def codes(reader, writer):
    return [each.partition(":")[0] for each in reasons(reader, writer)]


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("int32 a = 1;", "int32 a = 1; string b = 2;"),
        ("int32 a = 1;", "reserved 1;"),
        ("int32 a = 1;", "int32 renamed = 1 [deprecated = true];"),
        ("int32 a = 1;", "uint64 a = 1;"),
        ("int32 a = 1;", "E a = 1;"),
        ("int32 a = 1;", "optional int32 a = 1;"),
        ("sint32 a = 1;", "sint64 a = 1;"),
        ("string a = 1;", "bytes a = 1;"),
        ("string a = 1;", "repeated string a = 1;"),
        ("N a = 1;", "repeated .p.N a = 1;"),
        ("map<string, int32> a = 1;", "map<string, int64> renamed = 1;"),
        ("map<string, int32> a = 1;", ""),
        ("optional int32 a = 1;", ""),
        ("int32 a = 1;", "oneof o { int32 a = 1; }"),
        ("oneof o { int32 a = 1; string b = 2; }", "oneof renamed { int32 a = 1; string b = 2; }"),
        ("enum F { A = 0; } F f = 1;", "enum F { A = 0; B = 1; } F f = 1;"),
    ],
)
def test_ordinary_changes_are_compatible_both_ways(one, other):
    assert codes(source(one), source(other)) == codes(source(other), source(one)) == []


@pytest.mark.parametrize(
    ("reader", "writer", "expected"),
    [
        ("string a = 1;", "int32 a = 1;", "FIELD_SCALAR_KIND_CHANGED at p.M.a"),
        ("sint32 a = 1;", "int32 a = 1;", "FIELD_SCALAR_KIND_CHANGED at p.M.a"),
        ("double a = 1;", "float a = 1;", "FIELD_SCALAR_KIND_CHANGED at p.M.a"),
        ("N a = 1;", "bytes a = 1;", "FIELD_KIND_CHANGED at p.M.a"),
        ("N a = 1;", "M a = 1;", "FIELD_NAMED_TYPE_CHANGED at p.M.a"),
        ("int32 a = 1;", "repeated int32 a = 1;", "FIELD_NUMERIC_LABEL_CHANGED at p.M.a"),
        ("map<string, N> a = 1;", "map<int32, N> a = 1;", "FIELD_SCALAR_KIND_CHANGED at p.M.AEntry.key"),
        ("oneof renamed { N a = 1; }", "oneof o { N a = 1; N b = 2; }", "ONEOF_FIELD_REMOVED at p.M.b"),
        (
            "oneof z { N a = 1; N b = 2; }",
            "oneof x { N a = 1; } oneof y { N b = 2; }",
            "FIELD_MOVED_TO_EXISTING_ONEOF at p.M.z",
        ),
        ("oneof o { N a = 1; N b = 2; }", "N a = 1; N b = 2;", "MULTIPLE_FIELDS_MOVED_TO_ONEOF at p.M.o"),
        ("oneof o { N a = 1; N b = 2; }", "N a = 1; oneof o { N b = 2; }", "FIELD_MOVED_TO_EXISTING_ONEOF at p.M.o"),
    ],
)
def test_a_refusal_names_the_rule_and_the_place(reader, writer, expected):
    assert codes(source(reader), source(writer)) == [expected]


@pytest.mark.parametrize(
    ("smaller", "larger", "expected"),
    [
        ("N a = 1;", "oneof o { N a = 1; N b = 2; }", "ONEOF_FIELD_REMOVED at p.M.b"),
        ("", "message Inner {}", "MESSAGE_REMOVED at p.M.Inner"),
        ("oneof o { N a = 1; }", "oneof o { N a = 1; N b = 2; }", "ONEOF_FIELD_REMOVED at p.M.b"),
    ],
)
def test_an_addition_that_only_the_newer_reader_understands(smaller, larger, expected):
    assert codes(source(larger), source(smaller)) == []
    assert codes(source(smaller), source(larger)) == [expected]


@pytest.mark.parametrize("reader", ["", "N a = 1; oneof o { N b = 2; }", "oneof x { N a = 1; } oneof o { N b = 2; }"])
def test_fields_may_leave_a_oneof_and_it_may_go_as_a_whole(reader):
    assert codes(source(reader), source("oneof o { N a = 1; N b = 2; }")) == []


def test_a_message_may_move_from_an_import_into_the_file():
    point = (("q.proto", 'syntax = "proto3"; package q; message Point { double x = 1; }'),)
    old = source("q.Point at = 1;", others='import "q.proto";', references=point)
    assert codes(source("Point at = 1;", others="message Point { double x = 1; }"), old) == []
    changed = source("Point at = 1;", others="message Point { string x = 1; }")
    assert codes(changed, old) == ["FIELD_SCALAR_KIND_CHANGED at p.Point.x"]


def test_required_fields():
    absent, optional, required = (source(f, "proto2") for f in ("", "optional N a = 1;", "required N a = 1;"))
    assert codes(required, absent) == codes(required, optional) == ["REQUIRED_FIELD_ADDED at p.M.a"]
    assert codes(absent, required) == ["REQUIRED_FIELD_REMOVED at p.M.a"]
    assert codes(optional, required) == []


def test_the_package_and_the_schema_type_must_stay():
    assert codes(source("", package="q"), source("")) == ["PACKAGE_CHANGED at the package"]
    assert codes(source(""), Source("AVRO", '"int"')) == ["SCHEMA_TYPE_CHANGED at the root"]


def test_a_change_in_an_imported_message_is_found():
    def version(kind):
        imported = f'syntax = "proto3"; package q; message Money {{ {kind} cents = 1; }}'
        return source("q.Money price = 1;", others='import "q.proto";', references=(("q.proto", imported),))

    assert codes(version("int64"), version("int32")) == []
    assert codes(version("double"), version("int32")) == ["FIELD_SCALAR_KIND_CHANGED at q.Money.cents"]


def message_class(text):
    return message_factory.GetMessageClass(compile_schema(Schema(1, "PROTOBUF", text)).message_types_by_name["A"])


def values(message, field):
    held = getattr(message, field.name)
    if field.message_type and field.message_type.GetOptions().map_entry:
        return [held[key] for key in sorted(held)]
    return list(held) if field.is_repeated else [held]


def is_intact(read, written):
    """Whether each written field that the reader declares has arrived with its value."""
    if not isinstance(read, Message) or not isinstance(written, Message):
        return (read.encode() if isinstance(read, str) else read) == (
            written.encode() if isinstance(written, str) else written
        )
    declared = read.DESCRIPTOR.fields_by_number
    if any(each.field_number in declared for each in unknown_fields.UnknownFieldSet(read)):
        return False
    arrived = {field.number: values(read, field) for field, _ in read.ListFields()}
    for field, _ in written.ListFields():
        sent, received = values(written, field), arrived.get(field.number, [])
        if field.number in declared and not (len(sent) == len(received) and all(map(is_intact, received, sent))):
            return False
    return True


def is_readable(reader, written):
    try:
        read = reader.FromString(written.SerializeToString())
        return read.IsInitialized() and is_intact(read, written)
    except (DecodeError, UnicodeDecodeError):
        return False


@pytest.mark.parametrize("count", [150, pytest.param(1000, marks=[pytest.mark.system, pytest.mark.long])])
def test_data_of_the_writer_arrives_at_a_reader_that_was_accepted(count):
    accepted = refused = justified = 0
    for seed in range(count):
        rng = random.Random(seed)
        texts = versions(rng)
        reader, writer = map(message_class, texts)
        data = [writer() for _ in range(10)]
        for each in data:
            fill(rng, each)
        unreadable = [each for each in data if not is_readable(reader, each)]
        if reasons(*(Source("PROTOBUF", each) for each in texts)):
            refused, justified = refused + 1, justified + bool(unreadable)
        else:
            assert unreadable == [], (seed, *texts)
            accepted += 1
    print(f"{accepted=} {refused=} {justified=}")
    assert min(accepted, refused) > count / 4
    assert justified > refused / 3, "many refusals have a message that shows them right"
