"""Sums the accepted orders into a topic, and a Parquet table below ./data: python -m orders.revenue ADDRESS"""

import os
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import datetime
from pathlib import Path

from odradek.spark_jobs.source import register
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as f
from pyspark.sql.streaming.query import StreamingQuery

from orders.java import require_java
from orders.topics import Topics


@contextmanager
def session() -> Iterator[SparkSession]:
    """A small Spark that only this machine can reach. The end of the `with` block stops it and its queries."""
    require_java()
    os.environ.setdefault("SPARK_LOCAL_IP", "127.0.0.1")
    builder = (
        SparkSession.builder.master("local[2]")
        .config("spark.driver.extraJavaOptions", "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC")  # For a quick start.
        .config("spark.sql.shuffle.partitions", "1")  # The default of 200 suits a large cluster.
        .config("spark.sql.session.timeZone", "UTC")
        .config("spark.ui.enabled", "false")
        .config("spark.ui.showConsoleProgress", "false")
    )
    with ThreadPoolExecutor() as pool:  # Ctrl-C waits for this thread, because a half-started JVM would stay behind.
        spark = pool.submit(builder.getOrCreate).result()
    with spark:
        spark.sparkContext.setLogLevel("ERROR")
        register(spark)
        try:
            yield spark
        finally:
            for query in spark.streams.active:  # Otherwise their readers would keep waiting for the brokers.
                query.stop()


def revenue(spark: SparkSession, topics: Topics) -> DataFrame:
    """A row for each minute and country, once an order from ten minutes after its end has arrived."""
    source = {
        "kafka.bootstrap.servers": topics.servers,
        "subscribe": topics.accepted,
        "startingOffsets": "earliest",
        "columns": "value",
        "odradek.records.per.task": "10000",
    }
    records = spark.readStream.format("odradek").options(**source).load()
    order = f.from_json(f.col("value").cast("string"), "id string, at timestamp, country string, cents long")
    return (
        records.select(order.alias("order"))
        .select("order.*")
        .withWatermark("at", "10 minutes")
        .groupBy(f.window("at", "1 minute"), "country")
        .agg(f.sum("cents").alias("cents"))
        .select(f.date_format("window.start", "yyyy-MM-dd HH:mm").alias("minute"), "country", "cents")
    )


def start(spark: SparkSession, topics: Topics, directory: Path) -> list[StreamingQuery]:
    """Start a query for each sink. Each has its own checkpoint, from which it continues after a restart."""
    totals = revenue(spark, topics)
    to_topic = (
        totals.select(f.col("country").alias("key"), f.to_json(f.struct("*")).alias("value"))
        .writeStream.format("odradek")
        .option("kafka.bootstrap.servers", topics.servers)
        .option("topic", topics.revenue)
        .option("odradek.delivery", "effectively-once")
        .option("checkpointLocation", str(directory / "checkpoints" / "topic"))
    )
    to_table = (
        totals.writeStream.format("parquet")
        .option("path", str(directory / "revenue"))
        .option("checkpointLocation", str(directory / "checkpoints" / "table"))
    )
    return [writer.trigger(processingTime="1 second").start() for writer in (to_topic, to_table)]


def wait_for_windows(query: StreamingQuery, until: datetime, timeout: float = 300) -> None:
    """Wait until a query has written the windows that end by `until`. Raises the query's error if it fails."""
    deadline = time.monotonic() + timeout
    while not query.awaitTermination(1) and time.monotonic() < deadline:
        watermarks = [progress.eventTime.get("watermark") for progress in query.recentProgress]
        if any(datetime.fromisoformat(each) >= until for each in watermarks if each):
            return
    raise TimeoutError(f"the watermark has not reached {until}")


if __name__ == "__main__":
    topics = Topics.from_command_line(__doc__)
    with session() as spark:
        start(spark, topics, Path("data"))
        spark.streams.awaitAnyTermination()
