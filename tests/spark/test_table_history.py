"""`read_history` must return what the table has once the job has caught up."""

import json
import logging
import re

import pytest

from tests.spark.tables import AvroFolder, Record, erase_history, record, send, sql_name, table_command, way_back
from tests.spark.test_table import job, kind  # noqa: F401
from tests.spark.topics import make_topic

# ruff: noqa: F811


def contents(frame):
    return [frame.schema.simpleString(), frame.orderBy("_kafka_partition", "_kafka_offset").toJSON().collect()]


def stored(spark, name):
    return contents(spark.table(name))


def history(spark, path, options, arguments):
    """Runs in the driver. Returns the contents, the warnings, and the Spark jobs of the call."""
    from odradek.spark_jobs.history import logger, read_history

    warnings, handler = [], logging.Handler()
    handler.emit = lambda each: warnings.append(each.getMessage())
    scheduler = spark._jsc.sc().dagScheduler()
    before = scheduler.numTotalJobs()
    logger.addHandler(handler)
    try:
        frame = read_history(spark, path, options, **arguments)
    except ValueError as error:
        return str(error)
    finally:
        logger.removeHandler(handler)
    return [scheduler.numTotalJobs() - before, warnings, contents(frame)]


class Table:
    def __init__(self, job, kind, cluster, path, *more, **decoding):
        self.job, self.kind, self.path, self.topic = job, kind, path, make_topic(cluster, 2)
        dead = ["--dead-letter-topic", f"{self.topic}-dead", "--no-compact"]
        self.command = table_command(cluster, kind, path, self.topic, *dead, *more)
        self.arguments = {"kafka.bootstrap.servers": cluster.bootstrap, "subscribe": self.topic}, decoding

    def history(self):
        options, decoding = self.arguments
        return self.job.call(history, self.path, options, {"format": self.kind, **decoding})

    def compare(self, rejected):
        _, warnings, found = self.history()
        assert self.job.run(*self.command)["dead_letters"] == rejected
        assert found == self.job.call(stored, sql_name(self.job, self.kind, self.path))
        assert warnings == [f"left out {rejected} rejected records after the table's offsets"] * bool(rejected)


def test_new_conflicting_and_refused_schemas(job, kind, cluster, tmp_path):
    schemas = AvroFolder(tmp_path / "schemas")
    levels = ["--partition-by", "day", "--partition-by", "country"]
    table = Table(job, kind, cluster, tmp_path / "t", "--registry", schemas.path, *levels, registry=schemas.path)

    def lines(**fields):
        line = record("Line", **fields)
        return {"list": {"type": "array", "items": line}, "map": {"type": "map", "values": "Line"}}

    first = schemas.register(1, id="int", country="string", **lines(sku="string"))
    old = first(id=1, country="de", list=[{"sku": "a"}], map={"k": {"sku": "b"}})
    send(cluster, table.topic, [Record(b"k", old)])
    job.run(*table.command)

    never = schemas.register(2, never="int", code="boolean")
    loses, wins = schemas.register(3, code="string"), schemas.register(4, code="long", ID="double")
    nested = schemas.register(5, **lines(size="int", SKU="string"))
    refused, reserved = schemas.register(6, country="string", unseen="int"), schemas.register(7, _kafka_schema_id="int")
    good = [
        wins(code=7, ID=1.0),
        old,
        None,
        nested(list=[{"size": 1, "SKU": "c"}], map={"k": {"size": 2, "SKU": "d"}}),
        wins(code=8, ID=2.0),
    ]
    bad = [loses(code="x"), refused(country="x" * 300, unseen=1), reserved(_kafka_schema_id=1), b"", b"\0\0\0\0\x63"]
    bad.append(schemas.register(8, _kafka_schema_name="string")(_kafka_schema_name="fits the job's own column"))
    truncated = never(never=1, code=True)[:-1]
    send(cluster, table.topic, [Record(None, each) for each in (truncated, *good, *bad, old[:-1])])
    send(cluster, table.topic, [Record(b"other", old, 1)])
    table.compare(rejected=len(bad) + 2)

    send(cluster, table.topic, [Record(None, old)])
    schemas.register(1, id="long")
    assert "the registry has another schema 1" in table.history()


@pytest.mark.parametrize("kind", ["delta"], indirect=True, scope="module")
@pytest.mark.parametrize("is_json", [False, True], ids=["bytes", "json"])
def test_values_without_a_registry(job, kind, cluster, tmp_path, is_json):
    schema = json.dumps({"type": "object", "properties": {"n": {"type": "integer"}, "any": {}}})
    (file := tmp_path / "schema.json").write_text(schema)
    options, decoding = (["--json-schema", file], {"json_schema": schema}) if is_json else ([], {})
    table = Table(job, kind, cluster, tmp_path / "t", *options, **decoding)
    send(cluster, table.topic, [Record(b"gone", None)])
    job.run(*table.command)
    send(cluster, table.topic, [Record(None, each) for each in (b'{"n": 1, "any": [2]}', b'{"n": "x"}', b"", None)])
    table.compare(rejected=2 * is_json)


def test_one_job_and_the_same_rows_after_rollbacks_and_maintenance(job, kind, cluster, tmp_path):
    table = Table(job, kind, cluster, tmp_path / "t")
    for value in (b"1", b"2", b"3"):
        back = value == b"3" and way_back(job, kind, table.path)
        send(cluster, table.topic, [Record(None, value)])
        job.run(*table.command)
    send(cluster, table.topic, [Record(None, b"4")])
    expected = table.history()[2]
    assert len(expected[1]) == 4
    assert table.history() == [1 + (kind == "iceberg"), [], expected]  # Iceberg's snapshots are a table
    job.sql(back)
    assert table.history()[2] == expected
    job.run(*table.command)
    erase_history(job, kind, table.path)
    assert table.history()[2] == expected


@pytest.mark.parametrize("kind", ["delta"], indirect=True, scope="module")
def test_a_missing_table_and_an_upsert_table(job, kind, cluster, tmp_path):
    table = Table(job, kind, cluster, tmp_path / "t", "--upsert")
    send(cluster, table.topic, [Record(b"k", b"v")])
    job.run(*table.command)
    assert not re.findall(r"WARN (?:DataSourceManager|.*locally checkpointed).*", job.log())
    assert "is an upsert table" in table.history()
    table.path = tmp_path / "missing"
    assert "there is no delta table at" in table.history()
