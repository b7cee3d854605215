"""Measures how long a partition takes no write when a broker is killed and restarted at once.

    python -m benchmarks.failures.crash [--targets odradek supervised kafka kraft] [--roles leader follower controller]

The figure is the longest gap between the acknowledgements of a librdkafka producer with default settings, which sends
100 records a second to one partition with three replicas. All timeouts have their defaults. A process that exits is
started again without a delay, as Kafka 3.9.1 must be until its old session has expired.

The killed controller also leads the partition; the killed leader and follower are not the controller. Each broker
is killed once, since a second crash would delay its return.
"""

from __future__ import annotations

import argparse
import itertools
import json
import os
import re
import signal
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from benchmarks.failures.waiting import wait
from benchmarks.method.clusters import comparable_cluster, comparable_kraft
from odradek.dev.ports import free_ports
from odradek.dev.zookeeper.apache import ZooKeeperServer
from tests.support.cluster import CLOCK, Broker, Cluster

TARGETS = {
    "odradek": "Odradek",
    "supervised": "Odradek with `--processes 2`",
    "kafka": "Kafka 3.9.1",
    "kraft": "Kafka 4.4.0",
}
ROLES = ("leader", "follower", "controller")
LIMIT_S = 120
_INTERVAL_MS = 10
_STEADY_S = 1.5


@contextmanager
def started(target: str, directory: Path) -> Iterator[Cluster]:
    with ExitStack() as stack:
        if target == "kraft":
            cluster = comparable_kraft(3, directory)
        else:
            server = ZooKeeperServer(directory / "zookeeper", free_ports(1)[0])
            stack.callback(server.stop)
            server.wait_until_ready(CLOCK)
            cluster = comparable_cluster(["kafka" if target == "kafka" else "odradek"] * 3, directory, server.connect)
        stack.callback(cluster.kill)
        for broker in cluster.brokers:
            if target == "supervised":
                broker.environment["ODRADEK_PROCESSES"] = "2"
            broker.start()
        yield cluster


class Trial:
    """It kills the brokers of one cluster in turn. Under a supervisor, a `Broker` stands for a machine."""

    def __init__(self, target: str, cluster: Cluster) -> None:
        self._target, self._cluster = target, cluster
        self._killed: set[int] = set()
        self._admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
        count = 6 if target == "supervised" else 3
        wait(lambda: len(self._admin.list_topics(timeout=LIMIT_S).brokers) == count, LIMIT_S, "all brokers", 200)

    def _pids(self, machine: Broker) -> dict[int, int]:
        assert machine.process is not None
        found = re.findall(r"\(broker (\d+)\) has pid (\d+)", machine.log_file.read_text(errors="replace"))
        return {int(broker): int(pid) for broker, pid in found} or {machine.broker_id: machine.process.pid}

    def _controller(self) -> int:
        if self._target != "kraft":
            return int(self._admin.list_topics(timeout=LIMIT_S).controller_id)
        # KRaft's metadata names a random broker.
        state = self._cluster.brokers[0].data / "__cluster_metadata-0" / "quorum-state"
        return int(json.loads(state.read_text())["leaderId"])

    def longest_gap_s(self, role: str) -> float:
        machines = {broker: each for each in self._cluster.brokers for broker in self._pids(each)}
        victim = self._controller()
        if role != "controller":
            victim = min(machines.keys() - self._killed - {victim})
        self._killed.add(victim)
        machine = machines[victim]
        replicas = [each.broker_id for each in self._cluster.brokers if each is not machine]
        replicas.insert(1 if role == "follower" else 0, victim)
        topic = NewTopic(role, 1, replica_assignment=[replicas], config={"min.insync.replicas": "2"})
        self._admin.create_topics([topic])[role].result(LIMIT_S)
        producer = Producer({"bootstrap.servers": self._cluster.bootstrap, "log_level": 0})
        acknowledged: list[float] = []

        def note(error: object, _: object) -> None:
            if error is not None:
                raise RuntimeError(f"a record has failed: {error}")
            acknowledged.append(time.monotonic())

        def produce_until(is_done: Callable[[], bool]) -> None:
            def step() -> bool:
                if machine not in self._cluster.running:
                    machine.process = None  # or Kafka's start would wait for the end of the session
                    machine.start()
                producer.produce(role, b"x" * 100, on_delivery=note)
                producer.poll(0)
                return is_done()

            wait(step, LIMIT_S, f"writes around the killed {role}", _INTERVAL_MS)

        def produce_steadily() -> None:
            until = time.monotonic() + _STEADY_S
            produce_until(lambda: bool(acknowledged) and acknowledged[-1] > until)

        produce_until(lambda: bool(acknowledged))
        produce_steadily()
        del acknowledged[:-1]
        os.kill(self._pids(machine)[victim], signal.SIGKILL)
        produce_steadily()
        with ThreadPoolExecutor(1) as watcher:
            returned = watcher.submit(wait, partial(self._is_in_sync, role), LIMIT_S, "the broker's return", 500)
            produce_until(returned.done)
            returned.result()
        produce_steadily()
        producer.flush(LIMIT_S)
        return max(later - earlier for earlier, later in itertools.pairwise(acknowledged))

    def _is_in_sync(self, topic: str) -> bool:
        partitions = self._admin.list_topics(topic, timeout=LIMIT_S).topics[topic].partitions
        return 0 in partitions and len(partitions[0].isrs) == len(self._cluster.brokers)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--targets", nargs="+", choices=TARGETS, default=list(TARGETS))
    parser.add_argument("--roles", nargs="+", choices=ROLES, default=ROLES)
    options = parser.parse_args()
    roles = [each for each in ROLES if each in options.roles]
    print(f"| Longest gap, s | {' | '.join(map(str.capitalize, roles))} |\n|---|{'--:|' * len(roles)}")
    for target in options.targets:
        with tempfile.TemporaryDirectory(prefix="odradek-crash-") as name, started(target, Path(name)) as cluster:
            trial = Trial(target, cluster)
            gaps = [f"{trial.longest_gap_s(role):.1f}" for role in roles]
        print(f"| {TARGETS[target]} | {' | '.join(gaps)} |", flush=True)


if __name__ == "__main__":
    main()
