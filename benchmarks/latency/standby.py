"""A standby of 100 partitions: how far it is behind, what it costs an idle source, and how long a switch takes.

Each cluster has one broker. A record is behind from the producer's call until a consumer of the standby has it. A
switch refuses writes from the source's last acknowledgement until the standby has accepted one for every partition.
"""

from __future__ import annotations

import contextlib
import itertools
import tempfile
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

from benchmarks.failures.waiting import wait
from benchmarks.method.commands import odradek
from benchmarks.method.rounds import Found, Workloads, parser_of, percentile, report, run_rounds
from benchmarks.method.targets import cpu_seconds, start_zookeeper
from benchmarks.method.warm_up import NO_WARM_UP
from odradek.network.client.group_offsets import commit_offsets
from odradek.network.protocol.errors import ErrorCode
from odradek.platform.children.child import ManagedProcess
from tests.support import wire
from tests.support.cluster import ROOT, Cluster, python_environment, running_cluster

_PARTITIONS, _RATE, _RECORD_BYTES = 100, 1_000, 100
_SHAPES = {"one topic": 1, "100 topics": 100}
_LIMIT_S = 120
_PAUSE_S = 0.01

Partitions = Sequence[tuple[str, int]]


def _idle_percent(cluster: Cluster, seconds: float) -> float:
    pids = [each.process.pid for each in cluster.brokers if each.process]
    before = sum(map(cpu_seconds, pids))
    time.sleep(seconds)
    return (sum(map(cpu_seconds, pids)) - before) / seconds * 100


def _produce(cluster: Cluster, partitions: Partitions, count: int) -> None:
    """Each record holds the time at which it was due, so a producer that falls behind hides no delay."""
    producer, began = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True}), time.monotonic()
    for number, (topic, partition) in zip(range(count), itertools.cycle(partitions)):
        due = began + number / _RATE
        time.sleep(max(0, due - time.monotonic()))
        producer.produce(topic, str(due).ljust(_RECORD_BYTES).encode(), partition=partition)
    if producer.flush(_LIMIT_S):
        raise RuntimeError("the source has not acknowledged all records")


def _delays_ms(source: Cluster, standby: Cluster, partitions: Partitions, seconds: float) -> list[float]:
    """Return the sorted delays, without the first fifth, in which the clients connect."""
    count, delays = int(seconds * _RATE * 1.25), list[float]()
    settings = {"bootstrap.servers": standby.bootstrap, "group.id": "watcher", "enable.auto.commit": False}
    with contextlib.closing(Consumer(settings)) as consumer, ThreadPoolExecutor(1) as pool:
        consumer.assign([TopicPartition(*each, OFFSET_BEGINNING) for each in partitions])
        producing = pool.submit(_produce, source, partitions, count)
        while len(delays) < count:
            record = consumer.poll(_LIMIT_S)
            if record is None or record.error():
                raise RuntimeError(f"{len(delays)} of {count} records have reached the standby")
            delays.append((time.monotonic() - float(record.value() or b"")) * 1000)
        producing.result()
    return sorted(delays[count // 5 :])


def _refusal_s(source: Cluster, standby: Cluster, partitions: Partitions, switch: ManagedProcess) -> float:
    deadline = (accepted := time.monotonic()) + _LIMIT_S

    def is_accepted(cluster: Cluster, topic: str, partition: int) -> bool:
        if time.monotonic() > deadline or (not switch.is_running and switch.stop()):
            raise RuntimeError(f"the switch has not succeeded: {switch.log_tail()}")
        return bool(
            wire.produce(cluster.brokers[0], topic, wire.batch([b"x"]), partition=partition).error_code
            == ErrorCode.NONE
        )

    for each in itertools.cycle(partitions):
        if not is_accepted(source, *each):
            break
        accepted = time.monotonic()
        time.sleep(_PAUSE_S)
    for each in partitions:
        while not is_accepted(standby, *each):
            time.sleep(_PAUSE_S)
    return time.monotonic() - accepted


def _measure(zookeeper: str, topics: int, seconds: float) -> Found:
    with tempfile.TemporaryDirectory() as name, contextlib.ExitStack() as stack:
        directory = Path(name)
        source, standby = (
            stack.enter_context(running_cluster(["odradek"], directory / each, f"{zookeeper}/{directory.name}{each}"))
            for each in ("source", "standby")
        )

        def migrate(role: str, *options: str) -> ManagedProcess:
            words = odradek("migrate", "--from", source.bootstrap, "-b", standby.bootstrap, *options)
            process = ManagedProcess(role, words, directory / role, environment=python_environment(), directory=ROOT)
            stack.callback(process.kill)
            return process

        def follow(role: str) -> ManagedProcess:
            process = migrate(role)
            wait(lambda: "The lag is 0" in process.log_tail(), _LIMIT_S, "the first round")
            return process

        names = [source.create_topic(f"orders-{number}", partitions=_PARTITIONS // topics) for number in range(topics)]
        partitions = list(itertools.product(names, range(_PARTITIONS // topics)))
        with source.client() as client:
            commit_offsets(client, "billing", dict.fromkeys(partitions, (0, "")))
        follower = follow("first")
        delays = _delays_ms(source, standby, partitions, seconds / 2)
        time.sleep(seconds / 10)
        followed = _idle_percent(source, seconds)
        follower.kill()
        alone = _idle_percent(source, seconds)  # not before the load, when the broker is still busy with its start
        follow("second")
        refusal_s = _refusal_s(source, standby, partitions, switch := migrate("switch", "--finish", "--close-source"))
        wait(lambda: not switch.is_running, _LIMIT_S, "the end of the switch")
        if switch.stop():
            raise RuntimeError(f"the switch has failed: {switch.log_tail()}")
    return {
        "ms behind, median": percentile(delays, 50),
        "ms behind, p99": percentile(delays, 99),
        "% of a core at the idle source, without a follower": alone,
        "% of a core at the idle source, with one": followed,
        "s of refused writes in a switch": refusal_s,
    }


def main() -> None:
    options = parser_of(__doc__).parse_args()
    seconds = 2 if options.quick else 30  # a follower reads all definitions every 30 s
    with tempfile.TemporaryDirectory() as name, contextlib.ExitStack() as stack:
        zookeeper = start_zookeeper(Path(name))
        stack.callback(zookeeper.stop)

        def workloads(_: int) -> Workloads:
            return {shape: partial(_measure, zookeeper.connect, topics, seconds) for shape, topics in _SHAPES.items()}

        outcome = run_rounds({"odradek": workloads}, options.rounds or 1, options.only, NO_WARM_UP)
    report(outcome, options.json)


if __name__ == "__main__":
    main()
