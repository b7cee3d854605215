"""Runs workloads of raw clients on a cluster of each target."""

from __future__ import annotations

import argparse
import ssl
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from benchmarks.method.clusters import comparable_cluster
from benchmarks.method.raw_topic import Brokers
from benchmarks.method.rounds import Comparison, Found, log
from benchmarks.method.targets import BROKER_SETTINGS, HOST, start_zookeeper
from odradek.dev.children.child import free_ports
from tests.reference.kafka import ReferenceUnavailableError
from tests.support.certificates import Authority, of_listener, server_settings
from tests.support.cluster import Cluster, Kind

KINDS: tuple[Kind, ...] = ("odradek", "kafka")

Window = Callable[[float], Found]
"""Runs a load for about that many seconds."""


@dataclass(frozen=True)
class Workload:
    """A load that keeps its topic and connections from one window to the next."""

    name: str
    family: str
    """Workloads of one family run the same server code and share a JVM's minimum warm-up."""
    prepare: Callable[[Brokers], AbstractContextManager[Window]]
    brokers: int = 1
    length: float = 1.0
    """Of its windows, as a multiple of the usual."""


def kinds_of(text: str) -> list[Kind]:
    """The argparse type of a comma-separated list of targets."""
    if unknown := set(text.split(",")) - set(KINDS):
        raise argparse.ArgumentTypeError(f"no such target: {', '.join(sorted(unknown))}")
    return [kind for kind in KINDS if kind in text.split(",")]


def compare(comparison: Comparison, workload: Workload, targets: Mapping[str, Brokers], seconds: float) -> None:
    """Add one workload to the comparison."""
    works: dict[str, Callable[[], Found]] = {}
    stacks = {target: ExitStack() for target in targets}

    def once(window: Window) -> Callable[[], Found]:
        return lambda: window(seconds * workload.length)

    for target, brokers in targets.items():
        try:
            works[target] = once(stacks[target].enter_context(workload.prepare(brokers)))
        except Exception as error:  # the other target is still measured
            comparison.fail(target, workload.name, error)
    comparison.compare(workload.name, works, workload.family, workload.brokers)
    for target, stack in stacks.items():
        try:
            stack.close()
        except Exception as error:  # the figures so far are still reported
            comparison.fail(target, workload.name, error)


def compare_all(comparison: Comparison, workloads: Sequence[Workload], kinds: Sequence[Kind], seconds: float) -> None:
    """Workloads with the same number of brokers share their clusters."""
    for count in dict.fromkeys(each.brokers for each in workloads):
        with running_brokers(kinds, count) as targets:
            for workload in workloads:
                if workload.brokers == count:
                    compare(comparison, workload, targets, seconds)


@contextmanager
def running_brokers(kinds: Sequence[Kind], count: int) -> Iterator[dict[str, Brokers]]:
    """A cluster of each kind with plaintext and TLS listeners. Kafka is left out if it is not available."""
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="benchmark-")))
        zookeeper = start_zookeeper(directory)
        stack.callback(zookeeper.stop)
        authority = Authority()
        tls = ssl.create_default_context(cadata=authority.pem)
        settings = {**BROKER_SETTINGS, **of_listener("ssl", server_settings(authority.issue(), authority, directory))}
        targets: dict[str, Brokers] = {}
        for kind in kinds:
            try:
                cluster = comparable_cluster([kind] * count, directory / kind, f"{zookeeper.connect}/{kind}", settings)
            except ReferenceUnavailableError as error:
                log(f"without Apache Kafka: {error}")
                continue
            log(f"starting {kind}, {count} broker{'s' if count > 1 else ''}")
            ports = _add_tls_listeners(cluster)
            stack.callback(cluster.kill)
            cluster.start()
            pids = [broker.process.pid for broker in cluster.brokers if broker.process is not None]
            targets[kind] = Brokers(cluster.bootstrap, pids, [broker.data for broker in cluster.brokers], tls, ports)
        yield targets


def _add_tls_listeners(cluster: Cluster) -> dict[int, int]:
    plain = [broker.port for broker in cluster.brokers]
    free = [port for port in free_ports(2 * len(plain)) if port not in plain]
    ports = dict(zip(plain, free, strict=False))
    for broker in cluster.brokers:
        broker.settings["listeners"] += f",SSL://{HOST}:{ports[broker.port]}"
    return ports
