"""Records whose timestamps Spark or Python cannot hold, as from a producer that sends nanoseconds, in every job."""

import re

import pytest

from odradek.spark_jobs.jobs import archive, mirror, restore, topic_report
from tests.spark.tables import Record, committed_records, read_table, send, table_command
from tests.spark.test_table import job, kind  # noqa: F401
from tests.spark.topics import make_topic

# ruff: noqa: F811

MILLIS = 1_700_000_000_000
MICROS, NANOS = MILLIS * 10**3, MILLIS * 10**6
MIXED = [NANOS + 1, MILLIS, 2**63 - 1, MICROS, NANOS]


def topic_with(cluster, timestamps):
    topic = make_topic(cluster, 1)
    send(cluster, topic, [Record(b"k", b"%d" % n, 0, each) for n, each in enumerate(timestamps)])
    return topic, {"kafka.bootstrap.servers": cluster.bootstrap, "subscribe": topic}


def contents(cluster, topic):
    return [(each.value(), each.timestamp(), each.headers()) for each in committed_records(cluster, topic)]


def test_a_mirror_copies_them(spark, cluster, tmp_path):
    topic, source = topic_with(cluster, MIXED)
    target = {"kafka.bootstrap.servers": cluster.bootstrap}
    mirror.run(mirror.Mirror(spark, str(tmp_path), source, target, prefix="copy."), None)
    assert contents(cluster, f"copy.{topic}") == contents(cluster, topic)


@pytest.mark.parametrize("timestamps", [MIXED, [NANOS]], ids=["mixed", "alone"])
def test_an_archive_restores_them(spark, cluster, tmp_path, timestamps):
    topic, source = topic_with(cluster, timestamps)
    archive.run(spark, str(tmp_path), source, None, compact=True)
    result = restore.run(spark, str(tmp_path), {"kafka.bootstrap.servers": cluster.bootstrap}, target=f"{topic}-copy")
    assert contents(cluster, f"{topic}-copy") == contents(cluster, topic)
    assert result == {"records": len(timestamps), "mismatches": []}


def test_a_report_counts_them(spark, cluster):
    topic, source = topic_with(cluster, MIXED)
    numbers = topic_report.measure(spark, source, {})
    assert (numbers["topics"][0]["records"], sum(numbers["times"][topic].values())) == (5, 2)
    assert re.search(r">5\d{4}-\d\d-\d\d ", topic_report.report(numbers))


def test_an_upsert_orders_partitions_by_them(job, kind, cluster, tmp_path):
    topic, path = make_topic(cluster, 2), tmp_path / "t"
    command = table_command(cluster, kind, path, topic, "--upsert", "--no-compact", "--partition-by", "day")
    first = [Record(b"at once", b"old", 1, NANOS), Record(b"at once", b"new", 0, NANOS + 1)]
    first += [Record(b"later", b"old", 1, NANOS), Record(b"late", b"new", 0, NANOS + 1)]
    for records in (first, [Record(b"later", b"new", 0, NANOS + 1), Record(b"late", b"old", 1, NANOS)]):
        send(cluster, topic, records)
        job.run(*command)
    rows = read_table(kind, path).to_pylist()
    assert [(row["value"], row["_kafka_timestamp"]) for row in rows] == [(b"new", None)] * 3
    assert rows[0]["_kafka_headers"][-1] == {"key": "odradek.timestamp", "value": b"%d" % (NANOS + 1)}
