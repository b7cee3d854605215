"""Counts the syncs that many partitions cost a lone broker, and times a planned stop of one of three.

    python -m benchmarks.footprint.syncs [--sides odradek COMMIT] [--partitions 2000] [--stop-partitions 5000]

Each write is one record for every partition. A count includes the few syncs of checkpoints that fall into its step. The
partitions of the stop have three replicas and a record each, and it is timed with syncs and without them.
"""

from __future__ import annotations

import argparse
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from confluent_kafka import Producer

from benchmarks.failures.many_partitions.trial import BROKERS, create_quiet
from benchmarks.latency.ordinary.sides import variant_named
from benchmarks.method.clusters import comparable_cluster
from benchmarks.method.targets import start_zookeeper
from tests.support.cluster import SYNCS, Cluster
from tests.support.disks import counted_syncs
from tests.support.releases import run_from
from tests.support.replication import wait_in_sync

_TOPIC_PARTITIONS = 200
_LIMIT_S = 600
_NO_SYNCS = dict.fromkeys(SYNCS, "false")


@contextmanager
def _cluster(tree: Path, brokers: int, settings: dict[str, str], directory: Path) -> Iterator[Cluster]:
    """A cluster that has yet to start."""
    with ExitStack() as stack:
        own = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=directory)))
        zookeeper = start_zookeeper(own)
        stack.callback(zookeeper.stop)
        cluster = comparable_cluster(["odradek"] * brokers, own / "brokers", zookeeper.connect, settings)
        stack.callback(cluster.kill)
        for broker in cluster.brokers:
            run_from(broker, tree)
        yield cluster


def _write(cluster: Cluster, topics: dict[str, int]) -> None:
    errors: list[object] = []
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "log_level": 0, "linger.ms": 100})
    for topic, size in topics.items():
        for partition in range(size):
            producer.produce(topic, b"record", partition=partition, on_delivery=lambda error, _: errors.append(error))
    if producer.flush(_LIMIT_S) or any(errors):
        raise RuntimeError("the broker has not taken all records")


def count_syncs(tree: Path, partitions: int, directory: Path, *, kills: bool) -> dict[str, int]:
    """The syncs of each step in the life of a lone broker, which is stopped or killed in between."""
    topics = {f"from-{at}": min(_TOPIC_PARTITIONS, partitions - at) for at in range(0, partitions, _TOPIC_PARTITIONS)}
    with _cluster(tree, 1, dict(SYNCS), directory) as cluster:
        (broker,), write = cluster.brokers, partial(_write, cluster, topics)
        so_far = counted_syncs(broker.directory / "syncs", broker.environment)

        def count(step: Callable[[], object]) -> int:
            before = so_far()
            step()
            return so_far() - before

        def create() -> None:
            for topic, size in topics.items():
                cluster.create_topic(topic, partitions=size, replication_factor=1)
            write()

        def restart() -> None:
            broker.start()
            cluster.wait_ready()
            for topic in topics:
                wait_in_sync(cluster, topic)

        cluster.start()
        counts = {"Syncs for the creation, and a first write to each": count(create)}
        if kills:
            broker.kill()
            restart()
            return {"Syncs for the first writes after kill -9": count(write)}
        write()
        counts["Syncs for a clean stop"] = count(broker.stop)
        restart()
        counts["Syncs for the first writes after a clean start"] = count(write)
        return counts


def time_stop(tree: Path, partitions: int, settings: dict[str, str], directory: Path) -> float:
    """The seconds from the signal to the end of the process, for a broker that is not the controller."""
    with _cluster(tree, BROKERS, settings, directory) as cluster:
        cluster.start()
        create_quiet(cluster, partitions)
        with cluster.client() as client:
            controller = client.metadata([]).controller_id
        victim = next(each for each in cluster.brokers if each.broker_id != controller)
        began = time.monotonic()
        if code := victim.stop():
            raise RuntimeError(f"the broker has ended with code {code}:\n{victim.log_tail()}")
        return time.monotonic() - began


def measure(side: str, options: argparse.Namespace, directory: Path) -> dict[str, str]:
    tree = variant_named(side, directory).tree
    found: dict[str, str] = {}
    for kills in (False, True) if options.partitions else ():
        counts = count_syncs(tree, options.partitions, directory, kills=kills)
        found |= {step: f"{count:,}" for step, count in counts.items()}
    for kind, settings in (("with", dict(SYNCS)), ("without", _NO_SYNCS)) if options.stop_partitions else ():
        found[f"A planned stop {kind} syncs"] = f"{time_stop(tree, options.stop_partitions, settings, directory):.1f} s"
    return found


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--sides", nargs="+", default=["odradek"], help="odradek, or a commit")
    parser.add_argument("--partitions", type=int, default=2_000, help="for the counts; 0 leaves them out")
    parser.add_argument("--stop-partitions", type=int, default=5_000, help="for the times; 0 leaves them out")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="syncs-") as directory:
        sides = [measure(side, options, Path(directory)) for side in options.sides]
    print(f"| Work | {' | '.join(options.sides)} |\n|---|{'--:|' * len(sides)}")
    for step in sides[0]:
        print(f"| {step} | {' | '.join(each[step] for each in sides)} |")


if __name__ == "__main__":
    main()
