"""Extreme records, partitioning, properties, retention, a REST catalog, and `read_history`."""

import json
import os
import random
from datetime import UTC, date, datetime

import pytest
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from tests.spark.rest_catalog import rest_catalog
from tests.spark.tables import (
    AvroFolder,
    Record,
    committed_records,
    read_table,
    record,
    send,
    table_command,
    values,
)
from tests.spark.test_table import job, kind  # noqa: F401
from tests.spark.topics import make_topic

# ruff: noqa: F811

INSTANT = {"type": "long", "logicalType": "timestamp-micros"}
LAST, FIRST = datetime(9999, 12, 31, 23, 59, 59, 999999, UTC), datetime(1, 1, 1, tzinfo=UTC)
JANUARY_2 = datetime(2026, 1, 2, 3, tzinfo=UTC)


def data_directories(path):
    found = (each.parent.relative_to(path).as_posix() for each in path.rglob("*.parquet"))
    return {each.removeprefix("data/") for each in found if not each.startswith("_delta_log")}


def test_extreme_values_and_records(job, kind, cluster, tmp_path):
    topic, path, schemas = make_topic(cluster, 1), tmp_path / "t", AvroFolder(tmp_path / "schemas")
    dead = make_topic(cluster, 1)
    command = table_command(cluster, kind, path, topic, "--schema-registry", schemas.path, "--dead-letter-topic", dead)
    # The first schema would make `n` a string and add `never`, but its only record is truncated.
    truncated = schemas.register(1, n="string", never="int")(n="text", never=1)[:-3]
    day = {"type": "int", "logicalType": "date"}
    good = schemas.register(2, n="long", at=INSTANT, day=day, x="double")
    rows = [
        {"n": 2**63 - 1, "at": LAST, "day": date.max, "x": float("inf")},
        {"n": -(2**63), "at": FIRST, "day": date.min, "x": float("-inf")},
        {"n": 0, "at": datetime(1582, 10, 10, tzinfo=UTC), "day": date(1582, 10, 10), "x": 5e-324},
    ]
    send(cluster, topic, [Record(b"k", truncated), *(Record(None, good(**each)) for each in rows)])
    # One fits its topic only when compressed, the other only without the headers of a dead letter.
    large = [b"x" * 5_000_000, b"x" + random.Random(0).randbytes(1_048_400)]
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "compression.type": "lz4", "message.max.bytes": 10**7})
    for each in large:
        producer.produce(topic, each)
        assert producer.flush(60) == 0
    assert job.run(*command)["dead_letters"] == 3
    assert values(read_table(kind, path)) == rows
    assert [each.value() for each in committed_records(cluster, dead)] == [truncated, *large]
    if kind == "delta":
        from deltalake import DeltaTable

        assert DeltaTable(path).to_pyarrow_table(filters=[("at", "=", LAST)])["n"].to_pylist() == [2**63 - 1]


@pytest.mark.parametrize("mode", [[], ["--upsert"]], ids=["append", "upsert"])
def test_partitioning_by_columns_that_arrive_after_the_first_rows(job, kind, cluster, tmp_path, mode):
    topic, path, schemas = make_topic(cluster, 1), tmp_path / "t", AvroFolder(tmp_path / "schemas")
    plain = table_command(cluster, kind, path, topic, "--registry", schemas.path, "--no-compact", *mode)
    plain += ["--dead-letter-topic", f"{topic}-dead"]
    levels = ["--partition-by", "month", "--partition-by", "hour(at)", "--partition-by", "country"]
    order = schemas.register(1, at=INSTANT, Country="string")
    send(cluster, topic, [Record(b"gone", None)])
    job.run(*plain, *levels, "--table-property", "team=it's ours", "--table-property", "source.url=a token")
    rows = [{"at": JANUARY_2, "Country": "de"}, {"at": datetime(1969, 12, 31, 23, 30, tzinfo=UTC), "Country": "fr"}]
    unfit = order(at=JANUARY_2, Country="x" * 300)
    send(cluster, topic, [*(Record(each["Country"].encode(), order(**each)) for each in rows), Record(b"long", unfit)])
    assert job.run(*plain, "--table-property", "team=it's ours")["records"] == 2
    assert values(read_table(kind, path)) == [{"at": None, "Country": None}] * (not mode) + rows
    hour = "_kafka_at_hour" if kind == "delta" else "at_hour"
    assert data_directories(path) >= {
        f"_kafka_timestamp_month=2023-11/{hour}=2026-01-02-03/Country=de",
        f"_kafka_timestamp_month=2023-11/{hour}=1969-12-31-23/Country=fr",
    }
    if kind == "delta":
        assert set(read_table(kind, path)["_kafka_timestamp_month"].to_pylist()) == {"2023-11"}
        from deltalake import DeltaTable

        assert DeltaTable(path).metadata().configuration["source.url"] == "a token"  # Spark shows it redacted
    (letter,) = committed_records(cluster, f"{topic}-dead")
    assert dict(letter.headers())["error"].startswith(b"field Country cannot be a partition value")
    assert "created with --partition-by 'month(_kafka_timestamp)'" in job.fail(*plain, "--partition-by", "day")
    assert "but the table has it's ours" in job.fail(*plain, "--table-property", "team=theirs")


def test_a_mistyped_topic_or_column_is_named_and_can_be_corrected(job, kind, cluster, tmp_path):
    topic, path, schemas = make_topic(cluster, 1), tmp_path / "t", AvroFolder(tmp_path / "schemas")
    send(cluster, topic, [Record(None, schemas.register(1, country="string")(country="de"))])
    options = ["--registry", schemas.path, "--partition-by"]
    error = job.fail(*table_command(cluster, kind, path, f"{topic}-typo", *options, "contry"))
    assert error.strip().endswith(f"cannot read the topics: {topic}-typo: UNKNOWN_TOPIC_OR_PARTITION")
    command = table_command(cluster, kind, path, topic, *options)
    assert "--table-property asks for" in job.fail(*command, "country", "--table-property", "team=ours")
    assert "the records have no column contry" in job.fail(*command[:-1])
    assert job.run(*command, "country", "--partition-by", "day")["records"] == 1
    assert values(read_table(kind, path)) == [{"country": "de"}]
    assert "country=de/_kafka_timestamp_day=2023-11-14" in data_directories(path)
    assert "created with --partition-by" in job.fail(*command, "day")


def test_files_are_deleted_only_with_a_retention(job, kind, cluster, tmp_path):
    topic, path = make_topic(cluster, 1), tmp_path / "t"
    command = table_command(cluster, kind, path, topic, "--upsert", "--partition-by", "day")

    def data_files():
        return [each for each in path.rglob("*.parquet") if "_delta_log" not in each.parts]

    for value in (b"old", b"new"):
        send(cluster, topic, [Record(b"k", value)])
        job.run(*command)
    assert [each.parent.name for each in data_files()] == ["_kafka_timestamp_day=2023-11-14"] * 2
    job.run(*command, "--retention", "0h")
    assert len(data_files()) == 1
    assert values(read_table(kind, path)) == [{"value": b"new"}]
    assert "--retention asks for" in job.fail(*command, "--retention", "7d")
    assert job.run(*command)["batches"] == 0


@pytest.mark.parametrize("kind", ["iceberg"], indirect=True, scope="module")
def test_a_rest_catalog(job, kind, cluster, tmp_path):
    from pyiceberg.catalog.rest import RestCatalog

    topic, path = make_topic(cluster, 1), tmp_path / "state"
    job.run(*table_command(cluster, kind, tmp_path / "starts-the-session", topic))
    command = table_command(cluster, kind, path, topic, "--iceberg-table", "rest.shop.orders", "--retention", "0h")
    command += ["--partition-by", "day"]
    with rest_catalog(tmp_path) as url:
        settings = {"": "org.apache.iceberg.spark.SparkCatalog", ".type": "rest", ".uri": url}
        for key, value in settings.items():
            job.sql(f"SET spark.sql.catalog.rest{key}={value}")
        for value in (b"1", b"2"):
            send(cluster, topic, [Record(None, value)])
            assert job.run(*command)["records"] == 1
            os.rename(path, tmp_path / f"lost-{value.decode()}")
        table = RestCatalog("rest", uri=url).load_table("shop.orders")
        assert sorted(table.scan().to_arrow()["value"].to_pylist()) == [b"1", b"2"]
        (snapshot,) = table.snapshots()
        assert json.loads(snapshot.summary["odradek.commit"])["odradek.offsets"][topic] == {"0": 2}


def history(spark, path, options, arguments):
    """Runs in the driver. Returns the rows and the plan of a filter, or the error."""
    from odradek.spark_jobs.connector.cluster import DataLossError
    from odradek.spark_jobs.history import read_history

    try:
        frame = read_history(spark, path, options, **arguments)
    except (ValueError, DataLossError) as error:
        return str(error)
    rows = frame.orderBy("_kafka_partition", "_kafka_offset").drop(*(n for n in frame.columns if n.startswith("_")))
    spark.conf.set("spark.sql.maxMetadataStringLength", "1000")
    plan = frame.where("id = 2").select("id")._jdf.queryExecution().executedPlan().toString()
    return [[row.asDict(True) for row in rows.collect()], plan]


def test_history_joins_the_table_to_the_tail(job, kind, cluster, tmp_path):
    topic, path, schemas = make_topic(cluster, 2), tmp_path / "t", AvroFolder(tmp_path / "schemas")
    command = table_command(cluster, kind, path, topic, "--registry", schemas.path, "--partition-by", "day")
    options = {"kafka.bootstrap.servers": cluster.bootstrap, "subscribe": topic}
    arguments = {"format": kind, "registry": schemas.path}
    first = schemas.register(1, id="int", buyer=record("Buyer", name="string"))
    second = schemas.register(2, id="long", buyer=record("Buyer", age="int", name="string"), paid="boolean")
    send(cluster, topic, [Record(None, first(id=n, buyer={"name": "x"})) for n in (0, 1)])
    job.crash("commit", *command)
    stored = [{"id": n, "buyer": {"name": "x"}} for n in (0, 1)]
    assert job.call(history, path, options, arguments)[0] == stored

    new = [{"id": n, "buyer": {"name": "y", "age": 3}, "paid": True} for n in (2, 3)]
    send(cluster, topic, [Record(None, second(**new[0])), Record(None, b"rejected"), Record(None, second(**new[1]), 1)])
    send(cluster, topic, [Record(None, first(id=99, buyer={"name": "aborted"}))], abort=True)
    rows, plan = job.call(history, path, options, arguments)
    assert rows == [{"id": n, "buyer": {"name": "x", "age": None}, "paid": None} for n in (0, 1)] + new
    assert ("EqualTo(id,2)" if kind == "delta" else "id = 2") in plan
    assert "pass the registry or json_schema" in job.call(history, path, options, {"format": kind})
    assert f"there is no {kind} table at" in job.call(history, tmp_path / "missing", options, arguments)

    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    for each in admin.delete_records([TopicPartition(topic, 0, 3)]).values():
        each.result()
    assert f"the table ends at offset 2 of {topic}-0" in job.call(history, path, options, arguments)
