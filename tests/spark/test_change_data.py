"""Keys and Debezium's events in both table formats. tests/applications/test_debezium_table.py has the real Debezium."""

import json

from confluent_kafka import Producer

from tests.spark.tables import AvroFolder, Record, committed_records, read_table, send, values
from tests.spark.test_table import job, kind  # noqa: F401
from tests.spark.topics import make_topic
from tests.support.schema_registries import mock_registry

# ruff: noqa: F811

GUID, GUID_HEAD = "00000000-0000-0000-0000-000000000001", b"\1" + (1).to_bytes(16)
UNCHANGED = "__debezium_unavailable_value"
NOW_MS = 1_700_000_000_000


def command(cluster, kind, path, topic, *more):
    return ["table", path, "--format", kind, "--topics", topic, "-b", cluster.bootstrap, "--no-compact", *more]


def test_one_row_for_a_key_in_every_schema_and_framing(job, kind, cluster, tmp_path):
    topic, path, schemas = make_topic(cluster, 2), tmp_path / "t", AvroFolder(tmp_path / "schemas")
    old, new, value = schemas.register(1, id="int"), schemas.register(2, id="long"), schemas.register(3, n="int")
    (schemas.path / f"{GUID}.avsc").write_text((schemas.path / "1.avsc").read_text())
    upsert = command(cluster, kind, path, topic, "--registry", schemas.path, "--upsert")

    def rows():
        return [(each.get("_kafka_key_json"), each["n"]) for each in read_table(kind, path).sort_by("n").to_pylist()]

    keys = [old(id=1), new(id=1), old(id=2), old(id=3), old(id=4), b"plain"]
    send(cluster, topic, [Record(key, value(n=n)) for n, key in enumerate(keys)])
    job.run(*upsert, "--key-format", "bytes")
    assert rows() == [(None, n) for n in range(6)]
    assert "identified by --key-format bytes; run the command that way, add --migrate" in job.fail(*upsert)
    upsert.append("--migrate")
    assert "the id column name has no value in the decoded key" in job.fail(*upsert, "--id-columns", "name")

    # Another schema id gives the key another hash, and so another partition.
    send(cluster, topic, [Record(new(id=2), value(n=6), 1, NOW_MS + 1), Record(new(id=3), None, 1, NOW_MS + 1)])
    producer = Producer({"bootstrap.servers": cluster.bootstrap})
    producer.produce(topic, value(n=7), old(id=4)[5:], 0, headers={"__key_schema_id": GUID_HEAD})
    assert producer.flush(60) == 0
    with mock_registry(login="required") as (_, url):
        assert job.fail(*upsert, "--registry", url).startswith("the registry returned HTTP 401")
    job.run(*upsert)
    assert rows() == [('{"id":1}', 1), (None, 5), ('{"id":2}', 6), ('{"id":4}', 7)]
    assert "rows are identified by --key-format auto" in job.fail(*upsert[:-1], "--key-format", "bytes")


def test_the_rows_of_numeric_keys_are_not_merged_by_a_guess(job, kind, cluster, tmp_path):
    topic, path, schemas = make_topic(cluster, 1), tmp_path / "t", AvroFolder(tmp_path / "schemas")
    old, new = schemas.register(2, id="int"), schemas.register(3, id="long")
    value = schemas.register(1, n="int")
    keys = [(41_975_809).to_bytes(8), (58_753_025).to_bytes(8)]
    assert keys == [old(id=8192), new(id=8192)]
    send(cluster, topic, [Record(key, value(n=n)) for n, key in enumerate(keys)])
    upsert = command(cluster, kind, path, topic, "--registry", schemas.path, "--upsert")
    assert f"no subject {topic}-key, so the topic's 8-byte keys are compared as bytes" in job.attempt(*upsert).stderr
    assert values(read_table(kind, path)) == [{"n": 0}, {"n": 1}]

    send(cluster, topic, [Record(new(id=1), value(n=2))])
    assert "8-byte keys were taken for numbers" in job.fail(*upsert)
    job.run(*upsert, "--key-format", "registry", "--migrate")
    assert values(read_table(kind, path)) == [{"n": 1}, {"n": 2}]


def test_a_field_may_have_the_name_of_a_column_that_the_table_does_not_use(job, kind, cluster, tmp_path):
    topic, path, schemas = make_topic(cluster, 1), tmp_path / "t", AvroFolder(tmp_path / "schemas")
    value = schemas.register(1, _kafka_id="int")
    for number in range(2):
        send(cluster, topic, [Record(b"k", value(_kafka_id=number))])
        job.run(*command(cluster, kind, path, topic, "--registry", schemas.path))
    assert sorted(read_table(kind, path).column("_kafka_id").to_pylist()) == [0, 1]


def test_id_columns_of_plain_json(job, kind, cluster, tmp_path):
    topic, path, schema = make_topic(cluster, 1), tmp_path / "t", tmp_path / "schema.json"
    schema.write_text(json.dumps({"type": "object", "properties": {name: {"type": "integer"} for name in ("id", "n")}}))
    records = [(None, b'{"id": 1, "n": 1}'), (b'"other"', b'{"id": 1, "n": 2}'), (None, b'{"id": 2, "n": 3}')]
    send(cluster, topic, [Record(*each) for each in [*records, (b'{"id": 2}', None), (None, b'{"n": 4}')]])
    options = ["--json-schema", schema, "--upsert", "--id-columns", "id", "--key-format", "json"]
    assert (
        job.run(*command(cluster, kind, path, topic, *options, "--dead-letter-topic", f"{topic}-dead"))["records"] == 4
    )
    assert values(read_table(kind, path)) == [{"id": 1, "n": 2}]
    assert [each.value() for each in committed_records(cluster, f"{topic}-dead")] == [b'{"n": 4}']


def event(op, lsn, number=None, partition=0, **row):
    row = {name.replace("ratio", "a.ratio"): each for name, each in row.items()}
    source = {"db": "shop", "schema": "public", "table": "it's {items}", "lsn": lsn, "ts_ms": NOW_MS + lsn}
    value = {"before": None, "after": {"id": number, **row} if op in "rcu" else None, "source": source, "op": op}
    key = None if number is None else json.dumps({"id": number}).encode()
    return Record(key, json.dumps(value).encode(), partition)


def test_truncates_unchanged_values_and_repeated_events(job, kind, cluster, tmp_path):
    topic, path = make_topic(cluster, 2), tmp_path / "t"

    def apply(*events):
        send(cluster, topic, events)
        job.run(*command(cluster, kind, path, topic, "--debezium", "--dead-letter-topic", f"{topic}-dead"))
        rows = read_table(kind, path).sort_by("id").to_pylist()
        return [(each["id"], each["body"], each["a.ratio"], *each["_kafka_change"]["unavailable"]) for each in rows]

    moved = [event("d", 40, 2), Record(b'{"id": 2}', None), event("c", 40, 3, 1, body=UNCHANGED, ratio=3)]
    assert apply(
        event("r", 5, 1, body="before the truncate", ratio=0.5),
        event("c", 30, 2, body="large", ratio=None),  # after a truncate that is not yet read
        event("u", 31, 2, body=UNCHANGED, ratio="Infinity"),
        event("c", 32, 9, body=1),
    ) == [(1, "before the truncate", 0.5), (2, "large", float("inf"))]
    assert apply(event("c", 10, 4, 1, body="x"), event("t", 20, partition=1), *moved) == [(3, "large", 3.0)]
    late, unknown = event("u", 15, 1, body="read after the truncate"), event("u", 50, 5, body=UNCHANGED)
    assert apply(late, *moved, unknown) == [(3, "large", 3.0), (5, None, None, "body")]
    (letter,) = committed_records(cluster, f"{topic}-dead")
    assert b"column body is string in the table and bigint" in dict(letter.headers())["error"]
    assert "rows are identified by --debezium" in job.fail(*command(cluster, kind, path, topic, "--upsert"))
