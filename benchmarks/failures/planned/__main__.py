"""Counts what producers lose and repeat in rounds of preferred elections and in rolling restarts.

    python -m benchmarks.failures.planned [--sides odradek kafka COMMIT] [--rounds 10] [--busy 2]

Each producer has default settings, and offers 200 records a second to six partitions with three replicas. The
newcomers are short-lived idempotent librdkafka producers; their order and gaps mean nothing. sarama needs Go.
"""

from __future__ import annotations

import argparse
import os
import statistics
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

from benchmarks.failures.planned.trial import CHANGES, run
from benchmarks.failures.planned.writer import WRITERS
from benchmarks.latency.ordinary.sides import running, variant_named

CLIENTS = sorted([*WRITERS, "sarama"])
_HEAD = (
    "| Change | Client | Side | Acknowledged | Lost | Stored twice | Out of order | Longest gap, ms: median, worst |"
)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--sides", nargs="+", default=["odradek"], help="odradek, kafka, or a commit")
    parser.add_argument("--changes", nargs="+", choices=CHANGES, default=list(CHANGES))
    parser.add_argument("--clients", nargs="+", choices=CLIENTS, default=CLIENTS)
    parser.add_argument("--rounds", type=int, default=10)
    parser.add_argument("--busy", type=int, default=os.cpu_count(), help="processes that spin (default: one a core)")
    options = parser.parse_args()
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="planned-")))
        variants = [variant_named(each, directory) for each in options.sides]
        for _ in range(options.busy):
            stack.callback(stack.enter_context(subprocess.Popen([sys.executable, "-c", "while True: pass"])).kill)
        print(f"{_HEAD}\n|---|---|---|--:|--:|--:|--:|--:|")
        for change in options.changes:
            for variant in variants:
                with running(variant, 3) as side:
                    tallies = run(side.cluster, CHANGES[change], options.rounds, options.clients)
                for client, it in tallies.items():
                    counts = " | ".join(f"{n:,}" for n in (it.acknowledged, it.lost, it.stored_twice, it.out_of_order))
                    gaps = f"{statistics.median(it.gaps_ms):,.0f}, {max(it.gaps_ms):,.0f}"
                    print(f"| {change} | {client} | {variant.name} | {counts} | {gaps} |", flush=True)


if __name__ == "__main__":
    main()
