"""The broker of a development cluster: it obeys fault rules, and answers its supervisor's questions."""

from __future__ import annotations

import contextlib
import json
import threading
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.coordinators.groups.classic.group import ClassicGroup
from odradek.broker.coordinators.groups.consumer.group import ConsumerGroup
from odradek.broker.coordinators.groups.group import Group
from odradek.broker.coordinators.groups.share.group import ShareGroup
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.holds.changes import changes_so_far
from odradek.broker.server.broker_server import BrokerServer
from odradek.dev.cluster.cleanup import compact_logs, expire_segments
from odradek.dev.faults.chaos import ChaosFile
from odradek.dev.faults.chaos_gate import ChaosGate
from odradek.dev.faults.gate import Gate
from odradek.dev.faults.moves import Moves
from odradek.dev.faults.rules import RuleFile
from odradek.dev.faults.streams import Streams
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ProtocolError
from odradek.network.server.requests.inline import InlineRule
from odradek.network.server.requests.request import Request
from odradek.network.server.socket_server import SocketServer
from odradek.platform.processes import open_channel
from odradek.reporting.audit import Actor, Change
from odradek.timer.clock import Clock, UnfrozenClock
from odradek.timer.polling import wait_until
from odradek.timer.worker import Worker

if TYPE_CHECKING:
    from odradek.broker.console.room import Reader

_CONFIGS_MS = 5_000
_MAX_HOLD_BACK_MS = 6_000
"""Tests kill a broker again and again, and a long session must not slow their restarts."""
_OF_MEMBERS: Final = frozenset(
    {
        ApiKey.JOIN_GROUP,
        ApiKey.SYNC_GROUP,
        ApiKey.HEARTBEAT,
        ApiKey.CONSUMER_GROUP_HEARTBEAT,
        ApiKey.SHARE_GROUP_HEARTBEAT,
    }
)
_MAX_MEMBERS = 10_000
_Membership = tuple[str, str, int]
"""A group, a member id, and when the member was first seen, in nanoseconds."""


class DevServer(BrokerServer):
    """Runs a broker that obeys fault rules, and answers its supervisor's questions.

    `directory` is the cluster's. Each line on the channel `control` is `[NUMBER, QUESTION, SUBJECT]`, and is answered
    with `[NUMBER, ANSWER, ERROR]`. An answer with the number 0 says that the broker has started.
    """

    def __init__(self, directory: Path, control: str, config: KafkaConfig, must_stop: Callable[[], bool]) -> None:
        super().__init__(config, must_stop=must_stop, make_socket_server=self._with_gate)
        self._succession.max_hold_back_ms = _MAX_HOLD_BACK_MS
        self._rules = RuleFile(directory)
        self._control = open_channel(control)
        self._questions = self._control.makefile("rb")
        self._lock = threading.Lock()
        self._members: dict[tuple[str, str], Request] = {}
        """A request of each connection that has acted as a member of a group, by group and connection."""

    def startup(self) -> None:
        super().startup()
        with contextlib.suppress(OSError):  # the supervisor may have gone
            self._control.sendall(b"[0, null, null]\n")
        Worker("supervisor-questions", self._answer, self.clock).start()  # runs until the process exits

    def active_faults(self) -> list[str]:
        return [str(rule) for rule in self._rules.rules() if rule.is_active]

    def fault_changes(self) -> dict[str, Reader]:
        from odradek.dev.faults.console import fault_changes

        return fault_changes(self._rules.directory, self.context.audit)

    def _later(self, work: Callable[[], None], delay_ms: int) -> None:
        self.scheduler.schedule_once("fault", work, delay_ms)

    def _with_gate(
        self, config: Any, serve: Callable[[Request], None], *arguments: Any, inline: InlineRule, **options: Any
    ) -> SocketServer:
        moves = Moves(self.context, serve, self._later)
        streams = Streams(self._rules, self.context, moves, self._later)
        chaos = ChaosGate(ChaosFile(self._rules.directory), streams)
        gate = Gate(self._rules, chaos, self.context, moves.handle, self._later)
        self._memberships = _Memberships(self.context, UnfrozenClock())  # the clock that the tests' process reads
        self._answers: dict[str, Callable[[Any], object]] = {
            "is_connected": self._is_connected,
            "memberships": self._memberships.since,
            "rebalance": moves.start,
            "release": gate.release,
            "note_groups": lambda _: streams.note_groups(),
            "end_waits": self._end_waits,
            "apply_configs": self._await_configs,
            "audit_faults": self._audit_faults,
            "compact": partial(compact_logs, self.log_manager, self.clock),
            "apply_retention": partial(expire_segments, self.log_manager),
        }

        def handle(request: Request) -> None:
            if request.header.api_key in _OF_MEMBERS:
                self._note_member(request)
            gate.handle(request)

        return SocketServer(config, handle, *arguments, inline=gate.inline(inline), **options)

    def _await_configs(self, _: object) -> None:
        """A broker that is cut off from ZooKeeper goes on with the configs that it has."""
        if self.session.is_connected:
            causes = changes_so_far(self.context.holds).values()
            wait_until(lambda: all(has_ended() for has_ended in causes), self.clock, _CONFIGS_MS, 1)

    def _audit_faults(self, subject: tuple[list[str], str, list[str]]) -> None:
        actor, action, faults = subject
        self.context.audit.record(Actor(*actor), [Change(action, "fault", each) for each in faults])

    def _note_member(self, request: Request) -> None:
        with contextlib.suppress(ProtocolError):
            self._memberships.note(request.message.group_id, request.message.member_id)
            key = (request.message.group_id, request.connection.id)
            with self._lock:
                if key not in self._members:
                    self._members = {known: each for known, each in self._members.items() if not each.link.closed}
                    self._members[key] = request

    def _is_connected(self, group: str) -> bool:
        with self._lock:
            return any(name == group and not each.is_gone for (name, _), each in self._members.items())

    def _end_waits(self, api: str) -> None:
        """Answer the fetches that wait for records, so that their clients send new ones, which the gate sees."""
        delayed = self.context.replica_manager.delayed
        purgatory = delayed.fetch if api == "Fetch" else delayed.share_fetch
        for fetch in list(delayed.fetch.waiting) if api == "Fetch" else ():
            fetch.force_complete()
        watched: Any
        for watched in () if purgatory is None else list(purgatory.by_key.values()):
            for operation in list(watched) if isinstance(watched, dict) else [watched]:
                operation.force_complete()

    def _answer(self) -> float | None:
        if not (line := self._questions.readline()):
            return None
        number, question, subject = json.loads(line)
        try:
            answer = [number, self._answers[question](subject), None]
        except Exception as error:  # the supervisor waits for an answer
            answer = [number, None, str(error) or repr(error)]
        self._control.sendall(json.dumps(answer).encode() + b"\n")
        return 0


class _Memberships:
    """When the members of the broker's groups came and went, for the reports of failed tests.

    Thread-safe. It looks at a group only when a new member id appears, and when it is asked.
    """

    def __init__(self, broker: BrokerContext, clock: Clock) -> None:
        self._broker, self._clock = broker, clock
        self._lock = threading.Lock()
        self._times: dict[tuple[str, str], tuple[int, int]] = {}
        """When each member of each group was first and last seen, in the order of the latter."""

    def note(self, group: str, member_id: str) -> None:
        """Record the group's members if this member id is new. Call it before the member's request is handled.

        The first request of most members has no id yet.
        """
        if member_id and (group, member_id) not in self._times:
            self._see(group, [member_id, *_member_ids(self._broker.group_coordinator.owned.find(group))])

    def since(self, start_ns: int) -> list[_Membership]:
        """Those that have lasted until then, or begun later."""
        for group in self._broker.group_coordinator.owned.all_groups():
            self._see(group.group_id, _member_ids(group))
        with self._lock:
            return [(*key, first) for key, (first, last) in self._times.items() if last >= start_ns]

    def _see(self, group: str, member_ids: list[str]) -> None:
        with self._lock:
            now = self._clock.monotonic_ns()
            for each in member_ids:
                first, _ = self._times.pop((group, each), (now, now))
                self._times[group, each] = first, now
            while len(self._times) > _MAX_MEMBERS:
                del self._times[next(iter(self._times))]


def _member_ids(group: Group | None) -> list[str]:
    """Return a group's member ids without taking its lock.

    Copying the keys is atomic, and the group's lock could hold up the event loop.
    """
    return list(group.members) if isinstance(group, ClassicGroup | ConsumerGroup | ShareGroup) else []
