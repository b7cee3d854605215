"""Files as users have them, given to the commands with a real broker and registry."""

import json
import re
import shlex
import shutil
import subprocess

import pytest

from tests.support.commands import run

ORDERS = [{"shop": "north", "cents": 7}, {"shop": "süd", "cents": 9}]
ORDER = {
    "type": "record",
    "name": "O",
    "fields": [{"name": "shop", "type": "string"}, {"name": "cents", "type": "int"}],
}


@pytest.fixture(autouse=True)
def place(registry, cluster, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "client").write_text(f"bootstrap.servers={cluster.bootstrap}\nschema.registry.url={registry.url}\n")
    monkeypatch.setenv("ODRADEK_COMMAND_CONFIG", "client")
    monkeypatch.setenv("ODRADEK_BOOTSTRAP_SERVERS", cluster.bootstrap)


@pytest.fixture
def topic(cluster):
    return cluster.create_topic()


def succeed(*arguments, **streams):
    done = run(*arguments, **streams)
    assert done.code == 0, done
    return done.out


def stored(topic, *options):
    return [json.loads(line) for line in succeed("consume", topic, "-e", *options).splitlines()]


def test_a_json_file_is_not_sent_as_fragments(topic, tmp_path):
    (tmp_path / "lines.json").write_text("[1, 2]\n[3]\n")
    (tmp_path / "orders.json").write_text(json.dumps(ORDERS, indent=2))
    done = run("produce", topic, "-f", "lines.json", "-f", "orders.json")
    assert done.code == 2
    assert "line 1 of orders.json is not a whole JSON value; add --input json-values" in done.err
    succeed("produce", topic, "-f", "lines.json")
    succeed("produce", topic, "-f", "orders.json", "--input", "json-values")
    assert stored(topic) == [[1, 2], [3], *ORDERS]
    assert json.loads(succeed("produce", topic, "-f", "orders.json", "--input", "lines", "--json"))[0]["records"] == 10


@pytest.mark.parametrize(
    ("schema", "text", "records"),
    [
        (ORDER, json.dumps(ORDERS, indent=2), ORDERS),
        (ORDER, json.dumps(ORDERS), ORDERS),
        (ORDER, f"{json.dumps(ORDERS[0])}\n{json.dumps(ORDERS[1], indent=2)}", ORDERS),
        ({"type": "array", "items": "int"}, "[1, 2]\n[]\n[\n3\n]\n", [[1, 2], [], [3]]),
        ({"type": "array", "items": ORDER}, json.dumps(ORDERS, indent=2), [ORDERS]),
        ({"title": "anything"}, "[1, 2]\n[3]\n", [[1, 2], [3]]),
    ],
    ids=["indented", "array", "mixed", "arrays", "array schema", "any"],
)
def test_values_for_a_schema(topic, tmp_path, schema, text, records):
    name = "s.json" if "title" in schema else "s.avsc"
    (tmp_path / name).write_text(json.dumps(schema))
    succeed("produce", topic, "--value-schema-file", name, stdin=text.encode())
    assert stored(topic, "--decode", "value") == records


def test_a_dump_that_powershell_has_saved_and_the_line_of_a_bad_record(topic, tmp_path):
    (tmp_path / "a").write_text(json.dumps([{"value": each} for each in ORDERS], indent=1), "utf-16", newline="\r\n")
    (tmp_path / "b").write_text('[\n{"value": 1},\n{\n"valve": 2\n}\n]\n')
    done = run("produce", topic, "--input", "json", "-f", "a", "-f", "b")
    assert done.code == 1
    assert done.err.endswith("3 records were stored; stopped at line 3 of b\n")
    assert stored(topic) == [*ORDERS, 1]


@pytest.mark.skipif(not shutil.which("kcat"), reason="kcat is not installed")
def test_a_dump_of_kcat_restores_its_records(cluster, topic):
    def kcat(name, *options, data=b""):
        command = ["kcat", "-b", cluster.bootstrap, "-t", name, *options]
        return subprocess.run(command, input=data, capture_output=True, timeout=60, check=True).stdout

    kcat(topic, "-P", "-K:", "-Z", "-H", "via=web", "-H", "none", "-H", "via=", data=b"a:pear\n:no key\ngone:\n")
    kcat(topic, "-P", "-K:", data=b':\n\xff:\0\xfe"\\\r\xc3\xa9\xed\xb2\x80\n')
    dump, copy = kcat(topic, "-C", "-J", "-e"), cluster.create_topic()
    succeed("produce", copy, "--input", "json", stdin=dump)
    assert dump.count(b"\n") == 5
    assert kcat(copy, "-C", "-J", "-e") == dump.replace(topic.encode(), copy.encode())


@pytest.mark.parametrize(
    ("suffix", "used", "user"),
    [
        (
            "avsc",
            '{"type": "record", "name": "a.Money", "fields": []}',
            '{"type": "record", "name": "a.Bill", "fields": [{"name": "total", "type": "Money"}]}',
        ),
        (
            "proto",
            'syntax = "proto3"; message Money {}',
            'syntax = "proto3"; import "proto-money.proto"; message Bill { Money total = 1; }',
        ),
        ("json", '{"type": "object"}', '{"type": "object", "properties": {"total": {"$ref": "json-money.json"}}}'),
    ],
    ids=["avro", "protobuf", "json"],
)
def test_the_advice_for_a_schema_that_uses_the_file_beside_it_works(topic, tmp_path, suffix, used, user):
    (tmp_path / f"{suffix}-money.{suffix}").write_text(used)
    (tmp_path / (file := f"bill.{suffix}")).write_text(user)
    succeed("schemas", "register", f"{topic}-old", f"{suffix}-money.{suffix}")
    for words in (
        ["schemas", "check", topic, file],
        ["schemas", "diff", f"{topic}-old", "--file", file],
        ["schemas", "register", topic, file],
        ["produce", topic, "--value-schema-file", file],
    ):
        done = run(*words, stdin=b'{"total": {}}')
        advice = re.search(r"run `odradek (.*)`, and add (--.*reference \S+)$", done.out + done.err, re.MULTILINE)
        assert (done.code, bool(advice)) == (1, True), (words, done)
        succeed(*shlex.split(advice[1]))
        succeed(*words, *shlex.split(advice[2]), stdin=b'{"total": {}}')
    assert stored(topic, "--decode", "value") == [{"total": {}}]


def test_a_plan_that_was_redirected_to_a_file(topic, tmp_path):
    (tmp_path / "plan.json").write_text(succeed("reassign", "generate", "--topic", topic))
    assert succeed("reassign", "execute", "plan.json") == "plan.json moves nothing.\n"
