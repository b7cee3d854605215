"""Small writes of many logs, off the path of whoever causes them.

A controller's request may give thousands of partitions a log and a leader at once. Writing and syncing what belongs to
each beside that costs more than the request itself: the file system makes new files wait for the journal that every
sync writes. So such writes are put off until the request is done, and then made by a few workers, so that syncs of
several logs share a write of the journal.
"""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable, Hashable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from odradek.timer.executor import Work, run_logged

if TYPE_CHECKING:
    from odradek.timer.scheduler import Scheduler

# More would take the threads that the broker's periodic tasks need.
WORKERS = 4
DELAY_MS = 200
"""How long `BackgroundWrites.later` collects writes."""


class BackgroundWrites:
    """Runs writes soon on the scheduler's threads; while one `held` block is open, after it.

    What waits is bounded by the partitions that the request names, two writes each.
    """

    def __init__(self, scheduler: Scheduler) -> None:
        self._scheduler = scheduler
        self._lock = threading.Lock()
        self.coalesced = _Coalesced()
        self._holders = 0
        self._waiting: deque[Callable[[], None]] = deque()
        self._delayed: list[Callable[[], None]] = []
        self._has_delayed_task = False

    def soon(self, name: str, write: Callable[[], None]) -> None:
        """Have `write` done; what it raises is logged under `name` or, after it was held, under that of all."""
        with self._lock:
            if self._holders:
                self._waiting.append(write)
                return
        self._scheduler.schedule_once(name, write)

    def later(self, write: Callable[[], None]) -> None:
        """Have `write` done after about `DELAY_MS`, by one task for all such writes.

        For a write that would compete with what the caller does next. A burst of them occupies one of the
        scheduler's threads, however slow the disk is.
        """
        with self._lock:
            self._delayed.append(write)
            if self._has_delayed_task:
                return
            self._has_delayed_task = True
        self._scheduler.schedule_once("delayed-writes", self._write_delayed, DELAY_MS)

    def _write_delayed(self) -> None:
        with self._lock:
            writes, self._delayed = self._delayed, []
        for write in writes:
            with self._lock:
                if self._holders:
                    self._waiting.append(write)
                    continue
            run_logged(write, "delayed-writes")
        with self._lock:
            self._has_delayed_task = more = bool(self._delayed)
        if more:
            self._scheduler.schedule_once("delayed-writes", self._write_delayed, DELAY_MS)

    @contextmanager
    def held(self) -> Iterator[None]:
        """Put off all writes until the block, and others that run at the same time, are over."""
        with self._lock:
            self._holders += 1
        try:
            yield
        finally:
            with self._lock:
                self._holders -= 1
                workers = 0 if self._holders else min(WORKERS, len(self._waiting))
            self._start(workers)

    def _start(self, workers: int) -> None:
        for _ in range(workers):
            self._scheduler.schedule_once("background-writes", self._work)

    def _work(self) -> None:
        while True:
            with self._lock:
                if not self._waiting:
                    return
                write = self._waiting.popleft()
            try:
                write()
            except BaseException:
                # The scheduler logs it; those behind it have their turn all the same.
                self._start(1)
                raise


class _Coalesced:
    """Writes of a log's current state, of which one stands for all requests before it.

    Keeps at most one task for each key queued or running, however slow the disk is. Thread-safe.
    """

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
