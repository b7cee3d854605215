"""Background writes of a log's current state, of which one stands for all requests before it."""

from __future__ import annotations

import threading
from collections.abc import Callable, Hashable

from odradek.timer.executor import Work


class Coalesced:
    """Keeps at most one task for each key queued or running, however slow the disk is. Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._is_wanted: dict[Hashable, bool] = {}
        """For each key that has a task, whether a request has come that the task has not begun to serve."""

    def request(self, key: Hashable, write: Work, submit: Callable[[Work], None]) -> None:
        """Have `write` begin after this call. If it is running now, it joins the end of the queue once it is done."""

        def task() -> None:
            with self._lock:
                self._is_wanted[key] = False
            try:
                write()
            finally:
                with self._lock:
                    is_wanted = self._is_wanted.pop(key)
                    if not self._is_wanted:
                        self._is_wanted = {}  # a dictionary keeps the size that thousands of new logs have given it
                if is_wanted:
                    self.request(key, write, submit)

        with self._lock:
            has_task = key in self._is_wanted
            self._is_wanted[key] = True
        if not has_task:
            submit(task)
