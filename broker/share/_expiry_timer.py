"""One timer for all acquisition locks of a share partition, as nearly every lock ends before its time."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, cast

from odradek.timer.scheduler import ScheduledTask, Scheduler


class ExpiryTimer:
    """Runs `expire` no later than the earliest deadline, which must then call `set`. Needs the partition's lock."""

    def __init__(self, scheduler: Scheduler, expire: Callable[[], None]) -> None:
        self.now_ms: Callable[[], int] = cast(Any, scheduler).clock.monotonic_ms
        """The time by which the scheduler runs its tasks."""
        self._scheduler = scheduler
        self._expire = expire
        self._task: ScheduledTask | None = None
        self._due_ms = 0

    def cover(self, duration_ms: int) -> int:
        """The deadline of a lock that begins now."""
        deadline_ms = self.now_ms() + duration_ms
        if self._task is None or deadline_ms < self._due_ms:
            self.set(deadline_ms)
        return deadline_ms

    def set(self, due_ms: int | None) -> None:
        """Run at this time instead; None stops the timer."""
        if self._task is not None:
            self._task.cancel()
            self._task = None
        if due_ms is not None:
            self._due_ms = due_ms
            delay_ms = max(1, due_ms - self.now_ms())  # without a delay, `expire` could run within this call
            self._task = self._scheduler.schedule_once("share-lock", self._expire, delay_ms)
