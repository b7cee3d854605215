"""Keeps the processes of a machine running, and stops them together. Everything here runs on the main thread.

Only a process that has exited is restarted. A stuck or silent one may be waiting for a disk, so it is only reported.
"""

from __future__ import annotations

import logging
import os
import signal
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from multiprocessing.connection import Connection, Pipe, wait
from pathlib import Path

from odradek.broker.monitoring.http.inherited import LISTENER_FD
from odradek.broker.server.succession import Life
from odradek.platform.children.child import ManagedProcess
from odradek.platform.children.restarts import Restarts
from odradek.processes.messages import Order, Phase, Reply, Report
from odradek.processes.probes import Probes
from odradek.timer.clock import Clock

logger = logging.getLogger("processes.supervisor")

_STEP_MS = 200
_SILENT_MS = 5_000
"""A process that has not reported for this long is not ready, and a stop does not wait for its handover."""


@dataclass
class _Run:
    """One life of a process."""

    process: ManagedProcess
    channel: Connection
    report: Report | None = None
    silent_ms: float = 0
    is_told_to_stop: bool = False

    @property
    def has_served(self) -> bool:
        return self.report is not None and self.report.phase >= Phase.SERVING

    def terminate(self) -> None:
        if not self.is_told_to_stop:
            self.is_told_to_stop = True
            self.process.terminate()


@dataclass
class _Slot:
    """A process of the machine, through all its restarts."""

    order: Order
    restarts: Restarts = field(default_factory=Restarts)
    run: _Run | None = None
    failed_start: int = 0
    """The exit status of its last start if that failed, and otherwise 0."""

    @property
    def broker_id(self) -> int:
        return self.order.brokers[self.order.number]

    @property
    def name(self) -> str:
        return f"process {self.order.number} (broker {self.broker_id})"

    @property
    def report(self) -> Report:
        """Its last report, or one in its place if that no longer holds."""
        if self.run is None:
            return Report(problem="not running")
        if self.run.silent_ms >= _SILENT_MS:
            return Report(problem="does not respond", stuck="does not respond")
        return self.run.report or Report()


@contextmanager
def _reaping_an_orphan() -> Iterator[None]:
    """Reap one orphaned process after the block.

    As process 1 of a container, the supervisor inherits the helper processes of a killed broker. The block collects the
    supervisor's own children, so a child that had ended before and is still there is an orphan.
    """
    ended = None
    if sys.platform == "linux" and os.getpid() == 1:
        with suppress(ChildProcessError):
            ended = os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    yield
    if ended is not None:
        with suppress(ChildProcessError):
            os.waitpid(ended.si_pid, os.WNOHANG)


class Supervisor:
    def __init__(
        self,
        program: Sequence[str],
        orders: Sequence[Order],
        probes: Probes | None,
        must_stop: Callable[[], bool],
        clock: Clock,
        on_crash: Callable[[Life], None],
    ) -> None:
        """`program` calls `run_child` with its last argument. `on_crash` gets a reaped process, and must not block."""
        self._on_crash = on_crash
        self._program = program
        self._slots = [_Slot(order) for order in orders]
        self._probes = probes
        self._must_stop = must_stop
        self._clock = clock
        self._status = 0

    def run(self, fatal_problem: Callable[[], str | None]) -> int:
        """Returns the exit status after a stop, when no process can start, or when there is a `fatal_problem`."""
        try:
            for slot in self._slots:
                self._start(slot)
            while not self._must_stop() or any(slot.run for slot in self._slots):
                with _reaping_an_orphan():
                    self._step()
                    problem = fatal_problem()
                if problem:
                    logger.critical("%s; halting the brokers", problem)
                    return 1
                if all(slot.failed_start for slot in self._slots):
                    logger.critical("no process could be started; the preceding lines have the cause")
                    return min(slot.failed_start for slot in self._slots)  # 1 if any of them may start later
            return self._status
        finally:
            for slot in self._slots:
                if slot.run is not None:
                    slot.run.process.kill()

    def _step(self) -> None:
        began_ms = self._clock.monotonic_ms()
        channels = [slot.run.channel for slot in self._slots if slot.run is not None and not slot.run.channel.closed]
        ready = wait(channels, _STEP_MS / 1000)
        # A pause of the whole machine does not count as silence.
        waited_ms = min(self._clock.monotonic_ms() - began_ms, _STEP_MS)
        for slot in self._slots:
            if slot.run is not None:
                self._watch(slot, slot.run, waited_ms, has_news=slot.run.channel in ready)
            elif not self._must_stop() and slot.restarts.is_due(self._clock.monotonic_ms()):
                self._start(slot)
        if self._probes is not None:
            self._probes.stuck = self._stuck()
            if self._slots[0].report.serves_http:
                self._probes.stand_down()
            else:
                self._probes.stand_in()

    def _start(self, slot: _Slot) -> None:
        slot.restarts.on_start(self._clock.monotonic_ms())
        http = [self._probes.listener.fileno()] if self._probes is not None and slot.order.number == 0 else []
        try:
            channel, theirs = Pipe()
            with theirs:
                process = ManagedProcess(
                    slot.name,
                    [*self._program, str(theirs.fileno())],
                    Path(os.devnull),
                    environment={LISTENER_FD: str(http[0])} if http else {},
                    tied=True,
                    descriptors=[theirs.fileno(), *http],
                    shares_output=True,
                )
        except OSError as error:
            slot.failed_start = 1
            self._restart_later(slot, f"cannot be started: {error}")
            return
        slot.run = _Run(process, channel)
        logger.info("%s has pid %d", slot.name, process.pid)
        with suppress(OSError):  # it has ended already
            channel.send(slot.order)

    def _watch(self, slot: _Slot, run: _Run, waited_ms: float, *, has_news: bool) -> None:
        if run.report is not None:
            run.silent_ms += waited_ms
        if has_news:
            self._answer(slot, run)
        if run.has_served:
            slot.failed_start = 0
        if (status := run.process.poll()) is not None:
            self._on_exit(slot, run, status)
        elif self._must_stop():
            run.terminate()

    def _answer(self, slot: _Slot, run: _Run) -> None:
        try:
            run.report, run.silent_ms = run.channel.recv(), 0
            run.channel.send(self._reply(slot))
        except (EOFError, OSError):
            run.channel.close()  # the process is exiting

    def _reply(self, to: _Slot) -> Reply:
        others = {each.name: each.report for each in self._slots if each is not to}
        stopping = {each.broker_id: each.report for each in self._slots if self._must_stop()}
        return Reply(
            to.report.phase,
            "; ".join(f"{name}: {each.problem}" for name, each in others.items() if each.problem) or None,
            {broker: report.broker_epoch for broker, report in stopping.items()},
            any(report.broker_epoch >= 0 and report.phase < Phase.HANDED_OVER for report in stopping.values()),
            self._stuck(),
            tuple(listener for each in self._slots for listener in each.report.listeners),
            "; ".join(f"{name}: {each.catching_up}" for name, each in others.items() if each.catching_up) or None,
        )

    def _stuck(self) -> str | None:
        """Why the machine is not live: every process is stuck."""
        if not all(each.report.stuck for each in self._slots):
            return None
        return "; ".join(f"{each.name}: {each.report.stuck}" for each in self._slots)

    def _on_exit(self, slot: _Slot, run: _Run, status: int) -> None:
        run.channel.close()
        slot.run = None
        if status != 0 and run.report is not None and run.report.broker_epoch >= 0 and (life := run.report.life):
            slot.order = replace(slot.order, last_crash=life.crash(self._clock.monotonic_ms()))
            self._on_crash(life)
        how = f"exited with status {status}" if status >= 0 else f"was ended by signal {-status}"
        if not self._must_stop():
            slot.failed_start = 0 if run.has_served else max(status, 0)
            self._restart_later(slot, how)
        elif status not in (0, -signal.SIGTERM):  # SIGTERM ends a process that has not opened anything yet
            logger.error("%s %s", slot.name, how)
            self._status = 1

    def _restart_later(self, slot: _Slot, what_happened: str) -> None:
        delay_ms = slot.restarts.on_end(self._clock.monotonic_ms())
        logger.error("%s %s; restarting it in %d s", slot.name, what_happened, delay_ms // 1000)
