"""Topic-to-topic work beside Spark's connector: typed writes, and the CPU time of small micro-batches.

writes: cached orders are encoded and written to a topic, by `to_schema_registry` and by the connector with `to_avro`,
`to_protobuf` or `to_json`. A time includes the calls that build the query. Ratios are the connector's time divided by
ours. "Unlimited" is without the limit on an Arrow batch's bytes, which Spark checks after every row.

expressions: cached orders are encoded or decoded into a `noop` sink. A ratio is the DataFrame call's time divided by
the column expression's.

batches: each micro-batch has 100 new JSON orders on four partitions. The CPU time is that of the JVM and its Python
processes, which are sampled because Spark does not collect those that it ends. The numbers in parentheses are the
connector's time divided by ours.

copy: such micro-batches are copied to another topic, on each number of `--partitions`. The memory is that of all Python
processes at the end of the stream with default options, with each shared page counted once (PSS).

To measure another release of Spark, put its PySpark first on PYTHONPATH.

    python -m benchmarks.spark.pipeline [--quick] [--only 'writes|batches plain']
"""

from __future__ import annotations

import argparse
import contextlib
import functools
import json
import os
import re
import signal
import statistics
import sys
import tempfile
import threading
import uuid
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from confluent_kafka import Producer
from google.protobuf import descriptor_pb2
from pyspark.sql import functions as f
from pyspark.sql.avro.functions import to_avro
from pyspark.sql.protobuf.functions import to_protobuf

from benchmarks.method.targets import children
from benchmarks.spark import orders
from benchmarks.spark.source import MAX_FOREIGN_CPU, SINK_TUNED, TUNED, cpu_seconds, cpu_split, session
from benchmarks.spark.typed import NAMES, PARTITIONS, Row, _markdown, _module_jar
from odradek.schemas.framing import frame_head
from odradek.schemas.protobuf.files import files_of
from odradek.spark_jobs import schemas
from odradek.spark_jobs.driver.session import say
from odradek.spark_jobs.jobs.target_topics import ensure_topics
from odradek.spark_jobs.schemas.decoding import make_decoder, spark_type
from tests.support.cluster import CLOCK
from tests.support.dev_command import Command

RECORDS = 100
SAMPLE_S = 0.01
BATCH_BYTES = "spark.sql.execution.arrow.maxBytesPerBatch"
IS_EMPTY, DECODE = "`foreachBatch` with `isEmpty` and `count`", "Decode JSON and write to a topic"
COPY = "Copy a topic"
CONNECTOR, DEFAULT, DAEMON, PACKED = "Connector", "Default", "With the daemon", "Packed"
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


@dataclass
class Access:
    """How Spark and librdkafka reach a broker."""

    spark: dict[str, str]
    client: dict[str, Any]
    partitions: int = PARTITIONS

    def new_topic(self) -> str:
        name = f"bench-{uuid.uuid4().hex[:8]}"
        ensure_topics(self.spark, {name: self.partitions}, {})
        return name


class Sampler:
    """The CPU seconds of a JVM and its descendants, including those that have ended."""

    def __init__(self, jvm: int) -> None:
        self._jvm = jvm
        self._seen: dict[int, float] = {}
        self._known: list[int] = []

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        is_over = threading.Event()

        def follow() -> None:
            while not is_over.wait(SAMPLE_S):
                self._sample()

        thread = threading.Thread(target=follow)
        thread.start()
        try:
            yield
        finally:
            is_over.set()
            thread.join()

    def total(self) -> tuple[float, int]:
        """The seconds and the processes so far."""
        self._known = list(children(self._jvm))
        for pid in (self._jvm, *self._known):
            self._note(pid)
        return sum(self._seen.values()), len(self._seen)

    def python_memory(self) -> int:
        """Return the proportional set sizes of the JVM's descendants together, in bytes."""
        total = 0
        for pid in children(self._jvm):
            with contextlib.suppress(OSError):
                total += sum(map(int, re.findall(r"\nPss: +(\d+)", Path(f"/proc/{pid}/smaps_rollup").read_text())))
        return total * 1024

    def ended(self) -> float:
        """The seconds of the processes that are gone."""
        return sum(cpu for pid, cpu in self._seen.items() if not Path(f"/proc/{pid}").exists())

    def _sample(self) -> None:
        for parent in self._known:
            with contextlib.suppress(OSError):
                for pid in Path(f"/proc/{parent}/task/{parent}/children").read_text().split():
                    self._note(int(pid))

    def _note(self, pid: int) -> None:
        self._seen[pid] = max(self._seen.get(pid, 0), cpu_seconds(pid))


class Bench:
    def __init__(self, spark: Any, folder: Path) -> None:
        self._spark, self._folder, self._registry = spark, folder, str(folder / "schemas")
        self.sampler = Sampler(int(spark._jvm.java.lang.ProcessHandle.current().pid()))
        self._python_memory = 0

    def _orders(self, name: str, count: int) -> Any:
        at = f"{orders.FIRST_MS} + id"
        rows = self._spark.range(0, count, 1, PARTITIONS).selectExpr("id", "id * 7919 % 1000003 AS mixed")
        return rows.selectExpr(ORDER.format(at=at if name == "json" else f"timestamp_millis({at})")).localCheckpoint()

    def expressions(self, name: str, count: int, rounds: int) -> Row:
        where: dict[str, Any] = {"registry": self._registry, "schema_id": orders.schema(name, 1).id}
        rows = self._orders(name, count)
        records = schemas.to_schema_registry(rows, **where).localCheckpoint()

        def seconds(side: Callable[[], Any], columns: str, condition: str) -> float:
            start = CLOCK.monotonic_ns()
            side().select(columns).where(condition).write.format("noop").mode("overwrite").save()
            return (CLOCK.monotonic_ns() - start) / 1e9

        def compared(frame: Any, call: Any, expression: Any, columns: str, condition: str = "true") -> str:
            sides = (lambda: call(frame, **where), lambda: frame.select(expression("value", **where)))
            runs = [[seconds(side, columns, condition) for side in sides] for _ in range(rounds + 1)]
            by_call, by_expression = map(statistics.median, zip(*runs[1:], strict=True))
            return f"{by_expression:.2f} s ({by_call / by_expression:.2f})"

        decoding = records, schemas.from_schema_registry, schemas.decode_column, "value.*"
        return {
            "Format": NAMES[name],
            "`decode_column`": compared(*decoding),
            "With a filter on a field": compared(*decoding, "total > 50"),
            "`encode_column`": compared(rows, schemas.to_schema_registry, schemas.encode_column, "value"),
        }

    def writes(self, access: Access, name: str, count: int, rounds: int) -> Row:
        schema, rows = orders.schema(name, 1), self._orders(name, count)
        sink = {**access.spark, **SINK_TUNED, "topic": access.new_topic()}
        files = (
            descriptor_pb2.FileDescriptorSet(file=files_of(schema)).SerializeToString() if name == "protobuf" else b""
        )

        def theirs() -> Any:
            if name == "protobuf":
                payload = f.concat(f.lit(b"\0"), to_protobuf("value", "Order", None, None, files))
            elif name == "avro":
                payload = to_avro("value", schema.text)
            else:  # the schema requires its nullable properties too
                payload = f.to_json("value", {"ignoreNullFields": "false"}).cast("binary")
            return rows.select(f.concat(f.lit(frame_head(schema.id)), payload).alias("value"))

        def ours() -> Any:
            return schemas.to_schema_registry(rows, self._registry, schema_id=schema.id)

        def timed(encoded: Callable[[], Any], format_: str) -> tuple[float, float]:
            cpu, start = self.sampler.total()[0], CLOCK.monotonic_ns()
            encoded().write.format(format_).options(**sink).mode("append").save()
            return (CLOCK.monotonic_ns() - start) / 1e9, self.sampler.total()[0] - cpu

        def unlimited() -> float:
            self._spark.conf.set(BATCH_BYTES, str(2**31 - 1))
            wall, _ = timed(ours, "odradek")
            self._spark.conf.unset(BATCH_BYTES)
            return wall

        def first(encoded: Any) -> Any:
            return schemas.from_schema_registry(encoded.limit(1000), self._registry, schema_id=schema.id).collect()

        with self.sampler.running():  # Spark ends the workers of a limit, whose time would count as another process's
            assert first(theirs()) == first(ours()), "the sides write different values"
        runs = [(*timed(theirs, "kafka"), *timed(ours, "odradek"), unlimited()) for _ in range(2 * rounds - 1)]
        their_wall, their_cpu, wall, cpu, free_wall = map(statistics.median, zip(*runs[-rounds:], strict=True))
        return {
            "Format": NAMES[name],
            "Connector": f"{their_wall:.2f} s",
            "`to_schema_registry`": f"{wall:.2f} s",
            "Ratio": f"{their_wall / wall:.2f}",
            "Ratio of CPU time": f"{their_cpu / cpu:.2f}",
            "Ratio, unlimited": f"{their_wall / free_wall:.2f}",
        }

    def batch_cpu(self, access: Access, job: str, side: str, count: int) -> float:
        """Seconds for each of so many micro-batches, after three that do not count."""
        module = "odradek.spark_jobs.daemon" if side == DAEMON else "pyspark.daemon"
        self._spark._jvm.org.apache.spark.SparkEnv.get().conf().set("spark.python.daemon.module", module)
        topic, producer = access.new_topic(), Producer({**access.client, "linger.ms": 1000})
        serialize = orders.serializer(orders.schema("json", 1))
        query = self._started(access, job, side, topic)

        def batches(count: int) -> tuple[float, int, int]:
            for _ in range(count):
                for n in range(RECORDS):
                    value = serialize(orders.order(n, 1, orders.FIRST_MS))
                    producer.produce(topic, value, partition=n % access.partitions)
                assert producer.flush(60) == 0
                query.processAllAvailable()
            return *self.sampler.total(), sum(each.numInputRows > 0 for each in query.recentProgress)

        with self.sampler.running():
            cpu, workers, done = (after - before for before, after in zip(batches(3), batches(count), strict=True))
        self._python_memory = self.sampler.python_memory()
        query.stop()
        say(f"{job}, {side}: {cpu / done:.2f} s and {workers / done:.1f} new processes for each of {done} batches")
        return cpu / done

    def _started(self, access: Access, job: str, side: str, topic: str) -> Any:
        format_, schema = "kafka" if side == CONNECTOR else "odradek", orders.schema("json", 1)
        options = {**access.spark, **TUNED, "subscribe": topic, "startingOffsets": "earliest"}
        options |= {"odradek.records.per.task": "10000"} if side == PACKED else {}
        records = self._spark.readStream.format(format_).options(**options).load()
        if job == IS_EMPTY:
            writer = records.writeStream.foreachBatch(lambda batch, _: batch.isEmpty() or batch.count())
        elif job == COPY:
            writer = records.select("key", "value").writeStream.format(format_)
            writer = writer.options(**access.spark, topic=access.new_topic())
        else:
            if side == CONNECTOR:
                kind = spark_type(make_decoder("", schema, None).arrow_type)
                records = records.select(f.from_json(f.expr("string(substring(value, 6))"), kind).alias("value"))
            else:
                records = schemas.from_schema_registry(records, self._registry, schema_id=schema.id)
            writer = records.selectExpr("to_json(value) AS value").writeStream.format(format_)
            writer = writer.options(**access.spark, topic=access.new_topic())
        return writer.option("checkpointLocation", str(self._folder / topic)).start()

    def batches(self, access: Access, job: str, title: str, count: int) -> Row:
        theirs = self.batch_cpu(access, job, CONNECTOR, count)
        ours = {side: self.batch_cpu(access, job, side, count) for side in (DEFAULT, DAEMON, PACKED)}
        cells = {side: f"{cpu:.2f} s ({theirs / cpu:.1f})" for side, cpu in ours.items()}
        return {"Job": job, "Connection": title, CONNECTOR: f"{theirs:.2f} s", **cells}

    def copy(self, access: Access, count: int) -> Row:
        theirs = self.batch_cpu(access, COPY, CONNECTOR, count)
        default, memory = self.batch_cpu(access, COPY, DEFAULT, count), self._python_memory
        packed = self.batch_cpu(access, COPY, PACKED, count)
        return {
            "Spark": self._spark.version,
            "Partitions": str(access.partitions),
            CONNECTOR: f"{theirs:.2f} s",
            DEFAULT: f"{default:.2f} s ({theirs / default:.1f})",
            PACKED: f"{packed:.2f} s ({theirs / packed:.1f})",
            "Python's memory": f"{memory / 1e6:.0f} MB",
        }


@contextlib.contextmanager
def _broker(folder: Path, *, is_secure: bool) -> Iterator[Access]:
    folder.mkdir()
    arguments = ["dev", "--brokers", "1", "--port", "0", "--data-dir", str(folder / "data"), *["--secure"] * is_secure]
    command = Command(folder, *arguments)
    try:
        servers = command.wait_ready()[1]
        if is_secure:
            files = (folder / "data" / "security" / name for name in ("admin.spark.json", "admin.json"))
            yield Access(*(json.loads(each.read_text()) for each in files))
        else:
            yield Access({"kafka.bootstrap.servers": servers}, {"bootstrap.servers": servers})
    finally:
        command.end(signal.SIGTERM)


def _measure(bench: Bench, folder: Path, options: argparse.Namespace) -> Iterator[tuple[str, Row]]:
    is_wanted = functools.partial(re.search, options.only)
    for name in filter(lambda name: is_wanted(f"expressions {name}"), orders.KINDS):
        yield "expressions", bench.expressions(name, options.rows, options.rounds)
    with _broker(folder / "plain", is_secure=False) as access:
        if is_wanted("copy"):
            for side in (CONNECTOR, DEFAULT):  # for the JVM's compiler
                bench.batch_cpu(access, COPY, side, options.batches)
            for partitions in options.partitions:
                yield "copy", bench.copy(replace(access, partitions=partitions), options.batches)
        for name in filter(lambda name: is_wanted(f"writes {name}"), orders.KINDS):
            yield "writes", bench.writes(access, name, options.rows, options.rounds)
        for job in (IS_EMPTY, DECODE) if is_wanted("batches plain") else ():
            for side in (CONNECTOR, PACKED):  # for the JVM's compiler
                bench.batch_cpu(access, job, side, options.batches)
            yield "batches", bench.batches(access, job, "Plain", options.batches)
    if is_wanted("batches secure"):
        with _broker(folder / "secure", is_secure=True) as access:
            for job in (IS_EMPTY, DECODE):
                yield "batches", bench.batches(access, job, "TLS and SCRAM", options.batches)


def main() -> None:
    """Run the benchmark and print its tables."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="2,000 orders, one round and two batches, as a check")
    parser.add_argument("--rows", type=int, default=500_000, help="orders in a write (500000)")
    parser.add_argument("--rounds", type=int, default=3, help="measured runs of each write (3)")
    parser.add_argument("--batches", type=int, default=8, help="measured micro-batches of each stream (8)")
    parser.add_argument("--partitions", type=int, nargs="+", default=[3, 50], help="of the copied topics (3 50)")
    parser.add_argument("--only", default="", help="what matches, such as 'writes avro' or 'batches secure'")
    options = parser.parse_args()
    if options.quick:
        options.rows, options.rounds, options.batches, options.partitions = 2_000, 1, 2, [3]
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so that the broker ends too
    modules = () if options.only == "copy" else ("avro", "protobuf")
    jars = os.pathsep.join(str(_module_jar(name)) for name in modules)
    tables: dict[str, list[Row]] = {}
    with tempfile.TemporaryDirectory() as name:
        orders.write_registry(Path(name) / "schemas")
        settings = [f"spark.driver.extraClassPath={jars}", "spark.sql.streaming.pollingDelay=100ms"]
        spark = session("local[2]", Path(name), settings)
        try:
            bench = Bench(spark, Path(name))
            before = (*cpu_split(), bench.sampler.ended())
            for title, row in _measure(bench, Path(name), options):
                tables.setdefault(title, []).append(row)
                say(" | ".join(row.values()))
            everyone, own, ended = (b - a for a, b in zip(before, (*cpu_split(), bench.sampler.ended()), strict=True))
        finally:
            spark.stop()
    for rows in tables.values():
        print(_markdown(rows), end="\n\n")
    foreign = max(0.0, 1 - (own + ended) / everyone)
    print(f"other processes took {foreign:.0%} of the CPU time" + (": INVALID" if foreign > MAX_FOREIGN_CPU else ""))


if __name__ == "__main__":
    main()
