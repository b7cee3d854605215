"""One process of the supervisor: an ordinary broker that reports its health, and stops in step with the others.

When the machine stops, no broker of it runs for controller. Each names all of them in its controlled shutdown, and then
waits until the others have finished theirs, because one of them may be the controller.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable
from functools import partial
from multiprocessing.connection import Connection
from typing import Any

from odradek.broker.assembly.cluster import hand_over_leadership
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.monitoring.http.health import OUTSIDE_ISRS, Health
from odradek.broker.server.broker_server import BrokerServer, BrokerState
from odradek.broker.server.process import run_server
from odradek.controller.zk.kazoo.session import KazooSession
from odradek.network.protocol.machine_tags import Machine, ServedListener
from odradek.processes.messages import Order, Phase, Reply, Report
from odradek.processes.settings import port_offset
from odradek.timer.polling import wait_until
from odradek.timer.worker import Worker

_SETTLED_MS = 500
_CHANGING_MS = 100
_REPLY_MS = 5_000
_OTHERS_MS = 30_000
"""How long a broker that has handed over waits for the others."""


class _MachineHealth(Health):
    """The health checks of the first process, whose port stands for the machine."""

    def __init__(self, reply: Callable[[], Reply]) -> None:
        super().__init__(lambda: reply().stuck)
        self._reply = reply

    def problems(self) -> dict[str, str | None]:
        return {**super().problems(), "other processes": self._reply().problem}

    def _waits(self) -> dict[str, str | None]:
        return {**super()._waits(), f"other processes' {OUTSIDE_ISRS}": self._reply().catching_up}


class SupervisedServer(BrokerServer):
    def __init__(
        self, order: Order, supervisor: Connection, config: KafkaConfig, must_stop: Callable[[], bool]
    ) -> None:
        config.set_broker_id(order.brokers[order.number])
        session = partial(KazooSession, socket_path=order.zookeeper_socket, must_stop=must_stop)
        super().__init__(config, must_stop=must_stop, make_session=session)
        self._succession.learn_of(order.last_crash)
        may_share = config.get_bool("odradek.replicas.share.machines")
        offsets = [port_offset(config, number) for number in order.brokers]
        self._machine = partial(
            Machine, brokers=list(order.brokers.values()), may_share=may_share, port_offsets=offsets
        )
        self.context.machine = self._machine()
        self._supervisor = supervisor
        # Both are lock-free: each is replaced as a whole, and only by one thread.
        self._phase = Phase.STARTING
        self._reply = Reply(Phase.STARTING, "starting", {}, is_handing_over=False)
        self._reporter = Worker("supervisor-reports", self._report, self.clock)
        if order.number == 0:
            self.health = _MachineHealth(lambda: self._reply)

    def startup(self) -> None:
        self._reporter.start()  # runs until the process exits
        super().startup()
        self._phase = Phase.SERVING

    def _report(self) -> float | None:
        problems = (f"{name}: {text}" for name, text in Health.problems(self.health).items() if text)
        serves_http = hasattr(self, "http") and self.state is not BrokerState.NOT_RUNNING
        report = Report(
            self._phase,
            self.context.broker_epoch,
            next(problems, None),
            self.watchdog.problem(),
            serves_http,
            self._served(),
            self._succession.life,
            None if self.health.catching_up is None else self.health.catching_up(),
        )
        try:
            self._supervisor.send(report)
            self._reply = self._supervisor.recv()
        except (EOFError, OSError):
            return None  # the supervisor is gone, and this process ends with it
        self.context.machine = self._machine(listeners=list(self._reply.listeners))  # lock-free: replaced as a whole
        return _SETTLED_MS if report.phase is Phase.SERVING else _CHANGING_MS

    def _served(self) -> tuple[ServedListener, ...]:
        if self._phase is not Phase.SERVING:
            return ()
        advertised = {each.listener_name for each in self.config.advertised_listeners}
        return tuple(
            ServedListener(
                broker=self.config.broker_id,
                name=each.listener_name,
                security_protocol=each.security_protocol,
                is_advertised=each.listener_name in advertised,
                certificates=tls.digest() if (tls := self.listener_security.tls.get(each.listener_name)) else "",
            )
            for each in self.config.listeners
            if each.listener_name in self.socket_server.listener_names
        )

    def _is_candidate(self) -> bool:
        return not self._must_stop()

    def _hand_over(self) -> None:
        """The broker asks who else stops, because systemd signals every process of a unit itself."""
        self._announce(Phase.STOPPING)
        try:
            hand_over_leadership(self.context, self.session, self.socket_server.local_address, self._reply.stopping)
        finally:
            self._announce(Phase.HANDED_OVER)
        wait_until(lambda: not self._reply.is_handing_over, self.clock, _OTHERS_MS)

    def _announce(self, phase: Phase) -> None:
        self._phase = phase
        self._reporter.wake()
        wait_until(lambda: self._reply.phase is phase, self.clock, _REPLY_MS, 10)


def run_child(descriptor: int, attend: Callable[[Order, BrokerServer], None] = lambda *_: None) -> int:
    """Runs the broker that the supervisor orders, and returns the exit status. `attend` is called before its start."""
    os.set_inheritable(descriptor, False)
    supervisor = Connection(descriptor)
    order: Order = supervisor.recv()

    def make_server(config: KafkaConfig, must_stop: Callable[[], bool]) -> BrokerServer:
        server = SupervisedServer(order, supervisor, config, must_stop)
        if not config["odradek.log.dir"]:
            _name_log_lines(f"[broker {config.broker_id}] ")
        attend(order, server)
        return server

    return run_server(order.config_file, (), order.log_level, make_server, content=order.properties)


def _name_log_lines(prefix: str) -> None:
    """The processes share their standard error."""

    def make_record(*arguments: Any, **options: Any) -> logging.LogRecord:
        record = logging.LogRecord(*arguments, **options)
        record.msg = f"{prefix}{record.msg}"
        return record

    logging.setLogRecordFactory(make_record)
