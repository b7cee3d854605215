"""The identity of a key, whichever schema and framing it has."""

import io
import json
from unittest import mock

import click
import fastavro
import pytest
from click.testing import CliRunner

from odradek.schemas.errors import RecordError, RegistryError
from odradek.schemas.registry.client import open_registry
from odradek.schemas.values import ValueEncoder
from odradek.spark_jobs.jobs import table
from odradek.spark_jobs.tables.keys.contract import KeyContract, Seen
from odradek.spark_jobs.tables.keys.decoder import KeyReader, KeyRule
from tests.support.schema_registries import folder, framed, mock_registry

GUID, GUID_HEAD = "00000000-0000-0000-0000-000000000001", b"\1" + (1).to_bytes(16)
ID = {"name": "id", "type": "int"}


def key_schema(*fields, name="Key"):
    return {"type": "record", "name": name, "fields": list(fields)}


def proto(fields, more=""):
    return f'syntax = "proto3"; message Key {{ {fields} }} {more}'


SCHEMAS = {
    "1.avsc": key_schema(ID),
    f"{GUID}.avsc": key_schema(ID),
    "2.avsc": key_schema({"name": "shard", "type": ["null", "int"], "default": None}, ID | {"type": "long"}),
    "3.avsc": key_schema(ID, {"name": "region", "type": ["string", "null"], "default": "eu"}, name="moved.Key"),
    "4.avsc": key_schema(ID | {"default": 7}, {"name": "region", "type": "string", "default": "us"}),
    "5.avsc": key_schema(ID, name="Customer"),
    "6.proto": proto("int32 id = 1; Part part = 2;", "message Part { string a = 1; }"),
    "7.proto": proto(
        "int64 id = 1; Part part = 2; Kind kind = 3; optional int32 shard = 4; repeated string tags = 5;",
        "message Part { string a = 1; int64 b = 2; } enum Kind { PLAIN = 0; SPECIAL = 1; }",
    ),
    "10.avsc": key_schema(ID | {"name": "no"}),
    "11.avsc": key_schema(ID | {"type": "string"}),
    "12.proto": proto("int32 no = 1;"),
    "13.avsc": key_schema(ID, {"name": "line", "type": "int"}),
    "14.avsc": {"type": "int"},
    "15.proto": proto("string id = 1;"),
    "8.json": {"type": "object"},
    "9.json": {"type": "object", "title": "Key"},
}


@pytest.fixture(scope="module")
def registry(tmp_path_factory):
    return open_registry(folder(tmp_path_factory.mktemp("schemas"), SCHEMAS))


def avro(number, **value):
    out = io.BytesIO()
    fastavro.schemaless_writer(out, SCHEMAS[f"{number}.avsc"], value)
    return framed(number, out.getvalue())


def identities(rule, keys):
    """As the job does it: the defaults of a new field are stored before they are used."""
    defaults, found = {}, []
    for key in keys:
        first = KeyReader(rule, defaults)
        first.read(key, None)
        defaults |= first.unseen
        found.append(KeyReader(rule, defaults).read(key, None).identity)
    return found


@pytest.mark.parametrize("order", [1, -1])
def test_an_avro_key_keeps_its_identity_in_every_version(registry, order):
    keys = [avro(1, id=7), avro(2, id=7, shard=None), avro(3, id=7, region="eu")][::order]
    found = identities(KeyRule(registry=registry), [*keys, avro(4, id=7, region="eu"), GUID_HEAD + b"\x0e"])
    assert set(found) == {'{"Key":{"id":7}}'}


def test_different_keys_stay_different(registry):
    keys = [avro(1, id=7), avro(1, id=8), avro(2, id=7, shard=0), avro(3, id=7, region=""), avro(3, id=7, region=None)]
    keys += [avro(4, id=7, region="us"), avro(5, id=7), b"7", framed(99, b"\x0e"), framed(1, b"\x0e\0"), b""]
    assert len(set(identities(KeyRule(registry=registry), keys))) == len(keys)


def test_a_header_gives_the_same_identity_as_a_prefix(registry):
    reader = KeyReader(KeyRule(registry=registry), {})
    for header in (GUID_HEAD, framed(1, b"")):
        assert reader.read(b"\x0e", None, [("__key_schema_id", header)])[:2] == ('{"Key":{"id":7}}', '{"id":7}')
    with pytest.raises(RecordError, match="the key cannot be decoded: the registry has no schema 99"):
        reader.read(b"\x0e", None, [("__key_schema_id", framed(99, b""))])


def test_protobuf_and_json_keys(registry):
    def of(number, **value):
        return identities(KeyRule(registry=registry), [ValueEncoder(registry, number).encode(value)])[0]

    assert of(6, id=7, part={"a": "x"}) == of(7, id=7, part={"a": "x"}) == '{"Key":{"id":7,"part":{"a":"x"}}}'
    assert of(6) == of(7, id=0)
    assert len({of(7), of(7, shard=0), of(7, kind="SPECIAL"), of(7, part={}), of(7, tags=[""])}) == 5
    assert of(8, a=1, b="x") == of(9, b="x", a=1.0, c=None) != of(9, a="1", b="x")


def test_formats_without_a_registry():
    assert KeyReader(KeyRule("json"), {}).read(b'{ "b": 1, "a": "\\u00e9" }', None).identity == '{"a":"é","b":1}'
    assert KeyReader(KeyRule("string"), {}).read("é".encode(), None)[:2] == ('"é"', '"é"')
    for form in ("json", "string"):
        with pytest.raises(RecordError, match="the key cannot be decoded"):
            KeyReader(KeyRule(form), {}).read(b"\xff", None)


def test_id_columns_come_from_the_key_or_else_the_value(registry):
    reader = KeyReader(KeyRule(id_columns=("id",), registry=registry), {})
    records = [(avro(5, id=7), None), (avro(2, id=7, shard=1), avro(1, id=8)), (None, avro(1, id=7))]
    records += [(b"any", ValueEncoder(registry, 7).encode({"id": 7}))]
    assert {reader.read(*each).identity for each in records} == {'{"id":7}'}
    with pytest.raises(RecordError, match=r"the id column id has no value in the decoded key$"):
        reader.read(b"any", None)
    plain = KeyReader(KeyRule(id_columns=("a", "b"), has_json_values=True), {})
    assert plain.read(None, json.dumps({"b": 2, "a": "x", "c": 3}).encode()).identity == '{"a":"x","b":2}'
    with pytest.raises(RecordError, match="the id column b has no value in the decoded key or in the value"):
        plain.read(None, b'{"a": "x", "b": null}')


def test_a_failing_registry_does_not_turn_a_key_into_bytes():
    with mock_registry(login="required") as (_, url), pytest.raises(RegistryError, match="HTTP 401"):
        KeyReader(KeyRule(registry=open_registry(url)), {}).read(avro(1, id=7), None)


@pytest.mark.parametrize(
    ("options", "error"),
    [
        ("--id-columns id", "need --upsert"),
        ("--upsert --id-columns id", "--id-columns needs fields"),
        ("--upsert --id-columns id,", "has an empty name"),
        ("--upsert --key-format registry", "needs --registry"),
        ("--upsert --unavailable-value x", "needs --debezium"),
        ("--upsert --rename-key a=b", "needs decoded keys"),
        ("--debezium --rename-key a", "is not KEY=VALUE"),
        ("--debezium --key-format json", "detects the formats"),
        ("--debezium --unavailable-value hex:x", "--unavailable-value: non-hexadecimal"),
    ],
)
def test_options_that_cannot_work_are_refused_before_spark_starts(options, error, monkeypatch):
    monkeypatch.setattr(table, "with_jars", lambda *_: pytest.fail("the options were accepted"))
    done = CliRunner().invoke(table.main, f"t --format delta --topics a -b 127.0.0.1:1 {options}".split())
    assert done.exit_code == 2
    assert error in done.output


def test_binary_keys_that_begin_like_a_schema_id_cost_one_lookup(registry):
    counting = mock.Mock(wraps=registry)
    keys = [number.to_bytes(8) for number in range(100)]
    reader = KeyReader(KeyRule(registry=counting), {})
    assert [reader.read(key, None).identity for key in keys] == [f"0x{key.hex()}" for key in keys]
    counting.by_id.assert_called_once_with(0)


@pytest.mark.parametrize(("number", "rest"), [(6, b"\0"), (4, b"\x80"), (8, b"{")])
def test_numbers_that_one_schema_happens_to_decode_remain_different_keys(tmp_path, number, rest):
    schemas = {**SCHEMAS, "4.avsc": key_schema(ID, {"name": "flag", "type": "boolean"})}
    reader = KeyReader(KeyRule(registry=open_registry(folder(tmp_path, schemas))), {})
    keys = [framed(number, rest + bytes([a, b])) for a in range(128) for b in (0, 1, 2, *b" }")]
    assert len({reader.read(key, None).identity for key in keys}) == len(keys)


def test_a_serialized_key_may_be_as_long_as_a_number(registry):
    keys = [avro(1, id=100_000), ValueEncoder(registry, 6).encode({"id": 7})]
    assert list(map(len, keys)) == [8, 8]
    assert identities(KeyRule(registry=registry), keys) == ['{"Key":{"id":100000}}', '{"Key":{"id":7}}']


def contract_after(rule, keys, contract=KeyContract(), *, is_registered=False, accepts_any=False):  # noqa: B008
    reader = KeyReader(rule, {}, contract.renames)
    seen = [Seen("t", 0, at, *reader.read(key, None)[2:]) for at, key in enumerate(keys)]
    found = contract.with_formats(seen, lambda _: is_registered).with_shapes(seen, accepts_any=accepts_any)
    assert KeyContract.parse(found.text()) == found
    return found


def test_compatible_keys_keep_the_contract(registry):
    keys = [avro(1, id=7), avro(2, id=7, shard=1), avro(2, id=7, shard=None), avro(3, id=7, region="us"), b"plain"]
    assert len(contract_after(KeyRule(registry=registry), [*keys, avro(5, id=7)]).shapes["t"]) == 5
    keys = [ValueEncoder(registry, n).encode(each) for n, each in [(6, {}), (6, {"id": 1}), (7, {"shard": 1})]]
    assert len(contract_after(KeyRule(registry=registry), keys).shapes["t"]) == 3


@pytest.mark.parametrize("change", ["renamed", "retyped", "extended", "renamed in Protobuf", "JSON", "scalar"])
def test_a_key_that_would_miss_its_row_stops_the_job(registry, change):
    def of(number, **value):
        return ValueEncoder(registry, number).encode(value)

    keys = {
        "renamed": [avro(1, id=7), avro(10, no=7)],
        "retyped": [avro(1, id=7), avro(11, id="7")],
        "extended": [avro(1, id=7), avro(13, id=7, line=1)],
        "renamed in Protobuf": [of(6, id=7), of(12, no=7)],
        "JSON": [of(8, id=7), of(8, no=7)],
        "scalar": [avro(1, id=7), framed(14, b"\x0e")],
    }[change]
    rule = KeyRule("registry", registry=registry)
    with pytest.raises(click.ClickException, match=r"^t-0 offset 1: the key is .* identified by (Key)?\(id"):
        contract_after(rule, keys)
    contract_after(rule, keys, contract_after(rule, keys, accepts_any=True))
    if "renamed" in change or change == "JSON":
        contract = contract_after(rule, keys, contract_after(rule, keys[:1]).renamed({"id": "no"}))
        assert len({KeyReader(rule, {}, contract.renames).read(key, None).identity for key in keys}) == 1


def test_a_rename_must_fit_the_keys(registry):
    contract = contract_after(KeyRule(registry=registry), [avro(13, id=7, line=1)])
    assert contract.renamed({"id": "a"}).renamed({"id": "a", "a": "b"}).renames == {"a": "id", "b": "id"}
    for pair, error in [({"di": "a"}, "no field di"), ({"id": "line"}, "already have a field line")]:
        with pytest.raises(click.ClickException, match=error):
            contract.renamed(pair)


def test_keys_of_eight_bytes_are_decoded_only_with_other_evidence(registry):
    rule, key = KeyRule(registry=registry), avro(1, id=100_000)
    assert contract_after(rule, [key], is_registered=True).are_numbers == {"t": False}
    assert contract_after(rule, [key, avro(1, id=1)]).are_numbers == {"t": False}
    assert contract_after(rule, [key]).are_numbers == {"t": True}
    assert KeyReader(rule, {}).read(key, None, has_numbers=True).identity == f"0x{key.hex()}"
    with pytest.raises(click.ClickException, match="were taken for numbers"):
        contract_after(rule, [avro(1, id=1)], contract_after(rule, [key]))


def cents(scale):
    return {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": scale}


def instant(unit):
    return {"type": "long", "logicalType": f"timestamp-{unit}"}


@pytest.mark.parametrize("in_record", [True, False])
@pytest.mark.parametrize(
    ("types", "values"),
    [
        (["string", "bytes"], ["a", "YQ=="]),
        ([cents(2), cents(4)], ["1.5"] * 2),
        ([instant("millis"), instant("micros")], ["2026-01-02T00:00:00Z"] * 2),
    ],
)
def test_an_avro_type_that_gives_a_value_another_identity_stops_the_job(tmp_path, types, values, in_record):
    schemas = {f"{n}.avsc": key_schema(ID | {"type": each}) if in_record else each for n, each in enumerate(types, 1)}
    registry = open_registry(folder(tmp_path, {name: json.dumps(each) for name, each in schemas.items()}))
    keys = [ValueEncoder(registry, n).encode({"id": each} if in_record else each) for n, each in enumerate(values, 1)]
    rule = KeyRule("registry", registry=registry)
    assert len(set(identities(rule, keys))) == 2
    with pytest.raises(click.ClickException, match="offset 1: the key is"):
        contract_after(rule, keys)


def test_an_id_column_of_another_kind_stops_the_job(registry):
    rule = KeyRule(id_columns=("id",), registry=registry)
    contract = contract_after(rule, [avro(1, id=7), avro(13, id=7, line=1), avro(5, id=7)])
    with pytest.raises(click.ClickException, match=r"the key is \(id string\), but .* by \(id number\)"):
        contract_after(rule, [avro(11, id="7")], contract)
    texts = [ValueEncoder(registry, 15).encode({"id": each}) for each in ("7", "a")]
    assert not contract_after(rule, texts).shapes
    # The value may be invalid, which only makes it a dead letter.
    assert KeyReader(KeyRule(id_columns=("id",), has_json_values=True), {}).read(None, b'{"id": "x"}').shape is None


@pytest.mark.parametrize("order", [1, -1])
def test_a_key_whose_schema_the_registry_lacks_does_not_become_a_second_row(registry, order):
    rule, keys = KeyRule(registry=registry), [avro(1, id=7), framed(99, b"\x0e")][::order]
    contract = contract_after(rule, [keys[0], (7).to_bytes(8)])
    with pytest.raises(click.ClickException, match=r"unknown schema.*add --key-format registry --migrate"):
        contract_after(rule, keys[1:], contract)
    contract_after(rule, keys, contract_after(rule, keys, accepts_any=True))
