"""Every reader of users' files refuses one that is too large or too deep, in one line."""

import io
import json
import os
import subprocess
import sys

import click
import pytest

from odradek.cli.connection import profiles
from odradek.cli.records.produce_input import BadLine, LineReader, encoded, parse_json
from odradek.cli.replicas.reassignment_files import read_topics
from odradek.client.errors import CommandError
from odradek.log.files.properties_text import parse_properties
from odradek.network.inputs import text_files
from odradek.network.inputs.limits import MAX_DEPTH, LimitError, load_json, load_toml
from odradek.schemas.errors import SchemaError
from odradek.schemas.registry import client
from odradek.schemas.registry.client import FolderRegistry
from odradek.schemas.values import ValueEncoder
from odradek.spark_jobs.jobs import reassignment_plan
from odradek.testing.environment import read_env_file
from tests.support.cluster import ROOT, python_environment
from tests.support.commands import run

NO_CLUSTER = ("-b", "127.0.0.1:1")  # the files are read before a connection is made
JSON_COMMANDS = [
    "reassign verify {}", "reassign execute {}", "reassign cancel {}", "elect-leaders --path-to-json {}",
    "reassign generate --topics-to-move-json-file {}", "delete-records --offset-json-file {}",
]  # fmt: skip
OTHER_COMMANDS = [
    "groups reset-offsets g --from-file {}", "topics list --command-config {}",
    "configs set --topic t --add-config-file {}",
    "topics list -X security.protocol=SSL -X ssl.ca.location={}",
    "topics list -X security.protocol=SSL -X ssl.truststore.location={}",
    "consume t --schema-registry https://127.0.0.1:1 --registry-ca {}",
]  # fmt: skip


def nested(depth):
    return "[" * depth + "]" * depth


def refusal(done):
    assert (done.code, done.out, done.err.count("\n")) == (2, "", 1), done
    assert len(done.err) < 1000
    return done.err


@pytest.fixture
def huge(tmp_path):
    with (tmp_path / "huge").open("wb") as file:
        file.truncate(1 << 32)
    return tmp_path / "huge"


@pytest.mark.parametrize("command", JSON_COMMANDS + OTHER_COMMANDS)
def test_a_huge_file(command, huge):
    assert "is larger than" in refusal(run(*command.format(huge).split(), *NO_CLUSTER))


def test_huge_files_of_the_server_profiles_and_containers(huge):
    done = run("server", "--config", str(huge))
    assert (bool(done.code), done.err.count("\n"), "larger than 64 MiB" in done.err) == (True, 1, True), done
    with pytest.raises(CommandError, match="larger than 64 MiB"):
        profiles.read(huge)
    with pytest.raises(ValueError, match="larger than 64 MiB"):
        read_env_file(huge)
    huge.rename(huge.with_name("1.avsc"))
    with pytest.raises(SchemaError, match=r"1\.avsc: it is larger than 64 MiB"):
        FolderRegistry.read(str(huge.parent))


def test_the_schemas_of_a_folder_share_one_limit(tmp_path, monkeypatch):
    monkeypatch.setattr(client, "MAX_BYTES", 1 << 20)
    for number in range(3):
        (tmp_path / f"{number}.avsc").write_text('"int"' + " " * 400_000)
    with pytest.raises(SchemaError, match="larger than 1 MiB together"):
        FolderRegistry.read(str(tmp_path))


def test_a_pipe_is_not_read_to_its_end():
    command = [sys.executable, "-m", "odradek", "groups", "reset-offsets", "g", "--from-file", "-", *NO_CLUSTER]
    environment = {**os.environ, **python_environment()}
    pipes = {"stdin": subprocess.PIPE, "stderr": subprocess.PIPE, "bufsize": 0}
    with subprocess.Popen(command, cwd=ROOT, env=environment, **pipes) as process:
        with pytest.raises(BrokenPipeError):
            process.stdin.writelines([b"t,0,1\n" * 200_000] * (2 * text_files.MAX_BYTES // 1_200_000))
        assert process.stderr.read() == b"odradek: --from-file -: it is larger than 64 MiB\n"
        assert process.wait(60) == 2


@pytest.mark.parametrize("command", JSON_COMMANDS)
@pytest.mark.parametrize("text", ["[" * 100_000, nested(MAX_DEPTH + 1)], ids=["open", "closed"])
def test_deep_json(command, text, tmp_path):
    (tmp_path / "deep").write_text(text)
    assert "(more than 300 levels)" in refusal(run(*command.format(tmp_path / "deep").split(), *NO_CLUSTER))


def test_the_depth_limit_is_exact_and_ignores_strings():
    assert load_json(nested(MAX_DEPTH)) == json.loads(nested(MAX_DEPTH))
    assert load_json(json.dumps(["[" * 1000])) == ["[" * 1000]
    assert load_toml(f'a = "{"[." * 1000}" # {"." * 1000}') == {"a": "[." * 1000}
    with pytest.raises(LimitError):
        load_json(nested(MAX_DEPTH + 1))


@pytest.mark.parametrize(
    "text",
    ["a=" + "[" * 100_000, "a=" + "{a=" * 100_000, "a." * 100_000 + "a=1", "[" + '"a".' * 100_000 + "a]"],
    ids=["arrays", "tables", "key", "header"],
)
def test_deep_profiles(text, tmp_path):
    (tmp_path / "deep").write_text(text)
    with pytest.raises(CommandError, match="nested too deeply"):
        profiles.read(tmp_path / "deep")


@pytest.mark.parametrize("name", ["1.avsc", "1.json", "subjects.json"])
@pytest.mark.parametrize("depth", [MAX_DEPTH + 1, 100_000])
def test_deep_schemas(name, depth, tmp_path):
    (tmp_path / name).write_text(nested(depth))
    with pytest.raises(SchemaError, match="nested too deeply"):
        ValueEncoder(FolderRegistry.read(str(tmp_path)), 1)


def test_deep_traffic_and_records(tmp_path):
    (tmp_path / "deep").write_text("[" * 100_000)
    with pytest.raises(click.UsageError, match="nested too deeply"):
        reassignment_plan.main.main([*NO_CLUSTER, "--traffic", str(tmp_path / "deep")], standalone_mode=False)
    with pytest.raises(BadLine, match="nested too deeply"):
        parse_json(b'{"value": %b}' % nested(MAX_DEPTH).encode())
    with pytest.raises(BadLine, match="nested too deeply"):
        encoded(b"[" * 100_000, bytes, "value")


def test_a_line_without_an_end(huge):
    with huge.open("rb") as file, pytest.raises(BadLine, match="is longer than"):  # noqa: PT012
        reader = LineReader(file)
        while not reader.is_finished:
            reader.read()
    assert reader.bytes_read <= 65 << 20


@pytest.mark.parametrize("filler", [" ", ",", '"', '"a', "y\n", "\n"])
def test_a_large_file_that_is_not_offsets(filler):
    done = run(
        "groups", "reset-offsets", "g", "--from-file", "-", *NO_CLUSTER, stdin=filler.encode() * 2_000_000 + b"x"
    )
    assert " line " in refusal(done)


def test_a_message_does_not_quote_a_huge_entry(tmp_path):
    (tmp_path / "topics").write_text(json.dumps({"topics": [{"name": "x" * 100_000}]}))
    with pytest.raises(CommandError, match=r'has an entry without "topic": .{,500}$'):
        read_topics(tmp_path / "topics")


def test_a_million_continuation_lines():
    assert parse_properties("a=" + "b\\\n" * 1_000_000) == {"a": "b" * 1_000_000}


@pytest.mark.parametrize("size", [1, 3, 100])
@pytest.mark.parametrize(
    ("data", "expected"),
    [(b"a\rb\r", True), (b"a\rb\n", True), (b"a\r\nb\r\n", False), (b"a\r", False), (b"\0\rb", False)],
)
def test_cr_line_ends_are_noticed_wherever_a_read_ends(data, expected, size):
    class Slow(io.BytesIO):
        def read1(self, _):
            return super().read1(size)

    reader = LineReader(Slow(data))
    while not reader.is_finished:
        reader.read()
    assert reader.has_bare_returns == expected


@pytest.mark.parametrize(
    ("schema", "reason"),
    [
        ('{"type": "RECORD", "name": "A", "fields": []}', 'unknown type RECORD; write "record" in lower case'),
        ('{"type": "record", "name": "a.A", "fields": [{"name": "f", "type": "Int"}]}', 'write "int" in lower case'),
        ('{"type": "record", "name": "A", "fields": [{"name": "f", "type": "array"}]}', 'write {"type": "array", ...}'),
        ('["null", "Address"]', "unknown type Address; a named type must be defined before"),
        ('{"name": "A"}', 'the attribute "type" is missing'),
        ('{"type": "array"}', 'the attribute "items" is missing'),
        ('{"type": "enum", "name": "E"}', 'the attribute "symbols" is missing'),
        ('{"type": "record", "name": "A", "fields": ["f"]}', "an attribute has the wrong JSON type"),
        ("{'type': 'int'}", "it is not valid JSON: Expecting property name"),
    ],
)
def test_an_invalid_avro_schema_names_its_fault(schema, reason, tmp_path):
    (tmp_path / "1.avsc").write_text(schema)
    done = run("produce", "t", *NO_CLUSTER, "--schema-registry", str(tmp_path), "--value-schema", "1", stdin=b"{}")
    assert (done.code, done.err.count("\n"), reason in done.err) == (1, 1, True), done


@pytest.mark.parametrize(
    ("schema", "reason"),
    [
        ('{"type": "OBJECT"}', 'unknown type "OBJECT"; the types are null, '),
        ('{"default": {"type": "x"}, "properties": {"type": {"type": ["null", "int"]}}}', 'unknown type "int"'),
        ("[]", "has the wrong JSON type"),
    ],
)
def test_an_invalid_json_schema_names_its_fault(schema, reason, tmp_path):
    (tmp_path / "1.JSON").write_text(schema)
    with pytest.raises(SchemaError, match=reason):
        ValueEncoder(FolderRegistry.read(str(tmp_path)), 1)
