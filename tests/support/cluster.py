"""Clusters of real broker processes for tests: Odradek's, Apache Kafka's, or both on one ZooKeeper."""

from __future__ import annotations

import contextlib
import os
import signal
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Literal

from odradek.dev.children.server import LoggedServer
from odradek.dev.children.template.owner import TEMPLATE
from odradek.dev.cluster.brokers import small_cluster_settings
from odradek.dev.ports import free_ports, is_listening
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError
from odradek.platform.children.child import ManagedProcess
from odradek.platform.children.program import ODRADEK
from odradek.timer.clock import SystemClock
from odradek.timer.polling import wait_until
from tests import tiers
from tests.reference import kafka
from tests.support.administration import Administration
from tests.support.suspend import suspend
from tests.support.zookeeper import zookeeper_client

Kind = Literal["odradek", "kafka"]

ROOT = Path(__file__).resolve().parents[2]
HOST = "127.0.0.1"
START_TIMEOUT_MS = 120_000
# A broker that is killed because it stops slowly keeps its session, and a new process could not register.
STOP_TIMEOUT_S = 90.0
CLOCK = SystemClock()
# `Cluster.stop` stops all brokers at once: the last ones have nobody to hand their leaderships to.
SETTINGS = {"controlled.shutdown.retry.backoff.ms": "500"}
NO_SYNCS = {"odradek.default.sync.enable": "false"}
"""As in Kafka, a replica then has a record once it is appended."""
SYNCS = dict.fromkeys(NO_SYNCS, "true")
KAFKAS_ACKS = {"odradek.acks.upgrade.enable": "false"}
"""As in Kafka, a leader then acknowledges a write with acks=1 by itself."""
KAFKA4 = {"odradek.initial.features": "kafka4"}
WITHOUT_KAFKA4 = {"odradek.initial.features": ""}
_SMALL_INTERNAL_TOPICS = {
    f"{topic}.num.partitions": "6"
    for topic in ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")
}


def features_for(kinds: Sequence[Kind]) -> dict[str, str]:
    """Settings that enable `kafka4`, unless Apache Kafka 3.9 takes part."""
    return {} if "kafka" in kinds else KAFKA4


def _test_defaults(kinds: Sequence[Kind]) -> dict[str, str]:
    """Under pytest, a cluster has small internal topics, and `kafka4` unless the test is marked `without_kafka4`.

    Its brokers sync in the suite `mixed`, as they do when they replace Kafka's. Benchmarks start their clusters here
    too, and keep the broker's defaults.
    """
    if tiers.running is None:
        return {}
    features = {} if tiers.running.get_closest_marker("without_kafka4") else features_for(kinds)
    is_mixed = tiers.suite_of(tiers.running.nodeid.partition("::")[0].removeprefix("tests/")) == "mixed"
    return {**_SMALL_INTERNAL_TOPICS, **features, **(SYNCS if is_mixed else {})}


def main_module(tree: Path) -> str:
    """What `python -m` runs in a source tree. The first release has no package `odradek`."""
    return "broker" if (tree / "broker").is_dir() and not (tree / "odradek").is_dir() else "odradek"


def python_environment() -> dict[str, str]:
    """So that child Pythons import this checkout, installed or not."""
    path = os.environ.get("PYTHONPATH")
    return {"PYTHONPATH": f"{ROOT}{os.pathsep}{path}" if path else str(ROOT)}


def use_template() -> bool:
    """Under pytest, servers are forked. Benchmarks start programs, whose start and memory are those that users see."""
    if tiers.running is not None:
        TEMPLATE.prepare()
    return tiers.running is not None


def small_kafka(properties: Path) -> list[str]:
    """Apache Kafka's broker, quick at its start and small."""
    return kafka.java_command(kafka.require(), "kafka.Kafka", str(properties))


class Broker:
    """One broker process with its directory; its kind may change between starts, the data stays."""

    def __init__(
        self,
        kind: Kind,
        broker_id: int,
        port: int,
        directory: Path,
        zookeeper: str,
        settings: Mapping[str, str],
        host: str = HOST,
    ) -> None:
        self.kind = kind
        self.broker_id = broker_id
        self.host = host
        self.port = port
        self.address = f"{host}:{port}"
        self.directory = directory
        self.data = directory / "data"
        self.log_file = directory / "broker.log"
        self.settings = {
            "broker.id": str(broker_id),
            "listeners": f"PLAINTEXT://{self.address}",
            "log.dirs": str(self.data),
            "zookeeper.connect": zookeeper,
            **settings,
        }
        self.environment: dict[str, str] = {}
        self.python, self.tree = sys.executable, ROOT
        """What Odradek runs on, and the copy of the source that it runs from."""
        self.prefix: list[str] = []
        """A command that becomes the broker's: one that enters a network of its own, for example."""
        self.kafka_command: Callable[[Path], list[str]] = small_kafka
        """What starts Apache Kafka's broker with such properties."""
        self.process: ManagedProcess | None = None
        self.is_paused = False

    @property
    def log_dirs(self) -> list[Path]:
        """Its log directories; `data` alone unless the settings name others."""
        return [Path(name) for name in self.settings["log.dirs"].split(",")]

    def replica(self, topic: str, partition: int) -> Path:
        """The directory of one replica, in whichever log directory it is."""
        found = [folder for parent in self.log_dirs if (folder := parent / f"{topic}-{partition}").is_dir()]
        assert len(found) == 1, f"broker {self.broker_id} has {topic}-{partition} {len(found)} times"
        return found[0]

    def start(self) -> None:
        """Start the process without waiting for it.

        Odradek's broker waits for the end of its old session by itself; Kafka's would fail.
        """
        assert self.process is None or not self.process.is_running
        if self.kind == "kafka" and self.process is not None:
            self.wait_forgotten()
        self.is_paused = False
        self.directory.mkdir(parents=True, exist_ok=True)
        properties = self.directory / "server.properties"
        # Kafka 3.9 has no share coordinator, and would describe its settings as unknown configs.
        keys = [key for key in self.settings if self.kind != "kafka" or not key.startswith("share.coordinator.")]
        is_current = (self.kind, self.python, self.tree) == ("odradek", sys.executable, ROOT)
        written = (NO_SYNCS | KAFKAS_ACKS if is_current else {}) | {key: self.settings[key] for key in keys}
        properties.write_text("".join(f"{key}={value}\n" for key, value in written.items()))
        name = f"{self.kind} broker {self.broker_id}"
        if is_current and not self.prefix and not self.environment and use_template():
            command = [*ODRADEK, "server", "--config", str(properties)]
            self.process = LoggedServer(name, command, self.log_file, directory=ROOT)
            return
        if self.kind == "kafka":
            command = self.kafka_command(properties)
        else:
            command = [self.python, "-m", main_module(self.tree), "server", "--config", str(properties)]
        environment = {**python_environment(), **self.environment}
        self.process = ManagedProcess(
            name, [*self.prefix, *command], self.log_file, environment=environment, directory=self.tree
        )

    def wait_forgotten(self) -> None:
        """Until ZooKeeper has ended the session of its last process."""
        path = f"/brokers/ids/{self.broker_id}"
        with zookeeper_client(self.settings["zookeeper.connect"]) as client:
            assert wait_until(lambda: client.exists(path) is None, CLOCK, START_TIMEOUT_MS), f"{path} stays"

    def wait_listening(self) -> None:
        """Until it accepts connections."""

        def listening() -> bool:
            assert self.process is not None
            if not self.process.is_running:
                raise AssertionError(f"{self.process.name} ended at start:\n{self.process.log_tail(60)}")
            return is_listening(self.host, self.port)

        if not wait_until(listening, CLOCK, START_TIMEOUT_MS):
            raise AssertionError(f"broker {self.broker_id} does not listen:\n{self.log_tail()}")

    def fail_to_start(self) -> None:
        """Start the process and wait until it has ended by itself."""
        self.start()
        process = self.process
        assert process is not None
        try:
            assert wait_until(lambda: not process.is_running, CLOCK, START_TIMEOUT_MS)
        finally:
            process.kill()

    def stop(self) -> int:
        """Controlled shutdown; returns the exit code."""
        assert self.process is not None
        return self.process.stop(STOP_TIMEOUT_S)

    def kill(self) -> None:
        """SIGKILL."""
        assert self.process is not None
        self.process.kill()

    def pause(self) -> None:
        """It stands still when this returns."""
        assert self.process is not None
        suspend(self.process.pid)
        self.is_paused = True

    def resume(self) -> None:
        """SIGCONT."""
        assert self.process is not None
        self.process.signal(signal.SIGCONT)
        self.is_paused = False

    def log_tail(self, lines: int = 60) -> str:
        """The end of its log."""
        return self.process.log_tail(lines) if self.process is not None else ""


class Cluster(Administration):
    """Brokers on one ZooKeeper (a chroot of their own)."""

    def __init__(
        self,
        kinds: Sequence[Kind],
        directory: Path,
        zookeeper: str,
        settings: Mapping[str, str] | None = None,
        broker_settings: Mapping[int, Mapping[str, str]] | None = None,
        hosts: Sequence[str] = (),
    ) -> None:
        """`hosts`: an address of each broker's own; all are on this machine's without."""
        self.zookeeper = zookeeper
        merged = {**small_cluster_settings(len(kinds)), **SETTINGS, **_test_defaults(kinds), **(settings or {})}
        self.brokers = [
            Broker(
                kind,
                number,
                port,
                directory / f"broker-{number}",
                zookeeper,
                {**merged, **(broker_settings or {}).get(number, {})},
                hosts[number] if hosts else HOST,
            )
            for number, (kind, port) in enumerate(zip(kinds, free_ports(len(kinds)), strict=True))
        ]

    @property
    def bootstrap(self) -> str:
        """All addresses, as clients take them."""
        return ",".join(broker.address for broker in self.brokers)

    @property
    def running(self) -> list[Broker]:
        """Brokers whose process runs and is not paused."""
        return [b for b in self.brokers if b.process is not None and b.process.is_running and not b.is_paused]

    def start(self) -> None:
        """Start all and wait until all serve."""
        for broker in self.brokers:
            broker.start()
        self.wait_ready()

    def wait_ready(self) -> None:
        """Until every running broker knows exactly the running ones and a controller among them."""
        expected = {broker.broker_id for broker in self.running}

        def ready() -> bool:
            for broker in self.running:
                if not is_listening(broker.host, broker.port):
                    return False
                with contextlib.suppress(OSError, ApiError):
                    with ClusterClient(broker.address, "test", CLOCK, request_timeout_ms=2_000) as client:
                        seen = client.metadata([])
                    if set(seen.brokers) == expected and seen.controller_id in expected:
                        continue
                return False
            return True

        for broker in self.running:
            broker.wait_listening()
        if not wait_until(ready, CLOCK, START_TIMEOUT_MS):
            tails = "\n".join(f"--- broker {b.broker_id} ({b.kind})\n{b.log_tail()}" for b in self.brokers)
            raise AssertionError(f"the cluster is not ready:\n{tails}")

    def stop(self) -> None:
        """End all processes, in order where they let themselves be."""
        for broker in self.brokers:
            if broker.process is not None and broker.process.is_running:
                broker.resume()
                broker.process.terminate()
        for broker in self.brokers:
            if broker.process is not None:
                broker.process.stop(STOP_TIMEOUT_S)

    def kill(self) -> None:
        """End all processes at once: what stands in the directories is no longer asked for."""
        for broker in self.brokers:
            if broker.process is not None:
                broker.process.kill()

    @contextlib.contextmanager
    def client(self) -> Iterator[ClusterClient]:
        """Odradek's own cluster client, for what the test itself has to know or do."""
        with ClusterClient(self.bootstrap, "test", CLOCK, topic_patience_ms=30_000) as client:
            yield client


@contextlib.contextmanager
def running_cluster(
    kinds: Sequence[Kind],
    directory: Path,
    zookeeper: str,
    settings: Mapping[str, str] | None = None,
    broker_settings: Mapping[int, Mapping[str, str]] | None = None,
) -> Iterator[Cluster]:
    """A started cluster, killed at the end whatever happens: a stop in good order takes seconds, mostly of waiting."""
    cluster = Cluster(kinds, directory, zookeeper, settings, broker_settings)
    try:
        cluster.start()
        yield cluster
    finally:
        cluster.kill()
