"""A query on a table gives the right figure: no value hides in another column, and no deleted key returns."""

import json
import shutil
from decimal import Decimal

import pytest

from tests.spark.tables import AvroFolder, Record, read_table, record, send, table_command, values
from tests.spark.test_table import job, kind  # noqa: F401
from tests.spark.topics import make_topic

# ruff: noqa: F811

MONEY = {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}


def test_a_value_beyond_its_column_stops_the_job_until_the_table_is_widened(job, kind, cluster, tmp_path):
    topic, path, schemas = make_topic(cluster, 1), tmp_path / "t", AvroFolder(tmp_path / "schemas")
    command = table_command(cluster, kind, path, topic, "--registry", schemas.path, "--no-compact")
    command += ["--partition-by", "day", "--dead-letter-topic", f"{topic}-dead"]

    def version(number, amount, price):
        items = {"type": "map", "values": {"type": "array", "items": record("Item", price=price)}}
        encode = schemas.register(number, id="long", paid="null", amount=amount, items=items)
        return lambda id, amount, price: Record(None, encode(id=id, paid=None, amount=amount, items=row(price)))

    def row(price):
        return {"k": [{"price": price}]}

    def stored():
        found = values(read_table(kind, path))
        assert list(found[0]) == ["id", "paid", "amount", "items"]
        return [(each["amount"], *each["items"][0][1][0].values()) for each in found]

    old, new = version(1, "long", "long"), version(2, "double", MONEY)
    send(cluster, topic, [old(1, 7, 1), new(2, 3.0, Decimal(2))])
    job.run(*command)
    send(cluster, topic, [new(3, 2.5, Decimal("0.25")), old(4, 0, 3)])
    error = job.fail(*command)
    assert error.startswith(f"{topic}-0 offset 2: column amount is bigint, and cannot hold this record's value")
    assert "--widen-columns to rewrite the table with amount as double and items.price as decimal(38,2), or" in error
    assert "column amount is bigint" in job.call(history_error, kind, path, cluster.bootstrap, topic, schemas.path)
    assert stored() == [(7, 1), (3, 2)]
    job.crash("note", *command, "--widen-columns")
    assert job.run(*command)["records"] == 2
    assert stored() == [(7.0, 1), (3.0, 2), (2.5, Decimal("0.25")), (0.0, 3)]


def history_error(spark, kind, path, bootstrap, topic, registry):
    from odradek.spark_jobs.history import read_history

    try:
        read_history(
            spark, path, {"kafka.bootstrap.servers": bootstrap, "subscribe": topic}, format=kind, registry=registry
        )
    except ValueError as error:
        return str(error)


def test_a_new_column_is_widened_at_once_and_an_inexact_one_never(job, kind, cluster, tmp_path):
    topic, path, schemas = make_topic(cluster, 1), tmp_path / "t", AvroFolder(tmp_path / "schemas")
    command = table_command(cluster, kind, path, topic, "--registry", schemas.path, "--no-compact")
    first, second, third = (
        schemas.register(number, amount=amount, n=n)
        for number, (amount, n) in enumerate([("long", "long"), ("double", "long"), ("double", "double")], 1)
    )
    send(cluster, topic, [Record(None, first(amount=10, n=2**63 - 1)), Record(None, second(amount=2.5, n=1))])
    job.run(*command)
    assert values(read_table(kind, path)) == [{"amount": 10, "n": 2**63 - 1}, {"amount": 2.5, "n": 1}]
    send(cluster, topic, [Record(None, third(amount=0, n=0.5))])
    assert "Add --sibling-columns to store such values in n__double" in job.fail(*command, "--widen-columns")
    job.run(*command, "--widen-columns", "--sibling-columns")
    send(cluster, topic, [Record(None, third(amount=0, n=1.5))])
    job.run(*command)
    found = [(each["n"], each["n__double"]) for each in values(read_table(kind, path))]
    assert found == [(2**63 - 1, None), (1, None), (None, 0.5), (None, 1.5)]


@pytest.mark.parametrize("keys", [[], ["--key-format", "json"]], ids=["bytes", "decoded"])
def test_a_deleted_key_does_not_return_from_another_partition(job, kind, cluster, tmp_path, keys):
    topic, path = make_topic(cluster, 2), tmp_path / "t"
    command = table_command(cluster, kind, path, topic, "--upsert", "--no-compact", *keys)
    gone, again, later, back = b"1", b"2", b"3", b"4"
    tombstones = [Record(key, None, 1, 5000) for key in (gone, again, later, back)]
    send(cluster, topic, [*tombstones, Record(back, b"newer", 0, 6000)])
    job.run(*command)
    shutil.rmtree(path / "_odradek_table")
    older = [Record(gone, b"old", 0, 9000), Record(gone, b"old", 0, 1000), Record(back, b"last", 0, 1000)]
    send(cluster, topic, [*older, Record(again, b"same partition", 1, 1000), Record(later, b"new", 0, 6000)])
    job.run(*command)
    found = {row["_kafka_key"]: row["value"] for row in read_table(kind, path).to_pylist()}
    assert found == {again: b"same partition", later: b"new", back: b"last"}


def test_deletes_are_forgotten_only_when_neither_the_clock_nor_a_backlog_needs_them(job, kind, cluster, tmp_path):
    job.run(*table_command(cluster, kind, tmp_path / "t", make_topic(cluster, 1)))
    assert job.call(remembered, 100) == ["read lately", "recent"]
    assert job.call(remembered, 10**6) == ["read lately", "recent"]
    assert job.call(remembered, 20) == ["old", "read lately", "recent"]


def remembered(spark, batch_day):
    from odradek.spark_jobs.tables.keys.deletes import _needed

    day, days = 86_400_000, {"old": (30, 40), "read lately": (30, 99), "recent": (95, 40)}
    rows = ", ".join(f"('t', '', '{name}', 0, {at * day}L, {read * day}L)" for name, (at, read) in days.items())
    deletes = spark.sql(f"VALUES {rows} AS d(topic, rule, identity, partition, millis, read_millis)")
    kept = _needed(spark.sql(f"SELECT {batch_day * day}L AS millis"), 100 * day, deletes)
    return sorted(each["identity"] for each in kept.collect())


def test_change_data_keeps_its_deleted_keys_through_a_rewrite(job, kind, cluster, tmp_path):
    topic, path = make_topic(cluster, 2), tmp_path / "t"
    command = table_command(cluster, kind, path, topic, "--debezium", "--no-compact", "--widen-columns")

    def event(op, key, amount, partition, time):
        value = {"op": op, "after": amount and {"amount": amount}, "source": {"table": "t", "lsn": time, "ts_ms": time}}
        return Record(b'{"id": %d}' % key, json.dumps(value).encode(), partition)

    send(cluster, topic, [event("c", 1, 10, 0, 1), event("d", 2, None, 1, 5)])
    job.run(*command)
    send(cluster, topic, [event("c", 2, 7, 0, 2), event("c", 3, 2.5, 0, 6)])
    job.run(*command)
    assert values(read_table(kind, path)) == [{"amount": 10}, {"amount": 2.5}]
