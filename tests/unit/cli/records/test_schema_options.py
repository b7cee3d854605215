"""The schema registry options, on commands that do nothing else."""

import click
import pytest
from confluent_kafka.schema_registry import Schema

from odradek.cli.records.lines import TextFormat
from odradek.cli.records.produce_input import BadLine, parse_json
from odradek.cli.records.schema_options import decoders, decoding_options, encoders, encoding_options
from odradek.client.errors import CommandError
from odradek.network.http_client import basic_credentials
from tests.support.schema_registries import folder, framed, mock_registry

SCHEMAS = {
    "1.avsc": '"int"',
    "2.avsc": '"long"',
    "3.avsc": '"string"',
    "4.proto": 'syntax = "proto3"; message A {} message B { int32 n = 1; }',
    "subjects.json": {"t-value": [1, 2], "t-key": [3], "3": [1], ":.eu:s": [2, 1]},
}


@pytest.fixture(autouse=True)
def schemas(tmp_path, monkeypatch):
    monkeypatch.chdir(folder(tmp_path, SCHEMAS))
    for name in ("SCHEMA_REGISTRY", "REGISTRY_USER", "REGISTRY_PASSWORD", "REGISTRY_CA"):
        monkeypatch.delenv(f"ODRADEK_{name}", raising=False)


def consume(arguments):
    return click.command("c")(decoding_options(lambda: decoders())).main(arguments.split(), standalone_mode=False)


def produce(arguments):
    return click.command("p")(encoding_options(lambda: encoders("t"))).main(arguments.split(), standalone_mode=False)


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [("", [None, 7]), ("--decode value", [None, 7]), ("--decode key", [7, None]), ("--decode both", [7, 7])],
)
def test_the_parts_that_are_decoded(arguments, expected):
    assert [each and each(framed(1, b"\x0e")) for each in consume(f"--schema-registry . {arguments}")] == expected


def test_the_variables_alone_turn_nothing_on(monkeypatch):
    assert consume("") == produce("") == (None, None)
    monkeypatch.setenv("ODRADEK_SCHEMA_REGISTRY", ".")
    monkeypatch.setenv("ODRADEK_REGISTRY_USER", "me")
    assert consume("") == produce("") == (None, None)
    assert consume("--decode value")[1](framed(1, b"\x0e")) == 7
    assert produce("--value-schema 1")[1](7) == framed(1, b"\x0e")


@pytest.mark.parametrize(
    ("name", "number"),
    [("topic", 2), ("topic:1", 1), ("t-value:1", 1), ("2", 2), ("3:latest", 1), (":.eu:s", 1), (":.eu:s:1", 2)],
)
def test_ways_to_name_a_schema(name, number):
    key, value = produce(f"--schema-registry . --value-schema {name}")
    assert (key, value(7)) == (None, framed(number, b"\x0e"))


def test_keys_messages_and_bad_records():
    key, value = produce("--schema-registry . --key-schema topic --value-schema 4 --value-message B")
    assert (key("k"), value({"n": 1})) == (framed(3, b"\2k"), framed(4, b"\2\2\x08\1"))
    with pytest.raises(
        BadLine, match=r"^has a key that does not match schema 3: expected string, got 1; .* --key-schema$"
    ):
        key(1)
    with pytest.raises(BadLine, match=r"^does not match schema 4: [^\n]*$"):
        value({"m": 1})
    with pytest.raises(CommandError, match=r"^cannot decode the value: the data does not start with a zero byte"):
        consume("--schema-registry .")[1](b"plain")


@pytest.mark.parametrize(
    ("command", "arguments", "code", "message"),
    [
        (consume, "--decode key", 2, "--decode needs --schema-registry or ODRADEK_SCHEMA_REGISTRY"),
        (consume, "--registry-user me", 2, "--registry-user needs --schema-registry"),
        (consume, "--schema-registry missing", 2, "neither an http:// or https:// URL nor a directory"),
        (consume, "--schema-registry http://me:secret@127.0.0.1:1", 2, "must not contain credentials"),
        (consume, "--schema-registry https://127.0.0.1:1 --registry-ca missing", 2, "No such file"),
        (consume, "--schema-registry . --registry-context eu", 2, "has no contexts"),
        (produce, "--schema-registry .", 2, "needs --value-schema or --key-schema"),
        (produce, "--key-schema 1", 2, "--key-schema needs --schema-registry"),
        (produce, "--value-message A", 2, "--value-message needs --value-schema"),
        (produce, "--schema-registry . --value-schema topic:9", 1, "no version 9 of t-value"),
        (produce, "--schema-registry . --value-schema 9", 1, "no schema 9"),
        (produce, "--schema-registry . --value-schema 4 --value-message C", 1, "no message C; it has A, B"),
        (produce, "--schema-registry . --value-schema 1 --value-message A", 1, "not Protobuf"),
    ],
)
def test_mistakes(command, arguments, code, message):
    with pytest.raises(CommandError, match=message) as raised:
        command(arguments)
    assert raised.value.exit_code == code
    assert "secret" not in str(raised.value)


def test_an_empty_value():
    with pytest.raises(click.BadParameter, match="must not be empty"):
        produce("--value-schema=")


def test_the_password_comes_from_the_environment(monkeypatch):
    with mock_registry(basic_credentials("me", "secret")) as (client, url):
        number = client.register_schema("t-value", Schema('"int"', "AVRO"))
        arguments = f"--schema-registry {url} --registry-user me --value-schema topic"
        with pytest.raises(CommandError, match=r"^--value-schema: [^\n]*401[^\n]*$"):
            produce(arguments)
        monkeypatch.setenv("ODRADEK_REGISTRY_PASSWORD", "secret")
        assert produce(arguments)[1](7) == framed(number, b"\x0e")


def test_digits_beyond_a_float_are_not_lost(tmp_path):
    decimal = '{"type": "bytes", "logicalType": "decimal", "precision": 30, "scale": 20}'
    (tmp_path / "exact").mkdir()
    folder(tmp_path / "exact", {"1.json": '{"type": "object"}', "2.avsc": decimal, "3.avsc": '"double"'})
    as_json, as_decimal, as_double = (produce(f"--schema-registry exact --value-schema {n}")[1] for n in (1, 2, 3))
    text, number = b'{"a":[1.5,12345678901234567890.123456789],"b":null}', b"0.10000000000000000001"
    assert TextFormat(encode_value=as_json).parse(text)[1] == framed(1, text)
    assert parse_json(b'{"value": %b}' % text, encode_value=as_json)[1] == framed(1, text)
    assert TextFormat(encode_value=as_decimal).parse(number)[1] == as_decimal(number.decode()) != as_decimal("0.1")
    assert TextFormat(encode_value=as_double).parse(number)[1] == as_double(0.1)
