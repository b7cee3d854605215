"""With `--every`, a job works off its backlog in limited batches, and only then sleeps."""

import contextlib
import time
from unittest import mock

import pytest

from odradek.spark_jobs.driver.batches import waking
from odradek.spark_jobs.jobs import archive, windowed_counts
from odradek.spark_jobs.jobs.backup.progress import noted_position
from odradek.spark_jobs.jobs.mirror import Mirror
from tests.spark.topics import fill, make_topic, reader
from tests.support.polling import eventually

HOUR = "1 hour"


@pytest.fixture
def source(cluster):
    topic = make_topic(cluster, 1)
    fill(cluster, topic, 25, 1)
    return {"kafka.bootstrap.servers": cluster.bootstrap, "subscribe": topic, "maxOffsetsPerTrigger": "10"}


def test_an_archive(spark, source, tmp_path):
    files = archive.Archive(spark, str(tmp_path)).files

    def interrupt_when_complete(*_):
        eventually(lambda: (noted := noted_position(files)) and sum(noted.offsets.values()) == 25, "the third batch")
        raise KeyboardInterrupt

    waiting = mock.patch("pyspark.sql.streaming.StreamingQuery.awaitTermination", interrupt_when_complete)
    with waiting, contextlib.suppress(KeyboardInterrupt):
        archive.run(spark, str(tmp_path), source, HOUR, compact=False)
    assert archive.Archive(spark, str(tmp_path)).read().count() == 25


def test_a_mirror(spark, cluster, source, tmp_path):
    mirror = Mirror(spark, str(tmp_path), source, {"kafka.bootstrap.servers": cluster.bootstrap}, prefix="copy.")
    query = mirror.start(HOUR)
    try:
        eventually(lambda: mirror.totals["records"] == 25, "the third batch")
        fill(cluster, source["subscribe"], 1, 1)
        time.sleep(3)
        assert query.isActive
    finally:
        query.stop()
    assert (mirror.totals["batches"], mirror.totals["records"]) == (3, 25)


def test_windowed_counts_wake_again(spark, cluster, source, tmp_path):
    output, options = make_topic(cluster, 1), waking(source | {"startingOffsets": "earliest"}, "2 seconds")
    frame = windowed_counts.counts(spark, options, window="1 day", slide=None, watermark="1 day", by="topic")
    sink = {"kafka.bootstrap.servers": cluster.bootstrap, "topic": output}
    query = windowed_counts.start(frame, sink, mode="update", checkpoint=str(tmp_path), once=False)
    try:
        eventually(lambda: sum(each.numInputRows for each in query.recentProgress) == 25, "the backlog")
        fill(cluster, source["subscribe"], 1, 1)
        eventually(lambda: sum(each.numInputRows for each in query.recentProgress) == 26, "the new record")
    finally:
        query.stop()
    assert b'"count":26' in reader(spark, cluster, output).collect()[-1].value
