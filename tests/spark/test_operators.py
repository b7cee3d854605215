"""Stateful operators of Spark on our source, and triggers that need a source in the JVM."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Producer
from pyspark.sql.functions import expr

from odradek.spark_jobs.options.checks import OptionError
from tests.spark import connector
from tests.spark.test_stream import run_available_now, stream
from tests.spark.topics import make_topic, reader
from tests.support.cluster import Cluster
from tests.support.polling import eventually

START = 1_700_000_000_000
ROCKSDB = "org.apache.spark.sql.execution.streaming.state.RocksDBStateStoreProvider"


def produce(cluster: Cluster, topic: str, *values: str) -> None:
    """Records a second apart, in one partition."""
    producer = Producer({"bootstrap.servers": cluster.bootstrap})
    for n, value in enumerate(values):
        producer.produce(topic, value, partition=0, timestamp=START + 1000 * n)
    assert producer.flush(60) == 0


def text(spark: Any, cluster: Cluster, topic: str, as_: str) -> Any:
    frame = stream(spark, cluster, topic, startingOffsets="earliest").withWatermark("timestamp", "1 minute")
    return frame.selectExpr(f"cast(value as string) {as_}", f"timestamp {as_}_time")


def results(spark: Any, frame: Any, directory: Path) -> list[tuple[Any, ...]]:
    run_available_now(frame, directory)
    return sorted(tuple(row) for row in spark.read.parquet(str(directory / "out")).collect())


def test_drop_duplicates_within_watermark(spark: Any, cluster: Cluster, tmp_path: Path) -> None:
    topic = make_topic(cluster, 1)
    produce(cluster, topic, "a", "b", "a", "c", "b", "a")
    frame = text(spark, cluster, topic, "value").dropDuplicatesWithinWatermark(["value"]).select("value")
    assert results(spark, frame, tmp_path) == [("a",), ("b",), ("c",)]


def test_a_join_of_two_streams(spark: Any, cluster: Cluster, tmp_path: Path) -> None:
    left, right = make_topic(cluster, 1), make_topic(cluster, 1)
    produce(cluster, left, "a", "b", "c")
    produce(cluster, right, "b", "c", "c", "d")
    condition = "l = r and r_time between l_time - interval 1 minute and l_time + interval 1 minute"
    one, other = text(spark, cluster, left, "l"), text(spark, cluster, right, "r")
    frame = one.join(other, expr(condition)).select("l")
    assert results(spark, frame, tmp_path) == [("b",), ("c",), ("c",)]


def test_transform_with_state(spark: Any, cluster: Cluster, tmp_path: Path) -> None:
    from pyspark.sql import Row
    from pyspark.sql.streaming.stateful_processor import StatefulProcessor, StatefulProcessorHandle

    class Count(StatefulProcessor):
        def init(self, handle: StatefulProcessorHandle) -> None:
            self._count = handle.getValueState("count", "n int")

        def handleInputRows(self, key: Any, rows: Iterator[Row], timerValues: Any) -> Iterator[Row]:
            (before,) = self._count.get() or (0,)
            count = before + sum(1 for _ in rows)
            self._count.update((count,))
            yield Row(value=key[0], n=count)

        def close(self) -> None:
            """Nothing to do."""

    topic = make_topic(cluster, 1)
    produce(cluster, topic, "a", "b", "a")
    spark.conf.set("spark.sql.streaming.stateStore.providerClass", ROCKSDB)
    try:
        grouped = text(spark, cluster, topic, "value").groupBy("value")
        frame = grouped.transformWithState(Count(), "value string, n int", "Append", "None")
        assert results(spark, frame, tmp_path) == [("a", 2), ("b", 1)]
        produce(cluster, topic, "a")
        assert results(spark, frame, tmp_path) == [("a", 2), ("a", 3), ("b", 1)]
    finally:
        spark.conf.unset("spark.sql.streaming.stateStore.providerClass")


@pytest.mark.parametrize("trigger", [{"continuous": "1 second"}, {"realTime": "5 seconds"}], ids=str)
def test_triggers_that_need_the_jvm_are_sent_to_the_connector(spark, cluster, tmp_path, trigger):
    connector.require()
    topic, output = make_topic(cluster, 1), make_topic(cluster, 1)
    produce(cluster, topic, "a")

    def start(source, sink):
        server = {"kafka.bootstrap.servers": cluster.bootstrap}
        records = spark.readStream.format(source).load(**server, subscribe=topic, startingOffsets="earliest")
        writer = records.select("value").writeStream.format(sink).trigger(**trigger)
        writer = writer.outputMode("update" if "realTime" in trigger else "append")
        return writer.start(**server, topic=output, checkpointLocation=str(tmp_path / f"{source}-{sink}"))

    for formats in [("odradek", "kafka"), ("kafka", "odradek")]:
        with pytest.raises(OptionError, match=r'Use Spark\'s connector, format\("kafka"\)'):
            start(*formats)
    query = start("kafka", "kafka")
    try:
        eventually(lambda: query.exception() or reader(spark, cluster, output).count(), "the copied record")
        assert query.exception() is None
    finally:
        query.stop()
