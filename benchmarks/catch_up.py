"""The first read of a backlog, which the broker has to check; the matrix's consumers read theirs again and again.

    python -m benchmarks.catch_up [--targets odradek,pure,kafka] [--tree DIR] [--megabytes 400] [--rounds 3]

In each round one consumer reads four partitions that nobody has read: from the page cache, and again after the system
was told to drop them. The targets alternate, and the figures are the medians in MB/s.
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

from benchmarks.matrix._clusters import Target, targets_of
from benchmarks.matrix._command import add_target_options, variants_of
from benchmarks.matrix._loop import Loop
from benchmarks.matrix._readers import Fetcher
from benchmarks.matrix._records import batches
from benchmarks.matrix._writers import Producer
from benchmarks.raw_topic import raw_topic
from odradek.log._disk import read_through
from odradek.log.files._checked import VALID_NS

SHAPES = ("zstd", 80), ("none", 500)
PARTITIONS = 4


class Backlog:
    """A topic with `PARTITIONS` partitions for each round, and as many for the warm-up."""

    def __init__(self, target: Target, codec: str, records: int, options: argparse.Namespace, stack: ExitStack) -> None:
        count, batch = PARTITIONS * (options.rounds + 1), batches(codec, records)[0]
        self.target, self._records = target, records
        self._topic = stack.enter_context(raw_topic(target.brokers, assignment=[[0]] * count))
        passes = options.megabytes * 1_000_000 // PARTITIONS // len(batch) + 1
        loop = Loop([Producer(self._topic.connect(0), self._topic.name, [dict.fromkeys(range(count), batch)])])
        for _ in range(passes):
            loop.run(0)
        self._total = PARTITIONS * passes * records

    def read(self, number: int, *, is_cold: bool = False) -> float:
        partitions = range(number * PARTITIONS, (number + 1) * PARTITIONS)
        for partition in partitions:
            for path in self.target.brokers.log_dirs[0].glob(f"{self._topic.name}-{partition}/*.log"):
                with path.open("rb") as file:
                    if is_cold:
                        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
                    else:  # the system may have dropped it meanwhile
                        read_through(file.fileno(), 0, path.stat().st_size)
        fetcher = Fetcher(self._topic.connect(0), self._topic.metadata, dict.fromkeys(partitions, 0), self._records)
        began, left = time.perf_counter(), self._total
        while left:
            fetcher.send()
            left -= fetcher.receive()
        return fetcher.received_bytes / 1e6 / (time.perf_counter() - began)


def _measure(targets: Sequence[Target], codec: str, records: int, options: argparse.Namespace) -> Iterator[str]:
    with ExitStack() as stack:
        backlogs = [Backlog(target, codec, records, options, stack) for target in targets]
        until = time.monotonic() + VALID_NS / 1e9  # what a broker has just written needs no check
        os.sync()
        while time.monotonic() < until:
            for backlog in backlogs:
                backlog.read(0)
        for source, is_cold in (("page cache", False), ("disk", True)):
            rounds = [[each.read(number + 1, is_cold=is_cold) for each in backlogs] for number in range(options.rounds)]
            rates = (f"{statistics.median(each):,.0f}" for each in zip(*rounds, strict=True))
            yield f"| {records} records, {codec} | {source} | {' | '.join(rates)} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add_target_options(parser)
    parser.add_argument("--megabytes", type=int, default=400, help="in each round")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))  # so that the brokers are stopped
    with targets_of(variants_of(options), 1) as targets:
        for target in targets:
            target.start()
        print(f"| Batch | From | {' | '.join(target.name for target in targets)} |")
        for codec, records in SHAPES:
            print(*_measure(targets, codec, records, options), sep="\n", flush=True)


if __name__ == "__main__":
    main()
