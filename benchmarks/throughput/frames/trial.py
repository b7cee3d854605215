"""One read or write, in a process of its own so that its peak of memory can be told. It prints its figures as JSON."""

from __future__ import annotations

import json
import re
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import polars as pl
from confluent_kafka import Consumer, Producer, TopicPartition

from benchmarks.throughput.frames import orders
from odradek import read_topic, scan_topic, write_topic


class Trial(NamedTuple):
    way: str
    servers: str
    topic: str
    registry: str
    format: str
    records: int
    partitions: int
    is_nested: bool


def _values(trial: Trial) -> list[bytes]:
    tuned = {"enable.auto.commit": False, "fetch.queue.backoff.ms": 1, "fetch.wait.max.ms": 10}
    consumer = Consumer({"bootstrap.servers": trial.servers, "group.id": "unused", **tuned})
    consumer.assign([TopicPartition(trial.topic, each, 0) for each in range(trial.partitions)])
    values: list[bytes] = []
    while len(values) < trial.records:
        values += [each.value() or b"" for each in consumer.consume(min(10_000, trial.records - len(values)), 5)]
    consumer.close()
    return values


def _produce(trial: Trial, rows: pl.DataFrame, encode: Callable[[object], bytes]) -> None:
    tuned = {"enable.idempotence": True, "queue.buffering.max.messages": 10_000_000, "partitioner": "murmur2_random"}
    producer = Producer({"bootstrap.servers": trial.servers, "queue.buffering.max.kbytes": 2**31 - 1, **tuned})
    for row in rows.iter_rows(named=True):
        producer.produce(trial.topic, encode(row), row[orders.KEY])
    if producer.flush(300):
        raise RuntimeError("the producer has records left")


def run(trial: Trial) -> dict[str, float]:
    """Time the way, and then compare the rows that it has read with those that were written."""
    encode, decode = orders.codec(trial.format, is_nested=trial.is_nested)
    topic, servers, registry = trial.topic, trial.servers, trial.registry
    rows = orders.frame(trial.records if trial.way in ("write_topic", "produce") else 0, is_nested=trial.is_nested)
    ways: dict[str, Callable[[], object]] = {
        "read_topic": lambda: pl.DataFrame(read_topic(topic, servers, registry=registry)),
        "scan_topic": lambda: sum(len(each) for each in scan_topic(topic, servers, registry=registry)),
        "write_topic": lambda: write_topic(rows, topic, servers, key=orders.KEY, registry=registry),
        "consume": lambda: pl.DataFrame([decode(each) for each in _values(trial)]),
        "read_ndjson": lambda: pl.read_ndjson(b"\n".join(_values(trial))),
        "produce": lambda: _produce(trial, rows, encode),
    }
    began, cpu = time.perf_counter(), time.process_time()
    result = ways[trial.way]()
    found = {"s": time.perf_counter() - began, "s of CPU": time.process_time() - cpu}
    found["MB of memory"] = int(re.findall(r"VmHWM:\s*(\d+)", Path("/proc/self/status").read_text())[0]) / 1024
    if isinstance(result, pl.DataFrame):
        written = orders.frame(trial.records, is_nested=trial.is_nested)
        result = len(result) * result.select(written.columns).cast(written.schema).sort("id").equals(written)
    if result not in (None, trial.records):
        raise RuntimeError(f"{trial.way} gives other rows than were written")
    return found


if __name__ == "__main__":
    print(json.dumps(run(Trial(*json.loads(sys.argv[1])))))
