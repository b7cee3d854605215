"""Runs a workload of raw clients on the brokers of each target."""

from __future__ import annotations

import argparse
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager, ExitStack
from dataclasses import dataclass

from benchmarks.method.raw_topic import Brokers
from benchmarks.method.rounds import Comparison, Found
from benchmarks.method.targets import HOST
from odradek.dev.ports import free_ports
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
        return lambda: window(seconds)

    for target, brokers in targets.items():
        try:
            works[target] = once(stacks[target].enter_context(workload.prepare(brokers)))
        except Exception as error:  # the other target is still measured
            comparison.fail(target, workload.name, error)
    comparison.compare(workload.name, works, workload.family)
    for target, stack in stacks.items():
        try:
            stack.close()
        except Exception as error:  # the figures so far are still reported
            comparison.fail(target, workload.name, error)


def _add_tls_listeners(cluster: Cluster) -> dict[int, int]:
    plain = [broker.port for broker in cluster.brokers]
    free = [port for port in free_ports(2 * len(plain)) if port not in plain]
    ports = dict(zip(plain, free, strict=False))
    for broker in cluster.brokers:
        broker.settings["listeners"] += f",SSL://{HOST}:{ports[broker.port]}"
    return ports
