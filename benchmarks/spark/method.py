"""What the Spark benchmarks share: a session with a broker, the tuning of both sides, and the way to measure."""

from __future__ import annotations

import argparse
import contextlib
import os
import signal
import statistics
import sys
import tempfile
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from pyspark.sql import SparkSession

from benchmarks.method.targets import children
from odradek.dev.ports import free_ports
from odradek.dev.zookeeper.apache import EmbeddedZooKeeper
from odradek.spark_jobs.driver.session import say
from odradek.spark_jobs.jobs.target_topics import ensure_topics
from odradek.spark_jobs.source import register
from tests.spark import connector
from tests.support.cluster import CLOCK, python_environment, running_cluster

CONNECTOR, OURS = "kafka", "odradek"
PARTITIONS = 4
TICKS = os.sysconf("SC_CLK_TCK")
TUNED = {
    "kafka.check.crcs": "true",
    "kafka.fetch.max.wait.ms": "10",
    "kafka.max.partition.fetch.bytes": "8388608",
    "kafka.receive.buffer.bytes": "-1",
}
CONNECTOR_TUNED = {"kafka.max.poll.records": "10000"}
SINK_TUNED = {"kafka.batch.size": "524288", "kafka.linger.ms": "20"}
MAX_FOREIGN_CPU = 0.05
"""Of the CPU time in a run, the share that processes outside the benchmark may take."""

Row = dict[str, str]
Query = Callable[[str], float | None]
"""Runs with this format. It may return the seconds that count, where that is only a part of its time."""


def cpu_seconds(pid: int) -> float:
    """Own CPU time and that of children that have ended."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].split()
    except OSError:
        return 0.0
    return sum(map(int, fields[11:15])) / TICKS


def cpu_split() -> tuple[float, float]:
    """CPU seconds so far of all processes on the machine, and of this one with its descendants."""
    user, nice, system = map(int, Path("/proc/stat").read_text().split()[1:4])
    return (user + nice + system) / TICKS, sum(map(cpu_seconds, [os.getpid(), *children(os.getpid())]))


@dataclass
class Bench:
    """A session on `local[2]`, and one broker."""

    spark: Any
    bootstrap: str
    folder: Path
    formats: Sequence[str]
    rounds: int

    @property
    def processes(self) -> list[int]:
        """The JVM, and then its Python processes."""
        jvm = int(self.spark._jvm.java.lang.ProcessHandle.current().pid())
        return [jvm, *children(jvm)]

    def create(self, topic: str) -> None:
        ensure_topics({"kafka.bootstrap.servers": self.bootstrap}, {topic: PARTITIONS}, {"retention.ms": "-1"})

    def source(self, format_: str, topic: str) -> dict[str, str]:
        where = {"kafka.bootstrap.servers": self.bootstrap, "subscribe": topic, "startingOffsets": "earliest"}
        return where | TUNED | (CONNECTOR_TUNED if format_ == CONNECTOR else {})

    def read(self, format_: str, topic: str) -> Any:
        return self.spark.read.format(format_).options(**self.source(format_, topic)).load()

    def write(self, format_: str, topic: str, rows: Any) -> None:
        writer = rows.write.format(format_).mode("append").option("kafka.bootstrap.servers", self.bootstrap)
        writer.options(**SINK_TUNED, topic=topic).save()

    def once(self, query: Query, format_: str) -> tuple[float, float]:
        """Seconds, and the CPU seconds of Spark's processes."""
        cpu, start = sum(map(cpu_seconds, self.processes)), CLOCK.monotonic_ns()
        wall = query(format_) or (CLOCK.monotonic_ns() - start) / 1e9
        return wall, sum(map(cpu_seconds, self.processes)) - cpu

    def choose_connector(self, read: Query) -> None:
        """Sets the session to the faster of the connector's two batch readers."""

        def seconds(v1_sources: str) -> float:
            self.spark.conf.set("spark.sql.sources.useV1SourceList", v1_sources)
            return self.once(read, CONNECTOR)[0]

        if CONNECTOR in self.formats:
            read(CONNECTOR)  # the JVM compiles what both have in common
            self.spark.conf.set("spark.sql.sources.useV1SourceList", min(("", CONNECTOR), key=seconds))

    def compare(self, title: str, query: Query, ours: str, warm_up: Query | None = None) -> Row:
        """The median time of each format, after one run that warms it. They take turns. `ours` names our column."""
        for format_ in self.formats:
            (warm_up or query)(format_)
        rounds = [[self.once(query, format_) for format_ in self.formats] for _ in range(self.rounds)]
        row = {}
        for format_, runs in zip(self.formats, zip(*rounds, strict=True), strict=True):
            say(f"{title}, {format_}: " + ", ".join(f"{wall:.3f} s ({cpu:.2f} s of CPU time)" for wall, cpu in runs))
            row[ours if format_ == OURS else "Connector"] = f"{statistics.median(wall for wall, _ in runs):.2f} s"
        return row


def discard(rows: Any) -> None:
    rows.write.format("noop").mode("overwrite").save()


def parser_of(description: str | None) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="a 500th of the records and one round, as a check")
    parser.add_argument("--rounds", type=int, default=3, help="measured runs of each query (3)")
    parser.add_argument("--format", choices=(CONNECTOR, OURS), help="measure only this one")
    return parser


@contextlib.contextmanager
def _session(folder: Path, jars: Sequence[Path]) -> Iterator[Any]:
    os.environ.update(python_environment(), PYSPARK_PYTHON=sys.executable)
    spark = (
        SparkSession.builder.master("local[2]")
        .appName("benchmark")
        .config("spark.ui.enabled", "false")
        .config("spark.ui.showConsoleProgress", "false")
        .config("spark.driver.host", "127.0.0.1")
        .config("spark.driver.bindAddress", "127.0.0.1")
        .config("spark.driver.memory", "2g")
        .config("spark.jars", ",".join(map(str, connector.jars())))
        .config("spark.sql.warehouse.dir", str(folder / "warehouse"))
        .config("spark.driver.extraClassPath", os.pathsep.join(map(str, jars)))
        .config("spark.sql.session.timeZone", "UTC")
        .getOrCreate()
    )
    try:
        spark.sparkContext.setLogLevel("ERROR")
        register(spark)
        yield spark
    finally:
        spark.stop()


def markdown(rows: Sequence[Mapping[str, str]]) -> str:
    lines = [f"| {' | '.join(cells)} |" for cells in (rows[0], *(each.values() for each in rows))]
    return "\n".join([lines[0], "|---" * len(rows[0]) + "|", *lines[1:]])


@contextlib.contextmanager
def one_broker(settings: Mapping[str, str] | None = None) -> Iterator[tuple[str, Path]]:
    """Yields the broker's address and a temporary folder."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so that the broker ends too
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        zookeeper = EmbeddedZooKeeper(folder / "zookeeper", free_ports(1)[0], folder / "zookeeper.log")
        stack.callback(zookeeper.stop)
        zookeeper.wait_until_ready(CLOCK)
        cluster = stack.enter_context(running_cluster(["odradek"], folder / "cluster", zookeeper.connect, settings))
        yield cluster.bootstrap, folder


def run(
    options: argparse.Namespace, tables: Callable[[Bench, float], Iterable[list[Row]]], jars: Sequence[Path] = ()
) -> None:
    """Prints the tables in Markdown. `tables` is given the share of the full number of records."""
    with one_broker() as (bootstrap, folder), _session(folder, jars) as spark:
        formats = [options.format] if options.format else [CONNECTOR, OURS]
        bench = Bench(spark, bootstrap, folder, formats, 1 if options.quick else options.rounds)
        before = cpu_split()
        for rows in tables(bench, 0.002 if options.quick else 1):
            print(f"\n{markdown(rows)}\n", flush=True)
        everyone, own = (now - then for then, now in zip(before, cpu_split(), strict=True))
    foreign = max(0.0, 1 - own / everyone)
    print(f"other processes took {foreign:.0%} of the CPU time" + (": INVALID" if foreign > MAX_FOREIGN_CPU else ""))
