"""The running container: its broker or the supervisor of several, its ZooKeeper if it is embedded, and its status.

It writes the cluster id, SCRAM credentials and topics directly to ZooKeeper, and so needs no client login.
"""

from __future__ import annotations

import json
import logging
import socket
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

from odradek.broker.assembly.cluster import finalize_initial_features
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.monitoring.logging.formats import JsonFormatter, TextFormatter
from odradek.broker.requests.context import BrokerContext
from odradek.broker.security.sasl import scram_changes
from odradek.broker.server.broker_server import BrokerServer
from odradek.broker.server.process import run_server
from odradek.cli.connection.local_broker import LocalBroker
from odradek.client.admin.users import new_password
from odradek.container import health
from odradek.container.configuration import volumes
from odradek.container.configuration.topics import VARIABLE
from odradek.container.layout import Layout
from odradek.container.plan import Plan, RefusedError, Topic
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.kazoo.session import KazooSession
from odradek.controller.zk.session import SessionExpiredError
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.configs import ConfigEdit
from odradek.controller.zk.znodes.machines import machine_by_broker, read_machines
from odradek.controller.zk.znodes.payloads import encode_cluster_id
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.sasl.scram_credential import MECHANISMS
from odradek.platform.private_files import write_private
from odradek.processes.count import parse_count, supervised_config
from odradek.processes.socket_zookeeper import SocketZooKeeper
from odradek.timer.worker import Worker

LOCAL_BROKER_FILE = "local-broker.json"
"""docker/Dockerfile names this file in ODRADEK_LOCAL_BROKER."""
_STARTING_MS = 100
_RUNNING_MS = 1_000
_ALONE_MS = 30_000
_OFFSETS_REPLICAS = "offsets.topic.replication.factor"
_WILDCARDS = {"": "127.0.0.1", "0.0.0.0": "127.0.0.1", "::": "::1"}
_LOOPBACK = ("localhost", "127.0.0.1", "::1")
_ITERATIONS = 8192


class Service:
    def __init__(self, plan: Plan) -> None:
        self._plan = plan
        self._zookeeper: SocketZooKeeper | None = None
        self._monitor: Worker | None = None
        self._count_brokers_at_ms: float = 0
        self._has_started = False

    def run(self) -> int:
        """Serves until SIGTERM or SIGINT, and returns the exit status. Raises `RefusedError`."""
        try:
            count = parse_count(self._plan.variable("ODRADEK_PROCESSES", "1"))
        except ValueError as error:
            raise RefusedError(f"ODRADEK_PROCESSES: {error}") from None
        try:
            if (config := supervised_config(self._plan.settings, count)) is not None:
                return self._supervise(config, count)
            return run_server(self._plan.layout.effective, make_server=self._make_server)
        finally:
            if self._monitor is not None:
                self._monitor.stop()
            if self._zookeeper is not None:
                self._zookeeper.stop()

    def _supervise(self, config: KafkaConfig, count: int) -> int:
        from odradek.processes.start import Launch, run_machine  # only a container with several processes loads it

        def prepare(zk: ZkClient) -> None:
            finalize_initial_features(config, zk)  # only while there is no cluster id, which the next line may write
            _prepare_zookeeper(self._plan, zk)

        if self._plan.embedded:  # the cluster has no other broker whose id a generated one could take
            reserved = max(config.broker_id, config.get_int("reserved.broker.max.id"))
            ids = {"broker.id.generation.enable": "true", "reserved.broker.max.id": str(reserved)}
            config = KafkaConfig(config.unresolved | ids)
        layout, program = self._plan.layout, (sys.executable, "-P", "-m", "odradek.container.process")
        for_program = (layout, self._plan.topics, self._plan.is_kraft, self._open_volumes(config))
        return run_machine(
            Launch(config, layout.effective, count, None, program, for_program, self._zookeeper, prepare)
        )

    def _open_volumes(self, config: KafkaConfig) -> Path | None:
        """Checks the volumes, now that placeholders in `log.dirs` have been resolved.

        Starts the embedded ZooKeeper if there is one, and returns its directory.
        """
        directories = [Path(each) for each in config.log_dirs]
        volumes.check_not_kraft(directories)
        for problem in volumes.check_writable(directories):
            _say(problem)
        embedded = volumes.zookeeper_directory(directories) if self._plan.embedded else None
        if embedded is not None:
            self._zookeeper = SocketZooKeeper(embedded, RefusedError)
        return embedded

    def _make_server(self, config: KafkaConfig, must_stop: Callable[[], bool]) -> BrokerServer:
        embedded = self._open_volumes(config)
        socket_path = self._zookeeper.socket_path if self._zookeeper else None
        server = BrokerServer(
            config,
            must_stop=must_stop,
            make_session=partial(KazooSession, socket_path=socket_path, must_stop=must_stop),
            prepare_zookeeper=partial(_prepare_zookeeper, self._plan),
        )
        server.zookeeper_directory = embedded
        self.start_monitor(server)
        return server

    def start_monitor(self, server: BrokerServer) -> None:
        announce_broker(self._plan.layout, server.config)
        self._count_brokers_at_ms = server.clock.monotonic_ms() + _ALONE_MS
        topics = _TopicCreator(self._plan.topics, server.context)
        self._monitor = Worker("container-monitor", partial(self._step, server, topics), server.clock)
        self._monitor.start()

    def _step(self, server: BrokerServer, topics: _TopicCreator) -> float:
        if self._zookeeper is not None and not self._zookeeper.is_running:
            # A controlled shutdown would wait for ZooKeeper. The logs are recovered at the next start.
            _say("the embedded ZooKeeper has exited; halting the broker")
            server.halt()
        problems = (f"{name}: {text}" for name, text in server.health.problems().items() if text is not None)
        problem = next(problems, None) or topics.step()
        health.report(self._plan.layout.status, server.clock, problem, None if problem else _plaintext(server))
        if problem is not None:
            return _STARTING_MS
        if not self._has_started:
            self._has_started = True
            _print_kafkas_lines(server.config, is_kraft=self._plan.is_kraft)
        if server.clock.monotonic_ms() >= self._count_brokers_at_ms:
            self._count_brokers_at_ms = float("inf")
            _warn_of_too_few_brokers(server)
        return _RUNNING_MS


def _prepare_zookeeper(plan: Plan, zk: ZkClient) -> None:
    """Write what a broker needs in ZooKeeper before it starts, such as the SCRAM users."""
    stored_id = zk.cluster_id()
    if stored_id is None or not plan.keeps_changed_users:
        credentials = [
            new_password(user, mechanism, password, _ITERATIONS)
            for user, password in plan.scram_users.items()
            for mechanism in MECHANISMS
        ]
        # There is no controller yet, which may itself need the credentials to reach the brokers.
        edit = ConfigEdit(zk, partial(zk.change_config, needs_controller=False))
        for user, error, text in scram_changes.alter(edit, edit, [], credentials):
            if error is not ErrorCode.NONE:
                raise ApiError(error, f"the SCRAM user {user!r} cannot be created: {text}")
    elif plan.scram_users:
        _say(
            "SCRAM users were created at the first start and do not follow KAFKA_CLIENT_USERS or "
            "KAFKA_CLIENT_PASSWORDS; change or delete them with `odradek users`"
        )
    if plan.cluster_id is not None and stored_id is None:
        # The containers of a new cluster start together.
        zk.create_recursive(paths.CLUSTER_ID, encode_cluster_id(plan.cluster_id), fail_if_exists=False)
    elif plan.cluster_id not in (None, stored_id):
        _say(f"the configured cluster id has no effect: the volume belongs to cluster {stored_id}")


def _most_replicas(context: BrokerContext) -> int:
    """The highest replication factor that a new topic can have now."""
    may_share = context.config.get_bool("odradek.replicas.share.machines")
    machine_of = {} if may_share else machine_by_broker(read_machines(context.zk))
    return len({machine_of.get(broker, broker) for broker in context.metadata_cache.snapshot.brokers})


class _TopicCreator:
    """Creates each missing topic as soon as there are enough brokers for its replicas."""

    def __init__(self, topics: list[Topic], context: BrokerContext) -> None:
        self._context = context
        self._waiting = list(topics)
        self._created: list[str] = []
        self._announced: set[str] = set()

    def step(self) -> str | None:
        """Returns a problem for the health check while a created topic is not yet in the metadata.

        A topic that waits for other brokers is no problem: their containers may be waiting for this one's health.
        """
        with suppress(SessionExpiredError):  # the next step has a new session, unless the broker is stopping
            self._waiting = [topic for topic in self._waiting if not self._is_done(topic)]
        self._created = [name for name in self._created if not self._context.metadata_cache.contains_topic(name)]
        return f"topic {self._created[0]} is being created" if self._created else None

    def _is_done(self, topic: Topic) -> bool:
        context = self._context
        if context.zk.topic_exists(topic.name):
            return True
        if _most_replicas(context) < topic.replicas:
            if topic.name not in self._announced:
                self._announced.add(topic.name)
                unit = "brokers" if context.machine is None else "machines"
                _say(f"{VARIABLE}: topic {topic.name} will be created when {topic.replicas} {unit} are running")
            return False
        racks = {number: broker.rack for number, broker in context.metadata_cache.snapshot.brokers.items()}
        try:
            assignment = context.zk_admin.place(racks, topic.partitions, topic.replicas)
            context.zk_admin.create_topic(topic.name, assignment, topic.config)
        except ApiError as error:
            if error.code is not ErrorCode.TOPIC_ALREADY_EXISTS:
                _say(f"{VARIABLE}: topic {topic.name} cannot be created: {error}")
        else:
            self._created.append(topic.name)
            _say(f"created topic {topic.name}")
        return True


def announce_broker(layout: Layout, config: KafkaConfig) -> None:
    """Tells the commands in the container how to reach its broker."""
    write_private(
        layout.runtime / LOCAL_BROKER_FILE, json.dumps(describe_broker(config, socket.gethostname())._asdict()).encode()
    )


def describe_broker(config: KafkaConfig, hostname: str) -> LocalBroker:
    """Prefers a listener that needs no login, and then the inter-broker listener, which every broker can reach."""
    advertised = [
        each for each in config.advertised_listeners if each.listener_name != config.control_plane_listener_name
    ]
    plain = [each for each in advertised if each.security_protocol == "PLAINTEXT"]
    chosen = max(plain or advertised, key=lambda each: each.listener_name == config.inter_broker_listener_name)
    published = {each.listener_name for each in plain if each.host in _LOOPBACK and each != chosen}
    is_reachable = chosen.listener_name == config.inter_broker_listener_name
    ports = [each.port for each in config.listeners if is_reachable and each.listener_name in published]
    return LocalBroker(
        _address(chosen.host or hostname, chosen.port),
        [_address(host, port) for port in ports for host in (*_LOOPBACK, hostname)],
    )


def _address(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _say(line: str) -> None:
    print(f"odradek: {line}", file=sys.stderr, flush=True)


def _print_kafkas_lines(config: KafkaConfig, *, is_kraft: bool) -> None:
    """Print Kafka's lines that say that the server has started.

    Scripts wait for these on standard output, whatever the broker's own log is set to.
    """
    lines = {"KafkaServer": f"[KafkaServer id={config.broker_id}] started"}
    if is_kraft:
        lines["KafkaRaftServer"] = f"[KafkaRaftServer nodeId={config.broker_id}] Kafka Server started"
    form = JsonFormatter() if config["odradek.log.format"] == "json" else TextFormatter()
    for name, line in lines.items():
        print(form.format(logging.LogRecord(f"kafka.server.{name}", logging.INFO, "", 0, line, (), None)), flush=True)


def _plaintext(server: BrokerServer) -> tuple[str, int] | None:
    for endpoint in server.config.listeners:
        if endpoint.security_protocol == "PLAINTEXT":
            return _WILDCARDS.get(endpoint.host, endpoint.host), server.bound_port(endpoint.listener_name)
    return None


def _warn_of_too_few_brokers(server: BrokerServer) -> None:
    """A Bitnami or wurstmeister service that is not recognised as one gets Kafka's default of 3, not 1."""
    config, brokers = server.config, _most_replicas(server.context)
    if _OFFSETS_REPLICAS not in config.originals and brokers < config.get_int(_OFFSETS_REPLICAS):
        unit = "brokers" if server.context.machine is None else "machines"
        _say(
            f"consumer groups need {config[_OFFSETS_REPLICAS]} {unit} and the cluster has {brokers}; if no more will "
            f"join, set KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR={brokers}"
        )
