"""The broker of a development cluster: it obeys fault rules, and answers its supervisor's questions."""

from __future__ import annotations

import contextlib
import json
import socket
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.server import BrokerServer
from odradek.dev._faults.gate import Gate
from odradek.dev._faults.rules import RuleFile
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ProtocolError
from odradek.network.server.inline import InlineRule
from odradek.network.server.request import Request
from odradek.network.server.socket_server import SocketServer
from odradek.timer.worker import Worker

_OF_MEMBERS: Final = frozenset(
    {ApiKey.JOIN_GROUP, ApiKey.HEARTBEAT, ApiKey.CONSUMER_GROUP_HEARTBEAT, ApiKey.SHARE_GROUP_HEARTBEAT}
)


class DevServer(BrokerServer):
    """`directory` is the cluster's. Each line on the socket `control` is `[NUMBER, QUESTION, SUBJECT]`, and is
    answered with `[NUMBER, BOOLEAN]`."""

    def __init__(self, directory: Path, control: int, config: KafkaConfig, must_stop: Callable[[], bool]) -> None:
        super().__init__(config, must_stop=must_stop, make_socket_server=self._with_gate)
        self._rules = RuleFile(directory)
        self._control = socket.socket(fileno=control)
        self._control.set_inheritable(False)
        self._questions = self._control.makefile("rb")
        self._lock = threading.Lock()
        self._members: dict[tuple[str, str], Request] = {}
        """A request of each connection that has acted as a member of a group, by group and connection."""

    def startup(self) -> None:
        super().startup()
        Worker("supervisor-questions", self._answer, self.clock).start()  # runs until the process exits

    def _active_faults(self) -> list[str]:
        return [str(rule) for rule in self._rules.rules() if rule.is_active]

    def _with_gate(
        self, config: Any, serve: Callable[[Request], None], *arguments: Any, inline: InlineRule, **options: Any
    ) -> SocketServer:
        gate = Gate(self._rules, self.context, serve, lambda work, ms: self.scheduler.schedule_once("fault", work, ms))
        self._release = gate.release

        def handle(request: Request) -> None:
            if request.header.api_key in _OF_MEMBERS:
                self._note_member(request)
            gate.handle(request)

        return SocketServer(config, handle, *arguments, inline=gate.inline(inline), **options)

    def _note_member(self, request: Request) -> None:
        with contextlib.suppress(ProtocolError):
            key = (request.message.group_id, request.connection.id)
            with self._lock:
                if key not in self._members:
                    self._members = {known: each for known, each in self._members.items() if not each.link.closed}
                    self._members[key] = request

    def _is_connected(self, group: str) -> bool:
        with self._lock:
            return any(name == group and not each.is_gone for (name, _), each in self._members.items())

    def _answer(self) -> float | None:
        if not (line := self._questions.readline()):
            return None
        number, question, subject = json.loads(line)
        answers: dict[str, Callable[[Any], bool]] = {
            "is_connected": self._is_connected,
            "rebalance": self.context.group_coordinator.rebalance,
            "release": self._release,
        }
        self._control.sendall(json.dumps([number, answers[question](subject)]).encode() + b"\n")
        return 0
