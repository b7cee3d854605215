"""The first read of a backlog, which the broker has to check; the matrix's consumers read theirs again and again.

    python -m benchmarks.latency.catch_up [--targets odradek,pure,kafka] [--tree DIR] [--megabytes 200] [--rounds 3]

Each round reads records that nobody has read: from the page cache, and again after the system was told to drop them.
Either one consumer reads four partitions, or four consumers each read a quarter of one partition. A consumer sends
one fetch at a time. The targets alternate, and the figures are the medians in MB/s.
"""

from __future__ import annotations

import argparse
import os
import signal
import statistics
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from itertools import chain, product
from typing import NamedTuple

from benchmarks.matrix.clusters import Target, targets_of
from benchmarks.matrix.command import add_target_options, variants_of
from benchmarks.matrix.loop import Loop
from benchmarks.matrix.readers import Fetcher
from benchmarks.matrix.records import batches
from benchmarks.matrix.writers import Producer
from benchmarks.method.raw_topic import raw_topic
from odradek.log.segments.checked import VALID_NS
from odradek.platform.disk import read_through


class Case(NamedTuple):
    consumers: int
    partitions: int
    codec: str
    records: int
    """The number of records in a batch."""


CASES = Case(1, 4, "zstd", 80), Case(1, 4, "none", 500), Case(4, 1, "zstd", 70)


class Consumer(Fetcher):
    """Reads until it has had `left` records."""

    left = 0

    def step(self, loop: Loop) -> None:
        self.left -= self.receive()
        if self.left > 0:
            self.send()
        else:
            loop.active -= 1


class Backlog:
    """A topic with the case's partitions for each round, and as many for the warm-up."""

    def __init__(self, target: Target, case: Case, options: argparse.Namespace, stack: ExitStack) -> None:
        count, batch = case.partitions * (options.rounds + 1), batches(case.codec, case.records)[0]
        self.target, self._case = target, case
        self._topic = stack.enter_context(raw_topic(target.brokers, assignment=[[0]] * count))
        passes = options.megabytes * 1_000_000 // (case.partitions * case.consumers * len(batch)) + 1
        request = dict.fromkeys(range(count), batch)
        loop = Loop([Producer(self._topic.connect(0), self._topic.name, [request]) for _ in range(case.consumers)])
        for _ in range(passes):
            loop.run(0)
        self._share = passes * case.records
        """How many records a consumer reads of each partition."""

    def read(self, number: int, *, is_cold: bool = False) -> float:
        case = self._case
        partitions = range(number * case.partitions, (number + 1) * case.partitions)
        for partition in partitions:
            for path in self.target.brokers.log_dirs[0].glob(f"{self._topic.name}-{partition}/*.log"):
                with path.open("rb") as file:
                    if is_cold:
                        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
                    else:  # the system may have dropped it meanwhile
                        read_through(file.fileno(), 0, path.stat().st_size)
        with ExitStack() as stack:
            consumers = []
            for place in range(case.consumers):
                sock = stack.enter_context(self._topic.connect(0))
                offsets = dict.fromkeys(partitions, place * self._share)
                consumers.append(consumer := Consumer(sock, self._topic.metadata, offsets, case.records))
                consumer.left = case.partitions * self._share
            began = time.perf_counter()
            Loop(consumers).run(0)
            return sum(each.received_bytes for each in consumers) / 1e6 / (time.perf_counter() - began)


def _measure(targets: Sequence[Target], options: argparse.Namespace) -> Iterator[str]:
    with ExitStack() as stack:
        backlogs = {case: [Backlog(target, case, options, stack) for target in targets] for case in CASES}
        os.sync()
        until = time.monotonic() + VALID_NS / 1e9  # what a broker has just written needs no check
        while time.monotonic() < until:
            for backlog in chain(*backlogs.values()):
                backlog.read(0)
        for (source, is_cold), (case, own) in product((("page cache", False), ("disk", True)), backlogs.items()):
            rounds = [[each.read(number + 1, is_cold=is_cold) for each in own] for number in range(options.rounds)]
            rates = (f"{statistics.median(each):,.0f}" for each in zip(*rounds, strict=True))
            batch = f"{case.records} records, {case.codec}, {len(batches(case.codec, case.records)[0]) / 1000:.0f} KB"
            yield f"| {case.consumers} | {batch} | {source} | {' | '.join(rates)} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add_target_options(parser)
    parser.add_argument("--megabytes", type=int, default=200, help="in each round")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))  # so that the brokers are stopped
    with targets_of(variants_of(options), 1) as targets:
        for target in targets:
            target.start()
        print(f"| Consumers | Batch | From | {' | '.join(target.name for target in targets)} |")
        for line in _measure(targets, options):
            print(line, flush=True)


if __name__ == "__main__":
    main()
