"""The store as brokers see it: requests take time, fail, lose their responses, are repeated, and arrive late."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from random import Random
from typing import Any, Protocol

from odradek.log.remote.store.interface import Stored, StoreError
from tests.simulation.real.brokers import Cluster
from tests.simulation.real.runtime import Task
from tests.support.memory_store import MemoryStore

TIMEOUT_MS = 1_500
LATEST_MS = 2_500
"""How long after its timeout a request may still arrive."""
WRITES = ("put", "replace", "delete")
FATES = ("refused", "response lost", "late", "repeated", "slow", "damaged")


class Observer(Protocol):
    may_cut: bool

    def requested(self, task: Task, operation: str, key: str) -> Callable[[], None]:
        """A thread sends a request. The result is called whenever that request has changed the store."""


class Server:
    """The objects, and what is wrong with the way to them."""

    def __init__(self, cluster: Cluster, counts: Counter[str]) -> None:
        self.cluster = cluster
        self.counts = counts
        self.objects: dict[str, bytes] = {}
        self.rng = Random(f"{cluster.seed} store")
        self.observer: Observer | None = None
        self.failure_probability = 0.0
        self.slowest_ms = 5.0
        self.unreachable: set[str] = set()
        """Hosts whose requests fail."""
        self.held: dict[str, int] = {}
        """By operation: how many milliseconds its requests are held on their way."""
        self.on_write: Callable[[Task, str], None] | None = None
        self.writes_under_way = 0

    def fate(self, host: str, operation: str) -> str | None:
        if host in self.unreachable:
            return "refused"
        is_manifest = operation == "replace"  # rare among the requests, and what matters most
        if self.rng.random() >= self.failure_probability * (3 if is_manifest else 1):
            return None
        fate = self.rng.choice(FATES)
        return None if fate == "damaged" and operation not in ("get", "get_range") else fate

    def latency_ms(self) -> float:
        return 0.1 + self.rng.random() ** 3 * self.slowest_ms


class SimulatedStore(MemoryStore):
    """The client of one broker process. A request that was sent arrives even if the process is killed."""

    def __init__(self, server: Server) -> None:
        super().__init__(server.objects)
        self._server = server
        self._is_damaged = False

    def get(self, key: str) -> Stored:
        data, version = super().get(key)
        return Stored(self._received(data), version)

    def get_range(self, key: str, start: int, length: int) -> bytes:
        return self._received(super().get_range(key, start, length))

    def _received(self, data: Any) -> bytes:
        data = bytearray(data)
        if self._is_damaged and data:
            data[self._server.rng.randrange(len(data))] ^= 1
        return bytes(data)

    def request(self, operation: str, key: str, effect: Callable[[], Any]) -> Any:
        server, runtime = self._server, self._server.cluster.runtime
        task, host = runtime.current, runtime.current.process.name
        changed = server.observer.requested(task, operation, key)
        fate, is_write = server.fate(host, operation), operation in WRITES
        outcomes: list[Any] = []

        def arrive() -> None:
            server.writes_under_way -= is_write
            try:
                outcomes.append(effect())
            except StoreError as error:
                outcomes.append(error)
                server.counts["conflicts"] += is_write
            else:
                if is_write:
                    changed()

        arrival_ms = server.latency_ms() + server.held.get(operation, 0)
        if fate in ("late", "slow"):
            arrival_ms += server.rng.uniform(0, LATEST_MS if fate == "late" else TIMEOUT_MS / 2)
        arrivals = {"refused": [], "repeated": [arrival_ms, arrival_ms + server.latency_ms()]}.get(fate, [arrival_ms])
        for each in arrivals:
            server.writes_under_way += is_write
            runtime.after(each, arrive)
        if fate is not None and host not in server.unreachable:
            server.counts[fate] += 1
            server.cluster.note(f"{host}: {operation} {key[-60:]}: {fate}")
        if is_write and server.on_write is not None:
            server.on_write(task, operation)
        response_ms = server.latency_ms() + (0 if fate == "late" else max(arrivals, default=0))
        runtime.sleep(min(response_ms, TIMEOUT_MS))
        if fate in ("refused", "response lost", "late") or response_ms > TIMEOUT_MS:
            raise StoreError(f"{operation} of {key} failed")
        if isinstance(outcomes[-1], StoreError):
            raise outcomes[-1]
        self._is_damaged = fate == "damaged"  # no other thread runs before the caller looks at it
        return outcomes[-1]
