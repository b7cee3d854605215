"""How long partitions go unread when one of two consumers is killed and started again, beside Kafka 3.9.1 and 4.4.0.

    python -m benchmarks.failures.restarted_consumer [--quick] [--json] [--targets odradek,kafka,kafka-4]

Each target is one broker, and Odradek has the grace that `odradek dev` sets. Six partitions get ten records a second
each. The consumers are processes with the default session and heartbeat interval, and commit after each batch. Every
client has three groups, whose kills are spread over a heartbeat interval. All groups of a target run side by side.

The figures are seconds: from the kill until all of the killed member's partitions are read again, and the longest
pause on a partition of the healthy member. Kafka 3.9.1 with ZooKeeper lacks the consumer protocol.
"""

from __future__ import annotations

import argparse
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack
from itertools import pairwise
from pathlib import Path
from threading import Barrier
from typing import Any

from confluent_kafka import Producer

from benchmarks.method.clusters import comparable_cluster, comparable_kraft
from benchmarks.method.machine_load import LoadMeter
from benchmarks.method.rounds import Comparison, Conditions, Found, report
from benchmarks.method.targets import start_zookeeper
from benchmarks.method.warm_up import Limits
from odradek.dev.cluster.brokers import QUICK_RESTARTS
from odradek.dev.polling import wait_until
from tests.clients.group_harness import TIMEOUT_S, MemberProcess, Members, names
from tests.support.cluster import CLOCK, KAFKA4

_TOPIC, _PARTITIONS = "input", 6
_TARGETS = ("odradek", "kafka", "kafka-4")
_NEW_PROTOCOL = "librdkafka, consumer protocol"
_CLIENTS: dict[str, tuple[str, dict[str, str]]] = {
    "librdkafka": ("confluent", {}),
    "librdkafka, cooperative": ("confluent", {"strategy": "cooperative-sticky"}),
    "kafka-python": ("kafka-python", {}),
    _NEW_PROTOCOL: ("confluent", {"protocol": "consumer"}),
}
_ESTABLISHED_S = 6
"""Two heartbeats. Until then, a member has a longer grace."""


class _Reader(MemberProcess):
    def __init__(self, client: str, servers: str, group: str, reads: list[list[float]]) -> None:
        """It adds the times of its reads to `reads`, by partition."""
        self._reads = reads
        library, options = _CLIENTS[client]
        super().__init__(
            library, servers, group, _TOPIC, session_timeout_ms=45_000, heartbeat_interval_ms=3_000, **options
        )

    def _take(self, event: dict[str, Any]) -> None:
        super()._take(event)
        for _, partition, *_ in event.get("records", ()):
            self._reads[partition].append(event["at"] / 1e9)


def _restart(client: str, servers: str, delay_s: float, ready: Barrier) -> Found:
    reads: list[list[float]] = [[] for _ in range(_PARTITIONS)]
    with ExitStack() as stack:

        def start() -> _Reader:
            reader = _Reader(client, servers, f"{client} {delay_s}", reads)
            stack.callback(reader.kill)
            return reader

        def settle(*pair: _Reader) -> None:
            Members(servers).wait_balanced(pair, names(_TOPIC, _PARTITIONS))
            now = time.monotonic()
            assert wait_until(lambda: all(each and each[-1] > now for each in reads), CLOCK, 60_000), pair

        settle(victim := start(), healthy := start())
        ready.wait(TIMEOUT_S)
        time.sleep(_ESTABLISHED_S + delay_s)
        victim.kill()
        killed = time.monotonic()
        settle(start(), healthy)
    later = [[0.0, *sorted(at - killed for at in each if at > killed)] for each in reads]
    lost = {partition for _, partition in victim.owned}
    kept = [times for partition, times in enumerate(later) if partition not in lost]
    return {
        "s": max(later[partition][1] for partition in lost),
        "s for the healthy member": max(end - begin for times in kept for begin, end in pairwise(times)),
    }


def _start(stack: ExitStack, target: str) -> str:
    directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="restarted-")))
    if target == "kafka-4":
        cluster = comparable_kraft(1, directory)
    else:
        zookeeper = start_zookeeper(directory)
        stack.callback(zookeeper.stop)
        settings = KAFKA4 | QUICK_RESTARTS if target == "odradek" else {}
        cluster = comparable_cluster(["odradek" if settings else "kafka"], directory, zookeeper.connect, settings)
    stack.callback(cluster.kill)
    cluster.start()
    cluster.create_topic(_TOPIC, partitions=_PARTITIONS)
    return cluster.bootstrap


def _measure(comparison: Comparison, target: str, groups: int) -> None:
    clients = [each for each in _CLIENTS if (target, each) != ("kafka", _NEW_PROTOCOL)]
    ready = Barrier(len(clients) * groups)
    with ExitStack() as stack, ThreadPoolExecutor(ready.parties) as pool:
        servers = _start(stack, target)
        producer = Producer({"bootstrap.servers": servers, "log_level": 0})
        runs = {
            client: [pool.submit(_restart, client, servers, 1.6 * group + 0.4 * row, ready) for group in range(groups)]
            for row, client in enumerate(clients)
        }
        with (meter := LoadMeter()).watching():
            while wait([run for each in runs.values() for run in each], 0.1).not_done:
                for partition in range(_PARTITIONS):
                    producer.produce(_TOPIC, b"record", partition=partition)
                producer.flush(TIMEOUT_S)
    for client, each in runs.items():
        try:
            comparison.record(client, target, [run.result() for run in each], Conditions.of(meter))
        except Exception as error:  # the other figures are still reported
            comparison.fail(target, client, error)


def main() -> None:
    """Run it from the command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="one group for each client")
    parser.add_argument("--json", action="store_true", help="one object on standard output")
    parser.add_argument("--targets", default=",".join(_TARGETS), help="comma-separated (%(default)s)")
    options = parser.parse_args()
    if not set(targets := options.targets.split(",")) <= set(_TARGETS):
        parser.error("the targets are odradek, kafka and kafka-4")
    groups = 1 if options.quick else 3
    comparison = Comparison(groups, Limits())
    for target in targets:
        _measure(comparison, target, groups)
    report(comparison.outcome, options.json)


if __name__ == "__main__":
    main()
