"""`read_history` beside Spark's own connector with `from_avro`, on one topic of Avro records over 30 days.

The table is a Delta Lake table partitioned by day, and lacks the last 1% of the topic. Both sides run in one warm
session and must return the same results. "history" includes the call of `read_history`, which reads and decodes the
tail; "reused" is a further query on its DataFrame. The connector is tuned as in `benchmarks.spark_source`, and the
faster of its two implementations counts. It reads the whole topic for the filter too, which is on a field of the value.
"time range" is the connector limited to that day by its timestamp options, which works where the field equals the
record's timestamp, as it does here.

    python -m benchmarks.spark_history [--quick] [--json] [--rows 5000000] [--rounds 3] [--data DIRECTORY]

With ``--data`` the topic and the table are kept in that directory, and a later run with the same rows reuses them.
"""

from __future__ import annotations

import argparse
import contextlib
import io
import json
import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable
from dataclasses import asdict
from pathlib import Path
from typing import Any

import fastavro
from confluent_kafka import Producer
from pyspark.sql import functions as f
from pyspark.sql.avro.functions import from_avro

from benchmarks.schema_registry import SCHEMA
from benchmarks.spark_source import (
    CONNECTOR_TUNED,
    MAX_FOREIGN_CPU,
    TUNED,
    Measured,
    Meter,
    Query,
    cpu_split,
    session,
    show,
)
from odradek.dev.processes import free_ports
from odradek.dev.zookeeper import EmbeddedZooKeeper
from odradek.schemas.registry import open_registry
from odradek.spark_jobs.history import read_history
from odradek.spark_jobs.jobs import table
from odradek.spark_jobs.jobs.target_topics import ensure_topics
from odradek.spark_jobs.tables.decoding import RegistryValues
from odradek.spark_jobs.tables.download import local_jar
from odradek.spark_jobs.tables.jars import DELTA, DELTA_SETTINGS, format_jars
from tests.reference.kafka import cache_folder
from tests.spark import connector
from tests.spark.apicurio import PLUGIN
from tests.support.cluster import CLOCK, running_cluster
from tests.support.fetched import fetched_once

TOPIC, PARTITIONS = "clicks", 4
DAY_MS = 86_400_000
FIRST_MS, SPAN_MS = 1_767_225_600_000, 30 * DAY_MS  # from 2026-01-01
DAY_START_MS = FIRST_MS + 14 * DAY_MS
FILTER = "one day, three columns"
DAY = "at >= timestamp'2026-01-15' AND at < timestamp'2026-01-16'"
WARM_RUNS = 3
QUERIES: dict[str, Callable[[Any], Any]] = {
    FILTER: lambda rows: rows.where(DAY).agg(f.count("user"), f.sum("id"), f.max("page")),
    "full aggregate": lambda rows: rows.groupBy("page").agg(
        f.count("user"), f.sum("id"), f.max("at"), f.max("price"), f.sum(f.size("tags"))
    ),
}


def avro_jar() -> Path:
    """Spark's module with `from_avro`, fetched once by Maven."""
    return _module_jar("avro")


def _module_jar(name: str) -> Path:
    folder = cache_folder() / f"spark-{name}-{connector.VERSION}"
    command = ["mvn", "-q", "-B", "-ntp", PLUGIN, f"-Dartifact=org.apache.spark:spark-{name}_2.13:{connector.VERSION}"]

    def fetch() -> None:
        subprocess.run([*command, f"-DoutputDirectory={folder}"], cwd=folder, check=True, timeout=900)

    return next(fetched_once(folder, fetch).glob("*.jar"))


def produce(bootstrap: str, numbers: range, total: int) -> None:
    """The records with these numbers, of ``total`` that are spread evenly over the days."""
    producer = Producer({"bootstrap.servers": bootstrap, "linger.ms": 200, "enable.idempotence": True})
    parsed = fastavro.parse_schema(SCHEMA)
    for n in numbers:
        at = FIRST_MS + n * SPAN_MS // total
        user = None if n % 3 else f"u{n * 7919 % 1_000_003}"
        value = {"id": n, "at": at, "page": f"/page/{n % 100}", "user": user, "price": n / 7}
        out = io.BytesIO()
        out.write(b"\0\0\0\0\1")
        fastavro.schemaless_writer(out, parsed, {**value, "tags": ["a", "b"][: n % 3]})
        producer.produce(TOPIC, out.getvalue(), partition=n % PARTITIONS, timestamp=at)
        if n % 50_000 == 0:
            assert producer.flush(120) == 0
    assert producer.flush(120) == 0


def prepare(spark: Any, source: dict[str, str], data: Path, rows: int) -> None:
    """Fill the topic, with the table job running once before the last 1%."""
    (data / "schemas").mkdir()
    (data / "schemas" / "1.avsc").write_text(json.dumps(SCHEMA))
    bootstrap, stored = source["kafka.bootstrap.servers"], rows - rows // 100
    ensure_topics({"kafka.bootstrap.servers": bootstrap}, {TOPIC: PARTITIONS}, {"retention.ms": "-1"})
    produce(bootstrap, range(stored), rows)
    values = RegistryValues(open_registry(str(data / "schemas")))
    limited = {**source, "maxOffsetsPerTrigger": "1000000"}
    table.run(spark, str(data / "table"), limited, values, partition_by=["day(at)"])
    produce(bootstrap, range(stored, rows), rows)


def queries(spark: Any, source: dict[str, str], data: Path, rows: int) -> dict[str, Query]:
    """Each query on each side. One that returns another result than the first side raises AssertionError."""

    def theirs(v1: bool, **limits: int) -> Any:
        spark.conf.set("spark.sql.sources.useV1SourceList", "avro,csv,json,orc,parquet,text" + ",kafka" * v1)
        records = spark.read.format("kafka").options(**source, **CONNECTOR_TUNED, **limits).load()
        return records.select(from_avro(f.expr("substring(value, 6)"), json.dumps(SCHEMA)).alias("v")).select("v.*")

    def ours() -> Any:
        return read_history(spark, str(data / "table"), source, format="delta", registry=str(data / "schemas"))

    kept = ours()
    sides: dict[str, Callable[[], Any]] = {
        "connector V1": lambda: theirs(True),
        "connector V2": lambda: theirs(False),
        "time range": lambda: theirs(True, startingTimestamp=DAY_START_MS, endingTimestamp=DAY_START_MS + DAY_MS),
        "history": ours,
        "reused": lambda: kept,
    }
    results: dict[str, list[Any]] = {}

    def checked(title: str, side: str) -> Callable[[], None]:
        def run() -> None:
            found = sorted(QUERIES[title](sides[side]()).collect())
            assert found == results.setdefault(title, found), f"{title}: {side} returns another result"

        return run

    return {
        f"{title}: {side}": Query(checked(title, side), rows, 0, f"{title}: connector")
        for title in QUERIES
        for side in sides
        if side != "time range" or title == FILTER
    }


def _table_settings(*modules: Path) -> list[str]:
    """Of a session with Delta Lake and these jars, as KEY=VALUE."""
    os.environ.setdefault("ODRADEK_JAR_DIR", str(cache_folder() / "spark-jars"))
    jars = [*modules, *map(local_jar, format_jars(DELTA, connector.VERSION))]
    settings = {
        **DELTA_SETTINGS,
        "spark.driver.extraClassPath": os.pathsep.join(map(str, jars)),
        "spark.sql.session.timeZone": "UTC",
        "spark.sql.shuffle.partitions": "2",
        "spark.databricks.delta.snapshotPartitions": "2",
    }
    return [f"{key}={value}" for key, value in settings.items()]


def measure(options: argparse.Namespace, data: Path, scratch: Path) -> tuple[list[Measured], float]:
    """The results, and the share of the CPU time that other processes took."""
    is_ready = (data / "ready").exists()
    with contextlib.ExitStack() as stack:
        zookeeper = EmbeddedZooKeeper(data / "zookeeper", free_ports(1)[0], scratch / "zookeeper.log")
        stack.callback(zookeeper.stop)
        zookeeper.wait_until_ready(CLOCK)
        cluster = stack.enter_context(running_cluster(["odradek"], data / "cluster", zookeeper.connect))
        stack.callback(cluster.brokers[0].stop)  # so that the next run need not recover the log
        spark = session("local[2]", scratch, _table_settings(avro_jar()))
        stack.callback(spark.stop)
        source = {"kafka.bootstrap.servers": cluster.bootstrap, "subscribe": TOPIC, **TUNED}
        if not is_ready:
            prepare(spark, source, data, options.rows)
            (data / "ready").touch()
        before = cpu_split()
        meter = Meter(spark, cluster, 0 if options.quick else WARM_RUNS)
        results = meter.measure(queries(spark, source, data, options.rows), options.rounds)
        everyone, own = (after - earlier for earlier, after in zip(before, cpu_split(), strict=True))
        return results, max(0.0, 1 - own / everyone)


def main() -> None:
    """Run the benchmark and print its results."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="20,000 records and one cold round, as a check")
    parser.add_argument("--json", action="store_true")
    parser.add_argument("--rows", type=int, default=5_000_000, help="records in the topic (5000000)")
    parser.add_argument("--rounds", type=int, default=3, help="measured runs of each query (3)")
    parser.add_argument("--data", type=Path, help="directory that keeps the topic and the table for later runs")
    options = parser.parse_args()
    if options.quick:
        options.rows, options.rounds = 20_000, 1
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so that the broker ends too
    with tempfile.TemporaryDirectory() as name:
        data = (options.data or Path(name)).absolute() / f"history-{options.rows}"
        if data.exists() and not (data / "ready").exists():
            parser.error(f"{data} is left from a set-up that did not finish; delete it")
        data.mkdir(parents=True, exist_ok=True)
        results, foreign = measure(options, data, Path(name))
    if options.json:
        print(json.dumps({"results": [asdict(each) for each in results], "valid": foreign <= MAX_FOREIGN_CPU}))
        return
    show(results)
    print(f"other processes took {foreign:.0%} of the CPU time" + (": INVALID" if foreign > MAX_FOREIGN_CPU else ""))


if __name__ == "__main__":
    main()
