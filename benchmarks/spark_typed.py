"""Typed reads of 500,000 orders: `from_schema_registry` beside Spark's connector with its own decoding functions.

Each format has a topic of one schema version, and one of ten versions in turn. Both sides read all columns into a
`noop` sink, and a time includes the calls that build the query. Only ours validates JSON. For ten Avro versions, the
connector has a `from_avro` for each. It is tuned as in `benchmarks.spark_source`, and uses the implementation that is
faster on the first topic. Before they are timed, both sides must return the same values.

"history" is `read_history` and an aggregate, beside that aggregate of our typed read. Its Delta Lake table lacks the
last 1% of the Avro topic. "reused" is a further query on its DataFrame.

    python -m benchmarks.spark_typed [--quick] [--json] [--rows 500000] [--rounds 3] [--only 'avro|history']
"""

from __future__ import annotations

import argparse
import contextlib
import functools
import itertools
import json
import re
import signal
import sys
import tempfile
from collections.abc import Callable
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from confluent_kafka import Producer
from google.protobuf import descriptor_pb2
from pyspark.sql import functions as f
from pyspark.sql.avro.functions import from_avro
from pyspark.sql.protobuf.functions import from_protobuf

from benchmarks import _orders as orders
from benchmarks.spark_history import _module_jar, _table_settings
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
from odradek.schemas.framing import frame_head
from odradek.schemas.protobuf_files import files_of
from odradek.schemas.registry import open_registry
from odradek.spark_jobs.history import read_history
from odradek.spark_jobs.jobs import table
from odradek.spark_jobs.jobs.target_topics import ensure_topics
from odradek.spark_jobs.schemas import from_schema_registry
from odradek.spark_jobs.schemas.apply import make_decoder, spark_type
from odradek.spark_jobs.tables.decoding import RegistryValues
from odradek.timer.plurals import counted
from tests.support.cluster import CLOCK, running_cluster

PARTITIONS = 4
DISTINCT_ORDERS = 50_000
"""Of a topic that no table is made of. They repeat, but never within an Arrow batch."""


@dataclass
class Topic:
    """The orders of one format, and the two ways to read them."""

    spark: Any
    bootstrap: str
    registry: str
    format: str
    versions: int

    @property
    def source(self) -> dict[str, str]:
        return {
            "kafka.bootstrap.servers": self.bootstrap,
            "subscribe": f"{self.format}-{self.versions}",
            **TUNED,
        }

    def produce(self, numbers: range, total: int, distinct: int) -> None:
        """The orders with these numbers, of ``total`` in 30 days."""
        name = self.source["subscribe"]
        ensure_topics({"kafka.bootstrap.servers": self.bootstrap}, {name: PARTITIONS}, {"retention.ms": "-1"})
        writers = [orders.serializer(orders.schema(self.format, n + 1)) for n in range(self.versions)]
        producer = Producer({"bootstrap.servers": self.bootstrap, "linger.ms": 200, "enable.idempotence": True})

        def value(n: int) -> bytes:
            version = n // PARTITIONS % self.versions
            return writers[version](orders.order(n, version + 1, orders.FIRST_MS + n * 30 * orders.DAY_MS // total))

        values = map(value, numbers) if distinct >= total else itertools.cycle(map(value, numbers[:distinct]))
        for at, (n, each) in enumerate(zip(numbers, values, strict=False)):
            producer.produce(name, each, partition=n % PARTITIONS)
            if at % 50_000 == 0:
                assert producer.flush(120) == 0
        assert producer.flush(120) == 0

    def ours(self) -> Any:
        records = self.spark.read.format("odradek").options(**self.source).load()
        reader = orders.schema(self.format, self.versions)
        return from_schema_registry(records, self.registry, schema_id=reader.id).select("value.*")

    def theirs(self) -> Any:
        records = self.spark.read.format("kafka").options(**self.source, **CONNECTOR_TUNED).load()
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


def _digest(rows: Any) -> Any:
    """Equal for equal orders, whatever the order of the rows and of a map's entries."""
    columns = [f.array_sort(f.map_entries(name)) if name == "tags" else f.col(name) for name in rows.columns]
    return rows.agg(f.count("*"), f.bit_xor(f.xxhash64(*columns)), f.sum("id")).first()


def _to_nowhere(rows: Callable[[], Any]) -> Callable[[], None]:
    return lambda: rows().write.format("noop").mode("overwrite").save()


def _use_v1(spark: Any, is_used: bool) -> None:
    spark.conf.set("spark.sql.sources.useV1SourceList", "avro,csv,json,orc,parquet,text" + ",kafka" * is_used)


def _choose_connector(topic: Topic, meter: Meter, rows: int) -> None:
    """Set the session to the faster implementation."""

    def read(is_v1: bool) -> None:
        _use_v1(topic.spark, is_v1)
        _to_nowhere(topic.theirs)()

    both = {str(each): Query(functools.partial(read, each), rows, 0) for each in (True, False)}
    meter.measure(both, 1)  # warms them
    v1, v2 = meter.measure(both, 1)
    _use_v1(topic.spark, v1.wall <= v2.wall)


def _typed(topic: Topic, rows: int) -> dict[str, Query]:
    title = f"{topic.format}, {counted(topic.versions, 'version')}"
    assert _digest(topic.ours()) == _digest(topic.theirs()), f"{title}: the two sides return other values"
    sides = {"connector": topic.theirs, "odradek": topic.ours}
    return {
        f"{title}: {name}": Query(_to_nowhere(each), rows, 0, f"{title}: connector") for name, each in sides.items()
    }


def _history(topic: Topic, path: str, rows: int) -> dict[str, Query]:
    def history() -> Any:
        return read_history(topic.spark, path, topic.source, format="delta", registry=topic.registry)

    kept, results = history(), set()

    def aggregate(side: Callable[[], Any]) -> None:
        found = side().groupBy("state").agg(f.count("note"), f.sum("id"), f.max("total"), f.max("address.city"))
        results.add(tuple(sorted(found.collect())))
        assert len(results) == 1, "read_history and the typed read return other results"

    sides = {"typed read": topic.ours, "read_history": history, "reused": lambda: kept}
    for each in sides.values():
        aggregate(each)
    return {
        f"history: {name}": Query(functools.partial(aggregate, each), rows, 0, "history: typed read")
        for name, each in sides.items()
    }


def _measure(options: argparse.Namespace, scratch: Path) -> tuple[list[Measured], float]:
    """The results, and the share of the CPU time that other processes took."""
    rows, registry, path = options.rows, str(scratch / "schemas"), str(scratch / "table")
    orders.write_registry(scratch / "schemas")
    with contextlib.ExitStack() as stack:
        zookeeper = EmbeddedZooKeeper(scratch / "zookeeper", free_ports(1)[0], scratch / "zookeeper.log")
        stack.callback(zookeeper.stop)
        zookeeper.wait_until_ready(CLOCK)
        cluster = stack.enter_context(running_cluster(["odradek"], scratch / "cluster", zookeeper.connect))
        spark = session("local[2]", scratch, _table_settings(_module_jar("avro"), _module_jar("protobuf")))
        stack.callback(spark.stop)
        before, meter = cpu_split(), Meter(spark, cluster, 0)  # the comparison of values warms both sides
        topics = [
            Topic(spark, cluster.bootstrap, registry, *each)
            for each in itertools.product(orders.KINDS, (1, orders.VERSIONS))
        ]
        chosen = [each for each in topics if re.search(options.only, each.source["subscribe"])]
        stored = topics[0] if re.search(options.only, "history") else None
        if stored is not None:
            stored.produce(range(rows - rows // 100), rows, rows)
            table.run(
                spark,
                path,
                {**stored.source, "maxOffsetsPerTrigger": "1000000"},
                RegistryValues(open_registry(registry)),
            )
            stored.produce(range(rows - rows // 100, rows), rows, rows)
        results: list[Measured] = []
        for topic in chosen:
            if topic is not stored:
                topic.produce(range(rows), rows, DISTINCT_ORDERS)
            queries = _typed(topic, rows)
            if not results:
                _choose_connector(topic, meter, rows)
            results += meter.measure(queries, options.rounds)
        if stored is not None:
            results += meter.measure(_history(stored, path, rows), options.rounds)
        everyone, own = (after - earlier for earlier, after in zip(before, cpu_split(), strict=True))
        return results, max(0.0, 1 - own / everyone)


def main() -> None:
    """Run the benchmark and print its results."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="2,000 orders and one round, as a check")
    parser.add_argument("--json", action="store_true")
    parser.add_argument("--rows", type=int, default=500_000, help="orders in each topic (500000)")
    parser.add_argument("--rounds", type=int, default=3, help="measured runs of each query (3)")
    parser.add_argument("--only", default="", help="only the cases that match, such as 'avro-1$|json-10|history'")
    options = parser.parse_args()
    if options.quick:
        options.rows, options.rounds = 2_000, 1
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so that the broker ends too
    with tempfile.TemporaryDirectory() as name:
        results, foreign = _measure(options, Path(name))
    if options.json:
        print(json.dumps({"results": [asdict(each) for each in results], "valid": foreign <= MAX_FOREIGN_CPU}))
        return
    show(results)
    print(f"other processes took {foreign:.0%} of the CPU time" + (": INVALID" if foreign > MAX_FOREIGN_CPU else ""))


if __name__ == "__main__":
    main()
