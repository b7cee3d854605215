"""A run or a record that differs from what the table was written with, and change data across batches."""

import json
import shutil
from pathlib import Path

import pytest
from confluent_kafka import Producer

from tests.spark.table_driver import driver, jar_environment
from tests.spark.tables import (
    RELEASES,
    AvroFolder,
    Record,
    committed_records,
    erase_history,
    read_table,
    send,
    sql_name,
    table_command,
    values,
    way_back,
)
from tests.spark.test_change_data import NOW_MS, UNCHANGED, event
from tests.spark.test_table import job, kind  # noqa: F401
from tests.spark.topics import make_topic
from tests.support.paths import ROOT
from tests.support.releases import DRAINS_RELEASE, MACHINES_RELEASE, RESERVE_RELEASE, TIERED_RELEASE, source_of

# ruff: noqa: F811


def write_schema(path, *names):
    path.write_text(json.dumps({"type": "object", "properties": {name: {"type": "integer"} for name in names}}))
    return path


def test_a_run_with_other_decoding_stops(job, kind, cluster, tmp_path):
    topic, path, schema = make_topic(cluster, 1), tmp_path / "t", write_schema(tmp_path / "a.json", "n", "_deleted")
    command = table_command(cluster, kind, path, topic, "--upsert", "--no-compact")
    send(cluster, topic, [Record(b"k", b'{"n": 1, "_deleted": 0}')])
    job.run(*command, "--json-schema", schema)
    send(cluster, topic, [Record(b"k", b'{"n": 2, "_deleted": 1}')])
    assert job.fail(*command).startswith("the table is written with --json-schema. Run the command in that way")
    assert "this one has none of them" in job.fail(*command, "--json-schema", write_schema(tmp_path / "b.json", "x"))
    job.run(*command, "--json-schema", schema)
    assert values(read_table(kind, path)) == [{"n": 2, "_deleted_" if kind == "iceberg" else "_deleted": 1}]

    schemas = AvroFolder(tmp_path / "schemas")
    send(cluster, topic, [Record(b"other", schemas.register(1, n="int")(n=3))])
    job.run(*command, "--registry", schemas.path, "--migrate")
    assert read_table(kind, path)["n"].to_pylist() == [2, 3]
    send(cluster, topic, [Record(b"other", schemas.register(1, m="int")(m=4))])
    assert "the registry has another schema 1" in job.fail(*command, "--registry", schemas.path)


def test_events_with_equal_fields_can_be_told_apart(job, kind, cluster, tmp_path):
    topic, path, schemas = make_topic(cluster, 1), tmp_path / "t", AvroFolder(tmp_path / "schemas")
    for number, name in enumerate(("Paid", "Cancelled"), 1):
        send(cluster, topic, [Record(None, schemas.register(number, order="int")(order=7))])
        file = schemas.path / f"{number}.avsc"
        file.write_text(file.read_text().replace("Order", f"shop.{name}"))
    job.run(*table_command(cluster, kind, path, topic, "--registry", schemas.path))
    rows = read_table(kind, path).select(["_kafka_schema_id", "_kafka_schema_name", "order"]).to_pylist()
    assert [tuple(row.values()) for row in rows] == [("1", "shop.Paid", 7), ("2", "shop.Cancelled", 7)]


def renamed(record):
    return record._replace(key=record.key.replace(b'"id"', b'"no"'), value=record.value.replace(b'"id"', b'"no"'))


class Changes:
    def __init__(self, job, kind, cluster, directory):
        self.job, self.kind, self.cluster = job, kind, cluster
        self.topic, self.path = make_topic(cluster, 2), directory / "changes"
        self.command = table_command(cluster, kind, self.path, self.topic, "--debezium", "--no-compact")
        self.command += ["--dead-letter-topic", f"{self.topic}-dead"]

    def apply(self, *events, options=()):
        send(self.cluster, self.topic, events)
        self.job.run(*self.command, *options)
        rows = read_table(self.kind, self.path).to_pylist()
        return sorted((row["id"] or row["no"], row["body"], *row["_kafka_change"]["unavailable"]) for row in rows)

    def move(self, record, header):
        producer = Producer({"bootstrap.servers": self.cluster.bootstrap})
        producer.produce(self.topic, record.value, record.key, record.partition, headers={header: b"{}"})
        assert producer.flush(60) == 0

    def check_a_rename(self):
        """The table has the rows 1 and 2."""
        send(self.cluster, self.topic, [renamed(event("u", 90, 1, body="new")), renamed(event("d", 91, 2))])
        assert "the key is (no number), but the table's rows are identified by (id number)" in self.job.fail(
            *self.command
        )
        assert self.apply(options=["--rename-key", "id=no"]) == [(1, "new")]


def test_a_renamed_primary_key(job, kind, cluster, tmp_path):
    changes = Changes(job, kind, cluster, tmp_path)
    changes.apply(event("c", 1, 1, body="a"), event("c", 2, 2, body="b"))
    changes.check_a_rename()


def test_the_state_of_each_key_outlives_its_batch(job, kind, cluster, tmp_path):
    changes = Changes(job, kind, cluster, tmp_path)
    # The connector lags, so the tombstone's timestamp is after the database's time of the insert.
    deleted = [event("c", 1, 1, body="a"), event("d", 2, 1), Record(b'{"id": 1}', None, 0, NOW_MS + 60_000)]
    rejected = [event("c", 4, 2, body="old"), event("u", 5, 2, body="new", n=2**64)]
    changes.apply(event("c", 6, 3, body="moves"), event("c", 7, 5, body="moves late"))
    changes.move(event("d", 8, 3), "__debezium.newkey")
    early = [event("c", 9, 6, 1, body=UNCHANGED), event("d", 20, 7, 1)]
    assert changes.apply(*deleted, event("c", 3, 1, 1, body="b"), *rejected, *early) == [
        (1, "b"),
        (2, "old"),
        (5, "moves late"),
        (6, None, "body"),
    ]
    changes.move(event("d", 9, 5), "__debezium.newkey")
    late = [event("u", 10, 2, body=UNCHANGED), event("c", 8, 4, 1, body=UNCHANGED), event("c", 19, 7, body="deleted")]
    expected = [(1, "b"), (2, None, "body"), (4, "moves"), (6, "moves late")]
    assert changes.apply(*late) == expected
    assert len(committed_records(cluster, f"{changes.topic}-dead")) == 1

    (changes.path / "_odradek_keys").rename(tmp_path / "keys")
    send(cluster, changes.topic, [event("d", 30, 100 + n) for n in range(6)])
    assert "is missing, which has the table's deleted and rejected keys" in job.fail(*changes.command)
    (tmp_path / "keys").rename(changes.path / "_odradek_keys")
    part = min(changes.path.glob("_odradek_keys/[0-9]*"))
    saved, (first, *others) = shutil.copytree(part, tmp_path / "part"), part.glob("*.parquet")
    first.write_bytes(first.read_bytes()[:-1])
    assert f"{part.name} is damaged" in job.fail(*changes.command)
    for each in (first, *others):
        each.unlink()
    assert f"{part.name} is missing" in job.fail(*changes.command)
    shutil.copytree(saved, part, dirs_exist_ok=True)
    changes.apply(options=["--option", "maxOffsetsPerTrigger=1", "--retention", "0h"])
    assert len(list((changes.path / "_odradek_keys").glob("[0-9]*"))) == 1
    assert changes.apply(event("u", 19, 7, body="deleted"), event("u", 31, 2, body=UNCHANGED)) == expected


def test_a_placeholder_overtakes_its_value_after_partitions_were_added(job, kind, cluster, tmp_path):
    changes = Changes(job, kind, cluster, tmp_path)
    changes.apply(*(event("c", key, key, body="old") for key in range(1, 6)))
    changes.move(event("d", 24, 4, 1), "__debezium.newkey")
    early = [event("u", 20 + key, key, 1, body=UNCHANGED) for key in (1, 2, 3, 5)]
    early += [event("u", 19, 3, 1, body="newest"), event("c", 24, 6, 1, body=UNCHANGED)]
    early.sort(key=lambda each: json.loads(each.value)["source"]["lsn"])
    assert changes.apply(*early) == [(1, "old"), (2, "old"), (3, "newest"), (5, "old"), (6, "old")]
    kept = read_table(kind, changes.path).sort_by("id")["_kafka_kept"][0].as_py()
    assert kept == [("body", f"2023-11-14T22:13:20.001000Z {1:020}")]
    late = [event("u", 10 + key, key, body="new", n=2**64 if key == 2 else None) for key in range(1, 5)]
    assert changes.apply(*late) == [(1, "new"), (2, None, "body"), (3, "newest"), (5, "old"), (6, "new")]
    assert changes.apply(event("u", 15, 5, body="new", n=2**64))[3:] == [(5, None, "body"), (6, "new")]


def after_a_restore(record):
    value = json.loads(record.value)
    value["source"]["ts_ms"] += 60_000
    return record._replace(value=json.dumps(value).encode())


def test_a_truncate_soon_after_a_restore(job, kind, cluster, tmp_path):
    changes = Changes(job, kind, cluster, tmp_path)
    changes.apply(event("c", 100, 1, body="old"), event("c", 101, 2, 1, body="old"))
    restored = map(after_a_restore, [event("t", 5), event("c", 6, 3, 1, body="new")])
    assert changes.apply(event("c", 102, 4, body="old"), *restored) == [(3, "new")]
    renamed_column = after_a_restore(event("u", 7, 3, 1, text=UNCHANGED))
    assert changes.apply(renamed_column) == [(3, None, "text")]


def test_a_migration_to_the_bytes_of_keys_keeps_one_row_for_each(job, kind, cluster, tmp_path):
    topic, path, schema = make_topic(cluster, 1), tmp_path / "t", write_schema(tmp_path / "a.json", "id")
    command = table_command(cluster, kind, path, topic, "--upsert", "--json-schema", schema, "--no-compact")
    send(cluster, topic, [Record(key, b'{"id": %d}' % n) for n, key in enumerate([b"a", b"a", b"b", None])])
    job.run(*command, "--id-columns", "id")
    assert "rows that --key-format bytes cannot identify" in job.fail(*command, "--migrate")
    job.sql(f"DELETE FROM {sql_name(job, kind, path)} WHERE id = 3")
    job.run(*command, "--migrate")
    rows = read_table(kind, path).select(["_kafka_key", "_kafka_id", "id"]).to_pylist()
    assert [tuple(row.values()) for row in rows] == [(b"a", None, 1), (b"b", None, 2)]


def test_a_change_of_the_key_is_read_again_after_an_expired_rollback(job, kind, cluster, tmp_path):
    changes = Changes(job, kind, cluster, tmp_path)
    changes.apply(event("c", 1, 1, body="old"))
    back = way_back(job, kind, changes.path)
    send(cluster, changes.topic, [event("u", 2, 1, body="new")])
    changes.move(event("d", 3, 1), "__debezium.newkey")
    assert changes.apply(event("c", 3, 2, 1, body=UNCHANGED)) == [(2, "new")]
    job.sql(back)
    erase_history(job, kind, changes.path)
    assert changes.apply() == [(2, "new")]


def driver_of(release, kind, folder):
    environment, source = jar_environment(RELEASES[kind]), source_of(release, folder / "source")
    places = environment["PYTHONPATH"].split(":")
    environment["PYTHONPATH"] = ":".join(str(source) if Path(each) == ROOT else each for each in places)
    return driver(source, environment)


@pytest.mark.parametrize("release", [MACHINES_RELEASE, RESERVE_RELEASE, DRAINS_RELEASE])
def test_a_table_of_a_release_continues(request, kind, cluster, tmp_path, release):
    topic, path, schemas = make_topic(cluster, 1), tmp_path / "t", AvroFolder(tmp_path / "schemas")
    value, command = schemas.register(1, n="int"), table_command(cluster, kind, path, topic, "--registry", schemas.path)
    send(cluster, topic, [Record(None, value(n=1))])
    with driver_of(release, kind, tmp_path) as released:
        released.run(*command)
    send(cluster, topic, [Record(None, value(n=2))])
    assert request.getfixturevalue("job").run(*command)["records"] == 1
    assert sorted(read_table(kind, path)["n"].to_pylist()) == [1, 2]


def test_tables_of_the_previous_release_adopt_a_contract(job, kind, cluster, tmp_path):
    topic, path, schemas = make_topic(cluster, 1), tmp_path / "t", AvroFolder(tmp_path / "schemas")
    key, value = schemas.register(1, id="int"), schemas.register(2, n="int")
    command = table_command(cluster, kind, path, topic, "--upsert", "--no-compact")
    with driver_of(TIERED_RELEASE, kind, tmp_path) as released:
        changes = Changes(released, kind, cluster, tmp_path)
        changes.apply(event("c", 1, 1, body="a"), event("c", 2, 2, body="b"))
        send(cluster, topic, [Record(key(id=8192 + n), value(n=n)) for n in range(2)])
        released.run(*command, "--registry", schemas.path)
        returning = make_topic(cluster, 1)
        send(cluster, returning, [Record(None, b"b")])
        both, one = (
            table_command(cluster, kind, tmp_path / "a", topics, "--option", "failOnDataLoss=false")
            for topics in (f"{topic},{returning}", topic)
        )
        released.run(*both)
        released.run(*one)
        if kind == "iceberg":
            released.sql(f"ALTER TABLE {sql_name(released, kind, path)} ADD COLUMN _deleted boolean")
    send(cluster, returning, [Record(None, b"c")])
    assert job.run(*both)["records"] == 1
    assert read_table(kind, tmp_path / "a").num_rows == 4
    changes.job = job
    changes.check_a_rename()
    send(cluster, topic, [Record(key(id=8192), value(n=2))])
    assert "the table is written with --registry or --json-schema" in job.fail(*command)
    job.run(*command, "--registry", schemas.path)
    table = read_table(kind, path)
    assert (table["n"].to_pylist(), "_kafka_schema_id" in table.column_names) == ([1, 2], False)
