"""What each step in the life of a cluster costs its three brokers, by the number of partitions.

    python -m benchmarks.footprint.cluster_life [--partitions 1000 10000] [--topics 10] [--target odradek|kafka]

Prints the processor seconds of all brokers together, and how many times as much the last size costs as the first.
A partition has two replicas, so that the reassignment can move one of each. Restarts include the start of the process.
"""

from __future__ import annotations

import argparse
import os
import signal
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from benchmarks.interference.aged.measure import WAIT_MS, at_rest, used_by, write_each
from benchmarks.interference.aged.requests import connect
from benchmarks.method.clusters import comparable_cluster
from benchmarks.method.targets import CLOCK, start_zookeeper
from odradek.network.protocol.message import Request
from odradek.network.protocol.messages.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    ReassignablePartition,
    ReassignableTopic,
)
from odradek.network.protocol.messages.create_topics import (
    CreatableReplicaAssignment,
    CreatableTopic,
    CreateTopicsRequest,
)
from odradek.network.protocol.messages.delete_topics import DeleteTopicsRequest
from odradek.network.protocol.messages.metadata import MetadataRequest
from odradek.timer.polling import wait_until
from tests.support.cluster import Broker, Cluster
from tests.support.zookeeper import zookeeper_client

_BROKERS = 3
_POLL_MS = 2_000
_SETTINGS = {
    "auto.leader.rebalance.enable": "false",
    "replica.lag.time.max.ms": str(WAIT_MS),  # so that a busy machine adds no ISR changes
    "log.initial.task.delay.ms": "1000",
    "log.segment.delete.delay.ms": "1000",
}


def _until(condition: Callable[[], bool], what: str) -> None:
    if not wait_until(condition, CLOCK, WAIT_MS, _POLL_MS):
        raise RuntimeError(f"timed out: {what}")


class _Life:
    """Each step returns when every running broker shows its result."""

    def __init__(self, cluster: Cluster, topics: int, partitions: int) -> None:
        self._cluster = cluster
        self._topics = [f"life{number}" for number in range(topics)]
        self._numbers = range(max(1, partitions // topics))
        self._shift = 0

    def costs(self) -> Iterator[tuple[str, float]]:
        steps = {
            "creation": self._create,
            "a record each": self._write,
            "a rolling restart": self._roll,
            "a killed controller, and its return": self._kill_controller,
            "a reassignment of all partitions": self._reassign,
            "deletion": self._delete,
        }
        now = at_rest(self._used)
        for name, step in steps.items():
            step()
            before, now = now, at_rest(self._used)
            yield name, now - before

    def _used(self) -> float:
        running = sum(used_by(each.process.pid) for each in self._cluster.running if each.process is not None)
        return running + os.times().children_user + os.times().children_system

    def _replicas(self, topic: str, number: int) -> list[int]:
        first = int(topic.removeprefix("life")) + number + self._shift
        return [first % _BROKERS, (first + 1) % _BROKERS]

    def _ask_controller(self, request: Request) -> Any:
        with self._cluster.client() as client:
            return client.call_controller(request, WAIT_MS, max_version=5)

    def _await_replicas(self) -> None:
        running = {each.broker_id for each in self._cluster.running}

        def is_settled(broker: Broker) -> bool:
            try:
                with connect(broker.address) as connection:
                    topics = connection.call(MetadataRequest(topics=None), 12).topics
            except OSError:  # it is still starting
                return False
            return len(self._topics) * len(self._numbers) == sum(
                each.leader_id in running
                and each.replica_nodes == self._replicas(topic.name, each.partition_index)
                and set(each.isr_nodes) == running.intersection(each.replica_nodes)
                for topic in topics
                for each in topic.partitions
            )

        _until(lambda: all(map(is_settled, self._cluster.running)), "all running replicas in sync")

    def _await_directories(self, count: int) -> None:
        def found() -> int:
            return sum(name.startswith("life") for each in self._cluster.brokers for name in os.listdir(each.data))

        _until(lambda: found() == count, f"{count} partition directories")

    def _create(self) -> None:
        topics = [CreatableTopic(name=name, num_partitions=-1, replication_factor=-1) for name in self._topics]
        for topic in topics:
            topic.assignments = [
                CreatableReplicaAssignment(partition_index=number, broker_ids=self._replicas(topic.name, number))
                for number in self._numbers
            ]
        self._ask_controller(CreateTopicsRequest(topics=topics, timeout_ms=WAIT_MS))
        self._await_replicas()

    def _write(self) -> None:
        for topic in self._topics:
            for broker in self._cluster.brokers:
                if led := [each for each in self._numbers if self._replicas(topic, each)[0] == broker.broker_id]:
                    write_each(broker.address, topic, led)

    def _start(self, broker: Broker) -> None:
        self._await_replicas()
        broker.start()
        self._await_replicas()

    def _roll(self) -> None:
        for broker in self._cluster.brokers:
            assert broker.process is not None
            broker.process.stop(WAIT_MS / 1000)
            self._start(broker)

    def _kill_controller(self) -> None:
        with self._cluster.client() as client:
            broker = self._cluster.brokers[client.metadata([]).controller_id]
        broker.kill()
        broker.wait_forgotten()
        self._start(broker)

    def _reassign(self) -> None:
        self._shift += 1
        topics = [ReassignableTopic(name=name) for name in self._topics]
        for topic in topics:
            topic.partitions = [
                ReassignablePartition(partition_index=number, replicas=self._replicas(topic.name, number))
                for number in self._numbers
            ]
        self._ask_controller(AlterPartitionReassignmentsRequest(topics=topics, timeout_ms=WAIT_MS))
        self._await_replicas()
        self._await_directories(2 * len(self._topics) * len(self._numbers))

    def _delete(self) -> None:
        self._ask_controller(DeleteTopicsRequest(topic_names=self._topics, timeout_ms=WAIT_MS))
        self._await_directories(0)
        with zookeeper_client(self._cluster.zookeeper) as client:
            _until(lambda: not client.get_children("/brokers/topics"), "the removal of the topics' znodes")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--partitions", type=int, nargs="+", default=[1_000, 10_000])
    parser.add_argument("--quick", dest="partitions", action="store_const", const=[10], help="only 10 partitions")
    parser.add_argument("--topics", type=int, default=10, help="how many topics share the partitions")
    parser.add_argument("--target", choices=("odradek", "kafka"), default="odradek")
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))  # so that the brokers are stopped
    rows: dict[str, list[float]] = {}
    began = time.monotonic()
    for size in arguments.partitions:
        with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
            server = start_zookeeper(Path(directory))
            stack.callback(server.stop)
            cluster = comparable_cluster([arguments.target] * _BROKERS, Path(directory), server.connect, _SETTINGS)
            stack.callback(cluster.kill)
            cluster.start()
            for step, cost in _Life(cluster, arguments.topics, size).costs():
                rows.setdefault(step, []).append(cost)
                print(f"{time.monotonic() - began:4.0f} s", size, step, f"{cost:.2f}", file=sys.stderr)
    print(f"| step | {' | '.join(f'{size:,}' for size in arguments.partitions)} | ratio |")
    print("|---|" + "--:|" * (len(arguments.partitions) + 1))
    for step, costs in rows.items():
        print(f"| {step} | {' | '.join(f'{cost:.2f}' for cost in costs)} | {costs[-1] / max(costs[0], 0.01):.1f} |")


if __name__ == "__main__":
    main()
