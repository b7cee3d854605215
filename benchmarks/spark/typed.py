"""Typed reads and writes of orders, beside Spark's connector with its functions for Avro, Protobuf and JSON.

A time includes the calls that build the query. The sides must read and write the same values.

With `--footprint`, it measures the memory and the CPU time of reading a million orders in Avro. That needs a new JVM,
so run it once for each `--format`. Memory is the proportional set size, which counts a shared page once.

    python -m benchmarks.spark.typed [--quick] [--format odradek] [--footprint]
"""

from __future__ import annotations

import contextlib
import re
import statistics
import subprocess
from collections.abc import Iterator
from concurrent import futures
from pathlib import Path
from typing import Any

from confluent_kafka import Producer
from google.protobuf import descriptor_pb2
from pyspark.sql import functions as f
from pyspark.sql.avro.functions import from_avro, to_avro
from pyspark.sql.protobuf.functions import from_protobuf, to_protobuf

from benchmarks.spark import orders
from benchmarks.spark.method import OURS, PARTITIONS, Bench, Row, discard, parser_of, run
from odradek.frames.schemas.decoding import make_decoder
from odradek.schemas.framing import frame_head
from odradek.schemas.protobuf.files import files_of
from odradek.spark_jobs.schemas import from_schema_registry, to_schema_registry
from odradek.spark_jobs.schemas.decoding import spark_type
from tests.reference.kafka import cache_folder
from tests.spark import connector
from tests.spark.apicurio import PLUGIN
from tests.support.fetched import fetched_once

ORDERS, FOOTPRINT_ORDERS = 500_000, 1_000_000
NAMES = {"avro": "Avro", "protobuf": "Protobuf", "json": "JSON"}
SAMPLE_S = 0.2
ORDER = """named_struct(
    'id', id, 'at', {at}, 'customer', concat('customer-', mixed),
    'state', element_at(array('NEW', 'PAID', 'SHIPPED', 'CANCELLED'), int(mixed % 4) + 1),
    'total', (mixed % 50000 + 1) / 100, 'gift', mixed % 7 = 0,
    'note', if(mixed % 3 = 0, concat('leave at door ', mixed % 100), null),
    'address', named_struct(
        'street', concat(mixed % 900, ' Main Street'), 'city', concat('City ', mixed % 200),
        'zip', string(mixed % 99999)),
    'items', transform(sequence(0, int(mixed % 3)), k -> named_struct(
        'sku', concat('sku-', (mixed + k) % 5000), 'quantity', k + 1, 'price', (mixed % 9000 + 1) / 100)),
    'tags', map('channel', if(mixed % 2 = 1, 'web', 'app'), 'campaign', concat('c', mixed % 20))
) AS value"""


class Orders:
    """So many orders in Avro, Protobuf or JSON, and how each of Spark's formats reads and writes them."""

    def __init__(self, bench: Bench, name: str, count: int) -> None:
        self._bench, self._name, self._count = bench, name, count
        self._schema, self._registry = orders.schema(name, 1), str(bench.folder / "schemas")

    def produce(self) -> None:
        self._bench.create(self._name)
        producer = Producer({"bootstrap.servers": self._bench.bootstrap, "linger.ms": 200, "enable.idempotence": True})
        times = range(orders.FIRST_MS, orders.FIRST_MS + self._count)
        for n, value in enumerate(orders.values([self._schema], times)):
            producer.produce(self._name, value, partition=n % PARTITIONS)
            if n % 50_000 == 0:
                assert producer.flush(120) == 0
        assert producer.flush(120) == 0

    def _descriptors(self) -> bytes:
        return bytes(descriptor_pb2.FileDescriptorSet(file=files_of(self._schema)).SerializeToString())

    def _decoded(self, format_: str, records: Any) -> Any:
        if format_ == OURS:
            return from_schema_registry(records, self._registry, schema_id=self._schema.id).select("value.*")
        payload = f.expr("substring(value, 6)")
        if self._name == "json":
            value = f.from_json(payload.cast("string"), spark_type(make_decoder("", self._schema, None).arrow_type))
        elif self._name == "protobuf":
            options = {"emit.default.values": "true"}
            value = from_protobuf(f.expr("substring(value, 7)"), "Order", None, options, self._descriptors())
        else:
            value = from_avro(payload, self._schema.text)
        return records.select(value.alias("value")).select("value.*")

    def _encoded(self, format_: str, rows: Any) -> Any:
        if format_ == OURS:
            return to_schema_registry(rows, self._registry, schema_id=self._schema.id)
        if self._name == "protobuf":
            payload = f.concat(f.lit(b"\0"), to_protobuf("value", "Order", None, None, self._descriptors()))
        elif self._name == "avro":
            payload = to_avro("value", self._schema.text)
        else:  # the schema requires its nullable properties too
            payload = f.to_json("value", {"ignoreNullFields": "false"}).cast("binary")
        return rows.select(f.concat(f.lit(frame_head(self._schema.id)), payload).alias("value"))

    def _cached(self, count: int) -> Any:
        at = f"{orders.FIRST_MS} + id"
        rows = self._bench.spark.range(0, count, 1, PARTITIONS).selectExpr("id", "id * 7919 % 1000003 AS mixed")
        order = ORDER.format(at=at if self._name == "json" else f"timestamp_millis({at})")
        return rows.selectExpr(order).localCheckpoint()

    def read(self, format_: str) -> None:
        discard(self._decoded(format_, self._bench.read(format_, self._name)))

    def reads(self) -> Row:
        digests = set()

        def warm_up(format_: str) -> None:
            digests.add(_digest(self._decoded(format_, self._bench.read(format_, self._name))))

        times = self._bench.compare(f"Read {self._name}", self.read, "`from_schema_registry`", warm_up)
        assert len(digests) == 1, "the sides read different values"
        return {"Format": NAMES[self._name], **times}

    def writes(self) -> Row:
        few, rows = self._cached(1000), self._cached(self._count)
        digests = {_digest(self._decoded(OURS, self._encoded(format_, few))) for format_ in self._bench.formats}
        assert len(digests) == 1, "the sides write different values"

        def write(format_: str) -> None:
            self._bench.write(format_, "written", self._encoded(format_, rows))

        return {
            "Format": NAMES[self._name],
            **self._bench.compare(f"Write {self._name}", write, "`to_schema_registry`"),
        }

    def footprint(self) -> Row:
        """The peak of memory over some reads, and the CPU time of the first read and of the later ones."""
        bench, peak = self._bench, (0, 0)
        (format_,) = bench.formats
        with futures.ThreadPoolExecutor(1) as pool:
            reads = pool.submit(lambda: [bench.once(self.read, format_)[1] for _ in range(1 + bench.rounds)])
            while not futures.wait([reads], SAMPLE_S).done:
                jvm, *python = map(_share, bench.processes)
                peak = max(peak, (jvm, sum(python)), key=sum)
        first, *later = reads.result()
        sizes = {"JVM": peak[0], "Python": peak[1], "Together": sum(peak)}
        return {
            "Reader": "`odradek`" if format_ == OURS else "Connector",
            **{name: f"{size / 1e6:,.0f} MB" for name, size in sizes.items()},
            "CPU time: first read": f"{first:.2f} s",
            "CPU time: later reads": f"{statistics.median(later):.2f} s",
        }


def _share(pid: int) -> int:
    """The proportional set size in bytes; 0 for a process that has ended."""
    with contextlib.suppress(OSError):
        if found := re.search(r"Pss: +(\d+)", Path(f"/proc/{pid}/smaps_rollup").read_text()):
            return int(found[1]) * 1024
    return 0


def _digest(rows: Any) -> Any:
    """Equal for equal orders, whatever the order of the rows and of a map's entries."""
    columns = [f.array_sort(f.map_entries(name)) if name == "tags" else f.col(name) for name in rows.columns]
    return rows.agg(f.count("*"), f.bit_xor(f.xxhash64(*columns)), f.sum("id")).first()


def _module_jar(name: str) -> Path:
    """Spark's module for a format, fetched once by Maven."""
    version = connector.version()
    folder = cache_folder() / f"spark-{name}-{version}"
    command = ["mvn", "-q", "-B", "-ntp", PLUGIN, f"-Dartifact=org.apache.spark:spark-{name}_2.13:{version}"]

    def fetch() -> None:
        subprocess.run([*command, f"-DoutputDirectory={folder}"], cwd=folder, check=True, timeout=900)

    return next(fetched_once(folder, fetch).glob("*.jar"))


def _times(bench: Bench, scale: float) -> Iterator[list[Row]]:
    orders.write_registry(bench.folder / "schemas")
    kinds = [Orders(bench, name, round(ORDERS * scale)) for name in NAMES]
    for each in kinds:
        each.produce()
    bench.choose_connector(kinds[0].read)
    yield [each.reads() for each in kinds]
    bench.create("written")
    yield [each.writes() for each in kinds]


def _footprint(bench: Bench, scale: float) -> Iterator[list[Row]]:
    orders.write_registry(bench.folder / "schemas")
    avro = Orders(bench, "avro", round(FOOTPRINT_ORDERS * scale))
    avro.produce()
    yield [avro.footprint()]


def main() -> None:
    parser = parser_of(__doc__)
    parser.add_argument("--footprint", action="store_true", help="measure the memory and the CPU time of one --format")
    options = parser.parse_args()
    if options.footprint and not options.format:
        parser.error("--footprint needs a --format")
    run(options, _footprint if options.footprint else _times, [_module_jar("avro"), _module_jar("protobuf")])


if __name__ == "__main__":
    main()
