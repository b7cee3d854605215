"""Validation, imports and printed forms of Protobuf schemas."""

import base64
import random

import pytest
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from odradek.registry.formats.operations import parse, reasons, serialized
from odradek.registry.formats.values import MAX_NESTING, InvalidSchemaError, Source
from odradek.schemas.protobuf.files import MAIN, _compiled
from odradek.schemas.protobuf.imports import built_in
from odradek.schemas.protobuf.schema import compile_schema, message_paths
from odradek.schemas.registry.client import Schema
from tests import sized
from tests.registry.formats.protobuf_files import OPTIONS, varied

PROTO3 = 'syntax = "proto3"; '


def source(text, references=()):
    return Source("PROTOBUF", text, references)


def encoded(file):
    return base64.b64encode(file.SerializeToString()).decode()


def descriptor(given):
    return FileDescriptorProto.FromString(base64.b64decode(serialized(given)))


def test_the_canonical_text():
    text = """// A comment.
    syntax="proto3"; package shop; import "confluent/meta.proto"; import "confluent/type/decimal.proto";
    message Order { enum State { NEW = 0; } State state = 2; map<string,int32> counts = 1;
      oneof price { confluent.type.Decimal exact = 3 [(confluent.field_meta).doc = "é"]; } optional bool paid = 4; }"""
    assert parse(source(text)).canonical.splitlines() == [
        'syntax = "proto3";',
        "package shop;",
        "",
        'import "confluent/meta.proto";',
        'import "confluent/type/decimal.proto";',
        "",
        "message Order {",
        "  .shop.Order.State state = 2;",
        "  map<string, int32> counts = 1;",
        "  oneof price {",
        '    .confluent.type.Decimal exact = 3 [(confluent.field_meta) = { doc: "é" }];',
        "  }",
        "  optional bool paid = 4;",
        "",
        "  enum State {",
        "    NEW = 0;",
        "  }",
        "}",
    ]


def test_the_order_of_imports_and_fields_does_not_change_the_normalized_text():
    imports, fields = (
        ['import "google/type/date.proto";', 'import public "google/protobuf/any.proto";'],
        ["int32 a = 1;", "int32 b = 2;"],
    )
    one, other = (
        parse(source(f"{PROTO3}{''.join(imports[::n])} message M {{ {''.join(fields[::n])} }}")) for n in (1, -1)
    )
    assert one.canonical != other.canonical
    assert one.normalized == other.normalized


def indexes(given):
    schema = Schema(1, "PROTOBUF", serialized(given), given.references)
    return message_paths(schema, compile_schema(schema))


@pytest.mark.parametrize("count", [sized.count(30), pytest.param(150, marks=[pytest.mark.system, pytest.mark.long])])
def test_printed_text_compiles_to_the_same_descriptor(count):
    references = (("options.proto", OPTIONS),)
    for seed in range(count):
        given = source(varied(random.Random(seed)), references)
        parsed = parse(given)
        assert parsed.canonical != given.text, "it was printed"
        texts = {"options.proto": OPTIONS, MAIN: parsed.canonical}
        assert _compiled(Schema(1, "PROTOBUF", ""), texts), "protoc takes it without a repair"
        assert descriptor(source(parsed.canonical, references)) == descriptor(given), (seed, given.text)
        assert parse(source(serialized(given), references)) == parsed, seed
        assert parse(source(parsed.normalized, references)).normalized == parsed.normalized, seed
        assert indexes(source(parsed.normalized, references)) == indexes(given), seed


@pytest.mark.parametrize(
    "name",
    [
        "google/protobuf/descriptor.proto",
        "google/protobuf/struct.proto",
        "google/type/money.proto",
        "confluent/meta.proto",
    ],
)
def test_a_descriptor_from_generated_code_is_returned_as_text_with_the_same_messages(name):
    file = built_in(name)
    text = parse(source(encoded(file))).canonical
    assert text.startswith("syntax = ")

    def outline(messages):
        return [
            (m.name, [(f.name, f.number, f.type, f.type_name) for f in m.field], outline(m.nested_type))
            for m in messages
        ]

    assert outline(descriptor(source(text)).message_type) == outline(file.message_type)


def test_a_reference_may_be_a_descriptor():
    imported = serialized(source(PROTO3 + "message A {}"))
    assert (
        "  .A a = 1;"
        in parse(source(PROTO3 + 'import "x/a.proto"; message B { A a = 1; }', (("x/a.proto", imported),))).canonical
    )


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (" ", "is empty"),
        ("hello", "not a valid Protobuf file"),
        (PROTO3 + "\nmessage M { Unknown a = 1; }", 'line 2, column 13: "Unknown" is not defined'),
        (PROTO3 + "message M { int32 a = 1; int32 b = 1; }", "already been used"),
        (PROTO3 + "message M {", "file: line 1, "),
        (PROTO3 + "\0", "file: line 1, "),
        ('{"type": "string"}', "file: line 1, column 1:"),
        (
            PROTO3 + 'import "other.proto"; message M { Other a = 1; }',
            "imports other.proto, but has no schema reference",
        ),
        (encoded(FileDescriptorProto(dependency=["other.proto"])), "imports other.proto, but has no schema reference"),
        (encoded(FileDescriptorProto(message_type=[{"name": "A {} message B"}])), "not a valid Protobuf file"),
        (encoded(FileDescriptorProto(public_dependency=[3])), "not a valid Protobuf file"),
        (
            encoded(
                FileDescriptorProto(
                    message_type=[{"name": "M", "field": [{"name": "a", "number": 1, "type": 9, "oneof_index": 2}]}]
                )
            ),
            "not a valid Protobuf file",
        ),
        (PROTO3 + "message M {" * (MAX_NESTING + 1), "levels deep"),
    ],
    ids=lambda each: ascii(each[-30:]),
)
def test_invalid_schemas(text, message, capfd):
    with pytest.raises(InvalidSchemaError, match=message):
        parse(source(text))
    assert capfd.readouterr().err == ""


MARKS = (
    PROTO3
    + '%s import "google/protobuf/descriptor.proto"; extend google.protobuf.FieldOptions { bool masked = 50010; }'
)


@pytest.mark.parametrize(
    ("theirs", "ours", "field", "printed"),
    [
        ("audit", "shop.audit.v1", "email", "(.audit.masked)"),
        ("audit", "shop.v1", "audit", "(audit.masked)"),
        ("audit", "audit.v1", "email", "(audit.masked)"),
        ("", "shop", "masked", "(.masked)"),
        ("", "shop", "email", "(masked)"),
    ],
)
def test_an_option_has_a_leading_dot_where_it_needs_one_and_is_read_without_it(theirs, ours, field, printed):
    references = (("marks.proto", MARKS % (theirs and f"package {theirs};")),)
    option = f"(.{theirs}.masked)".replace("..", ".")
    text = f'{PROTO3} package {ours}; import "marks.proto"; message M {{ string {field} = 1 [{option} = true]; }}'
    parsed = parse(source(text, references))
    assert printed in parsed.canonical
    assert parse(source(parsed.canonical.replace("(.", "("), references)) == parsed


SPELLED = (
    PROTO3
    + """message M { repeated .M.AEntry a = 1 [deprecated = true];
  message AEntry { option map_entry = true; string key = 1; M value = 2; } message Inner {} }"""
)


def test_a_spelled_map_is_a_map_and_its_records_count_the_entry():
    plain = PROTO3 + "message M { map<string, M> a = 1 [deprecated = true]; message Inner {} }"
    assert parse(source(SPELLED)) == parse(source(plain))
    schema = Schema(1, "PROTOBUF", SPELLED)
    assert message_paths(schema, compile_schema(schema))["M.Inner"] == (0, 1)


def test_a_repeated_import_counts_once():
    line = 'import "google/protobuf/any.proto";'
    assert parse(source(PROTO3 + line * 2)) == parse(source(PROTO3 + line))


@pytest.mark.parametrize(
    "rest",
    [
        'option (scalapb.options) = { flat: true; list: [{a: 1}] }; option unknown = "x";',
        'message N { string a = 1 [(gogo.nullable) = false, json_name = "b", (v.rules).string = {a: 1, b: 2}]; }',
        "message N { int32 a = 1 [default = 5]; string b = 2 [packed = true]; }",
        "message N { int32 foo_bar = 1; oneof o { int32 fooBar = 2; } }",
        "enum E { A = 1; } enum F { B = 1; Z = 0; }",
        "enum E { UNKNOWN = 0; M = 1; } enum F { UNKNOWN = 0; }",
        "enum E { A = 0; B = 0x0; }",
        "message N { Hidden a = 1; }",
        "service S { rpc Call(Missing) returns (M) { option (http) = { get: '/' }; } }",
        'import "validate/validate.proto";',
    ],
)
def test_text_that_only_confluent_takes_is_kept_and_compared(rest):
    def version(kind):
        return source(f"{PROTO3} message M {{ {kind} id = 1; }} {rest}", (("h.proto", PROTO3 + "message Hidden {}"),))

    parsed = parse(version("int32"))
    assert parsed.canonical == parsed.normalized == version("int32").text
    assert bool(parsed.faults) == rest.startswith("import")
    assert reasons(version("int64"), version("int32")) == []
    assert reasons(version("string"), version("int32"))
    assert compile_schema(Schema(1, *version("int32"))).message_types_by_name["M"].fields[0].name == "id"


def test_an_error_in_a_reference_names_it():
    with pytest.raises(InvalidSchemaError, match=r"file: x/a\.proto: line 1, "):
        parse(source(PROTO3 + 'import "x/a.proto";', (("x/a.proto", "message {"),)))


def test_an_import_opens_no_file(tmp_path, monkeypatch):
    file = tmp_path / "local.proto"
    file.write_text(PROTO3 + "message Local {}")
    monkeypatch.chdir(tmp_path)
    names = [
        f'"{file}"',
        '"local.proto"',
        f'"{"../" * 9}{file}"',
        "/**/ public 'local' \".proto\"",
        r'"\154ocal.proto"',
    ]
    for name in names:
        text = f"{PROTO3} import {name}; message M {{ Local a = 1; }}"
        for given in (source(text), source(PROTO3 + 'import "a.proto";', (("a.proto", text),))):
            with pytest.raises(InvalidSchemaError, match="has no schema reference"):
                parse(given)


def test_the_name_of_a_reference_writes_no_file(tmp_path):
    for name in (f"{tmp_path}/a.proto", f"{'../' * 9}{tmp_path}/a.proto", "", "a\0", "odradek_main.proto"):
        with pytest.raises(InvalidSchemaError, match="must be a relative path"):
            parse(source(PROTO3, ((name, PROTO3),)))
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("names", [("a", "a/b"), ("a/b", "a"), ("a" * 300,)])
def test_names_of_references_that_cannot_be_files(names):
    with pytest.raises(InvalidSchemaError, match="names of the references"):
        parse(source(PROTO3, tuple((name, PROTO3) for name in names)))
