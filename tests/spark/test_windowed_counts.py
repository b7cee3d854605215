"""Counts by window: append gives each window once, update its last count."""

from __future__ import annotations

import json
from collections import Counter
from pathlib import Path
from typing import Any

import pytest

from odradek.spark_jobs.jobs import windowed_counts
from tests.spark.tables import Record, committed_records, send
from tests.spark.topics import fill, make_topic, reader
from tests.support.cluster import CLOCK, Cluster


@pytest.mark.parametrize("mode", ["append", "update"])
def test_counts(spark: Any, cluster: Cluster, tmp_path: Path, mode: str) -> None:
    topic, output = make_topic(cluster), make_topic(cluster, 1)
    sent = fill(cluster, topic, 1000)
    server = {"kafka.bootstrap.servers": cluster.bootstrap}
    source = {**server, "subscribe": topic, "startingOffsets": "earliest"}
    spark.conf.set("spark.sql.session.timeZone", "UTC")
    frame = windowed_counts.counts(spark, source, window="100 milliseconds", slide=None, watermark="1 second", by="key")
    checkpoint = str(tmp_path)
    query = windowed_counts.start(frame, {**server, "topic": output}, mode=mode, checkpoint=checkpoint, once=True)
    assert query.awaitTermination(120)
    found: dict[tuple[str, str | None], int] = {}
    for row in reader(spark, cluster, output).orderBy("offset").collect():
        value = json.loads(row.value)
        place = (value["window_start"], value["key"])
        assert mode == "update" or place not in found
        found[place] = value["count"]
    expected = Counter((n // 100, None if key is None else key.decode()) for n, (_, key, _) in enumerate(sent))
    if mode == "update":
        assert {((int(start[20:23]) // 100), key): count for (start, key), count in found.items()} == dict(expected)
    else:
        # The newest event closes no window: the watermark is a second behind it.
        assert found == {}
        fill(cluster, topic, 3, first=10_000)
        query = windowed_counts.start(frame, {**server, "topic": output}, mode=mode, checkpoint=checkpoint, once=True)
        assert query.awaitTermination(120)
        values = [json.loads(row.value) for row in reader(spark, cluster, output).collect()]
        counted = {(int(v["window_start"][20:23]) // 100, v["key"]): v["count"] for v in values}
        assert counted == dict(expected)
        assert len(values) == len(expected)


@pytest.mark.parametrize("mode", ["append", "update"])
def test_a_record_from_the_future_makes_no_other_late(spark, cluster, tmp_path, mode):
    topic, output = make_topic(cluster, 1), make_topic(cluster, 1)
    server, now = {"kafka.bootstrap.servers": cluster.bootstrap}, CLOCK.wall_ms()
    source = {**server, "subscribe": topic, "startingOffsets": "earliest"}
    frame = windowed_counts.counts(spark, source, window="1 minute", slide=None, watermark="5 minutes", by="key")

    def run(*records):
        send(cluster, topic, [Record(key, b"", 0, now + minutes * 60_000) for key, minutes in records])
        sink = {**server, "topic": output}
        assert windowed_counts.start(frame, sink, mode=mode, checkpoint=str(tmp_path), once=True).awaitTermination(120)

    run((b"first", -60), (b"tomorrow", 24 * 60))
    run(*[(b"on time", -30)] * 100, (b"late", -90), (b"open", -1))
    found = {each["key"]: each["count"] for each in (json.loads(m.value()) for m in committed_records(cluster, output))}
    assert found == {"first": 1, "on time": 100} | ({"tomorrow": 1, "open": 1} if mode == "update" else {})


def test_a_checkpoint_of_the_earlier_plan_continues(spark, cluster, tmp_path, monkeypatch):
    topic, output = make_topic(cluster, 1), make_topic(cluster, 1)
    server = {"kafka.bootstrap.servers": cluster.bootstrap}

    def run(*records):
        send(cluster, topic, records)
        source, sink = {**server, "subscribe": topic, "startingOffsets": "earliest"}, {**server, "topic": output}
        frame = windowed_counts.counts(spark, source, window="1 minute", slide=None, watermark="1 minute", by="key")
        query = windowed_counts.start(frame, sink, mode="update", checkpoint=str(tmp_path), once=True)
        assert query.awaitTermination(120)

    with monkeypatch.context() as patch:
        patch.setattr(windowed_counts, "_with_watermark", lambda rows, delay: rows.withWatermark("timestamp", delay))
        run(Record(b"k", b""))
    run(Record(b"k", b""), Record(b"late", b"", 0, 1000))
    assert [json.loads(each.value())["count"] for each in committed_records(cluster, output)] == [1, 2]
