"""The time to write the first record to each of many partitions.

    python -m benchmarks.footprint.first_writes [--quick] [--json] [--targets odradek,kafka] [--partitions 5000,20000]
                                      [--brokers 3] [--rounds N]

Each measurement has a new cluster with one topic, replicated to every broker. The time runs from the first record
(confluent-kafka, acks=all) until every partition's high watermark has passed its record. It should grow in proportion
to the number of partitions. A full run takes many minutes, so `make bench` leaves it out.
"""

from __future__ import annotations

import argparse
import tempfile
from pathlib import Path

from confluent_kafka.admin import AdminClient, NewTopic

from benchmarks.failures.failover import fill, in_sync_everywhere, limit_s, wait
from benchmarks.method.clusters import comparable_cluster
from benchmarks.method.machine_load import LoadMeter
from benchmarks.method.raw_comparison import KINDS, kinds_of
from benchmarks.method.rounds import Comparison, Conditions, Found, report
from benchmarks.method.targets import start_zookeeper
from benchmarks.method.warm_up import Limits
from tests.support.cluster import Kind

TOPIC = "many"


def measure(kind: Kind, brokers: int, partitions: int, meter: LoadMeter) -> Found:
    """On a new cluster with its own ZooKeeper."""
    limit = limit_s(partitions)
    with tempfile.TemporaryDirectory(prefix="first-writes-") as name:
        zookeeper = start_zookeeper(Path(name))
        try:
            cluster = comparable_cluster([kind] * brokers, Path(name), zookeeper.connect)
            try:
                cluster.start()
                patient = {"socket.timeout.ms": int(min(limit, 300) * 1000)}
                admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0, **patient})
                topic = NewTopic(TOPIC, partitions, brokers)
                admin.create_topics([topic], operation_timeout=limit, request_timeout=limit + 10)[TOPIC].result()
                wait(lambda: in_sync_everywhere(cluster, TOPIC, partitions), limit, "all in sync", 200)
                with meter.watching():
                    seconds = fill(cluster, TOPIC, partitions, limit)
            finally:
                cluster.kill()
        finally:
            zookeeper.stop()
    return {"s": seconds, "ms/partition": seconds / partitions * 1000}


def main() -> None:
    """Run it from the command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="100 partitions")
    parser.add_argument("--json", action="store_true", help="one object on standard output")
    parser.add_argument("--targets", type=kinds_of, default=KINDS, help="comma-separated, of odradek, kafka")
    parser.add_argument("--partitions", help="comma-separated numbers of partitions (5000,20000)")
    parser.add_argument("--brokers", type=int, default=3, help="the number of brokers and of replicas (3)")
    parser.add_argument("--rounds", type=int, default=1, help="the number of rounds (1)")
    options = parser.parse_args()
    comparison = Comparison(options.rounds, Limits())
    for partitions in map(int, (options.partitions or ("100" if options.quick else "5000,20000")).split(",")):
        name = f"first record in each of {partitions:,} partitions"
        for kind in options.targets:
            meter = LoadMeter()
            try:
                samples = [measure(kind, options.brokers, partitions, meter) for _ in range(options.rounds)]
            except Exception as error:  # the other figures are still reported
                comparison.fail(kind, name, error)
            else:
                comparison.record(name, kind, samples, Conditions.of(meter))
    report(comparison.outcome, options.json)


if __name__ == "__main__":
    main()
