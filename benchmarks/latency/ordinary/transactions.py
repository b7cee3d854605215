"""One window of transactions: each worker begins its next transaction as soon as it has committed the last."""

from __future__ import annotations

import time
from collections.abc import Sequence
from dataclasses import dataclass

from benchmarks.latency.ordinary.results import Figures
from benchmarks.latency.ordinary.sides import Side
from benchmarks.latency.ordinary.window import Clients
from benchmarks.matrix.measure import COMPILING
from benchmarks.method.rounds import percentile

TRANSACTIONAL_LIBRARIES = ("librdkafka", "Java")
_RECORDS = 6


@dataclass(frozen=True)
class Service:
    library: str
    workers: int
    backoff_ms: int | None = None
    """In place of the client's default `retry.backoff.ms`, which is 100."""

    @property
    def settings(self) -> list[str]:
        return [] if self.backoff_ms is None else [f"retry.backoff.ms={self.backoff_ms}"]

    def __str__(self) -> str:
        return ", ".join((f"{self.library}: {self.workers} worker{'s' * (self.workers > 1)}", *self.settings))


def transactions(clients: Clients, side: Side, topic: str, service: Service, seconds: float) -> Figures:
    def used() -> tuple[float, float, float]:
        return time.monotonic(), side.brokers.cpu_seconds(), side.compiler_seconds()

    with clients.transactor(service.library) as process:
        # The names decide the coordinators, so every side gets the same ones.
        process.tell(side.cluster.bootstrap, topic, "service", service.workers, _RECORDS, *service.settings)
        process.read()
        before = used()
        process.tell(seconds)
        times_ms = [int(each) / 1000 for each in process.read(seconds).split()]
        return summary(times_ms, *(now - then for now, then in zip(used(), before, strict=True)))


def summary(times_ms: Sequence[float], took_s: float, brokers_s: float, compilers_s: float) -> Figures:
    """The CPU time leaves out a JVM's compilers, which a broker that has run for long no longer needs."""
    ordered = sorted(times_ms)
    return {
        "median ms": percentile(ordered, 50),
        "p99 ms": percentile(ordered, 99),
        "a second": len(ordered) / took_s,
        "brokers' CPU ms each": 1000 * (brokers_s - compilers_s) / len(ordered),
        "notes": "compiling" if compilers_s / took_s > COMPILING else "",
    }
