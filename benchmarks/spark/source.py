"""Reads and writes of bytes, beside Spark's own connector in one run.

A running stream's time is that of its micro-batches after the first.

    python -m benchmarks.spark.source [--quick] [--format odradek]
"""

from __future__ import annotations

import functools
import os
import tempfile
from collections.abc import Iterator

from confluent_kafka import Producer

from benchmarks.spark.method import PARTITIONS, Bench, Query, Row, discard, parser_of, run

READS = ((4_000_000, 100), (1_000_000, 1000))
WRITES = ((2_000_000, 100), (250_000, 1000))
"""So many records of so many bytes."""
MICRO_BATCHES = 4


def fill(bench: Bench, topic: str, count: int, size: int) -> None:
    bench.create(topic)
    settings = {"linger.ms": 200, "batch.size": 16_384, "queue.buffering.max.messages": 200_000}
    producer = Producer({"bootstrap.servers": bench.bootstrap, **settings})
    values = [os.urandom(size) for _ in range(1000)]
    for n in range(count):
        while True:
            try:
                producer.produce(topic, values[n % 1000], partition=n % PARTITIONS)
                break
            except BufferError:
                producer.poll(0.1)
        if not n % 1000:
            producer.poll(0)
    assert producer.flush(120) == 0


def read(bench: Bench, topic: str, format_: str) -> None:
    discard(bench.read(format_, topic))


def stream(bench: Bench, topic: str, limit: int | None, format_: str) -> float | None:
    """Reads all there is. With a limit on a micro-batch's records, the batches after the first count."""
    records = bench.spark.readStream.format(format_).options(**bench.source(format_, topic))
    if limit:
        records = records.option("maxOffsetsPerTrigger", limit)
    checkpoint = tempfile.mkdtemp(dir=bench.folder)
    running = records.load().writeStream.format("noop").option("checkpointLocation", checkpoint).start()
    running.processAllAvailable()
    running.stop()
    if not limit:
        return None
    times = [each.durationMs["triggerExecution"] for each in running.recentProgress if each.numInputRows]
    assert len(times) == MICRO_BATCHES, times
    return float(sum(times[1:]) / 1000)


def write(bench: Bench, count: int, size: int, format_: str) -> None:
    rows = bench.spark.range(count).selectExpr("cast(id as string) key", f"repeat('x', {size}) value")
    bench.write(format_, "written", rows)


def _records(count: int, size: int) -> str:
    return (f"{count:,}" if count % 10**6 else f"{count // 10**6} million") + f" records of {size:,} B"


def _workloads(bench: Bench, scale: float) -> Iterator[tuple[str, Query]]:
    reads, writes = ([(round(count * scale), size) for count, size in each] for each in (READS, WRITES))
    for count, size in reads:
        fill(bench, f"size-{size}", count, size)
    bench.choose_connector(functools.partial(read, bench, "size-100"))
    for count, size in reads:
        yield f"Batch read, {_records(count, size)}", functools.partial(read, bench, f"size-{size}")
    for count, size in reads:
        query = functools.partial(stream, bench, f"size-{size}", count // MICRO_BATCHES)
        yield f"Running stream, three batches of {_records(count // MICRO_BATCHES, size)}", query
    fill(bench, "short", 100, 100)
    yield "A stream that starts, reads 100 records and stops", functools.partial(stream, bench, "short", None)
    bench.create("written")
    for count, size in writes:
        yield f"Batch write, {_records(count, size)}", functools.partial(write, bench, count, size)


def _tables(bench: Bench, scale: float) -> Iterator[list[Row]]:
    yield [{"Workload": title, **bench.compare(title, query, "`odradek`")} for title, query in _workloads(bench, scale)]


if __name__ == "__main__":
    run(parser_of(__doc__).parse_args(), _tables)
