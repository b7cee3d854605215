"""Reads of ZooKeeper or a disk for threads that must not wait as long as an outage lasts."""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import Final, TypeVar

from odradek.timer.clock import Clock
from odradek.timer.executor import Executor

_STOP_MS: Final = 1_000

_T = TypeVar("_T")


class BoundedReads:
    """Runs reads on an executor, and waits only a limited time for each.

    ZooKeeper's client waits without a limit for a connection, so `executor` does the reading. Thread-safe.
    """

    def __init__(self, executor: Executor, clock: Clock, wait_ms: int) -> None:
        self._executor = executor
        self._clock = clock
        self._wait_ms = wait_ms
        self._changed = threading.Condition()
        self._overdue: set[object] = set()

    def result_of(self, read: Callable[[], _T]) -> _T | None:
        """Run `read` and return its result.

        None if it raises or takes too long; at once while an earlier one is overdue.
        """
        results: list[_T | None] = []

        def work() -> None:
            result = None
            try:
                result = read()
            finally:
                with self._changed:
                    results.append(result)
                    self._overdue.discard(read)
                    self._changed.notify_all()

        with self._changed:
            if self._overdue:
                return None
        deadline = self._clock.monotonic_ms() + self._wait_ms
        self._executor.submit(work)
        with self._changed:
            while not results and (left := deadline - self._clock.monotonic_ms()) > 0:
                self._clock.wait(self._changed, left)
            if results:
                return results[0]
            self._overdue.add(read)
            return None

    def shutdown(self) -> None:
        self._executor.shutdown(_STOP_MS)
