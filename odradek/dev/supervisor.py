"""One local cluster from its start to its end: what runs, what has ended by itself, what is started again."""

from __future__ import annotations

import selectors
import socket
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from odradek.client.errors import CommandError
from odradek.dev.cluster.brokers import HOST, READY_TIMEOUT_MS, DevBroker, DevCluster
from odradek.dev.cluster.data_directory import prepare_directory
from odradek.dev.cluster.registry import DevRegistry, RegistryPlan, RegistrySockets
from odradek.dev.cluster.tiering import STORE_FOLDER, has_feature_everywhere, with_tiering
from odradek.dev.cluster.topics import InitialTopic, ensure_topic
from odradek.dev.faults.rules import RuleFile
from odradek.dev.ports import free_ports
from odradek.dev.security.zookeeper_login import ZooKeeperLogin
from odradek.dev.zookeeper.apache import DevZooKeeper, EmbeddedZooKeeper, ZooKeeperServer
from odradek.platform.children.restarts import Restarts
from odradek.reporting.plurals import counted
from odradek.timer.clock import Clock
from odradek.timer.polling import wait_until

if TYPE_CHECKING:
    from odradek.cluster_file.model import Declaration
    from odradek.dev.cluster.container_listener import ContainerListeners
    from odradek.dev.security.settings import DevSecurity

EMBEDDED = "embedded"
JAVA = "java"
DEFAULT = EMBEDDED
PROTOCOLS = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")
PLAINTEXT, *_, SECURE = PROTOCOLS
# How long a broker may take that is started again: as long as it waits for the end of its old session, and a little.
RESTART_TIMEOUT_MS = 60_000
_LOOK_MS = 20
_AGREEMENT_MS = 2
"""Between two looks at brokers that have started, and only have to learn of each other."""


@dataclass(frozen=True)
class Plan:
    """What is to run. ``zookeeper`` is `EMBEDDED`, `JAVA` or the ``host:port`` of one that runs already."""

    ports: list[int]
    directory: Path
    zookeeper: str = DEFAULT
    keeps_data: bool = False
    restarts: bool = False
    settings: Mapping[str, str] = field(default_factory=dict)
    log_level: str = "INFO"
    # One of `PROTOCOLS`.
    security: str = PLAINTEXT
    # From the start until all brokers serve.
    ready_timeout_ms: int = READY_TIMEOUT_MS
    consoles: Sequence[socket.socket] = field(default=(), kw_only=True)
    """Where each broker serves its console; without sockets none does."""
    # Created before the cluster counts as ready.
    topics: Sequence[InitialTopic] = ()
    containers: ContainerListeners | None = field(default=None, kw_only=True)
    registry: RegistrySockets | None = field(default=None, kw_only=True)
    restarts_registry: bool = field(default=False, kw_only=True)
    tiered_storage: bool = field(default=False, kw_only=True)
    declaration: Declaration | None = field(default=None, kw_only=True)
    """What the cluster files declare."""
    passwords: Mapping[str, str | None] = field(default_factory=dict, kw_only=True, repr=False)
    """The users of those files, each with its password or None."""
    shares_zookeeper: bool = field(default=False, kw_only=True)
    """Whether ZooKeeper stays open although clients log in, because tests connect to it."""


class Supervisor:
    """Starts, watches and stops the processes of one local cluster.

    ``tell`` is given what a person should know, a line or more at a time.
    """

    def __init__(
        self, plan: Plan, clock: Clock, tell: Callable[[str], None], *, selector: selectors.BaseSelector | None = None
    ) -> None:
        """Sockets that need a call of `look` when they are readable are registered with `selector`."""
        self._selector = selector
        self.registry: DevRegistry | None = None
        self._plan = plan
        self._faults = RuleFile(plan.directory)
        self._clock = clock
        self._tell = tell
        self._zookeeper: DevZooKeeper | None = None
        self._cluster: DevCluster | None = None
        self._security: DevSecurity | None = None
        self._restarts: dict[int, Restarts] = {}
        # Brokers that have been stopped on purpose, or whose end has been told.
        self._down: set[int] = set()
        self._stopped_on_purpose: set[int] = set()

    @property
    def cluster(self) -> DevCluster:
        """The started cluster. Raises CommandError before `start`."""
        if self._cluster is None:
            raise CommandError("the cluster has not been started")
        return self._cluster

    @property
    def zookeeper_connect(self) -> str:
        """The address of the cluster's ZooKeeper, as ``host:port``."""
        return self._plan.zookeeper if self._zookeeper is None else self._zookeeper.connect

    @property
    def zookeeper_log(self) -> Path | None:
        """The log file of ZooKeeper, or None for a ZooKeeper that is not this cluster's own."""
        return None if self._zookeeper is None else self._zookeeper.process.log_file

    @property
    def security(self) -> DevSecurity | None:
        """What clients need to know, from the start on; None for plain text."""
        return self._security

    # ------------------------------------------------------------------ start and stop

    def start(self, goes_on: Callable[[], bool]) -> bool:
        """Start everything and wait until it serves; False when ``goes_on`` says that it is not wanted any more.

        Raises CommandError with the end of a log when a process ends, or when the time is over.
        """
        plan = self._plan
        deadline_ms = self._clock.monotonic_ms() + plan.ready_timeout_ms
        prepare_directory(plan.directory, len(plan.ports))
        self._faults.create()
        # Brokers would refuse to start without it if an earlier run has left tiered topics.
        is_tiered = plan.tiered_storage or (plan.directory / STORE_FOLDER).is_dir()
        settings = with_tiering(plan.directory, plan.settings) if is_tiered else plan.settings
        self._security = self._prepare_security()
        login = self._zookeeper_login()
        connect = self._start_zookeeper(login, goes_on)
        settings = {**login.broker_settings, **settings}
        if plan.registry is not None:
            registry = self._add_registry(plan.registry)
            if plan.consoles or "odradek.http.port" in settings:
                settings = {**registry.console_settings(settings), **settings}
        self._cluster = DevCluster(
            plan.ports,
            plan.directory,
            connect,
            self._clock,
            settings,
            log_level=plan.log_level,
            security=self._security,
            consoles=plan.consoles,
            containers=plan.containers,
            faults=plan.directory.absolute(),
        )
        if not goes_on():
            return False
        for broker in self._cluster.brokers:
            broker.environment = login.broker_environment
            self._restarts[broker.broker_id] = Restarts()
            self._start(broker)

        def serves() -> bool:
            have_started = all(each.has_started(_LOOK_MS) for each in self.cluster.brokers)
            return (self._zookeeper is None or self._zookeeper.is_ready()) and have_started and self.cluster.serves()

        self._wait(serves, goes_on, deadline_ms, _AGREEMENT_MS)
        if self._security is not None and self._security.has_users and goes_on():
            from odradek.dev.cluster.users import make_users

            self._wait(make_users(self.cluster, self._security, self._clock), goes_on, deadline_ms)
        if is_tiered:
            self._wait(lambda: has_feature_everywhere(self.cluster), goes_on, deadline_ms)
        if goes_on():
            self.apply_files()
        for topic in plan.topics:
            if goes_on():
                ensure_topic(self.cluster, self._clock, topic, self._tell)
        return goes_on()

    def _wait(
        self, condition: Callable[[], bool], goes_on: Callable[[], bool], deadline_ms: int, look_ms: int = _LOOK_MS
    ) -> None:
        """Wait until the condition holds, or the cluster is no longer wanted.

        Raises CommandError at the deadline, or if the cluster has failed.
        """

        def ready() -> bool:
            self.cluster.check()
            return not goes_on() or condition()

        if not wait_until(ready, self._clock, max(0, deadline_ms - self._clock.monotonic_ms()), look_ms):
            limit_s = self._plan.ready_timeout_ms / 1000
            raise CommandError(f"the cluster did not start within {limit_s:g} s: {self.cluster.bootstrap}")

    def _prepare_security(self) -> DevSecurity | None:
        plan = self._plan
        if plan.security == PLAINTEXT:
            return None
        from odradek.dev.security.settings import prepare

        hosts = [plan.containers.host] if plan.containers else []
        return prepare(
            plan.security, plan.directory, len(plan.ports), self._bootstrap, self._clock, hosts, plan.passwords
        )

    @property
    def _bootstrap(self) -> str:
        return ",".join(f"{HOST}:{port}" for port in self._plan.ports)

    def _add_registry(self, sockets: RegistrySockets) -> DevRegistry:
        plan = self._plan
        own = RegistryPlan(
            sockets,
            plan.directory,
            self._bootstrap,
            self._security,
            plan.containers,
            plan.log_level,
            plan.restarts_registry,
        )
        self.registry = DevRegistry(own, self._clock, self._tell, self._selector)
        return self.registry

    def _zookeeper_login(self) -> ZooKeeperLogin:
        plan, security, login = self._plan, self._security, ZooKeeperLogin()
        if security is not None and security.has_users and not plan.shares_zookeeper:
            if plan.zookeeper == EMBEDDED:
                login.close_embedded()
            elif plan.zookeeper == JAVA:
                login.close_apache(security.directory / "zookeeper.jaas")
        return login

    def _start_zookeeper(self, login: ZooKeeperLogin, goes_on: Callable[[], bool]) -> str:
        """Start the cluster's own ZooKeeper, if it has one, and return the connect string.

        Brokers start alongside an embedded server without data, and retry until it listens. They start after a JVM,
        which is slow, and after a server with data, which it may have to import or refuse.
        """
        plan = self._plan
        directory = plan.directory / "zookeeper"
        waits = plan.zookeeper == JAVA or directory.exists()
        if plan.zookeeper == JAVA:
            self._zookeeper = ZooKeeperServer(directory, self._free_port(), options=login.java_options)
        elif plan.zookeeper == EMBEDDED:
            data = directory if plan.keeps_data else None
            log_file = plan.directory / "zookeeper.log"
            self._zookeeper = EmbeddedZooKeeper(data, self._free_port(), log_file, environment=login.server_environment)
        server = self._zookeeper
        if server is None or not waits:
            return self.zookeeper_connect
        if not wait_until(lambda: not goes_on() or server.is_ready(), self._clock, plan.ready_timeout_ms, _LOOK_MS):
            raise CommandError(f"ZooKeeper did not respond on {server.connect}:\n{server.process.log_tail()}")
        return server.connect

    def _free_port(self) -> int:
        """One that no broker is going to have."""
        return next(port for port in free_ports(len(self._plan.ports) + 1) if port not in self._plan.ports)

    def stop(self, *, at_once: bool = False) -> None:
        """Stop the registry, the brokers and then ZooKeeper. ``at_once`` kills the brokers and ZooKeeper."""
        cluster, zookeeper = self._cluster, self._zookeeper
        if self.registry is not None:
            self.registry.close()
        if at_once:
            for server in (*(cluster.brokers if cluster else ()), zookeeper):
                if server is not None and server.process is not None:
                    server.process.send_kill()
        if cluster is not None:
            cluster.stop()
        if zookeeper is not None:
            zookeeper.stop()

    # ------------------------------------------------------------------ what ends by itself

    def look(self) -> None:
        """Tell of brokers that have ended, and start them again where the plan says so.

        Raises CommandError when ZooKeeper has ended.
        """
        zookeeper = self._zookeeper
        if zookeeper is not None and not zookeeper.process.is_running:
            raise CommandError(f"ZooKeeper exited unexpectedly:\n{zookeeper.process.log_tail()}")
        now = self._clock.monotonic_ms()
        for broker in self.cluster.brokers:
            restarts = self._restarts[broker.broker_id]
            if restarts.is_due(now):
                self._tell(f"restarting broker {broker.broker_id}")
                self._start(broker)
            elif not restarts.is_waiting and broker.broker_id not in self._down:
                self._look_at(broker, restarts, now)
        if self.registry is not None:
            try:
                self.registry.look()
            except OSError as error:
                self.registry.close()
                self._tell(f"the schema registry cannot be started: {error}")

    def _look_at(self, broker: DevBroker, restarts: Restarts, now_ms: int) -> None:
        failure = broker.failure()
        if failure is None:
            return
        self._tell(failure)
        if self._plan.restarts:
            delay = restarts.on_end(now_ms)
            self._tell(f"broker {broker.broker_id} will be restarted " + (f"in {delay} ms" if delay else "immediately"))
        else:
            self._down.add(broker.broker_id)
            left = sum(each.is_running for each in self.cluster.brokers)
            self._tell(
                f"{left} of {counted(len(self.cluster.brokers), 'broker')} still running; use --restart to restart "
                "brokers that exit"
            )

    @property
    def is_over(self) -> bool:
        """Whether no broker runs, and none will be started again."""
        waits = self._stopped_on_purpose or any(each.is_waiting for each in self._restarts.values())
        return not waits and not any(broker.is_running for broker in self.cluster.brokers)

    def _start(self, broker: DevBroker) -> None:
        self._restarts[broker.broker_id].on_start(self._clock.monotonic_ms())
        self._down.discard(broker.broker_id)
        self._stopped_on_purpose.discard(broker.broker_id)
        broker.start()

    # ------------------------------------------------------------------ what somebody asks for

    def start_registry(self) -> DevRegistry:
        """Add a schema registry unless there is one, and wait until it serves. Raises CommandError and OSError."""
        registry = self.registry or self._add_registry(RegistrySockets.bind(0, (), self._plan.containers))
        registry.start()
        return registry

    def apply_files(self) -> None:
        """Give the cluster what its cluster files declare, if it has any. Raises CommandError and OSError."""
        if (declaration := self._plan.declaration) is not None:
            from odradek.dev.cluster.declared import apply_declared

            registry = self.start_registry() if declaration.subjects else None
            apply_declared(declaration, self.cluster, self._security, registry, self._tell)

    def kill(self, broker_id: int) -> None:
        """Kill a broker with SIGKILL. It stays down until `restart`."""
        broker = self.cluster.broker(broker_id)
        self._down.add(broker_id)
        self._stopped_on_purpose.add(broker_id)
        broker.kill()

    def pause(self, broker_id: int) -> None:
        """Pause a broker with SIGSTOP, and wait until it stands still. Raises CommandError if it does not run."""
        broker = self.cluster.broker(broker_id)
        with self._faults.locked():  # or the broker could keep this lock from all others
            broker.pause()
            wait_until(broker.stands_still, self._clock, 5_000, 1)

    def resume(self, broker_id: int) -> None:
        """SIGCONT."""
        self.cluster.broker(broker_id).resume()

    def restart(self, broker_id: int) -> None:
        """A controlled shutdown if it runs, then a start; it serves with the others when this returns.

        Raises CommandError when it ends at start or the time is over.
        """
        broker = self.cluster.broker(broker_id)
        self._down.add(broker_id)
        broker.stop()
        self.revive(broker_id)

    def stop_broker(self, broker_id: int) -> None:
        """A controlled shutdown; the others know of it when this returns. Raises CommandError."""
        cluster = self.cluster
        self._down.add(broker_id)
        cluster.broker(broker_id).stop()
        self._stopped_on_purpose.add(broker_id)
        if any(each.is_active for each in cluster.brokers) and not wait_until(
            cluster.serves, self._clock, RESTART_TIMEOUT_MS, _LOOK_MS
        ):
            raise CommandError(
                f"the others still list broker {broker_id} {RESTART_TIMEOUT_MS // 1000} s after its stop"
            )

    def revive(self, broker_id: int) -> None:
        """Resume or start the broker as needed; it serves with the others when this returns. Raises CommandError."""
        broker = self.cluster.broker(broker_id)
        if broker.is_running:
            broker.resume()
        else:
            self._start(broker)

        def ready() -> bool:
            failure = broker.failure()
            if failure is None:
                return self.cluster.serves()
            self._down.add(broker_id)
            raise CommandError(failure)

        if not wait_until(ready, self._clock, RESTART_TIMEOUT_MS, _LOOK_MS):
            raise CommandError(f"broker {broker_id} is not ready {RESTART_TIMEOUT_MS // 1000} s after it was started")
