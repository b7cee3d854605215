"""Work that waits for the sender thread of another broker, or for its next attempt."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable
from functools import partial
from typing import Any, Generic, Protocol, TypeVar

from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.timer.backoff import Backoff
from odradek.timer.clock import Clock
from odradek.timer.scheduler import Scheduler

logger = logging.getLogger("broker.coordinators.share.outbox")

RETRY_TIMEOUT_MS = 30_000
BACKOFF_MS = Backoff(20, 1_000)
MAX_WAITING = 50_000
"""The limit of each broker's queue, and of the jobs that wait for a retry."""

Transport = Callable[[int, Any, int], Any]
"""Sends a request of a version to a broker and returns the response. Raises OSError if there is none."""


class Senders(Protocol):
    """A thread for each broker, started on first use."""

    def wake(self, broker_id: int) -> None: ...

    def shutdown(self) -> None: ...


MakeSenders = Callable[[Callable[[int], None]], Senders]
"""Takes the step that a broker's thread runs when it is woken."""


class Job:
    """Work that is attempted until it ends or its time is up. One thread has it at a time."""

    __slots__ = ("_on_done", "backoff_ms", "deadline_ms")

    def __init__(self, on_done: Callable[[Any], None]) -> None:
        self._on_done = on_done
        self.backoff_ms = 0
        self.deadline_ms: int | None = None
        """Set by the first failure."""

    def finish(self, outcome: object) -> None:
        """Report the outcome. A failing callback does not affect other jobs."""
        try:
            self._on_done(outcome)
        except Exception:
            logger.exception("the callback of a share group operation failed")


J = TypeVar("J", bound=Job)


class Outbox(Generic[J]):
    """Queues jobs for other brokers, and retries them. Thread-safe. No callback runs under its lock."""

    def __init__(
        self,
        attempt: Callable[[J], None],
        deliver: Callable[[int, list[J]], None],
        make_senders: MakeSenders,
        scheduler: Scheduler,
        clock: Clock,
    ) -> None:
        """Create an empty outbox.

        `attempt` runs on the scheduler for each retry; `deliver` on a broker's thread, with all of its queue.
        """
        self._attempt = attempt
        self._deliver = deliver
        self._senders = make_senders(self._step)
        self._scheduler = scheduler
        self._clock = clock
        self._lock = threading.Lock()
        self._queues: dict[int, list[J]] = {}
        self._scheduled: dict[J, None] = {}
        self._is_stopped = False

    def send(self, broker_id: int, job: J) -> None:
        """Queue a job for a broker."""
        with self._lock:
            queue = self._queues.setdefault(broker_id, [])
            is_accepted = not self._is_stopped and len(queue) < MAX_WAITING
            if is_accepted:
                queue.append(job)
        if is_accepted:
            self._senders.wake(broker_id)
        else:
            job.finish(self._refusal())

    def retry(self, job: J, error: ApiError) -> None:
        """Attempt a job again after a backoff, or end it with the error if its time is up."""
        now = self._clock.monotonic_ms()
        if job.deadline_ms is None:
            job.deadline_ms = now + RETRY_TIMEOUT_MS
        if now >= job.deadline_ms:
            job.finish(error)
            return
        job.backoff_ms = BACKOFF_MS.following(job.backoff_ms)
        self.schedule(job, job.backoff_ms)

    def schedule(self, job: J, delay_ms: int = 0) -> None:
        """Attempt a job on the scheduler."""
        with self._lock:
            is_accepted = not self._is_stopped and len(self._scheduled) < MAX_WAITING
            if is_accepted:
                self._scheduled[job] = None
        if is_accepted:
            self._scheduler.schedule_once("share-group-operation", partial(self._resume, job), delay_ms)
        else:
            job.finish(self._refusal())

    def shutdown(self) -> None:
        """Stop the threads, and fail the jobs that wait."""
        with self._lock:
            self._is_stopped = True
            left = [*self._scheduled, *(job for queue in self._queues.values() for job in queue)]
            self._scheduled.clear()
            self._queues.clear()
        self._senders.shutdown()
        for job in left:
            job.finish(self._refusal())

    def _resume(self, job: J) -> None:
        with self._lock:
            if job not in self._scheduled:
                return
            del self._scheduled[job]
        self._attempt(job)

    def _step(self, broker_id: int) -> None:
        with self._lock:
            jobs = self._queues.pop(broker_id, None)
        if jobs:
            self._deliver(broker_id, jobs)

    def _refusal(self) -> ApiError:
        reason = "The broker is shutting down." if self._is_stopped else "Too many operations are waiting."
        return ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE, reason)
