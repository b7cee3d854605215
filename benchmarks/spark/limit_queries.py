"""The queries of `benchmarks.spark.limits`. It runs as a script with each release, so it imports only public names."""

from __future__ import annotations

import json
import os
import re
import statistics
import sys
import tempfile
import threading
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

from confluent_kafka import Producer
from pyspark.sql import SparkSession

from odradek.spark_jobs.source import register

BACKLOG, IDLE, WRITTEN = "backlog", "idle", "written"
ARROW_BYTES = "spark.sql.execution.arrow.maxBytesPerBatch"
BATCHES = 10


class Setup(NamedTuple):
    bootstrap: str
    metrics_url: str
    folder: str
    jars: str
    formats: dict[str, str]
    """By the name of their column."""
    has_byte_limit: bool
    scale: float
    rounds: int


def machine_cpu_seconds() -> float:
    return sum(map(int, Path("/proc/stat").read_text().split()[1:4])) / os.sysconf("SC_CLK_TCK")


def produce(bootstrap: str, topic: str, partitions: int, count: int, size: int) -> None:
    producer = Producer({"bootstrap.servers": bootstrap, "linger.ms": 100, "batch.size": 16_384})
    for number in range(count):
        producer.produce(topic, os.urandom(size), partition=number % partitions)
        if number % 20_000 == 19_999:
            producer.flush(120)
    assert producer.flush(120) == 0


def discard(rows: Any) -> None:
    rows.write.format("noop").mode("overwrite").save()


class Queries:
    """The measurements of one format."""

    def __init__(self, spark: Any, setup: Setup, format_: str) -> None:
        self._spark, self._setup, self._format = spark, setup, format_
        self._server = {"kafka.bootstrap.servers": setup.bootstrap}
        self._is_ours = format_ == "odradek"

    def figures(self) -> Iterator[tuple[str, str]]:
        yield "Ten batches of 100 offsets on a backlog: fetched", self._fetched()
        yield "Planning on 50 partitions, caught up, `maxOffsetsPerTrigger`", self._planning(maxOffsetsPerTrigger=10**6)
        yield "Stream of 300 MB, `maxOffsetsPerTrigger`: CPU time", self._backlog(maxOffsetsPerTrigger=32_768)
        if self._is_ours and self._setup.has_byte_limit:
            yield "Stream of 300 MB, `maxBytesPerTrigger`: CPU time", self._backlog(maxBytesPerTrigger="64m")
            yield "Planning on 50 partitions, caught up, `maxBytesPerTrigger`", self._planning(maxBytesPerTrigger="8m")
        yield "Batch read of 300 MB: CPU time", self._cpu(lambda: discard(self._read(BACKLOG)))
        yield "Write of 1 million records of 100 B: CPU time", self._cpu(self._write)
        if self._is_ours:
            self._spark.conf.set(ARROW_BYTES, 2**31 - 1)
            yield "Write without `arrow.maxBytesPerBatch`: CPU time", self._cpu(self._write)
            self._spark.conf.unset(ARROW_BYTES)
        first = {"endingOffsets": json.dumps({WRITTEN: dict.fromkeys(range(4), self._count() // 4)})}
        yield "Read of these records: CPU time", self._cpu(lambda: discard(self._read(WRITTEN, **first)))
        narrow = first | ({"columns": "value"} if self._is_ours else {})
        yield "The same with only `value`", self._cpu(lambda: discard(self._read(WRITTEN, **narrow).select("value")))

    def _count(self) -> int:
        return round(10**6 * self._setup.scale)

    def _read(self, topic: str, **options: str) -> Any:
        return self._spark.read.format(self._format).load(**self._server, subscribe=topic, **options)

    def _write(self) -> None:
        rows = self._spark.range(self._count()).selectExpr("repeat('x', 100) value", "int(id % 4) partition")
        rows.write.format(self._format).mode("append").save(**self._server, topic=WRITTEN)

    def _cpu(self, query: Callable[[], None]) -> str:
        """The median after one run that warms the query."""
        seconds = []
        for _ in range(1 + self._setup.rounds):
            before = machine_cpu_seconds()
            query()
            seconds.append(machine_cpu_seconds() - before)
        return f"{statistics.median(seconds[1:]):.2f} s"

    def _stream(self, write: Callable[[Any], None], **options: Any) -> Any:
        """Pass the first batches of a stream to `write`, and return the stopped query. Raises what makes it fail."""
        is_done = threading.Event()
        records = self._spark.readStream.format(self._format).load(**self._server, **options)
        writer = records.writeStream.foreachBatch(lambda rows, at: write(rows) if at < BATCHES else is_done.set())
        query = writer.start(checkpointLocation=tempfile.mkdtemp(dir=self._setup.folder))
        while not is_done.is_set():
            query.awaitTermination(1)
        query.stop()
        return query

    def _backlog(self, **limit: Any) -> str:
        reader = self._spark.readStream.format(self._format).options(**self._server, startingOffsets="earliest")
        writer = reader.load(subscribe=BACKLOG, **limit).writeStream.format("noop").trigger(availableNow=True)
        folder = self._setup.folder
        return self._cpu(lambda: writer.start(checkpointLocation=tempfile.mkdtemp(dir=folder)).awaitTermination())

    def _sent_bytes(self) -> float:
        with urllib.request.urlopen(self._setup.metrics_url, timeout=60) as response:
            found = re.search(r"^kafka_server_brokertopicmetrics_bytesout_total (\S+)", response.read().decode(), re.M)
        return float(found[1]) if found else 0

    def _fetched(self) -> str:
        before = self._sent_bytes()
        self._stream(discard, subscribe=BACKLOG, startingOffsets="earliest", maxOffsetsPerTrigger=100)
        return f"{(self._sent_bytes() - before) / 1e6:.0f} MB"

    def _planning(self, **limit: Any) -> str:
        """A thousand records arrive during each batch."""
        query = self._stream(lambda _: produce(self._setup.bootstrap, IDLE, 50, 1000, 200), subscribe=IDLE, **limit)
        batches = query.recentProgress[2:BATCHES]
        return f"{statistics.median(each.durationMs['latestOffset'] for each in batches):.0f} ms"


def main(setup: Setup) -> None:
    settings: dict[str, Any] = {
        "spark.ui.enabled": "false",
        "spark.ui.showConsoleProgress": "false",
        "spark.driver.host": "127.0.0.1",
        "spark.driver.bindAddress": "127.0.0.1",
        "spark.log.level": "ERROR",
        "spark.jars": setup.jars,
    }
    with SparkSession.builder.master("local[2]").config(map=settings).getOrCreate() as spark:
        register(spark)
        found = []
        for column, format_ in setup.formats.items():
            for row, figure in Queries(spark, setup, format_).figures():
                print(f"{row}, {column}: {figure}", file=sys.stderr)
                found.append((row, column, figure))
    print(json.dumps(found))


if __name__ == "__main__":
    main(Setup(*json.loads(sys.argv[1])))
