"""A cluster with many partitions, and one broker that leaves it while applications write."""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import Final, NamedTuple

from confluent_kafka import Producer

from benchmarks.failures.lost_machine.faults import delay_syncs
from benchmarks.failures.waiting import wait
from odradek.client.admin.topics import create_topic
from odradek.dev.zookeeper.apache import ZooKeeperServer
from odradek.network.client.cluster_metadata import PartitionMetadata
from odradek.network.protocol.messages.elect_leaders import ElectLeadersRequest
from tests.support.cluster import Broker, Cluster
from tests.support.paths import ROOT
from tests.support.replication import read_back
from tests.support.zookeeper import zookeeper_client

BROKERS: Final = 3
RATE: Final = 100
_TOPIC_PARTITIONS: Final = 200
_LIMIT_S: Final = 900
_CALM_S: Final = 3


class Event(NamedTuple):
    title: str
    is_planned: bool
    is_controller: bool


EVENTS: Final = {
    "dies": Event("A broker dies", False, False),
    "controller-dies": Event("The controller's broker dies", False, True),
    "stops": Event("A broker stops", True, False),
    "controller-stops": Event("The controller's broker stops", True, True),
}


class Result(NamedTuple):
    """Seconds count from the signal, or after a death from the end of the broker's session."""

    waits_s: dict[str, float]
    """By topic, the longest time that a record waited for its acknowledgement."""
    lost: int
    """The records that were acknowledged and are not stored."""
    last_s: float
    """Until the last partition's new leader had stored its epoch."""
    stop_s: float | None
    """Until the stopping broker's process had ended."""


def create_quiet(cluster: Cluster, count: int) -> None:
    """Each of these partitions gets a record. The groups' coordinators get their topic too."""
    with cluster.client() as client:
        client.coordinator("any")
    sizes = [min(_TOPIC_PARTITIONS, count - at) for at in range(0, count, _TOPIC_PARTITIONS)]
    topics = {f"quiet-{number}": size for number, size in enumerate(sizes)}
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
    for topic, size in topics.items():
        create(cluster, topic, size)
        for partition in range(size):
            producer.produce(topic, b"quiet", partition=partition)
        if producer.flush(_LIMIT_S):
            raise RuntimeError(f"{topic} has not taken its records")


def create(cluster: Cluster, topic: str, partitions: int) -> None:
    with cluster.client() as client:
        create_topic(client, topic, partitions, BROKERS)
    cluster.wait_topic(topic, partitions)


def suffer(cluster: Cluster, zookeeper: ZooKeeperServer, event: Event, busy: Mapping[str, int], sync_ms: int) -> Result:
    """Nothing asks a broker for the other topics meanwhile. The cluster is whole again afterwards."""
    with ExitStack() as stack, zookeeper_client(zookeeper.connect) as znodes:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="many-")))
        controller = json.loads(znodes.get("/controller")[0])["brokerid"]
        victim = next(each for each in cluster.brokers if (each.broker_id == controller) == event.is_controller)
        writers = [_start_writer(cluster, topic, count, directory / topic, stack) for topic, count in busy.items()]
        wait(lambda: all((directory / each).stat().st_size for each in busy), _LIMIT_S, "the first records", 100)
        time.sleep(_CALM_S + max(busy.values()) / RATE / 2)
        if sync_ms:
            delay_syncs([zookeeper.process], sync_ms, stack)
        began, stop_s = time.time(), None
        if event.is_planned:
            victim.stop()
            stop_s = time.time() - began
        else:
            victim.kill()
            wait(lambda: not znodes.exists(f"/brokers/ids/{victim.broker_id}"), _LIMIT_S, "the session's end", 20)
            began = time.time()
        others = [each for each in cluster.brokers if each is not victim]
        last_s = _await_last_epoch(others, began, _CALM_S + 5 * sync_ms / 1000) - began
        for writer in writers:
            writer.communicate(timeout=_LIMIT_S)
            if writer.returncode:
                raise RuntimeError("an application has failed")
        lines = {topic: [line.split() for line in (directory / topic).read_text().splitlines()] for topic in busy}
    _bring_back(cluster, victim)
    lost = 0
    for topic, count in busy.items():
        stored = {value.decode() for values in read_back(cluster, topic, count).values() for value in values}
        lost += sum(value not in stored for value, _, _ in lines[topic])
    waits_s = {topic: max(float(at) - max(float(due), began) for _, due, at in each) for topic, each in lines.items()}
    return Result(waits_s, lost, last_s, stop_s)


def _start_writer(cluster: Cluster, topic: str, count: int, output: Path, stack: ExitStack) -> subprocess.Popen[bytes]:
    rate = max(RATE, count // 10)
    command = [sys.executable, "-m", f"{__package__}.writer", cluster.bootstrap, topic, str(count), str(rate)]
    with output.open("w") as printed:
        process = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=printed, cwd=ROOT))
    stack.callback(process.kill)
    return process


def _await_last_epoch(brokers: list[Broker], began: float, calm_s: float) -> float:
    """A replica writes this file when it begins to lead, or gets the first record of an epoch.

    The followers of quiet partitions get none, and those of busy ones have had theirs soon after the election.
    """
    while True:
        time.sleep(2 * _CALM_S)
        last = max(each.stat().st_mtime for it in brokers for each in it.data.glob("quiet-*/leader-epoch-checkpoint"))
        if began < last < time.time() - calm_s:
            return last
        if time.time() > began + _LIMIT_S:
            raise RuntimeError("the partitions get no new leaders")


def _bring_back(cluster: Cluster, victim: Broker) -> None:
    def holds(condition: Callable[[PartitionMetadata], bool]) -> bool:
        topics = client.metadata().topics.values()
        return all(condition(each) for topic in topics for each in topic.partitions.values())

    def is_balanced() -> bool:
        if not (is_done := holds(lambda each: each.leader == each.replicas[0])):
            client.call_controller(ElectLeadersRequest(topic_partitions=None, timeout_ms=120_000), 130_000)
        return is_done

    victim.start()
    with cluster.client() as client:
        wait(lambda: holds(lambda each: len(each.isr) == len(each.replicas)), _LIMIT_S, "the broker's return", 2_000)
        wait(is_balanced, _LIMIT_S, "the preferred leaders", 2_000)
    time.sleep(_CALM_S)
