"""The JSON form of values: round trips, accepted input, and errors."""

import io
import json
import subprocess
import sys

import fastavro
import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.schemas.errors import RecordError, RegistryError, UnsupportedSchemaError
from odradek.schemas.framing import is_framed, message_path, path_bytes
from odradek.schemas.registry.client import AVRO, JSON, PROTOBUF, FolderRegistry, Schema, open_registry
from odradek.schemas.values import ValueDecoder, ValueEncoder
from tests.support.avro_schemas import doubling, record
from tests.support.cluster import python_environment
from tests.support.refusals import value_or_refusal
from tests.support.schema_registries import folder, framed

NESTED = 'syntax = "proto3"; message O { I i = 1; } message I { string s = 1; int32 n = 2; }'


def registry_of(schema, kind=AVRO):
    return FolderRegistry({1: Schema(1, kind, schema if kind == PROTOBUF else json.dumps(schema))}, {}, "test")


def coders(schema, kind=AVRO):
    """Functions that encode and decode. Decoded values pass through JSON text."""
    registry = registry_of(schema, kind)
    decoder = ValueDecoder(registry)

    def decode(data):
        return json.loads(json.dumps(decoder.decode(data).value, allow_nan=False, ensure_ascii=False).encode())

    return ValueEncoder(registry, 1).encode, decode


def logical(kind, name, **attributes):
    return {"type": kind, "logicalType": name, **attributes}


def array(items):
    return {"type": "array", "items": items}


MONEY = logical("bytes", "decimal", precision=30, scale=2)
MILLIS = logical("long", "timestamp-millis")
COLOR = {"type": "enum", "name": "Color", "symbols": ["RED", "BLUE"]}
CHAIN = record("Chain", ["null", "Chain"])
INTS, LONGS = st.integers(-(2**31), 2**31 - 1), st.integers(-(2**63), 2**63 - 1)
TIMESTAMPS = [f"{zone}timestamp-{unit}" for zone in ("", "local-") for unit in ("millis", "micros", "nanos")]
UNSCALED = st.integers(1 - 10**30, 10**30 - 1).map(lambda n: n.to_bytes(max(n, ~n).bit_length() // 8 + 1, signed=True))
# Types, with the stored values that fastavro writes for them.
SCALARS = [
    ("boolean", st.booleans()),
    ("string", st.text()),
    ("bytes", st.binary()),
    ("int", INTS),
    ("long", LONGS),
    ("float", st.floats(width=32, allow_nan=False) | st.just(float("nan"))),
    ("double", st.floats(allow_nan=False) | st.just(float("nan"))),
    (MONEY, UNSCALED),
    (logical("int", "date"), INTS),
    (logical("int", "time-millis"), INTS | st.integers(0, 86_400_000)),
    (logical("long", "time-micros"), LONGS | st.integers(0, 86_400_000_000)),
    *((logical("long", name), LONGS | st.integers(-(2**46), 2**46)) for name in TIMESTAMPS),
]


def branch_name(schema):
    return schema if isinstance(schema, str) else schema.get("name", schema["type"])


@st.composite
def avro_types(draw, name="T", depth=0, kinds=("record", "union", "array", "map", "scalar", "enum", "fixed")):
    """A schema, and a strategy for its values."""
    kind = draw(st.sampled_from(kinds if depth < 3 else kinds[-3:]))
    if kind == "scalar":
        return draw(st.sampled_from(SCALARS))
    if kind == "enum":
        return {**COLOR, "name": name}, st.sampled_from(COLOR["symbols"])
    if kind == "fixed":
        return {"type": "fixed", "name": name, "size": 3}, st.binary(min_size=3, max_size=3)
    inner = {"kinds": ("record", "array", "map", "scalar", "enum", "fixed")} if kind == "union" else {}
    parts = [draw(avro_types(f"{name}{n}", depth + 1, **inner)) for n in range(draw(st.integers(1, 3)))]
    if kind == "array":
        return array(parts[0][0]), st.lists(parts[0][1], max_size=3)
    if kind == "map":
        return {"type": "map", "values": parts[0][0]}, st.dictionaries(st.text(max_size=3), parts[0][1], max_size=3)
    if kind == "record":
        fields = {f"f{n}": values for n, (_, values) in enumerate(parts)}
        return record(name, *(schema for schema, _ in parts)), st.fixed_dictionaries(fields)
    parts.insert(draw(st.integers(0, len(parts))), ("null", st.none()))
    branches = {branch_name(schema): (schema, values) for schema, values in parts}
    choices = [st.tuples(st.just(branch), values) for branch, (_, values) in branches.items()]
    return [schema for schema, _ in branches.values()], st.one_of(choices)


def written(schema, value):
    """The value as Confluent's serializers write it."""
    stream = io.BytesIO()
    fastavro.schemaless_writer(stream, schema, value)
    return framed(1, value if not isinstance(schema, list) and branch_name(schema) == "bytes" else stream.getvalue())


@given(avro_types(), st.data())
def test_any_avro_value_is_encoded_to_the_same_bytes(drawn, data):
    schema, values = drawn
    encode, decode = coders(schema)
    stored = json.loads(json.dumps(schema).replace("logicalType", "ignored"))
    for value in data.draw(st.lists(values, min_size=1, max_size=4)):
        assert encode(decode(written(stored, value))) == written(stored, value)


@pytest.mark.parametrize(("schema", "values"), SCALARS, ids=[json.dumps(schema) for schema, _ in SCALARS])
@given(data=st.data())
def test_every_avro_scalar_is_encoded_to_the_same_bytes(schema, values, data):
    encode, decode = coders(schema)
    value = written(branch_name(schema), data.draw(values))
    assert encode(decode(value)) == value


PROTO = """syntax = "proto3"; enum E { A = 0; B = 1; }
message M { sint64 n = 1; float f = 2; bytes b = 3; map<string, uint64> m = 4; repeated M more = 5; E e = 6; }"""
JSON_VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False) | st.text(),
    lambda inner: st.lists(inner) | st.dictionaries(st.sampled_from(["f0", "f1", "n", "m", "more", "long"]), inner),
    max_leaves=8,
)
MESSAGES = st.recursive(
    st.just({}),
    lambda inner: st.fixed_dictionaries(
        {
            "n": LONGS,
            "f": st.floats(-1e9, 1e9) | st.sampled_from(["NaN", "Infinity"]),
            "b": st.sampled_from(["", "/w=="]),
            "m": st.dictionaries(st.text(), st.integers(0, 2**64 - 1), max_size=3),
            "more": st.lists(inner, max_size=2),
            "e": st.sampled_from(["A", "B", 9]),
        }
    ),
    max_leaves=4,
)


@pytest.fixture(scope="module")
def formats():
    mixed = record("R", ["null", "long", COLOR, "R"], array([MONEY, MILLIS, "float"]))
    return {AVRO: coders(mixed), PROTOBUF: coders(PROTO, PROTOBUF), JSON: coders({}, JSON)}


@given(message=MESSAGES, value=JSON_VALUES)
def test_protobuf_and_json_round_trip(formats, message, value):
    encode, decode = formats[PROTOBUF]
    assert encode(decode(encode(message))) == encode(message)
    encode, decode = formats[JSON]
    assert decode(encode(value)) == value


@pytest.mark.parametrize("kind", [AVRO, PROTOBUF, JSON])
@given(payload=st.binary(), value=JSON_VALUES)
def test_bad_input_raises_only_record_errors(formats, kind, payload, value):
    encode, decode = formats[kind]
    value_or_refusal(RecordError, decode, framed(1, payload))
    encoded = value_or_refusal(RecordError, encode, value)
    assert isinstance(encoded, RecordError) or encoded.startswith(framed(1, b""))


@given(st.lists(st.integers(0, 100_000), min_size=1, max_size=5).map(tuple))
def test_message_paths(path):
    assert message_path(path_bytes(path)) == (path, len(path_bytes(path)))


def with_default(schema, default):
    return {"type": "record", "name": "R", "fields": [{"name": "f", "type": schema, "default": default}]}


@pytest.mark.parametrize(
    ("schema", "value", "shown"),
    [
        ("float", 0.1, 0.1),
        ("double", 1, 1.0),
        (MONEY, 19.9, "19.90"),
        (MONEY, 3, "3.00"),
        (MILLIS, 1, "1970-01-01T00:00:00.001Z"),
        (MILLIS, "2026-01-02T03:04:05.5+01:00", "2026-01-02T02:04:05.500Z"),
        (MILLIS, "2026-01-02", "2026-01-02T00:00:00.000Z"),
        (MILLIS, 2**62, 2**62),
        (["null", "string"], {"string": "a"}, "a"),
        (["null", {"type": "map", "values": "int"}], {"map": 1}, {"map": 1}),
        (["null", {"type": "map", "values": "int"}], {"map": {"a": 1}}, {"a": 1}),
        (["null", {"type": "map", "values": "int"}], {"map": {}}, {}),
        (["null", {"type": "map", "values": ["null", "int"]}], {"map": {"map": {"int": 1}}}, {"map": 1}),
        (["null", {"type": "map", "values": {"type": "map", "values": "int"}}], {"map": {"a": 1}}, {"map": {"a": 1}}),
        (["null", record("f0", "int")], {"f0": {"f0": 1}}, {"f0": 1}),
        (["null", record("f0", "int")], {"f0": 1}, {"f0": 1}),
        (["int", "long"], 2**40, {"long": 2**40}),
        (["int", "long"], {"long": 1}, {"long": 1}),
        ([COLOR, "string"], "GREEN", {"string": "GREEN"}),
        (with_default("bytes", "\xff"), {}, {"f": "/w=="}),
        (with_default(MONEY, "\x01"), {}, {"f": "0.01"}),
        (with_default([record("A", "int"), "string"], {"f0": 1}), {}, {"f": {"A": {"f0": 1}}}),
    ],
)
def test_other_forms_of_avro_input(schema, value, shown):
    encode, decode = coders(schema)
    assert decode(encode(value)) == shown


@pytest.mark.parametrize(
    ("kind", "schema", "value", "reason"),
    [
        (AVRO, record("R", array(record("S", "int"))), {"f0": [{"f0": "1"}]}, 'f0[0].f0: expected int, got "1"'),
        (AVRO, record("R", "int"), {}, "f0: the field is missing"),
        (AVRO, record("R", "int"), {"f0": 1, "f\n": 2}, 'R has no field "f\\n"'),
        (AVRO, "int", True, "expected int, got true"),
        (AVRO, "int", 2**31, "out of range for int"),
        (AVRO, "float", 1e39, "out of range for float"),
        (AVRO, "string", "\ud800", "surrogates not allowed"),
        (AVRO, "bytes", "a b", "expected bytes in base64"),
        (AVRO, {"type": "fixed", "name": "F", "size": 2}, "YQ==", "expected 2 bytes, got 1"),
        (AVRO, COLOR, "GREEN", "is not one of RED, BLUE"),
        (AVRO, MONEY, "1.234", "does not fit decimal(30, 2)"),
        (AVRO, MONEY, "1e999999999", "does not fit"),
        (AVRO, MONEY, "NaN", "does not fit"),
        (AVRO, MONEY, 12345678901234567.25, "write the decimal as a string"),
        (AVRO, MILLIS, "2026-01-02T03:04:05.0001Z", "at most 3 digits"),
        (AVRO, logical("int", "time-millis"), "03:04:05Z", "must not have a time zone"),
        (AVRO, [record("A", "int"), record("B", "int")], {"f0": 1}, "one of the branches A, B"),
        (AVRO, ["int", "string"], None, "expected one of int, string, got null"),
        (PROTOBUF, PROTO, {"nope": 1}, 'no field named "nope"'),
        (PROTOBUF, NESTED, {"i": {"q": 1}}, 'i: I has no field named "q" (its fields: s, n)'),
        (PROTOBUF, NESTED, {"i": {"s": 1}}, "i.s: expected a string"),
        (PROTOBUF, NESTED, {"i": {"n": "a"}}, "i.n: expected an integer, got 'a'"),
        (PROTOBUF, NESTED, {"i": 1}, "i: expected an object"),
        (PROTOBUF, PROTO, [], "expected an object"),
        (PROTOBUF, 'syntax = "proto2"; message M { required int32 a = 1; }', {}, "missing required fields"),
        (JSON, {"required": ["a"]}, {}, ": the value must contain"),
        (JSON, {"properties": {"a": {"items": {"type": "string"}}}}, {"a": [1]}, ": field a[0] must be string"),
        (JSON, {}, float("nan"), "not JSON compliant"),
    ],
)
def test_values_that_do_not_match(kind, schema, value, reason):
    with pytest.raises(RecordError, match=r"^does not match schema 1: ") as raised:
        coders(schema, kind)[0](value)
    assert reason in str(raised.value)
    assert str(raised.value).isprintable()


@pytest.mark.parametrize(
    ("kind", "schema", "payload", "reason"),
    [
        (AVRO, "int", b"\2\2", "1 byte left over"),
        (AVRO, COLOR, b"\1", "no symbol with index -1"),
        (AVRO, array("int"), b"\xfe" + b"\xff" * 7 + b"\1\2", "the value ends too early"),
        (AVRO, MONEY, b"\x80\x20" + b"\1" * 2048, "too long"),
        (AVRO, CHAIN, b"\2" * 500_000 + b"\0", "nested more than 100 levels"),
        (AVRO, record("Self", "Self"), b"\0", "nested more than 100 levels"),
        (PROTOBUF, PROTO, b"\2\6", r"no message with the indexes \[3\]"),
        (PROTOBUF, PROTO, b"", "path is truncated"),
        (JSON, {}, b"[NaN]", "not JSON compliant"),
        (JSON, {}, b"1e999", "not JSON compliant"),
        (JSON, {}, b'"\\ud800"', "surrogates"),
        (JSON, {}, b"[" * 101 + b"]" * 101, "nested more than 100 levels"),
        (JSON, {}, b"[" * 100_000, "nested too deeply"),
    ],
    ids=lambda value: repr(value)[:20],
)
def test_payloads_that_cannot_be_decoded(kind, schema, payload, reason):
    with pytest.raises(RecordError, match=reason):
        coders(schema, kind)[1](framed(1, payload))


def test_both_directions_have_the_same_depth_limit():
    encode, decode = coders(CHAIN)
    deepest = framed(1, b"\2" * 99 + b"\0")
    assert encode(decode(deepest)) == deepest
    with pytest.raises(RecordError, match="100 levels"):
        decode(framed(1, b"\2" * 100 + b"\0"))
    with pytest.raises(RecordError, match="100 levels"):
        encode({"f0": decode(deepest)})


@pytest.mark.parametrize(
    ("kind", "schema", "reason"),
    [
        (AVRO, doubling(60), "take no bytes"),
        (AVRO, array("null"), "take no bytes"),
        (AVRO, {"type": "nope"}, "not a valid Avro schema"),
        (AVRO, [record("r0", "int"), *(record(f"r{n + 1}", f"r{n}") for n in range(2000))], "fields|too deeply"),
        (PROTOBUF, "message {", "not a valid Protobuf file: line 1, column 9: Expected message name"),
        (PROTOBUF, "message A { optional B b = 1; }", 'file: line 1, column 22: "B" is not defined'),
        (PROTOBUF, 'import "other.proto"; message A { optional B b = 1; }', "imports other.proto, but has no"),
        (PROTOBUF, "// \ud800", "cannot be compiled"),
        (JSON, {"pattern": "("}, "not a valid JSON schema"),
        (JSON, {"$ref": "other.json"}, "only references within the schema"),
        ("XML", {}, "unknown type XML"),
    ],
    ids=lambda value: ascii(value)[:20],
)
def test_schemas_that_are_refused(kind, schema, reason, capfd):
    decoder = ValueDecoder(registry_of(schema, kind))
    for _ in range(2):
        with pytest.raises(UnsupportedSchemaError, match=reason):
            decoder.decode(framed(1, b"\0"))
    assert capfd.readouterr() == ("", "")


@pytest.mark.parametrize("data", [b"", b"\0\0\0\1", b"\1\0\0\0\1", b"plain text"])
def test_data_without_a_frame(data):
    assert not is_framed(data)
    with pytest.raises(RecordError, match="does not start with a zero byte"):
        coders("int")[1](data)


def test_a_folder_with_invalid_subjects(tmp_path):
    with pytest.raises(RegistryError, match="must map each subject to a list"):
        open_registry(folder(tmp_path, {"subjects.json": {"a": 1}}))


WITHOUT_EXTRAS = """
import sys
sys.modules.update(dict.fromkeys(["pyspark", "pyarrow", "numpy", "fastavro", "google.protobuf", "fastjsonschema"]))
import odradek.cli.records.schema_options
assert not any(name.startswith("odradek.schemas") for name in sys.modules)
from odradek.schemas.registry.client import Schema
from odradek.schemas.values import UnsupportedSchemaError, ValueEncoder
for kind in ("AVRO", "PROTOBUF", "JSON"):
    try:
        ValueEncoder(None, Schema(1, kind, "{}"))
    except UnsupportedSchemaError as error:
        print(error)
"""


def test_the_extra_is_imported_only_when_needed_and_named_when_missing():
    command = [sys.executable, "-c", WITHOUT_EXTRAS]
    lines = subprocess.check_output(command, env=python_environment(), text=True, timeout=120).splitlines()
    assert [line.split()[0] for line in lines] == ["fastavro", "protobuf", "fastjsonschema"]
    assert all("pip install '.[schemas]'" in line for line in lines)


def test_an_outage_is_reported_without_the_login_in_a_url(monkeypatch):
    monkeypatch.setattr("odradek.schemas.registry.client.pause", lambda *_: None)
    monkeypatch.setattr("odradek.network.http_client.get", lambda *_: (503, b""))
    with pytest.raises(RegistryError) as raised:
        open_registry("http://127.0.0.1:1,http://me:hun@ter2@127.0.0.1:2/a").by_id(1)
    assert "at http://127.0.0.1:1,http://127.0.0.1:2/a failed: HTTP Error 503" in str(raised.value)
