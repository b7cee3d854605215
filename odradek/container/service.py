"""The running container: its broker or the supervisor of several, its ZooKeeper if it is embedded, and its status."""

from __future__ import annotations

import logging
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path

from odradek.broker.assembly.cluster import finalize_initial_features
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.monitoring.logging.formats import JsonFormatter, TextFormatter
from odradek.broker.server.broker_server import BrokerServer
from odradek.broker.server.process import run_server
from odradek.container import health
from odradek.container.configuration import volumes
from odradek.container.local_broker import announce
from odradek.container.plan import Plan, RefusedError
from odradek.container.provisioning import TopicCreator, most_replicas, prepare_zookeeper, say
from odradek.container.zookeeper import EmbeddedZooKeeper
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.kazoo.session import KazooSession
from odradek.processes.count import parse_count, supervised_config
from odradek.timer.worker import Worker

_STARTING_MS = 100
_RUNNING_MS = 1_000
_ALONE_MS = 30_000
_OFFSETS_REPLICAS = "offsets.topic.replication.factor"
_WILDCARDS = {"": "127.0.0.1", "0.0.0.0": "127.0.0.1", "::": "::1"}


class Service:
    def __init__(self, plan: Plan) -> None:
        self._plan = plan
        self._zookeeper: EmbeddedZooKeeper | None = None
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
            prepare_zookeeper(self._plan, zk)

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
            say(problem)
        embedded = volumes.zookeeper_directory(directories) if self._plan.embedded else None
        if embedded is not None:
            self._zookeeper = EmbeddedZooKeeper(embedded)
        return embedded

    def _make_server(self, config: KafkaConfig, must_stop: Callable[[], bool]) -> BrokerServer:
        embedded = self._open_volumes(config)
        socket_path = self._zookeeper.socket_path if self._zookeeper else None
        server = BrokerServer(
            config,
            must_stop=must_stop,
            make_session=partial(KazooSession, socket_path=socket_path, must_stop=must_stop),
            prepare_zookeeper=partial(prepare_zookeeper, self._plan),
        )
        server.zookeeper_directory = embedded
        self.start_monitor(server)
        return server

    def start_monitor(self, server: BrokerServer) -> None:
        announce(self._plan.layout, server.config)
        self._count_brokers_at_ms = server.clock.monotonic_ms() + _ALONE_MS
        topics = TopicCreator(self._plan.topics, server.context)
        self._monitor = Worker("container-monitor", partial(self._step, server, topics), server.clock)
        self._monitor.start()

    def _step(self, server: BrokerServer, topics: TopicCreator) -> float:
        if self._zookeeper is not None and not self._zookeeper.is_running:
            # A controlled shutdown would wait for ZooKeeper. The logs are recovered at the next start.
            say("the embedded ZooKeeper has exited; halting the broker")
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


def _print_kafkas_lines(config: KafkaConfig, *, is_kraft: bool) -> None:
    """Scripts wait for these on standard output, whatever the broker's own log is set to."""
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
    config, brokers = server.config, most_replicas(server.context)
    if _OFFSETS_REPLICAS not in config.originals and brokers < config.get_int(_OFFSETS_REPLICAS):
        unit = "brokers" if server.context.machine is None else "machines"
        say(
            f"consumer groups need {config[_OFFSETS_REPLICAS]} {unit} and the cluster has {brokers}; if no more will "
            f"join, set KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR={brokers}"
        )
