"""Recurring jobs on a fixed number of workers. A job runs on one worker at a time, in steps."""

from __future__ import annotations

import heapq
import math
import threading
from collections.abc import Callable, Iterator
from functools import partial
from itertools import count

from odradek.timer.clock import Clock
from odradek.timer.worker import Worker, Workers

Job = Callable[[], Iterator[float]]
"""Yields, for each step, the milliseconds to pause before the next. The job then decides when it runs again."""


class JobPool:
    """Runs scheduled jobs on a fixed number of workers.

    It holds each job once, so the queue is no longer than the number of jobs.
    """

    def __init__(self, name: str, size: int, clock: Clock, workers: Workers) -> None:
        self._clock = clock
        self._lock = threading.Lock()
        self._due_ms: dict[Job, float] = {}
        self._heap: list[tuple[float, int, Job]] = []
        self._order = count()
        self._running: dict[int, tuple[Job, Iterator[float]]] = {}
        self._paused_until_ms = [0.0] * size
        self.workers = [Worker(f"{name}-{n}", partial(self._step, n), clock, workers=workers) for n in range(size)]

    @property
    def idle_share(self) -> float:
        """The share of the workers that have no job now."""
        return 1 - len(self._running) / len(self.workers)

    def schedule(self, job: Job, delay_ms: float = 0) -> None:
        """Run `job` after the delay, unless it is due earlier. If it is running, that run ends first."""
        due_ms = self._clock.monotonic_ms() + delay_ms
        with self._lock:
            if due_ms >= self._due_ms.get(job, math.inf):
                return
            self._due_ms[job] = due_ms
            if self._is_running(job):
                return
            heapq.heappush(self._heap, (due_ms, next(self._order), job))
        self._wake_one()

    def _is_running(self, job: Job) -> bool:
        return any(job == each for each, _ in self._running.values())

    def _wake_one(self) -> None:
        """Wake the first idle worker. It waits for the head of the queue, and wakes the next when it takes a job."""
        idle = next((worker for n, worker in enumerate(self.workers) if n not in self._running), None)
        if idle is not None:
            idle.wake()

    def _step(self, number: int) -> float | None:
        now_ms = self._clock.monotonic_ms()
        if number not in self._running:
            wait_ms = self._take(number, now_ms)
            if wait_ms != 0:
                return wait_ms
            self._wake_one()
        if now_ms < self._paused_until_ms[number]:
            return self._paused_until_ms[number] - now_ms
        pause_ms = None
        try:
            pause_ms = next(self._running[number][1], None)
        finally:
            if pause_ms is None:
                self._release(number)
        self._paused_until_ms[number] = self._clock.monotonic_ms() + (pause_ms or 0)
        return pause_ms or 0

    def _take(self, number: int, now_ms: int) -> float | None:
        """Give a worker the next due job and return 0, or else return how long it may wait."""
        with self._lock:
            while self._heap:
                due_ms, _, job = self._heap[0]
                is_current = self._due_ms.get(job) == due_ms and not self._is_running(job)
                if is_current and due_ms > now_ms:
                    return due_ms - now_ms
                heapq.heappop(self._heap)
                if is_current:
                    del self._due_ms[job]
                    self._running[number] = job, job()
                    return 0
            return None

    def _release(self, number: int) -> None:
        with self._lock:
            job, _ = self._running.pop(number)
            if job in self._due_ms:
                heapq.heappush(self._heap, (self._due_ms[job], next(self._order), job))
