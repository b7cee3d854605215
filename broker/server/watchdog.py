"""Detects stuck ZooKeeper, controller and network threads: the broker's liveness check.

A thread is stuck when it has work and makes no progress for `odradek.stuck.thread.timeout.ms`. Waiting for an
unreachable ZooKeeper does not count: restarting every broker would only add to that outage. Time is counted in checks,
so a process that was suspended finds nothing stuck when it resumes.
"""

from __future__ import annotations

import logging
import sys
import threading
import traceback
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from odradek.controller.zk.kazoo.session import KazooSession
    from odradek.timer.worker import Workers

logger = logging.getLogger("broker.server.watchdog")

WATCH_MS = 1_000
STOP_GRACE_MS = 25_000

Progress = Callable[[], Mapping[str, object]]
"""For each thread that has work, by name, a value that keeps changing unless the thread is stuck. Must not block."""


class Watchdog:
    """Finds a broker's threads that make no progress. `check` is called every `WATCH_MS`, by one thread."""

    def __init__(self, timeout_ms: int) -> None:
        self.progress: Progress = dict
        self.stuck: list[str] = []
        self._timeout_ms = timeout_ms
        self._previous: Mapping[str, object] = {}
        self._unchanged_ms: dict[str, int] = {}
        self._stopping_ms = 0

    def check(self) -> None:
        current = self.progress()
        self._unchanged_ms = {
            name: self._unchanged_ms.get(name, 0) + WATCH_MS
            for name, value in current.items()
            if self._previous.get(name) == value
        }
        self._previous = current
        before = set(self.stuck)
        self.stuck = sorted(name for name, ms in self._unchanged_ms.items() if ms >= self._timeout_ms)
        if not before.issuperset(self.stuck):
            logger.critical("%s; restart this broker. Stacks of all threads:\n%s", self.problem(), thread_stacks())
        elif before and not self.stuck:
            logger.info("no monitored thread is stuck any more")

    def is_stop_overdue(self, has_hung_disk: bool = False) -> bool:
        """Whether a requested stop has used up its grace period. Call it after each check once a stop was requested.

        The period begins when a thread is found stuck or a disk hung, and continues even if the stop has since gone on.
        """
        if self.stuck or has_hung_disk or self._stopping_ms:
            self._stopping_ms += WATCH_MS
        return self._stopping_ms > STOP_GRACE_MS

    def problem(self) -> str | None:
        """Why the broker is not live; None if it is."""
        stuck = self.stuck
        return f"no progress for {self._timeout_ms} ms in {', '.join(stuck)}" if stuck else None


def zookeeper_progress(session: KazooSession, workers: Workers) -> dict[str, object]:
    """The `Progress` of kazoo's threads and the monitored workers. A long step progresses with each response."""
    progress = session.progress()
    for worker in workers:
        turn, thread_id = worker.current_turn, worker.thread_id
        if worker.monitored and turn is not None and thread_id is not None:
            responses = session.progress_of(thread_id)
            if responses is not None:
                progress[worker.name] = (turn, responses)
    return progress


def thread_stacks() -> str:
    names = {thread.ident: thread.name for thread in threading.enumerate()}
    return "\n".join(
        f"Thread {names.get(ident, ident)}:\n{''.join(traceback.format_stack(frame))}"
        for ident, frame in sys._current_frames().items()
    )
