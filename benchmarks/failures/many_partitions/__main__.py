"""Measures how long applications wait when a broker dies or stops, in a cluster with many other partitions.

    python -m benchmarks.failures.many_partitions [--sides odradek kafka COMMIT] [--partitions 5000] [--busy 6 300]

Three brokers have the quiet partitions, with three replicas and a record in each. Each number of `--busy` is an
application with its own topic of so many partitions. Waits are the longest of any record, in seconds; after a death,
they count from the end of the broker's session.
"""

from __future__ import annotations

import argparse
import tempfile
from contextlib import ExitStack
from pathlib import Path

from benchmarks.failures.many_partitions.trial import BROKERS, EVENTS, create, create_quiet, suffer
from benchmarks.latency.ordinary.sides import variant_named
from benchmarks.method.clusters import comparable_cluster
from benchmarks.method.targets import start_zookeeper
from tests.support.releases import run_from

_SETTINGS = {
    "zookeeper.session.timeout.ms": "6000",
    "auto.leader.rebalance.enable": "false",
    "min.insync.replicas": "2",
}


def measure(side: str, options: argparse.Namespace, stack: ExitStack) -> None:
    directory = options.keep or Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="many-")))
    directory = Path(tempfile.mkdtemp(prefix=f"{side}-", dir=directory))
    variant, zookeeper = variant_named(side, directory), start_zookeeper(directory)
    stack.callback(zookeeper.stop)
    cluster = comparable_cluster([variant.kind] * BROKERS, directory / "brokers", zookeeper.connect, _SETTINGS)
    stack.callback(cluster.kill)
    for broker in cluster.brokers:
        run_from(broker, variant.tree)
    cluster.start()
    create_quiet(cluster, options.partitions)
    busy = {f"used-{count}": count for count in options.busy}
    for topic, count in busy.items():
        create(cluster, topic, count)
    for event in map(EVENTS.__getitem__, options.events * options.rounds):
        result = suffer(cluster, zookeeper, event, busy, options.sync_ms)
        waits = " | ".join(f"{each:.1f}" for each in result.waits_s.values())
        stop = "" if result.stop_s is None else f"{result.stop_s:.1f}"
        print(f"| {event.title} | {side} | {waits} | {result.lost} | {result.last_s:.1f} | {stop} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--sides", nargs="+", default=["odradek"], help="odradek, kafka, or a commit")
    parser.add_argument("--partitions", type=int, default=5_000, help="the quiet ones; at least 3")
    parser.add_argument("--busy", nargs="+", type=int, default=[6, 300], metavar="PARTITIONS")
    parser.add_argument("--events", nargs="+", choices=EVENTS, default=list(EVENTS))
    parser.add_argument("--rounds", type=int, default=1)
    parser.add_argument("--sync-ms", type=int, default=0, help="strace delays ZooKeeper's syncs during each event")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="leave the brokers' logs and data there")
    options = parser.parse_args()
    if options.partitions < BROKERS:
        parser.error(f"--partitions must be at least {BROKERS}")
    waits = " | ".join(f"Wait with {count:,} partitions" for count in options.busy)
    print(f"| Event | Side | {waits} | Records lost | Last new leader | End of the process |")
    print(f"|---|---|{'--:|' * (len(options.busy) + 3)}")
    for side in options.sides:
        with ExitStack() as stack:
            measure(side, options, stack)


if __name__ == "__main__":
    main()
