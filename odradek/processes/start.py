"""The start of a machine: the checks, the roster, and then the supervisor."""

from __future__ import annotations

import logging
import signal
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.monitoring.logging.formats import formatter
from odradek.broker.security.zookeeper_options import session_options
from odradek.broker.server.exit_codes import check_exit_codes, exit_code
from odradek.broker.server.start_failures import explain
from odradek.broker.server.stop_signals import catch_stop_signals
from odradek.broker.server.succession import END_MS, Life, end_session
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.kazoo.session import KazooSession
from odradek.platform.children.program import ODRADEK
from odradek.platform.processes import STOP_SIGNALS
from odradek.processes import settings
from odradek.processes.messages import Order
from odradek.processes.probes import Probes
from odradek.processes.roster import enrol
from odradek.processes.socket_zookeeper import SocketZooKeeper
from odradek.processes.supervisor import Supervisor
from odradek.timer.clock import SystemClock
from odradek.timer.executor import ThreadExecutor

logger = logging.getLogger("processes.start")


@dataclass(frozen=True)
class Launch:
    """What to run. The fields with defaults are for the container image."""

    config: KafkaConfig
    config_file: Path
    count: int
    log_level: str | None
    program: Sequence[str] = (*ODRADEK, "_server-process")
    for_program: Any = None
    zookeeper: SocketZooKeeper | None = None
    prepare_zookeeper: Callable[[ZkClient], None] = lambda _: None

    @property
    def zookeeper_socket(self) -> str | None:
        return None if self.zookeeper is None else self.zookeeper.socket_path

    def fatal_problem(self) -> str | None:
        return None if self.zookeeper is None or self.zookeeper.is_running else "the embedded ZooKeeper has exited"


def run_machine(launch: Launch) -> int:
    """Runs the processes until SIGTERM or SIGINT. Returns an exit status with the meaning of a single broker's."""
    config = launch.config
    _log_to_standard_error(config)
    for number in STOP_SIGNALS:  # no broker runs yet, and the roster may be interrupted anywhere
        signal.signal(number, lambda *_: sys.exit(0))
    with ExitStack() as stack:
        try:
            check_exit_codes()
            settings.check(config, range(launch.count))
            settings.try_ports(config, range(launch.count))
            probes = None if config[settings.HTTP_PORT] is None else stack.enter_context(closing(Probes(config)))
            brokers = _enrol(launch)
            settings.check(config, brokers)
            settings.try_ports(config, brokers.keys() - range(launch.count))
        except Exception as error:
            why = explain(error, config)
            logger.critical("the brokers could not be started: %s", why or error, exc_info=why is None)
            return exit_code(error, config)
        _announce(config, brokers)
        shared = (launch.config_file, launch.log_level, launch.zookeeper_socket, launch.for_program)
        orders = [Order(each, brokers, settings.properties_of(config, each), *shared) for each in brokers]
        closers = ThreadExecutor("session-closer", len(orders))
        stack.callback(closers.shutdown, END_MS)

        def on_crash(dead: Life) -> None:
            closers.submit(partial(_end_session, launch, dead))

        supervisor = Supervisor(launch.program, orders, probes, catch_stop_signals().has_come, SystemClock(), on_crash)
        return supervisor.run(launch.fatal_problem)


def _log_to_standard_error(config: KafkaConfig) -> None:
    """The files of `odradek.log.dir` belong to the brokers."""
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(formatter(config.get_str("odradek.log.format")))
    logging.getLogger().addHandler(handler)
    logging.getLogger("processes").setLevel(logging.INFO)


def _connect(launch: Launch) -> KazooSession:
    config = launch.config
    session = KazooSession(
        config.get_str("zookeeper.connect"), **session_options(config), socket_path=launch.zookeeper_socket
    )
    session.start()
    return session


def _enrol(launch: Launch) -> dict[int, int]:
    with closing(ZkClient(_connect(launch))) as zk:
        zk.create_startup_paths()
        launch.prepare_zookeeper(zk)
        return enrol(launch.config, zk, launch.count)


def _end_session(launch: Launch, dead: Life) -> None:
    try:
        with closing(_connect(launch)) as own:
            if dead.is_registered(own) and end_session(dead, own):
                logger.info("broker %d has died; ended its ZooKeeper session %#x", dead.broker_id, dead.session_id)
    except Exception as error:
        logger.warning("cannot end the ZooKeeper session of broker %d, so it will expire: %s", dead.broker_id, error)


def _announce(config: KafkaConfig, brokers: Mapping[int, int]) -> None:
    for number, broker in brokers.items():
        endpoints = ", ".join(map(str, settings.endpoints_of(config, number)))
        directories = ", ".join(settings.log_dirs_of(config, number))
        logger.info("process %d is broker %d on %s, with its data in %s", number, broker, endpoints, directories)
    logger.info(
        "quotas, throttles and memory apply to each process; `odradek brokers rebalance` spreads the partitions"
    )
