"""The time of a micro-batch after one of three brokers has frozen and left the cluster.

That broker is the first of the bootstrap servers. Two streams take turns at copying 100 records to a topic of three
partitions. A batch's time runs from the acknowledgement of its records until Spark has committed it.

    python -m benchmarks.spark.departure [--quick] [--batches 8]
"""

from __future__ import annotations

import argparse
import contextlib
import json
import signal
import statistics
import sys
import tempfile
from pathlib import Path
from typing import Any

from benchmarks.spark.typed import Row, _markdown
from odradek.dev.children.child import free_ports
from odradek.dev.zookeeper.apache import EmbeddedZooKeeper
from tests.spark.conftest import local_session
from tests.support import wire
from tests.support.cluster import CLOCK, Cluster, running_cluster

RECORDS = 100
DELIVERIES = ("at-least-once", "effectively-once")
SETTINGS = {
    "zookeeper.session.timeout.ms": "6000",
    "offsets.topic.num.partitions": "6",
    "transaction.state.log.num.partitions": "6",
}


class Stream:
    """Broker 0, which will freeze, leads one partition of its source and one of its target."""

    def __init__(self, spark: Any, cluster: Cluster, folder: Path, delivery: str) -> None:
        replicas, servers = [[1, 2, 0], [2, 0, 1], [0, 1, 2]], {"kafka.bootstrap.servers": cluster.bootstrap}
        self._source, target = (cluster.create_topic(f"{delivery}-{each}", replicas) for each in ("in", "out"))
        self._leader = cluster.brokers[1]
        records = spark.readStream.format("odradek").load(**servers, subscribe=self._source, startingOffsets="earliest")
        writer = records.selectExpr("value AS key", "value").writeStream.format("odradek")
        writer = writer.options(**servers, topic=target, checkpointLocation=str(folder / delivery))
        self.query = writer.option("odradek.delivery", delivery).start()
        self.query.processAllAvailable()

    def batch_seconds(self) -> float:
        stored = wire.produce(self._leader, self._source, wire.batch([b"%d" % n for n in range(RECORDS)]))
        assert not stored.error_code
        start = CLOCK.monotonic_ns()
        while not (self.query.lastProgress and self._end() == stored.base_offset + RECORDS):
            self.query.awaitTermination(0.02)
        return (CLOCK.monotonic_ns() - start) / 1e9

    def _end(self) -> int:
        return int(json.loads(self.query.lastProgress.json)["sources"][0]["endOffset"][self._source]["0"])


def _times(streams: list[Stream], count: int) -> list[tuple[float, ...]]:
    return list(zip(*([each.batch_seconds() for each in streams] for _ in range(count)), strict=True))


def _row(delivery: str, before: tuple[float, ...], after: tuple[float, ...]) -> Row:
    usual, (first, *later) = statistics.median(before), after
    times = {
        "Usual": usual,
        "First batch": first,
        "Later, median": statistics.median(later),
        "Later, slowest": max(later),
    }
    cells = {name: f"{each:.2f} s" for name, each in times.items()}
    return {"Delivery": delivery, **cells, "Usual / slowest": f"{usual / max(later):.1f}"}


def main() -> None:
    """Run the benchmark and print its table."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="two batches, as a check")
    parser.add_argument("--batches", type=int, default=8, help="batches for the warm-up, before and after (8)")
    options = parser.parse_args()
    count = 2 if options.quick else max(2, options.batches)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so that the brokers end too
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        zookeeper = EmbeddedZooKeeper(folder / "zookeeper", free_ports(1)[0], folder / "zookeeper.log")
        stack.callback(zookeeper.stop)
        zookeeper.wait_until_ready(CLOCK)
        cluster = stack.enter_context(running_cluster(["odradek"] * 3, folder, zookeeper.connect, SETTINGS))
        spark = stack.enter_context(local_session(folder / "warehouse", has_connector=False))
        spark.conf.set("spark.sql.streaming.pollingDelay", "100ms")
        streams = [Stream(spark, cluster, folder, each) for each in DELIVERIES]
        for each in streams:
            stack.callback(each.query.stop)
        _times(streams, count)
        before = _times(streams, count)
        cluster.brokers[0].pause()
        cluster.wait_ready()
        print(_markdown(list(map(_row, DELIVERIES, before, _times(streams, count)))))


if __name__ == "__main__":
    main()
