"""Throughput and server CPU of large batches, and the start time and memory of a broker.

    python -m benchmarks.throughput.batches [--quick] [--json] [--targets odradek,kafka] [--brokers 1|3] [--rounds N]
        [--only TEXT] [--seconds S] [--warm-up S] [--spare S]

Four connections each use one partition, with one request in flight. A batch holds nearly 1 MB before compression, as
librdkafka's do under load. It is built once, so the client does no work for a record. Every value is half random bytes
and half zeros. MB and GB count the values before compression. Consumers read from the page cache.

One broker gets acks=1. With `--brokers 3`, partitions have three replicas, producers are idempotent with acks=all, and
CPU is that of all brokers.
"""

from __future__ import annotations

import os
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from benchmarks.method.closed_loop import reread, write
from benchmarks.method.machine_load import LoadMeter
from benchmarks.method.raw_clients import MODERN, Producer, records_in
from benchmarks.method.raw_comparison import KINDS, Window, Workload, compare, compare_all, kinds_of
from benchmarks.method.raw_topic import Brokers, RawTopic, raw_topic
from benchmarks.method.rounds import Comparison, Conditions, Found, limits_of, log, parser_of, report
from benchmarks.method.targets import BrokerTarget, resident_mb
from benchmarks.throughput.data_path import IDLE_WAIT_S, make_targets
from odradek.log.records.compression.codecs import Codec
from tests.support.wire import batch

ROUNDS = 3
SECONDS, QUICK_SECONDS = 1.0, 0.2
SPARE_S = 30.0
PARTITIONS = 4
BATCH_BYTES = 1_000_000
RECORD_OVERHEAD = 11
"""The most bytes that a record without a key adds to its value here."""
FILL_S = 0.2
"""How long a topic is written before it is consumed."""


def batch_of(size: int, codec: int = Codec.NONE) -> bytes:
    values = [os.urandom(size // 2).ljust(size, b"\0") for _ in range(BATCH_BYTES // (size + RECORD_OVERHEAD))]
    return bytes(batch(values, codec=codec))


def _producers(topic: RawTopic, data: bytes, replicas: int) -> list[Producer]:
    acks = -1 if replicas > 1 else 1
    return [topic.producer(MODERN.produce, number, data, acks, idempotent=replicas > 1) for number in range(PARTITIONS)]


def _throughput(amount: int, seconds: float, cpu_s: float) -> Found:
    return {"MB/s": amount / seconds / 1e6, "CPU s/GB": cpu_s / amount * 1e9}


@contextmanager
def producing(size: int, codec: int, brokers: Brokers) -> Iterator[Window]:
    """Every window has its own topic, so that the data is deleted before the disk limits the rate."""
    data, replicas = batch_of(size, codec), len(brokers.pids)

    def window(seconds: float) -> Found:
        with raw_topic(brokers, PARTITIONS, replicas) as topic:
            producers = _producers(topic, data, replicas)
            write(producers, 0)  # followers start fetching
            used, began = brokers.cpu_seconds(), time.perf_counter()
            count = write(producers, seconds)
            took, used = time.perf_counter() - began, brokers.cpu_seconds() - used
            topic.verify()
        return _throughput(count * records_in(data) * size, took, used)

    yield window


@contextmanager
def consuming(size: int, brokers: Brokers) -> Iterator[Window]:
    data = batch_of(size)
    with raw_topic(brokers, PARTITIONS) as topic:
        write(_producers(topic, data, 1), FILL_S)
        topic.verify()
        ends = topic.end_offsets()
        fetchers = [topic.fetcher(MODERN.fetch, number, data) for number in range(PARTITIONS)]

        def window(seconds: float) -> Found:
            used, began = brokers.cpu_seconds(), time.perf_counter()
            records = reread(fetchers, ends, seconds)
            return _throughput(records * size, time.perf_counter() - began, brokers.cpu_seconds() - used)

        yield window


WORKLOADS = (
    Workload("produce 1 KB records", "produce", partial(producing, 1000, Codec.NONE)),
    Workload("produce 100 B records", "produce", partial(producing, 100, Codec.NONE)),
    Workload("produce 1 KB records, lz4", "compressed", partial(producing, 1000, Codec.LZ4)),
    Workload("produce 1 KB records, zstd", "compressed", partial(producing, 1000, Codec.ZSTD)),
    Workload("consume 1 KB records", "consume", partial(consuming, 1000)),
    Workload("consume 100 B records", "consume", partial(consuming, 100)),
    Workload("produce 1 KB records, 3 replicas", "produce", partial(producing, 1000, Codec.NONE), brokers=3),
    Workload("produce 100 B records, 3 replicas", "produce", partial(producing, 100, Codec.NONE), brokers=3),
)


def _started(comparison: Comparison, kinds: Sequence[str], seconds: float, stack: ExitStack) -> list[BrokerTarget]:
    """Start one broker of each kind, and record its start time and idle memory."""
    directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="batches-")))
    targets = [each for each in make_targets(kinds, directory, stack, log) if isinstance(each, BrokerTarget)]
    for target in targets:
        with (meter := LoadMeter()).watching():
            target.start()
        comparison.record("start to serving", target.name, [{"s": target.start_s}], Conditions.of(meter))
        with (meter := LoadMeter()).watching():
            time.sleep(IDLE_WAIT_S * min(seconds, 1))
        comparison.record("memory, idle", target.name, [{"MB": resident_mb(target.pid)}], Conditions.of(meter))
    return targets


def compare_single(comparison: Comparison, workloads: Sequence[Workload], kinds: Sequence[str], seconds: float) -> None:
    """The workloads on one broker of each kind, with its start time and its memory before and after them."""
    with ExitStack() as stack:
        targets = _started(comparison, kinds, seconds, stack)
        brokers = {each.name: Brokers(each.address, [each.pid], [each.directory / "data"]) for each in targets}
        with (meter := LoadMeter()).watching():
            for workload in workloads:
                compare(comparison, workload, brokers, seconds)
        for target in targets:
            found = {"MB": resident_mb(target.pid)}
            comparison.record("memory after the workloads", target.name, [found], Conditions.of(meter))


def main() -> None:
    """Run it from the command line."""
    parser = parser_of(__doc__, spare=SPARE_S)
    parser.add_argument("--targets", type=kinds_of, default=KINDS, help="comma-separated, of odradek, kafka")
    parser.add_argument("--brokers", type=int, choices=(1, 3), default=1, help="the size of the cluster (1)")
    parser.add_argument("--seconds", type=float, help=f"the length of a window ({SECONDS:g})")
    options = parser.parse_args()
    workloads = [each for each in WORKLOADS if each.brokers == options.brokers and options.only in each.name]
    if not workloads:
        parser.error(f"no workload contains {options.only!r}")
    comparison = Comparison(options.rounds or (1 if options.quick else ROUNDS), limits_of(options))
    seconds = options.seconds or (QUICK_SECONDS if options.quick else SECONDS)
    run = compare_single if options.brokers == 1 else compare_all
    run(comparison, workloads, options.targets, seconds)
    report(comparison.outcome, options.json)


if __name__ == "__main__":
    main()
