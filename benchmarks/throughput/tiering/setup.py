"""Brokers with a remote store, and partitions that are filled and uploaded."""

from __future__ import annotations

import os
import shutil
import tempfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from benchmarks.method.raw_clients import MODERN, Producer
from benchmarks.method.raw_topic import Brokers, RawTopic
from benchmarks.method.rounds import Comparison, Conditions, Found, Spread
from odradek.log.remote.store.interface import Store
from odradek.log.remote.store.opening import SETTING, open_store
from odradek.timer.polling import wait_until
from tests.support import wire
from tests.support.cluster import CLOCK, Cluster, running_cluster

WAIT_MS = 300_000
EARLIEST_LOCAL, LATEST_TIERED = -4, -5

# Work that a broker does every 30 s or 5 minutes has to happen within a window.
_PROMPT = {
    "log.initial.task.delay.ms": "100",
    "log.retention.check.interval.ms": "500",
    "log.segment.delete.delay.ms": "100",
}
_TIERING = {
    "remote.log.storage.system.enable": "true",
    "odradek.initial.features": "tiered-storage",
    "remote.log.manager.task.interval.ms": "200",
    "odradek.remote.delete.delay.ms": "100",
}


@dataclass(frozen=True)
class Deployment:
    """Running brokers, and a client of their store if they have one."""

    cluster: Cluster
    brokers: Brokers
    store: Store | None

    def offset(self, topic: RawTopic, timestamp: int) -> int:
        """Of partition 0, which the first broker leads."""
        return wire.list_offset(self.cluster.brokers[0], topic.name, timestamp, version=9).offset

    def data_keys(self) -> list[str]:
        return [] if self.store is None else list(self.store.keys("data/"))


@dataclass(frozen=True)
class Bench:
    """What every part works with."""

    directory: Path
    zookeeper: str
    comparison: Comparison

    @contextmanager
    def deployed(self, store: str | None, brokers: int = 1) -> Iterator[Deployment]:
        """`store` is "folder", "s3", or None for brokers without tiering. The files are deleted at the end."""
        with ExitStack() as stack:
            directory = Path(tempfile.mkdtemp(dir=self.directory))
            stack.callback(shutil.rmtree, directory, ignore_errors=True)
            settings, client = dict(_PROMPT), None
            if store is not None:
                url, options = _start_s3(stack) if store == "s3" else _folder(directory / "store")
                settings |= {**_TIERING, SETTING: url, **{f"{SETTING}.{key}": text for key, text in options.items()}}
                client = open_store(url, options)
                stack.callback(client.close)
            zookeeper = f"{self.zookeeper}/{directory.name}"
            cluster = stack.enter_context(running_cluster(["odradek"] * brokers, directory, zookeeper, settings))
            pids = [each.process.pid for each in cluster.brokers if each.process is not None]
            yield Deployment(cluster, Brokers(cluster.bootstrap, pids, [each.data for each in cluster.brokers]), client)

    def add_figure(self, name: str, target: str, found: Found) -> None:
        """Of memory, which other load on the machine does not change."""
        self.comparison.record(name, target, [found], Conditions(other_load=0, invalid=False))

    def add_ratio(self, name: str, unit: str, target: str, ratio: Callable[[Mapping[str, float]], float]) -> None:
        """Add a row with a function of the targets' medians, unless one of them has failed."""
        units = self.comparison.outcome.workloads.get(name, {})
        medians = {each: spread.median for each, spread in units.get(unit, {}).items()}
        try:
            units["ratio"] = {target: Spread.of([ratio(medians)])}
        except KeyError:
            return


def _folder(path: Path) -> tuple[str, dict[str, str]]:
    path.mkdir()
    return path.as_uri(), {}


def _start_s3(stack: ExitStack) -> tuple[str, dict[str, str]]:
    from tests.spark import s3  # it needs pyarrow

    endpoint = stack.enter_context(s3.s3_server()).endpoint
    keys = {"access.key.id": s3.ACCESS_KEY, "secret.access.key": s3.SECRET_KEY}
    return f"s3://{s3.BUCKET}/tiering", {"endpoint": endpoint, "region": s3.REGION, **keys}


def batch_of(records: int, size: int) -> bytes:
    """Values that no store can compress."""
    return bytes(wire.batch([os.urandom(size) for _ in range(records)]))


def producers_of(topic: RawTopic, batch: bytes) -> list[Producer]:
    """Enough connections to partition 0 to keep the broker busy."""
    return [topic.producer(MODERN.produce, 0, batch, 1) for _ in range(4 if len(batch) > 100_000 else 32)]


def send(producers: list[Producer], batches: int) -> None:
    while batches > 0:
        turn = producers[:batches]
        for producer in turn:
            producer.send(wire.now_ms())
        for producer in turn:
            producer.receive()
        batches -= len(turn)


def wait_for(condition: Callable[[], bool], what: str, interval_ms: int = 20) -> None:
    if not wait_until(condition, CLOCK, WAIT_MS, interval_ms):
        raise RuntimeError(f"not within {WAIT_MS // 1000} s: {what}")


def peak_mb(pid: int) -> float:
    """The most resident memory that a process has had."""
    status = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
    return int(status["VmHWM"].split()[0]) / 1024
