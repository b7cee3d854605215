"""Typed reads of orders: `from_schema_registry` and `read_history` beside Spark's connector and its decoding functions.

It prints three tables in Markdown. A time includes the calls that build the query, and the sides of a comparison must
return the same values.

formats: each format has a topic of one schema version, and one of ten versions in turn. All columns are read into a
`noop` sink. Only ours validates JSON. For ten Avro versions, the connector has a `from_avro` for each. It is tuned as
in `benchmarks.spark.source`, and uses the faster of its two implementations.

history: three queries on Avro topics of two sizes. Their Delta Lake tables are partitioned by day and lack the last 1%.
The filter is on a field of the value. "By timestamp" is the connector limited to that day by its options, which works
only because the field equals the record's timestamp.

memory: the typed read of those two topics, before any other query.

    python -m benchmarks.spark.typed [--quick] [--json] [--rows 500000] [--times 4] [--only 'avro-10|history']
"""

from __future__ import annotations

import argparse
import contextlib
import functools
import itertools
import json
import os
import re
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent import futures
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from confluent_kafka import Producer
from google.protobuf import descriptor_pb2
from pyspark.sql import functions as f
from pyspark.sql.avro.functions import from_avro
from pyspark.sql.protobuf.functions import from_protobuf

from benchmarks.spark import orders
from benchmarks.spark.source import CONNECTOR_TUNED, MAX_FOREIGN_CPU, TUNED, Measured, Meter, Query, cpu_split, session
from odradek.dev.children.child import free_ports
from odradek.dev.zookeeper.apache import EmbeddedZooKeeper
from odradek.schemas.framing import frame_head
from odradek.schemas.protobuf.files import files_of
from odradek.schemas.registry.client import open_registry
from odradek.spark_jobs.driver.session import say
from odradek.spark_jobs.history import read_history
from odradek.spark_jobs.jobs import table
from odradek.spark_jobs.jobs.target_topics import ensure_topics
from odradek.spark_jobs.schemas import from_schema_registry
from odradek.spark_jobs.schemas.decoding import make_decoder, spark_type
from odradek.spark_jobs.tables.columns.decoding import RegistryValues
from odradek.spark_jobs.tables.jars.cache import local_jars
from odradek.spark_jobs.tables.jars.selection import DELTA, DELTA_SETTINGS, format_jars
from tests.reference.kafka import cache_folder
from tests.spark import connector
from tests.spark.apicurio import PLUGIN
from tests.support.cluster import CLOCK, Cluster, running_cluster
from tests.support.fetched import fetched_once

PARTITIONS = 4
DAYS = 4
"""Of a topic with ``--rows`` orders. A larger one has as many orders a day."""
DAY = {"startingTimestamp": orders.FIRST_MS + orders.DAY_MS, "endingTimestamp": orders.FIRST_MS + 2 * orders.DAY_MS}
ALL, AGGREGATE, FILTER = "All columns", "Aggregate of five columns", "One day, three columns"
QUERIES: dict[str, Callable[[Any], Any]] = {
    ALL: lambda rows: rows.write.format("noop").mode("overwrite").save(),
    AGGREGATE: lambda rows: sorted(
        rows.groupBy("state").agg(f.expr("struct(count(note), sum(id), max(total), max(address.zip))")).collect()
    ),
    FILTER: lambda rows: (
        rows.where("at >= timestamp'2026-01-02' AND at < timestamp'2026-01-03'")
        .selectExpr("count(note)", "sum(id)")
        .collect()
    ),
}
NAMES = {"avro": "Avro", "protobuf": "Protobuf", "json": "JSON"}
HEAP_SAMPLE_S = 1
WARM_CALLS = 3
"""For each query. Of `read_history`, whose time goes to Spark's planner, which the JVM compiles late."""
Row = dict[str, str]


@dataclass
class Topic:
    """The orders of one format, and the ways to read them."""

    spark: Any
    bootstrap: str
    folder: Path
    format: str
    versions: int
    rows: int
    days: int

    @property
    def name(self) -> str:
        return f"{self.format}-{self.versions}-{self.days}"

    @property
    def source(self) -> dict[str, str]:
        return {"kafka.bootstrap.servers": self.bootstrap, "subscribe": self.name, **TUNED}

    @property
    def registry(self) -> str:
        return str(self.folder / "schemas")

    @functools.cached_property
    def _unsent(self) -> Iterator[tuple[int, int, bytes]]:
        """The number, time and value of each order."""
        ensure_topics({"kafka.bootstrap.servers": self.bootstrap}, {self.name: PARTITIONS}, {"retention.ms": "-1"})
        times = range(orders.FIRST_MS, 2**63, self.days * orders.DAY_MS // self.rows)[: self.rows]
        written = [orders.schema(self.format, n + 1) for n in range(self.versions)]
        return zip(itertools.count(), times, orders.values(written, times))

    def produce(self, count: int | None = None) -> None:
        """So many further orders, or all that remain. Each partition has all versions in turn."""
        producer = Producer({"bootstrap.servers": self.bootstrap, "linger.ms": 200, "enable.idempotence": True})
        name = self.name
        for n, at, value in itertools.islice(self._unsent, count):
            producer.produce(name, value, partition=n // orders.VERSIONS % PARTITIONS, timestamp=at)
            if n % 50_000 == 0:
                assert producer.flush(120) == 0
        assert producer.flush(120) == 0

    def store(self) -> None:
        """Run the table job."""
        values = RegistryValues(open_registry(self.registry))
        table.run(self.spark, str(self.folder / self.name), self.source, values, partition_by=["day(at)"])

    def ours(self) -> Any:
        records = self.spark.read.format("odradek").options(**self.source).load()
        reader = orders.schema(self.format, self.versions)
        return from_schema_registry(records, self.registry, schema_id=reader.id).select("value.*")

    def theirs(self, **limits: int) -> Any:
        records = self.spark.read.format("kafka").options(**self.source, **CONNECTOR_TUNED, **limits).load()
        reader, payload = orders.schema(self.format, self.versions), f.expr("substring(value, 6)")
        if self.format == "json":
            value = f.from_json(payload.cast("string"), spark_type(make_decoder("", reader, None).arrow_type))
        elif self.format == "protobuf":
            files = descriptor_pb2.FileDescriptorSet(file=files_of(reader)).SerializeToString()
            value = from_protobuf(f.expr("substring(value, 7)"), "Order", None, {"emit.default.values": "true"}, files)
        else:
            value = from_avro(payload, reader.text)
            for writer in (orders.schema("avro", n) for n in range(1, self.versions)):
                resolved = from_avro(payload, writer.text, {"avroSchema": reader.text})
                value = f.when(f.substring("value", 1, 5) == f.lit(frame_head(writer.id)), resolved).otherwise(value)
        return records.select(value.alias("value")).select("value.*")

    def history(self) -> Any:
        path = str(self.folder / self.name)
        return read_history(self.spark, path, self.source, format="delta", registry=self.registry)


class Bench:
    """Measures the topics of one session."""

    def __init__(self, spark: Any, cluster: Cluster, rounds: int) -> None:
        self._spark, self._rounds = spark, rounds
        self._meter = Meter(spark, cluster, 0)  # each comparison warms its own queries

    def _times(self, sides: Mapping[str, Callable[[], Any]], rounds: int | None = None) -> dict[str, Measured]:
        """The sides must return equal results."""
        results: list[Any] = []

        def keep(run: Callable[[], Any]) -> None:
            results.append(run())

        queries = {name: Query(functools.partial(keep, run), 0, 0) for name, run in sides.items()}
        found = {each.name: each for each in self._meter.measure(queries, rounds or self._rounds)}
        assert all(each == results[0] for each in results), f"{', '.join(sides)} return different results"
        return found

    def memory(self, topic: Topic, rows: int) -> Row:
        """The peaks during a typed read. A Python worker's includes all earlier reads."""
        jvm, samples = self._spark._jvm, list[int]()
        heap = jvm.java.lang.management.ManagementFactory.getMemoryMXBean()
        arrow = jvm.org.apache.spark.sql.util.ArrowUtils.rootAllocator()
        with futures.ThreadPoolExecutor(1) as pool:
            read = pool.submit(self._times, {"": lambda: QUERIES[ALL](topic.ours())}, 1)
            while not futures.wait([read], HEAP_SAMPLE_S).done or not samples:
                heap.gc()
                samples.append(heap.getHeapMemoryUsage().getUsed())
        peaks = {
            "JVM: live heap": max(samples),
            "JVM: Arrow buffers": arrow.getPeakMemoryAllocation(),
            "Largest Python worker": read.result()[""].python_memory,
        }
        return {"Orders": f"{rows:,}", **{name: f"{size / 1e6:.0f} MB" for name, size in peaks.items()}}

    def choose_connector(self, topic: Topic) -> None:
        """Set the session to the faster implementation."""

        def use(v1_sources: str) -> None:
            self._spark.conf.set("spark.sql.sources.useV1SourceList", v1_sources)

        def read(v1_sources: str) -> None:
            use(v1_sources)
            QUERIES[ALL](topic.theirs())

        both = {each: functools.partial(read, each) for each in ("parquet,kafka", "parquet")}
        self._times(both, 1)
        use(min(self._times(both, 1).values(), key=lambda each: each.wall).name)

    def formats(self, topic: Topic) -> Row:
        sides = {"connector": topic.theirs, "odradek": topic.ours}
        self._times(_applied(_digest, sides), 1)  # this also warms them
        theirs, ours = self._times(_applied(QUERIES[ALL], sides)).values()
        return {
            "Format": NAMES[topic.format],
            "Schema versions": str(topic.versions),
            "Connector": _seconds(theirs),
            "`from_schema_registry`": _seconds(ours),
            "Ratio": f"{theirs.wall / ours.wall:.2f}",
            "Ratio of CPU time": f"{theirs.client_cpu / ours.client_cpu:.2f}",
        }

    def history(self, topic: Topic, *, is_large: bool) -> Iterator[Row]:
        """A large topic comes when all is warm, and is read whole only once for each query and side."""
        kept = topic.history()
        for title, query in QUERIES.items():
            sides = {"call": topic.history, "further": lambda: kept}
            if title == FILTER:
                sides["limited"] = functools.partial(topic.theirs, **DAY)
            whole = {"connector": topic.theirs, "typed": topic.ours}
            if is_large:
                found = self._times(_applied(query, sides | whole), 1) | self._times(_applied(query, sides))
            else:
                self._times(_applied(query, sides), WARM_CALLS)
                found = self._times(_applied(query, sides | whole))
            yield {
                "Orders": f"{topic.rows:,}",
                "Query": title,
                "Connector": _seconds(found["connector"])
                + (f" ({_seconds(found['limited'])} by timestamp)" if title == FILTER else ""),
                "Typed read": _seconds(found["typed"]),
                "The call and the query": _seconds(found["call"], found["typed"]),
                "Each further query": _seconds(found["further"], found["typed"]),
            }


def _applied(query: Callable[[Any], Any], sides: Mapping[str, Callable[[], Any]]) -> dict[str, Callable[[], Any]]:
    def run(rows: Callable[[], Any]) -> Any:
        return query(rows())

    return {name: functools.partial(run, rows) for name, rows in sides.items()}


def _digest(rows: Any) -> Any:
    """Equal for equal orders, whatever the order of the rows and of a map's entries."""
    columns = [f.array_sort(f.map_entries(name)) if name == "tags" else f.col(name) for name in rows.columns]
    return rows.agg(f.count("*"), f.bit_xor(f.xxhash64(*columns)), f.sum("id")).first()


def _seconds(run: Measured, reference: Measured | None = None) -> str:
    return f"{run.wall:.2f} s" + (f" ({reference.wall / run.wall:.1f})" if reference else "")


def _module_jar(name: str) -> Path:
    """Spark's module for a format, fetched once by Maven."""
    version = connector.version()
    folder = cache_folder() / f"spark-{name}-{version}"
    command = ["mvn", "-q", "-B", "-ntp", PLUGIN, f"-Dartifact=org.apache.spark:spark-{name}_2.13:{version}"]

    def fetch() -> None:
        subprocess.run([*command, f"-DoutputDirectory={folder}"], cwd=folder, check=True, timeout=900)

    return next(fetched_once(folder, fetch).glob("*.jar"))


@contextlib.contextmanager
def _started(scratch: Path) -> Iterator[tuple[Any, Cluster]]:
    """A session with Delta Lake and Spark's decoding functions, and a broker."""
    os.environ.setdefault("ODRADEK_JAR_DIR", str(cache_folder() / "spark-jars"))
    jars = [_module_jar("avro"), _module_jar("protobuf"), *local_jars(format_jars(DELTA, connector.version()))]
    settings = {
        **DELTA_SETTINGS,
        "spark.driver.extraClassPath": os.pathsep.join(map(str, jars)),
        "spark.sql.session.timeZone": "UTC",
        "spark.sql.shuffle.partitions": "2",
        "spark.databricks.delta.snapshotPartitions": "2",
    }
    orders.write_registry(scratch / "schemas")
    with contextlib.ExitStack() as stack:
        zookeeper = EmbeddedZooKeeper(scratch / "zookeeper", free_ports(1)[0], scratch / "zookeeper.log")
        stack.callback(zookeeper.stop)
        zookeeper.wait_until_ready(CLOCK)
        cluster = stack.enter_context(running_cluster(["odradek"], scratch / "cluster", zookeeper.connect))
        spark = session("local[2]", scratch, [f"{key}={value}" for key, value in settings.items()])
        stack.callback(spark.stop)
        yield spark, cluster


def _measure(bench: Bench, topics: Sequence[Topic], large: Topic, only: str) -> Iterator[tuple[str, Row]]:
    """The rows of the tables that match ``only``, each with its table's name."""
    small, has_history, has_memory = topics[0], re.search(only, "history"), re.search(only, "memory")
    for topic in (small, large) if has_history or has_memory else ():
        topic.produce(stored := topic.rows - topic.rows // 100)
        if has_memory:
            yield "memory", bench.memory(topic, stored)
    if has_history:
        small.store()
    small.produce()
    bench.choose_connector(small)
    for topic in topics:
        if re.search(only, f"formats {topic.format}-{topic.versions}"):
            topic.produce()
            yield "formats", bench.formats(topic)
    if has_history:
        yield from (("history", row) for row in bench.history(small, is_large=False))
        large.store()
        large.produce()
        yield from (("history", row) for row in bench.history(large, is_large=True))


def _markdown(rows: Sequence[Row]) -> str:
    lines = [f"| {' | '.join(cells)} |" for cells in (rows[0], *(each.values() for each in rows))]
    return "\n".join([lines[0], "|---" * len(rows[0]) + "|", *lines[1:]])


def main() -> None:
    """Run the benchmark and print its results."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="2,000 and 4,000 orders and one round, as a check")
    parser.add_argument("--json", action="store_true")
    parser.add_argument("--rows", type=int, default=500_000, help="orders in each topic (500000)")
    parser.add_argument("--times", type=int, default=4, help="the large topic has so many times as many (4)")
    parser.add_argument("--rounds", type=int, default=3, help="measured runs of each query (3)")
    parser.add_argument("--only", default="", help="tables or topics that match, such as 'memory|avro-1$|json-10'")
    options = parser.parse_args()
    if options.quick:
        options.rows, options.times, options.rounds = 2_000, 2, 1
    if options.times < 2:
        parser.error("--times must be at least 2")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so that the broker ends too
    tables: dict[str, list[Row]] = {"formats": [], "history": [], "memory": []}
    with tempfile.TemporaryDirectory() as name, _started(Path(name)) as (spark, cluster):
        before, start_ms = cpu_split(), CLOCK.monotonic_ms()
        topic = functools.partial(Topic, spark, cluster.bootstrap, Path(name))
        topics = [topic(*each, options.rows, DAYS) for each in itertools.product(orders.KINDS, (1, orders.VERSIONS))]
        large = topic("avro", 1, options.rows * options.times, DAYS * options.times)
        for title, row in _measure(Bench(spark, cluster, options.rounds), topics, large, options.only):
            tables[title].append(row)
            say(f"{title}, after {(CLOCK.monotonic_ms() - start_ms) // 1000} s: {' | '.join(row.values())}")
        everyone, own = (after - earlier for earlier, after in zip(before, cpu_split(), strict=True))
    foreign = max(0.0, 1 - own / everyone)
    if options.json:
        print(json.dumps({**tables, "valid": foreign <= MAX_FOREIGN_CPU}))
        return
    for rows in filter(None, tables.values()):
        print(_markdown(rows), end="\n\n")
    print(f"other processes took {foreign:.0%} of the CPU time" + (": INVALID" if foreign > MAX_FOREIGN_CPU else ""))


if __name__ == "__main__":
    main()
