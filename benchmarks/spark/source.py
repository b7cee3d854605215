"""The Spark source and sink beside Spark's own connector, in one run.

Both check CRCs and get the same tuning (TUNED). Each query is repeated until three successive runs agree within 10%,
then the queries take turns, and the median counts. Ratios are the connector's time divided by ours. A batch read is
compared with the faster of the connector's two implementations. "sustained" is a stream's time for its micro-batches
after the first; "start" is a whole stream over 100 records; "ceiling" is a Python source that does no work.

    python -m benchmarks.spark.source [--quick] [--json] [--broker odradek|kafka] [--master local[2]] [--only "1000 B"]
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import re
import signal
import sys
import tempfile
from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from benchmarks.method.targets import children
from benchmarks.spark.ceiling import Ceiling
from odradek.dev.children.child import free_ports
from odradek.dev.zookeeper.apache import ZooKeeperServer
from tests.spark import connector
from tests.support.cluster import CLOCK, Cluster, python_environment, running_cluster

TICKS = os.sysconf("SC_CLK_TCK")
BATCHES = {
    "16KB": {"batch.size": 16_384},
    "10000": {"batch.size": 16_000_000, "batch.num.messages": 10_000, "message.max.bytes": 20_000_000},
}
TUNED = {
    "kafka.check.crcs": "true",
    "kafka.fetch.max.wait.ms": "10",
    "kafka.max.partition.fetch.bytes": "8388608",
    "kafka.receive.buffer.bytes": "-1",
}
CONNECTOR_TUNED = {"kafka.max.poll.records": "10000"}
SINK_TUNED = {"kafka.batch.size": "524288", "kafka.linger.ms": "20"}
MICRO_BATCHES = 4
MAX_WARM_RUNS = 8
# Of the CPU time in a run, the share that processes outside the benchmark may take.
MAX_FOREIGN_CPU = 0.05


@dataclass(frozen=True)
class Query:
    """What is measured; ``reference`` begins the names of the queries whose fastest the ratio is taken to.

    ``run`` may return the seconds that count, where that is only a part of its time.
    """

    run: Callable[[], float | None]
    rows: int
    mb: float
    reference: str = ""


@dataclass
class Measured:
    """One query: seconds, and bytes of memory at the peak."""

    name: str
    reference: str
    wall: float
    jvm_cpu: float
    python_cpu: float
    broker_cpu: float
    rows: int
    mb: float
    jvm_memory: int
    python_memory: int

    @property
    def client_cpu(self) -> float:
        """CPU seconds beside the broker's."""
        return self.jvm_cpu + self.python_cpu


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


def peak_memory(pid: int) -> int:
    """Largest resident set so far, in bytes."""
    with contextlib.suppress(OSError):
        for line in Path(f"/proc/{pid}/status").read_text().splitlines():
            if line.startswith("VmHWM"):
                return int(line.split()[1]) * 1024
    return 0


class Meter:
    """Measures queries of one session and its broker."""

    def __init__(self, spark: Any, cluster: Cluster, warm_runs: int = MAX_WARM_RUNS) -> None:
        self._warm_runs = warm_runs
        self._jvm = int(spark._jvm.java.lang.ProcessHandle.current().pid())
        process = cluster.brokers[0].process
        assert process is not None
        self._broker = process.pid

    def measure(self, queries: Mapping[str, Query], rounds: int) -> list[Measured]:
        """The median of ``rounds`` runs of each query, in turns, after it is warm."""
        for name, query in queries.items():
            self._warm(name, query)
        runs = [[self._once(name, query) for name, query in queries.items()] for _ in range(rounds)]
        return [sorted(each, key=lambda run: run.wall)[rounds // 2] for each in zip(*runs, strict=True)]

    def _warm(self, name: str, query: Query) -> None:
        walls: list[float] = []
        while len(walls) < self._warm_runs:
            walls.append(self._once(name, query).wall)
            if len(walls) >= 3 and max(walls[-3:]) <= 1.1 * min(walls[-3:]):
                break

    def _once(self, name: str, query: Query) -> Measured:
        before = self._cpu()
        start = CLOCK.monotonic_ns()
        wall = query.run() or (CLOCK.monotonic_ns() - start) / 1e9
        jvm, python, broker = (b - a for a, b in zip(before, self._cpu(), strict=True))
        workers = [peak_memory(pid) for pid in children(self._jvm)]
        memory = peak_memory(self._jvm), max(workers, default=0)
        return Measured(name, query.reference, wall, jvm, python, broker, query.rows, query.mb, *memory)

    def _cpu(self) -> tuple[float, float, float]:
        python = sum(cpu_seconds(pid) for pid in children(self._jvm))
        return cpu_seconds(self._jvm), python, cpu_seconds(self._broker)


def session(master: str, directory: Path, confs: Sequence[str] = ()) -> Any:
    """A session with both sources; ``confs`` are KEY=VALUE."""
    from pyspark.sql import SparkSession

    from odradek.spark_jobs.source import register

    os.environ.update(python_environment())
    os.environ["PYSPARK_PYTHON"] = sys.executable
    builder = SparkSession.builder
    for each in confs:
        key, _, value = each.partition("=")
        builder = builder.config(key, value)
    spark = (
        builder.master(master)
        .appName("benchmark")
        .config("spark.ui.enabled", "false")
        .config("spark.ui.showConsoleProgress", "false")
        .config("spark.driver.host", "127.0.0.1")
        .config("spark.driver.bindAddress", "127.0.0.1")
        .config("spark.driver.memory", "2g")
        .config("spark.jars", ",".join(map(str, connector.jars())))
        .config("spark.sql.warehouse.dir", str(directory / "warehouse"))
        .getOrCreate()
    )
    spark.sparkContext.setLogLevel("ERROR")
    register(spark)
    spark.dataSource.register(Ceiling)
    return spark


def fill(bootstrap: str, topic: str, rows: int, size: int, codec: str, batching: str) -> None:
    """A topic of four partitions with random, half compressible values."""
    from confluent_kafka import Producer
    from confluent_kafka.admin import AdminClient
    from confluent_kafka.cimpl import NewTopic

    config = {"max.message.bytes": "20000000", "retention.ms": "-1"}
    admin = AdminClient({"bootstrap.servers": bootstrap})
    for future in admin.create_topics([NewTopic(topic, 4, 1, config=config)]).values():
        future.result(30)
    settings = {"linger.ms": 200, "compression.type": codec, "queue.buffering.max.messages": 200_000}
    producer = Producer({"bootstrap.servers": bootstrap, **settings, **BATCHES[batching]})
    values = [os.urandom(size // 2) + bytes(size - size // 2) for _ in range(1000)]
    for n in range(rows):
        while True:
            try:
                producer.produce(topic, values[n % 1000], partition=n % 4)
                break
            except BufferError:
                producer.poll(0.1)
        if not n % 1000:
            producer.poll(0)
    assert producer.flush(120) == 0


class Queries:
    """The queries of one session."""

    def __init__(self, spark: Any, cluster: Cluster, directory: Path) -> None:
        self.spark, self.cluster, self.directory = spark, cluster, directory
        self._runs = 0

    def source(self, format_: str, topic: str) -> dict[str, str]:
        """The options of a read."""
        own = CONNECTOR_TUNED if format_ == "kafka" else {}
        where = {"kafka.bootstrap.servers": self.cluster.bootstrap, "subscribe": topic, "startingOffsets": "earliest"}
        return {**where, **TUNED, **own}

    def read(self, format_: str, options: Mapping[str, object], v1: bool = True) -> Callable[[], None]:
        """A full read into nowhere."""

        def query() -> None:
            self.spark.conf.set("spark.sql.sources.useV1SourceList", "kafka" if v1 else "")
            self.spark.read.format(format_).options(**options).load().write.format("noop").mode("overwrite").save()

        return query

    def stream(self, format_: str, options: Mapping[str, object], *, sustained: bool) -> Callable[[], float | None]:
        """A stream that reads all there is. With ``sustained``, the micro-batches after the first count."""

        def query() -> float | None:
            self._runs += 1
            writer = self.spark.readStream.format(format_).options(**options).load().writeStream.format("noop")
            running = writer.option("checkpointLocation", str(self.directory / f"run-{self._runs}")).start()
            running.processAllAvailable()
            running.stop()
            if not sustained:
                return None
            times = [each.durationMs["triggerExecution"] for each in running.recentProgress if each.numInputRows]
            assert len(times) == MICRO_BATCHES, times
            return float(sum(times[1:]) / 1000)

        return query

    def write(self, format_: str, topic: str, rows: int, size: int) -> Callable[[], None]:
        """Rows into a topic."""
        frame = self.spark.range(rows).selectExpr("cast(id as string) key", f"repeat('x', {size}) value")
        writer = frame.write.format(format_).mode("append").option("kafka.bootstrap.servers", self.cluster.bootstrap)
        save: Callable[[], None] = writer.options(**SINK_TUNED, topic=topic).save
        return save


def reads(queries: Queries, case: Case) -> dict[str, Query]:
    """All reads of one topic."""
    topic = f"bench-{case.title}".replace(" ", "-")
    fill(queries.cluster.bootstrap, topic, case.rows, case.size, case.codec, case.batching)
    theirs, ours = queries.source("kafka", topic), queries.source("odradek", topic)
    directory = {"path": str(queries.cluster.brokers[0].data), "subscribe": topic}
    each = case.rows // MICRO_BATCHES
    limit = {"maxOffsetsPerTrigger": each}
    batch = {
        "connector V1": queries.read("kafka", theirs),
        "connector V2": queries.read("kafka", theirs, v1=False),
        "odradek": queries.read("odradek", ours),
        "segments": queries.read("odradek-segments", directory),
    }
    sustained = {
        "connector": queries.stream("kafka", {**theirs, **limit}, sustained=True),
        "odradek": queries.stream("odradek", {**ours, **limit}, sustained=True),
    }
    if case.ceiling:
        batch["ceiling"] = queries.read("ceiling", {"rows": case.rows, "size": case.size})
        repeated = {"rows": each, "size": case.size, "batches": MICRO_BATCHES}
        sustained["ceiling"] = queries.stream("ceiling", repeated, sustained=True)
    return _compared(f"{case.title}: batch", batch, case.rows, case.size) | _compared(
        f"{case.title}: sustained", sustained, case.rows - each, case.size
    )


def short_and_sink(queries: Queries, rows: int) -> dict[str, Query]:
    """Short queries and the sinks."""
    fill(queries.cluster.bootstrap, "bench-short", 100, 100, "none", "16KB")
    fill(queries.cluster.bootstrap, "bench-out", 1, 1, "none", "16KB")
    sources: dict[str, tuple[str, Mapping[str, object]]] = {
        "connector": ("kafka", queries.source("kafka", "bench-short")),
        "odradek": ("odradek", queries.source("odradek", "bench-short")),
        "ceiling": ("ceiling", {"rows": 100, "size": 100, "batches": 1}),
    }
    short = {name: queries.read(*source) for name, source in sources.items()}
    start = {name: queries.stream(*source, sustained=False) for name, source in sources.items()}
    sinks = {name: queries.write(sources[name][0], "bench-out", rows, 100) for name in ("connector", "odradek")}
    plan = _compared("100 records: batch", short, 100, 100) | _compared("100 records: start", start, 100, 100)
    return plan | _compared("100 B: sink", sinks, rows, 100)


def _compared(title: str, runs: Mapping[str, Callable[[], float | None]], rows: int, size: int) -> dict[str, Query]:
    return {f"{title} {name}": Query(run, rows, rows * size / 1e6, f"{title} connector") for name, run in runs.items()}


@dataclass(frozen=True)
class Case:
    """A topic to read."""

    title: str
    rows: int
    size: int
    codec: str
    batching: str
    ceiling: bool = True


def show(results: list[Measured]) -> None:
    """A table; ratios to the connector of the same case, in wall time and in CPU of the client."""
    print(
        f"{'query':<42}{'wall s':>8}{'rows/s':>12}{'MB/s':>8}{'x wall':>8}{'x cpu':>7}{'jvm cpu':>9}{'py cpu':>8}"
        f"{'broker':>8}{'jvm MB':>8}{'py MB':>7}"
    )
    for each in results:
        reference = min((other for other in results if other.name.startswith(each.reference)), key=lambda run: run.wall)
        print(
            f"{each.name:<42}{each.wall:>8.2f}{each.rows / each.wall:>12,.0f}{each.mb / each.wall:>8.1f}"
            f"{reference.wall / each.wall:>8.2f}{reference.client_cpu / max(each.client_cpu, 0.01):>7.2f}"
            f"{each.jvm_cpu:>9.2f}{each.python_cpu:>8.2f}{each.broker_cpu:>8.2f}"
            f"{each.jvm_memory / 1e6:>8.0f}{each.python_memory / 1e6:>7.0f}"
        )


def cases_of(options: argparse.Namespace) -> list[Case]:
    """The topics to read: one small, or all of the matrix."""
    if options.quick:
        return [Case("100 B", 200_000, 100, "none", "16KB", ceiling=False)]
    return [
        Case(f"{size} B {codec} {batching}", round(rows * options.scale), size, codec, batching)
        for batching in BATCHES
        for codec in ("none", "lz4", "zstd")
        for rows, size in ((4_000_000, 100), (1_000_000, 1000))
        if re.search(options.only, f"{size} B {codec} {batching}")
    ]


def measure_all(
    options: argparse.Namespace, directory: Path, cluster: Cluster
) -> tuple[list[Measured], list[str], float]:
    """Results, the cases that there was no time for, and the share of the CPU time that other processes took."""
    deadline = CLOCK.monotonic_ms() + options.minutes * 60_000
    spark = session(options.master, directory, options.conf)
    try:
        queries = Queries(spark, cluster, directory)
        meter = Meter(spark, cluster, 1 if options.quick else MAX_WARM_RUNS)
        before = cpu_split()
        rounds = 1 if options.quick else options.rounds
        written = 100_000 if options.quick else round(2_000_000 * options.scale)
        results = meter.measure(short_and_sink(queries, written), rounds) if re.search(options.only, "short") else []
        left_out = []
        for case in cases_of(options):
            if CLOCK.monotonic_ms() >= deadline:
                left_out.append(case.title)
                continue
            results += meter.measure(reads(queries, case), rounds)
            print(f"{case.title}: done", file=sys.stderr)
        machine, own = (now - then for then, now in zip(before, cpu_split(), strict=True))
        return results, left_out, max(0.0, 1 - own / machine)
    finally:
        spark.stop()


def main() -> None:
    """Run the cases and print them."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="one small case, under a minute")
    parser.add_argument("--json", action="store_true", help="one object on standard output")
    parser.add_argument("--broker", choices=["odradek", "kafka"], default="odradek")
    parser.add_argument("--master", default="local[2]", help="local[2] or local[4]")
    parser.add_argument("--rounds", type=int, default=3, help="measured runs of each query, in turns (3)")
    parser.add_argument("--scale", type=float, default=1.0, help="part of the full number of rows (1)")
    parser.add_argument("--only", default="", help="only titles that match, as '^100 B none 16KB' or 'short'")
    parser.add_argument("--conf", action="append", default=[], metavar="KEY=VALUE", help="of Spark; repeatable")
    parser.add_argument("--minutes", type=float, default=40, help="no case begins after so many (40)")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so that the brokers end too
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        zookeeper = ZooKeeperServer(directory / "zookeeper", free_ports(1)[0])
        try:
            zookeeper.wait_until_ready(CLOCK)
            settings = {"message.max.bytes": "20000000", "log.retention.ms": "-1"}
            with running_cluster([options.broker], directory / "c", zookeeper.connect, settings) as cluster:
                load_before = os.getloadavg()[0]
                results, left_out, foreign = measure_all(options, directory, cluster)
                load = {"before": load_before, "after": os.getloadavg()[0]}
        finally:
            zookeeper.stop()
    if options.json:
        found = {"master": options.master, "load": load, "results": [asdict(each) for each in results]}
        print(json.dumps({**found, "left_out": left_out, "valid": foreign <= MAX_FOREIGN_CPU}))
        return
    show(results)
    print(f"load average {load['before']:.1f} before, {load['after']:.1f} after, on {os.cpu_count()} cores")
    print(f"other processes took {foreign:.0%} of the CPU time" + (": INVALID" if foreign > MAX_FOREIGN_CPU else ""))
    if left_out:
        print(f"no time for: {', '.join(left_out)}")


if __name__ == "__main__":
    main()
