"""`odradek spark table` in both formats. tests/spark/table_cases.py and table_kills.py have the longer checks."""

import json
import os
from datetime import UTC, datetime

import pyarrow as pa
import pytest

from tests.spark.table_driver import driver, jar_environment
from tests.spark.tables import (
    RELEASES,
    AvroFolder,
    Record,
    committed_records,
    forget_last_commit,
    read_table,
    record,
    send,
    values,
)
from tests.spark.topics import make_topic


@pytest.fixture(scope="module", params=RELEASES)
def kind(request):
    return request.param


@pytest.fixture(scope="module")
def job(kind, tmp_path_factory):
    """ODRADEK_TEST_SPARK selects another minor version of Spark."""
    release = os.environ.get("ODRADEK_TEST_SPARK") or RELEASES[kind]
    with driver(tmp_path_factory.mktemp("driver"), jar_environment(release)) as running:
        yield running


def test_append_with_schema_evolution_dead_letters_and_a_replay(job, kind, cluster, tmp_path):
    topic, path, schemas = make_topic(cluster, 1), tmp_path / "orders", AvroFolder(tmp_path / "schemas")
    command = ["table", path, "--format", kind, "--topics", topic, "-b", cluster.bootstrap, "--no-compact"]
    command += ["--registry", schemas.path, "--dead-letter-topic", f"{topic}-dead"]
    first = schemas.register(1, id="int", note="string", buyer=record("Buyer", name="string"))
    send(cluster, topic, [Record(b"a", first(id=1, note="n", buyer={"name": "x"})), Record(b"a", None)])
    send(cluster, topic, [Record(b"b", first(id=99, note="aborted", buyer={"name": "x"}))], abort=True)
    assert job.run(*command)["records"] == 2

    second = schemas.register(2, id="long", buyer=record("Buyer", age="int", name="string"), paid="boolean")
    conflicting = schemas.register(3, id="string")
    bad = [b"plain", b"\0\0\0\0\x09", conflicting(id="x")]
    send(
        cluster,
        topic,
        [Record(b"c", each) for each in (second(id=2**40, buyer={"age": 3, "name": "y"}, paid=True), *bad)],
    )
    assert job.run(*command) == {"batches": 1, "records": 1, "dead_letters": 3, "files_compacted": 0}
    forget_last_commit(path, kind)
    assert job.run(*command)["records"] == 0

    table = read_table(kind, path)
    assert table.schema.field("id").type == pa.int64()
    assert values(table) == [
        {"id": 1, "note": "n", "buyer": {"name": "x", "age": None}, "paid": None},
        {"id": None, "note": None, "buyer": None, "paid": None},
        {"id": 2**40, "note": None, "buyer": {"name": "y", "age": 3}, "paid": True},
    ]
    assert table.select(range(7)).to_pylist()[1] == {
        "_kafka_topic": topic,
        "_kafka_partition": 0,
        "_kafka_offset": 1,
        "_kafka_timestamp": datetime.fromtimestamp(1_700_000_000, UTC),
        "_kafka_key": b"a",
        "_kafka_headers": [{"key": "h", "value": b"1"}],
        "_kafka_tombstone": True,
    }
    letters = committed_records(cluster, f"{topic}-dead")
    assert [each.value() for each in letters] == bad
    assert letters[2].headers() == [
        ("h", b"1"),
        ("timestamp", b"1700000000000"),
        ("error", b"schema 3 does not fit the table: column id is bigint in the table and string in the schema"),
        ("topic", topic.encode()),
        ("partition", b"0"),
        ("offset", b"7"),
    ]
    assert "created without --upsert" in job.fail(*command, "--upsert")


def test_upsert_of_plain_json_with_tombstones(job, kind, cluster, tmp_path):
    topic, path, schema = make_topic(cluster, 2), tmp_path / "stock", tmp_path / "schema.json"
    text = json.dumps({"type": "object", "properties": {"n": {"type": "integer"}}}, indent=1)
    schema.write_bytes(text.replace("\n", "\r\n").encode("utf-8-sig"))
    command = ["table", path, "--format", kind, "--topics", topic, "-b", cluster.bootstrap, "--no-compact"]
    command += ["--json-schema", schema, "--upsert"]

    def produce(*changes):
        send(cluster, topic, [Record(key, n and b'{"n": %d}' % n, *rest) for key, n, *rest in changes])

    def stock():
        return {row["_kafka_key"]: row["n"] for row in read_table(kind, path).to_pylist()}

    produce((b"updated", 1), (b"deleted", 2), (b"twice", 3, 0, 2000), (b"twice", 4, 0, 1000), (b"brief", 5))
    produce((b"brief", None), (b"moved", 6, 0, 1000), (b"moved", 7, 1, 3000))
    assert job.run(*command)["records"] == 8
    assert stock() == {b"updated": 1, b"deleted": 2, b"twice": 4, b"moved": 7}

    produce((b"updated", 8), (b"deleted", None), (b"brief", 9), (b"moved", 10, 0, 2000), (b"unknown", None))
    send(cluster, topic, [Record(b"twice", b'{"n": "text"}'), Record(None, b'{"n": 11}')])
    logged = len(job.log())
    error = job.fail(*command)
    assert "Traceback" not in job.log()[logged:]
    assert error.startswith(f"{topic}-0 offset 12: data.n must be integer. Rejected records in this batch: 2")
    assert job.run(*command, "--dead-letter-topic", f"{topic}-dead")["dead_letters"] == 2
    assert stock() == {b"updated": 8, b"twice": 4, b"moved": 7, b"brief": 9}
    assert [each.key() for each in committed_records(cluster, f"{topic}-dead")] == [b"twice", None]
