"""Tiered storage: what it costs a producer, how fast remote data is read, how soon a replica is in sync, and memory.

    python -m benchmarks.throughput.tiering [--quick] [--json] [--only produce|consume|replica|memory] [--rounds 3]
        [--produce-s 2] [--consume-s 1] [--consume-mb 256] [--stores folder,s3] [--replica-mb 10000]
        [--segments 1000,10000]

produce  One broker without tiering, and one that uploads to a folder meanwhile. Each window has a new topic.
consume  One partition that is only in the store, against the same records on the disk and against plain range
         requests to the store. `s3` is SeaweedFS on this machine. The partition is many times the broker's cache.
replica  The time from a reassignment until the new replica is in the ISR. With tiering, a hundredth is local.
memory   The broker's resident memory after it has uploaded so many segments, and has served all of them.

Each `ratio` is one of medians, and higher is better. The replica part needs twice `--replica-mb` of free disk space.
"""

from __future__ import annotations

import argparse
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path

from benchmarks.method.rounds import Comparison, limits_of, parser_of, report
from benchmarks.throughput.tiering import growth, transfers
from benchmarks.throughput.tiering.setup import Bench
from odradek.dev.ports import free_ports
from odradek.timer.clock import SystemClock
from tests.support.zookeeper_servers import zookeeper_server

FULL = {
    "rounds": 3,
    "produce_s": 2.0,
    "consume_s": 1.0,
    "consume_mb": 256,
    "replica_mb": 10_000,
    "segments": "1000,10000",
}
QUICK = {"rounds": 1, "produce_s": 0.2, "consume_s": 0.2, "consume_mb": 8, "replica_mb": 100, "segments": "10,30"}
SPARE_S = 30.0
STORES = ("folder", "s3")


def parts_of(bench: Bench, options: argparse.Namespace) -> dict[str, Callable[[], None]]:
    """By the name that `--only` selects."""
    consume = partial(transfers.consume, bench, options.consume_mb * 10**6, options.consume_s)
    return {
        "produce": partial(transfers.produce, bench, options.produce_s),
        **{f"consume {store}": partial(consume, store) for store in options.stores.split(",")},
        "replica": partial(growth.replica, bench, options.replica_mb * 10**6),
        "memory": partial(growth.memory, bench, sorted(map(int, options.segments.split(",")))),
    }


def main() -> None:
    parser = parser_of(__doc__, spare=SPARE_S)
    parser.add_argument("--produce-s", type=float, help="the seconds of one window")
    parser.add_argument("--consume-s", type=float, help="the seconds of one window")
    parser.add_argument("--consume-mb", type=int, help="the size of the partition that is consumed")
    parser.add_argument("--stores", help="for consume; --quick leaves out s3")
    parser.add_argument("--replica-mb", type=int, help="the size of the partition that gets a new replica")
    parser.add_argument("--segments", help="the numbers of remote segments at which memory is measured")
    options = parser.parse_args()
    defaults = QUICK | {"stores": STORES[0]} if options.quick else FULL | {"stores": ",".join(STORES)}
    vars(options).update({name: value for name, value in defaults.items() if getattr(options, name) is None})
    if not set(options.stores.split(",")) <= set(STORES):
        parser.error(f"--stores takes {' and '.join(STORES)}")
    comparison = Comparison(options.rounds, limits_of(options))
    with tempfile.TemporaryDirectory(prefix="odradek-bench-") as directory:
        port = free_ports(1)[0]
        parts = parts_of(Bench(Path(directory), f"127.0.0.1:{port}", comparison), options)
        if not (chosen := [name for name in parts if options.only in name]):
            parser.error(f"--only matches none of: {', '.join(parts)}")
        zookeeper = zookeeper_server("embedded", Path(directory) / "zookeeper", port)
        try:
            zookeeper.wait_until_ready(SystemClock())
            for name in chosen:
                try:
                    parts[name]()
                except Exception as error:  # the other parts still give their figures
                    comparison.fail("odradek", name, error)
        finally:
            zookeeper.stop()
    report(comparison.outcome, options.json)
