"""Longer checks of `table` and `archive`, run by `make test-long SUITE=spark-tables`.

ODRADEK_TEST_SPARK=4.0 runs the cases of tables on that minor version of Spark.
"""

import json
import shutil
from datetime import UTC, date, datetime
from decimal import Decimal

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from pyarrow.fs import FileSelector

from odradek.spark_jobs.tables.jars.cache import local_jars
from odradek.spark_jobs.tables.jars.selection import DELTA_SETTINGS, Installation, format_jars, s3_jars
from tests.spark.apicurio import apicurio
from tests.spark.connect import running_connect
from tests.spark.s3 import BUCKET, REGION, s3_server
from tests.spark.table_driver import SMALL, driver, jar_environment
from tests.spark.tables import (
    AvroFolder,
    Record,
    committed_records,
    forget_last_commit,
    read_table,
    record,
    send,
    table_command,
    values,
)
from tests.spark.test_schema_registry import AT, avro
from tests.spark.test_table import job, kind  # noqa: F401
from tests.spark.topics import fill, make_topic

# ruff: noqa: F811


@pytest.mark.parametrize("mode", [[], ["--upsert"]], ids=["append", "upsert"])
def test_nested_and_logical_types_evolve(job, kind, cluster, tmp_path, mode):
    topic, path, schemas = make_topic(cluster, 1), tmp_path / "t", AvroFolder(tmp_path / "schemas")
    command = table_command(cluster, kind, path, topic, "--registry", schemas.path, *mode)

    def containers(**fields):
        items, parts = record("Item", **fields), record("Part", **fields)
        return {"items": {"type": "array", "items": items}, "parts": {"type": "map", "values": parts}}

    first = schemas.register(1, **containers(n="int"), ratio="float")
    send(cluster, topic, [Record(b"a", first(items=[{"n": 1}], parts={"p": {"n": 2}}, ratio=0.5))])
    job.run(*command)
    logical = {
        "day": ({"type": "int", "logicalType": "date"}, date(2026, 1, 2)),
        "at": ({"type": "long", "logicalType": "timestamp-millis"}, datetime(2026, 1, 2, tzinfo=UTC)),
        "local": ({"type": "long", "logicalType": "local-timestamp-micros"}, datetime(2026, 1, 2, 3)),
        "price": ({"type": "bytes", "logicalType": "decimal", "precision": 6, "scale": 2}, Decimal("12.34")),
        "nothing": ("null", None),
    }
    types, new = ({name: pair[side] for name, pair in logical.items()} for side in (0, 1))
    second = schemas.register(2, **containers(tag="string", n="long"), RATIO="double", **types)
    item = {"n": 2**40, "tag": "t"}
    send(cluster, topic, [Record(b"b", second(items=[item], parts={"q": item}, RATIO=0.1, **new))])
    job.run(*command)
    old = {"items": [{"n": 1, "tag": None}], "parts": [("p", {"n": 2, "tag": None})], "ratio": 0.5}
    assert values(read_table(kind, path, by_files=True)) == [
        old | dict.fromkeys(new),
        {"items": [item], "parts": [("q", item)], "ratio": 0.1, **new},
    ]


@pytest.mark.parametrize("mode", [[], ["--upsert"]], ids=["append", "upsert"])
def test_paths_and_field_names_remain_text(job, kind, cluster, tmp_path, mode):
    topic, path, schema = make_topic(cluster, 1), tmp_path / "it's a `t` ${x}.y", tmp_path / "schema.json"
    names = ["a b", "c.d", "e`f", "${java:os.name}", "select", "value"]
    inner = {"type": "object", "properties": {name: {"type": "integer"} for name in names}}
    value = {name: number for number, name in enumerate(names)}
    row = {**value, "in,ner": value}
    send(cluster, topic, [Record(b"k", json.dumps(row).encode())])
    command = table_command(cluster, kind, path, topic, "--json-schema", schema, *mode)
    columns = {**inner["properties"], "in,ner": inner}
    schema.write_text(json.dumps({**inner, "properties": columns}))
    if kind == "delta" and mode:
        assert "cannot upsert a column named 'e`f'" in job.fail(*command)
        del columns["e`f"], row["e`f"]
        schema.write_text(json.dumps({**inner, "properties": columns}))
    job.run(*command)
    assert values(read_table(kind, path)) == [row]


def test_confluent_serializers_and_a_registry_server(job, kind, cluster, tmp_path):
    topic, path = make_topic(cluster, 1), tmp_path / "t"
    with apicurio(tmp_path) as url:
        send(cluster, topic, [Record(None, each) for each in avro(SchemaRegistryClient({"url": url}), topic)])
        job.run(*table_command(cluster, kind, path, topic, "--registry", url))
    assert values(read_table(kind, path)) == [
        {"id": 1, "at": AT, "gone": "x", "tags": None, "page": None},
        {"id": 1 << 40, "at": AT, "gone": None, "tags": [("a", "b")], "page": "/"},
    ]


def test_protobuf(job, kind, cluster, tmp_path):
    topic, path, schemas = make_topic(cluster, 1), tmp_path / "t", tmp_path / "schemas"
    schemas.mkdir()
    (schemas / "1.proto").write_text(
        'syntax = "proto3"; message Flag {} message Order { int32 id = 1; Flag paid = 2; }'
    )
    header = b"\0\0\0\0\x01\x02\x02"  # schema 1, second message
    send(cluster, topic, [Record(None, header + b"\x08\x07\x12\x00"), Record(None, header + b"\x08\x08")])
    job.run(*table_command(cluster, kind, path, topic, "--registry", schemas, "--message", "Order"))
    assert values(read_table(kind, path)) == [{"id": 7, "paid": True}, {"id": 8, "paid": None}]


def test_an_empty_topic_compaction_and_refusals(job, kind, cluster, tmp_path):
    topic, path = make_topic(cluster, 1), tmp_path / "t"
    command = table_command(cluster, kind, path, topic)
    assert job.run(*command)["records"] == 0
    assert read_table(kind, path).num_rows == 0
    for number in range(5):
        send(cluster, topic, [Record(None, b"%d" % number)])
        result = job.run(*command, *["--no-compact"] * (number < 4))
    assert result["files_compacted"] == 4
    forget_last_commit(path, kind)
    send(cluster, topic, [Record(None, b"5")])
    job.run(*command)
    assert values(read_table(kind, path)) == [{"value": b"%d" % number} for number in range(6)]
    assert "is not an archive" in job.fail("archive", path, "--topics", topic, "-b", cluster.bootstrap)
    shutil.move(path / "_odradek_table", tmp_path / "saved")
    assert job.run(*command)["records"] == 0
    other = tmp_path / "other"
    shutil.move(tmp_path / "saved", other / "_odradek_table")
    assert "does not exist" in job.fail(*table_command(cluster, kind, other, topic))


@pytest.mark.parametrize("kind", ["iceberg"], indirect=True, scope="module")
def test_a_catalog_table_whose_snapshots_expired_before_a_replay(job, kind, cluster, tmp_path):
    topic, path = make_topic(cluster, 1), tmp_path / "state"
    job.run(*table_command(cluster, kind, tmp_path / "unused", topic))
    command = table_command(cluster, kind, path, topic, "--iceberg-table", "lake.shop.orders")
    assert "--conf spark.sql.catalog.CATALOG" in job.fail(*command)
    for key, value in {"": "org.apache.iceberg.spark.SparkCatalog", ".type": "hadoop", ".warehouse": tmp_path}.items():
        job.sql(f"SET spark.sql.catalog.lake{key}={value}")
    send(cluster, topic, [Record(None, b"1"), Record(None, b"2")])
    job.run(*command)
    job.sql("CALL lake.system.rewrite_data_files(table => 'shop.orders', options => map('rewrite-all', 'true'))")
    job.sql("CALL lake.system.expire_snapshots('shop.orders', TIMESTAMP '2999-01-01 00:00:00')")
    assert job.sql("SELECT operation FROM lake.shop.orders.snapshots") == [{"operation": "replace"}]
    forget_last_commit(path, kind)
    assert job.run(*command)["records"] == 0
    assert values(read_table(kind, tmp_path / "shop" / "orders")) == [{"value": b"1"}, {"value": b"2"}]
    job.run(*table_command(cluster, kind, tmp_path / "second", topic, "--iceberg-table", "lake.shop.other"))
    assert "belongs to --iceberg-table lake.shop.orders" in job.fail(*command, "--iceberg-table", "lake.shop.other")


def archive_twice_and_restore(job, cluster, path, *options):
    topic = make_topic(cluster, 1)
    common = [path, *options, "--topics", topic, "-b", cluster.bootstrap]
    assert job.run("archive", *common)["partitions"] == []
    for first in (0, 10):
        fill(cluster, topic, 10, 1, first=first)
        result = job.run("archive", *common)
    assert (result["files_compacted"], result["partitions"][0]["records"]) == (1, 20)
    assert job.run("restore", *common, "--to", f"{topic}-new") == {"records": 20, "mismatches": []}


def test_archives_on_s3(cluster, tmp_path):
    with s3_server() as s3, driver(tmp_path, {**jar_environment(), **s3.environment()}) as job:
        archive_twice_and_restore(job, cluster, f"s3://{BUCKET}/delta", "--format", "delta")
        archive_twice_and_restore(job, cluster, f"s3a://{BUCKET}/parquet")
        # A rename that was interrupted between its copy and its deletion.
        files, state = s3.file_system(), f"{BUCKET}/parquet/_odradek"
        manifest = files.get_file_info(FileSelector(f"{state}/done"))[0]
        files.copy_file(manifest.path, f"{state}/manifests/{manifest.base_name}")
        options = ["--topics", "none", "--pattern", "--option", "failOnDataLoss=false", "-b", cluster.bootstrap]
        assert job.run("archive", f"s3a://{BUCKET}/parquet", *options)["partitions"][0]["records"] == 20
        assert files.get_file_info(FileSelector(f"{state}/manifests", allow_not_found=True)) == []


def test_history_under_spark_connect(cluster, tmp_path, monkeypatch):
    monkeypatch.setenv("ODRADEK_JAR_DIR", jar_environment()["ODRADEK_JAR_DIR"])
    jars = format_jars("delta", Installation.find().version_of("spark-core"))
    settings = {**SMALL, **DELTA_SETTINGS, "spark.driver.extraClassPath": ":".join(map(str, local_jars(jars)))}
    topic, path, schemas = make_topic(cluster, 1), tmp_path / "t", AvroFolder(tmp_path / "schemas")
    first, second = schemas.register(1, id="int"), schemas.register(2, id="long", paid="boolean")
    with running_connect(tmp_path, settings) as url, driver(tmp_path, jar_environment(), ["--master", url]) as job:
        send(cluster, topic, [Record(None, first(id=1))])
        job.run(*table_command(cluster, "delta", path, topic, "--registry", schemas.path, "--no-compact"))
        send(cluster, topic, [Record(None, b"rejected"), Record(None, second(id=2, paid=True))])
        options = {"kafka.bootstrap.servers": cluster.bootstrap, "subscribe": topic}
        assert job.call(history_rows, path, options, schemas.path) == [[1, None], [2, True]]


def history_rows(spark, path, options, registry):
    from odradek.spark_jobs.history import read_history

    return (
        read_history(spark, path, options, format="delta", registry=registry).select("id", "paid").sort("id").collect()
    )


def test_delta_and_s3_under_spark_connect(cluster, tmp_path, monkeypatch):
    spark = Installation.find()
    monkeypatch.setenv("ODRADEK_JAR_DIR", jar_environment()["ODRADEK_JAR_DIR"])
    jars = [*format_jars("delta", spark.version_of("spark-core")), *s3_jars(spark.version_of("hadoop-client-api"))]
    settings = {**SMALL, **DELTA_SETTINGS, "spark.driver.extraClassPath": ":".join(map(str, local_jars(jars)))}
    with s3_server() as s3:
        for name, value in s3.environment().items():
            monkeypatch.setenv(name, value)
        s3a = {"endpoint": s3.endpoint, "endpoint.region": REGION, "path.style.access": "true"}
        settings |= {f"spark.hadoop.fs.s3a.{key}": value for key, value in s3a.items()}
        with (
            running_connect(tmp_path, settings) as url,
            driver(tmp_path, {**jar_environment(), "SPARK_REMOTE": url}, []) as job,
        ):
            topic, path, schema = make_topic(cluster, 1), tmp_path / "t", tmp_path / "schema.json"
            schema.write_text('{"type": "integer"}')
            command = table_command(cluster, "delta", path, topic, "--json-schema", schema, "--upsert")
            command += ["--dead-letter-topic", f"{topic}-dead"]
            for number in range(2):
                send(cluster, topic, [Record(b"k", b"%d" % number), Record(b"k", b"bad %d" % number)])
                assert job.run(*command)["dead_letters"] == 1
            send(cluster, topic, [Record(b"k", b"bad 2")])
            assert job.fail(*command[:-2]).startswith(f"{topic}-0 offset 4: the value is not valid JSON")
            assert job.run(*command)["dead_letters"] == 1
            forget_last_commit(path, "delta")
            assert job.run(*command)["dead_letters"] == 0
            assert values(read_table("delta", path)) == [{"value": 1}]
            assert [each.value() for each in committed_records(cluster, f"{topic}-dead")] == [
                b"bad %d" % n for n in range(3)
            ]
            archive_twice_and_restore(job, cluster, tmp_path / "delta", "--format", "delta")
            archive_twice_and_restore(job, cluster, f"s3a://{BUCKET}/parquet")
