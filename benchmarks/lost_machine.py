"""Measures how long running librdkafka producers wait when one machine of three is lost. It needs root.

    python -m benchmarks.lost_machine [--target odradek|kafka] [--roles follower leader]

Each machine is a network namespace with a broker and an Apache ZooKeeper server, whose timeouts have their defaults.
A lost machine drops every packet. The roles are those of its ZooKeeper server, and each gets a new cluster. The lost
broker is not the controller, unless you pass `--controller`.

Several producers run with each group of settings. Each sends five records a second to each of three partitions, one of
which the lost broker leads. The figure is the longest wait for any record's acknowledgement.
"""

from __future__ import annotations

import argparse
import re
import socket
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path

from confluent_kafka import Producer, libversion
from confluent_kafka.admin import AdminClient, NewTopic

from benchmarks.clusters import comparable_cluster
from benchmarks.failover import wait
from odradek.dev.processes import ManagedProcess
from odradek.dev.zookeeper import java_command
from odradek.network.client.connection import Connection
from odradek.network.protocol.messages.metadata import MetadataRequest
from tests.campaign import isolation
from tests.campaign.network import Network
from tests.support.cluster import CLOCK, Kind

ROLES = ("follower", "leader")
SETTINGS = (
    "",
    "topic.metadata.refresh.interval.ms=5000",
    "topic.metadata.refresh.interval.ms=5000 enable.idempotence=true",
    "socket.timeout.ms=10000",
    "socket.timeout.ms=10000 enable.idempotence=true",
)
_MACHINES = range(3)
_PRODUCERS = 4
_TOPIC = "orders"
_ZOOKEEPER_PORT = 2181
_LIMIT_S = 240
_STEADY_S = 3


class Writer:
    """A producer that remembers its longest wait."""

    def __init__(self, bootstrap: str, settings: str) -> None:
        own = dict(each.split("=") for each in settings.split())
        self._producer = Producer({"bootstrap.servers": bootstrap, "log_level": 0, **own})
        self._pending: set[tuple[float, int]] = set()
        self.longest_s = 0.0

    def send(self) -> None:
        for partition in _MACHINES:
            record = time.monotonic(), partition
            self._pending.add(record)
            self._producer.produce(_TOPIC, b"x" * 100, partition=partition, on_delivery=partial(self._note, record))
        self._producer.poll(0)

    def _note(self, record: tuple[float, int], error: object, _: object) -> None:
        if error is not None:
            raise RuntimeError(f"a record has failed: {error}")
        self._pending.remove(record)
        self.longest_s = max(self.longest_s, time.monotonic() - record[0])

    def has_delivered(self, until: float) -> bool:
        return time.monotonic() > until and all(sent > until for sent, _ in self._pending)

    def flush(self) -> None:
        self._producer.flush(_LIMIT_S)


def _role(host: str) -> str:
    with suppress(OSError), socket.create_connection((host, _ZOOKEEPER_PORT), 2) as connection:
        connection.sendall(b"srvr")
        with connection.makefile() as response:
            return "".join(re.findall(r"Mode: (\w+)", response.read()))
    return ""


def _start_zookeeper(network: Network, directory: Path, stack: ExitStack) -> list[str]:
    """Returns the servers' roles."""
    members = "".join(f"server.{each + 1}={network.host(each)}:2888:3888\n" for each in _MACHINES)
    for number in _MACHINES:
        home = directory / f"zookeeper-{number}"
        command = java_command(home, _ZOOKEEPER_PORT, network.host(number))
        (home / "data").mkdir()
        (home / "data" / "myid").write_text(str(number + 1))
        with Path(command[-1]).open("a", encoding="utf-8") as file:
            file.write(f"tickTime=2000\ninitLimit=10\nsyncLimit=5\n4lw.commands.whitelist=srvr\n{members}")
        stack.callback(ManagedProcess(home.name, [*network.prefix(number), *command], home / "log").kill)
    wait(lambda: all(_role(network.host(each)) for each in _MACHINES), _LIMIT_S, "ZooKeeper's quorum", 500)
    return [_role(network.host(each)) for each in _MACHINES]


def _write(writers: list[Writer], observe: Callable[[], None] = lambda: None) -> None:
    """Writes until the records of the next seconds have been acknowledged."""
    until = time.monotonic() + _STEADY_S

    def step() -> bool:
        observe()
        for each in writers:
            each.send()
        return all(each.has_delivered(until) for each in writers)

    for each in writers:
        each.longest_s = 0
    wait(step, _LIMIT_S, "the acknowledgements", 200)


def measure(network: Network, target: Kind, role: str, is_controller: bool, stack: ExitStack) -> list[str]:
    """Returns the cells of one column."""
    directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="odradek-lost-")))
    victim = _start_zookeeper(network, directory, stack).index(role)
    connect = ",".join(f"{network.host(each)}:{_ZOOKEEPER_PORT}" for each in _MACHINES)
    cluster = comparable_cluster([target] * 3, directory, connect, {"min.insync.replicas": "2"})
    stack.callback(cluster.kill)
    addresses = [f"{network.host(each)}:9092" for each in _MACHINES]
    admin = AdminClient({"bootstrap.servers": ",".join(addresses), "log_level": 0})

    def has_joined(number: int) -> bool:
        return number in admin.list_topics(timeout=_LIMIT_S).brokers

    # The first broker becomes the controller.
    for number in sorted(_MACHINES, key=lambda each: (each == victim) != is_controller):
        broker = cluster.brokers[number]
        broker.prefix, broker.settings["listeners"] = network.prefix(number), f"PLAINTEXT://{addresses[number]}"
        broker.start()
        wait(partial(has_joined, number), _LIMIT_S, "a broker", 200)
    assignment = [[(first + each) % 3 for each in _MACHINES] for first in _MACHINES]
    admin.create_topics([NewTopic(_TOPIC, 3, replica_assignment=assignment)])[_TOPIC].result(_LIMIT_S)
    groups = [[Writer(",".join(addresses), settings) for _ in range(_PRODUCERS)] for settings in SETTINGS]
    writers = [each for group in groups for each in group]
    _write(writers)
    survivor = stack.enter_context(Connection(network.host((victim + 1) % 3), 9092, "observer", CLOCK))
    network.drop(victim, network.rules("both"))
    stack.callback(network.mend, victim, network.rules("both"))
    lost = led = time.monotonic()

    def observe() -> None:
        nonlocal led
        [topic] = survivor.call(MetadataRequest(topics=None), 1).topics
        if any(each.leader_id in (victim, -1) for each in topic.partitions):
            led = time.monotonic()

    _write(writers, observe)
    for each in writers:
        each.flush()
    waits = [max(each.longest_s for each in group) for group in groups]
    return [f"{each:.0f}" for each in (led - lost, *waits)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--target", choices=("odradek", "kafka"), default="odradek")
    parser.add_argument("--roles", nargs="+", choices=ROLES, default=ROLES)
    parser.add_argument("--controller", action="store_true", help="the lost broker is the controller")
    options = parser.parse_args()
    isolation.enter("benchmarks.lost_machine")
    if isolation.missing():
        parser.error(f"namespaces cannot be created: {isolation.missing()}")
    network = Network(len(_MACHINES))
    names = [", ".join(f"`{each}`" for each in settings.split()) or "Default settings" for settings in SETTINGS]
    columns = [[f"Seconds, librdkafka {libversion()[0]}", "---", "Until the partition has a new leader", *names]]
    for role in options.roles:
        with ExitStack() as stack:
            cells = measure(network, options.target, role, options.controller, stack)
        columns.append([f"ZooKeeper {role}", "--:", *cells])
    for row in zip(*columns, strict=True):
        print(f"| {' | '.join(row)} |")


if __name__ == "__main__":
    main()
