"""A local cluster: brokers as real processes on one ZooKeeper, with settings that suit a laptop."""

from __future__ import annotations

import json
import os
import selectors
import socket
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from odradek.broker.monitoring.http.inherited import LISTENER_FD
from odradek.client.errors import CommandError
from odradek.dev.children.server import LoggedServer
from odradek.dev.ports import is_listening
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError
from odradek.platform import IS_WINDOWS
from odradek.platform.children.child import ManagedProcess
from odradek.platform.children.program import ODRADEK
from odradek.platform.private_files import write_private
from odradek.platform.processes import SIGCONT, SIGSTOP, Channel
from odradek.timer.clock import Clock
from odradek.timer.polling import wait_until

if TYPE_CHECKING:
    from odradek.dev.cluster.container_listener import ContainerListeners
    from odradek.dev.security.settings import DevSecurity

READY_TIMEOUT_MS = 60_000
# Where there are as many brokers.
REPLICATION_FACTOR = 3
HOST = "127.0.0.1"
_STOPPED = {"T", "Z"}
_ANSWER_TIMEOUT_S = 30.0
_PATHS = (".dir", ".dirs", ".file", ".location", ".path", ".paths", ".store", ".url")
"""The endings of the settings that can hold a path."""


class DevBroker:
    """One broker process and its files below ``directory``."""

    def __init__(
        self,
        broker_id: int,
        port: int,
        directory: Path,
        zookeeper: str,
        settings: Mapping[str, str],
        log_level: str = "INFO",
        security: DevSecurity | None = None,
        console: socket.socket | None = None,
        containers: ContainerListeners | None = None,
        *,
        faults: Path | None = None,
    ) -> None:
        """The first process inherits `console`, except on Windows; any other binds the same port itself.

        With `faults`, the broker obeys the fault rules in that directory.
        """
        self._faults = faults
        self._control: Channel | None = None
        self._questions = 0
        self._console = console
        self.broker_id = broker_id
        self.port = port
        self.address = f"{HOST}:{port}"
        directory.mkdir(parents=True, exist_ok=True)
        self._config = directory / "server.properties"
        self._log_level = log_level
        self.log_file = directory / "broker.log"
        protocol = security.protocol if security else "PLAINTEXT"
        properties = {
            "broker.id": str(broker_id),
            "listeners": f"{protocol}://{self.address}",
            "log.dirs": str((directory / "data").absolute()),
            "zookeeper.connect": zookeeper,
            **(
                security.broker_settings(broker_id, (protocol, containers.name) if containers else ())
                if security
                else {}
            ),
            **(containers.broker_settings(broker_id, protocol, self.address) if containers else {}),
            **settings,
        }
        if IS_WINDOWS:  # a backslash is part of a path there, and no escape
            properties |= {
                key: value.replace("\\", "\\\\") for key, value in properties.items() if key.endswith(_PATHS)
            }
        text = "".join(f"{key}={value}\n" for key, value in properties.items())
        write_private(self._config, text.encode())  # it may hold passwords
        self.process: ManagedProcess | None = None
        self.is_paused = False
        self.environment: Mapping[str, str] = {}

    @property
    def is_running(self) -> bool:
        """Whether its process has not ended."""
        return self.process is not None and self.process.is_running

    @property
    def is_active(self) -> bool:
        """Whether it runs and is not paused."""
        return self.is_running and not self.is_paused

    def start(self) -> None:
        """Start the process, which ends with this one; it serves when the cluster says so."""
        self.is_paused = False
        command = ["server", "--config", str(self._config), "--log-level", self._log_level]
        console, self._console = self._console, None
        environment, inherited = {**self.environment, "ODRADEK_PROCESSES": "1"}, []
        if console is not None and IS_WINDOWS:
            console.close()
        elif console is not None:
            environment[LISTENER_FD] = str(console.fileno())
            inherited.append(console)
        if self._faults is not None:
            self.close_control()
            self._control = Channel()
            command = ["_dev-server", str(self._config), self._log_level, str(self._faults), self._control.name]
            environment |= self._control.environment
            inherited += self._control.inherited
        self.process = LoggedServer(
            f"broker {self.broker_id}",
            [*ODRADEK, *command],
            self.log_file,
            environment=environment,
            tied=True,
            descriptors=[each.fileno() for each in inherited],
        )
        for each in inherited:
            each.close()

    def ask(self, question: str, subject: object) -> Any:
        """A question to `odradek.dev.faults.server.DevServer`. Raises CommandError and OSError."""
        assert self._control is not None
        if (control := self._control.connection(_ANSWER_TIMEOUT_S if self.is_running else 0)) is None:
            raise ConnectionError(f"broker {self.broker_id} has not started")
        control.settimeout(_ANSWER_TIMEOUT_S)
        self._questions += 1
        control.sendall(json.dumps([self._questions, question, subject]).encode() + b"\n")
        with control.makefile("rb") as lines:
            for number, answer, error in map(json.loads, lines):
                if number == self._questions:  # an earlier answer may come after its timeout
                    if error is not None:
                        raise CommandError(error)
                    return answer
        raise ConnectionError(f"broker {self.broker_id} has exited")

    def has_started(self, wait_ms: int) -> bool:
        """Whether a new process has finished its start, or ended, within that time. Ask before any question."""
        assert self._control is not None
        if (control := self._control.connection(wait_ms / 1000)) is None:
            return not self.is_running
        with selectors.DefaultSelector() as selector:
            selector.register(control, selectors.EVENT_READ)
            return bool(selector.select(wait_ms / 1000))

    def close_control(self) -> None:
        if self._control is not None:
            self._control.close()

    def pause(self) -> None:
        """Pause the broker with SIGSTOP. On Linux, every thread stands still when this returns."""
        if self.process is None or not self.process.is_running:
            raise CommandError(f"broker {self.broker_id} is not running")
        self.process.signal(SIGSTOP)
        self.is_paused = True

    def stands_still(self) -> bool:
        """Whether every thread has stopped, as far as the system tells."""
        tasks = Path(f"/proc/{self.process.pid if self.process else 0}/task")
        if IS_WINDOWS or not tasks.is_dir():
            return True
        for task in os.listdir(tasks):
            try:
                stat = (tasks / task / "stat").read_text()
            except OSError:
                continue
            if stat.rpartition(") ")[2][0] not in _STOPPED:
                return False
        return True

    def resume(self) -> None:
        """SIGCONT."""
        if self.process is not None:
            self.process.signal(SIGCONT)
        self.is_paused = False

    def kill(self) -> None:
        """Kill the broker with SIGKILL. It has ended when this returns."""
        if self.process is not None:
            self.process.kill()
        self.is_paused = False

    def stop(self) -> None:
        """Controlled shutdown; it has ended when this returns."""
        if self.process is not None:
            self.process.stop()
        self.is_paused = False

    def failure(self) -> str | None:
        """What to tell when the process has ended by itself."""
        if self.process is None or self.process.is_running:
            return None
        return (
            f"broker {self.broker_id} exited with code {self.process.poll()}; the end of its "
            f"log:\n{self.process.log_tail()}"
        )


def small_cluster_settings(brokers: int) -> dict[str, str]:
    """Return settings that replicate the internal topics as far as the brokers go, and start groups without delay."""
    factor = min(brokers, REPLICATION_FACTOR)
    return {
        "offsets.topic.replication.factor": str(factor),
        "transaction.state.log.replication.factor": str(factor),
        "transaction.state.log.min.isr": str(min(2, factor)),
        "share.coordinator.state.topic.replication.factor": str(factor),
        "share.coordinator.state.topic.min.isr": str(min(2, factor)),
        "default.replication.factor": str(factor),
        "min.insync.replicas": "1",
        "group.initial.rebalance.delay.ms": "0",
    }


# A cluster on one machine loses no broker to the network: what ends is noticed soon. Where all stop at once, the last
# have nobody to hand their leaderships to, and do not ask for long.
_ONE_MACHINE = {
    "zookeeper.session.timeout.ms": "6000",
    "controlled.shutdown.retry.backoff.ms": "200",
    "odradek.acks.upgrade.enable": "false",  # so that a test shows what Apache Kafka would lose
    "odradek.default.sync.enable": "false",
    "odradek.isolation.detection.enable": "false",
    "odradek.disk.use.root.blocks": "true",  # its ZooKeeper runs as the same user
}
# Only a plain `odradek dev` has this, because a cluster for tests must treat consumers as Kafka does.
QUICK_RESTARTS = {"odradek.group.disconnect.grace.ms": "5000"}
# For the same reason, only a cluster for tests has this.
KAFKAS_SHARE_GROUPS = {"odradek.share.isolation.level": "read_uncommitted"}


class DevCluster:
    """Brokers 0 to N-1 on the given ports."""

    def __init__(
        self,
        ports: list[int],
        directory: Path,
        zookeeper: str,
        clock: Clock,
        settings: Mapping[str, str] | None = None,
        *,
        log_level: str = "INFO",
        security: DevSecurity | None = None,
        consoles: Sequence[socket.socket] = (),
        containers: ContainerListeners | None = None,
        faults: Path | None = None,
    ) -> None:
        """Each broker serves HTTP on its socket in `consoles`, if there are any."""
        console_ports = [each.getsockname()[1] for each in consoles]
        self._clock = clock
        self._wrap = security.wrapper(security.brokers_user, clock) if security else None
        merged = {**small_cluster_settings(len(ports)), **_ONE_MACHINE, "odradek.initial.features": "kafka4"}
        self.consoles = [f"http://{HOST}:{port}/console/" for port in console_ports]
        if console_ports:
            merged["odradek.console.peers"] = ",".join(f"{number}={url}" for number, url in enumerate(self.consoles))
        merged |= settings or {}
        own = [{"odradek.http.port": str(port)} for port in console_ports] or [{}] * len(ports)
        self.brokers = [
            DevBroker(
                number,
                port,
                directory / f"broker-{number}",
                zookeeper,
                own[number] | merged,
                log_level,
                security,
                consoles[number] if consoles else None,
                containers,
                faults=faults,
            )
            for number, port in enumerate(ports)
        ]
        endpoints = [(HOST, port) for port in ports]
        for host, port in endpoints + ([(containers.address, each) for each in containers.ports] if containers else []):
            if is_listening(host, port):
                raise CommandError(f"port {port} is in use; choose another first port with --port")

    @property
    def bootstrap(self) -> str:
        """All addresses, as clients take them."""
        return ",".join(broker.address for broker in self.brokers)

    def client(self, brokers: Sequence[DevBroker], request_timeout_ms: int) -> ClusterClient:
        """One that may do everything, and starts from these brokers."""
        addresses = [broker.address for broker in brokers]
        return ClusterClient(
            addresses, "odradek-dev", self._clock, request_timeout_ms=request_timeout_ms, wrap=self._wrap
        )

    def broker(self, broker_id: int) -> DevBroker:
        """Return the broker with this id. Raises CommandError for an id that no broker has."""
        if not 0 <= broker_id < len(self.brokers):
            raise CommandError(f"there is no broker {broker_id}: the broker ids are 0 to {len(self.brokers) - 1}")
        return self.brokers[broker_id]

    def start(self) -> None:
        """Start all brokers and wait until every one knows all others and a controller.

        Raises CommandError with the end of a broker's log when one ends, or when the time is over.
        """
        self.launch()

        def ready() -> bool:
            self.check()
            return self.serves()

        if not wait_until(ready, self._clock, READY_TIMEOUT_MS):
            raise CommandError(f"the cluster did not start within {READY_TIMEOUT_MS // 1000} s: {self.bootstrap}")

    def launch(self) -> None:
        """Start all processes."""
        for broker in self.brokers:
            broker.start()

    def serves(self) -> bool:
        """Whether every broker that runs knows exactly the running ones, and one of them as the controller."""
        active = [broker for broker in self.brokers if broker.is_active]
        expected = {broker.broker_id for broker in active}
        for broker in active:
            if not is_listening(HOST, broker.port):
                return False
            try:
                with self.client([broker], 2_000) as client:
                    seen = client.metadata([])
            except (OSError, ApiError):
                return False
            if set(seen.brokers) != expected or seen.controller_id not in expected:
                return False
        return bool(active)

    def check(self) -> None:
        """Raise CommandError when a broker has ended by itself."""
        for broker in self.brokers:
            failure = broker.failure()
            if failure is not None:
                raise CommandError(failure)

    def stop(self) -> None:
        """Controlled shutdown of all: each hands its leaderships over, the last has nobody to give them to."""
        running = [b.process for b in self.brokers if b.process is not None]
        for process in running:
            process.signal(SIGCONT)
            process.terminate()
        for process in running:
            process.stop()
        for broker in self.brokers:
            broker.close_control()
