"""Limits a rate of bytes by making its callers wait."""

from __future__ import annotations

import threading

from odradek.reporting.metrics import NULL_METRICS, Metrics
from odradek.timer.clock import Clock

_THROTTLE_INTERVAL_MS = 300


class Throttler:
    """Keeps all threads together below a rate in bytes a second, by making them wait. 0 or less is no limit."""

    def __init__(self, rate: float, clock: Clock, metrics: Metrics = NULL_METRICS) -> None:
        self.rate = rate
        self._clock = clock
        self._meter = metrics.meter("kafka.utils", "Throttler", "cleaner-io")
        self._condition = threading.Condition()
        self._since_ms = clock.monotonic_ms()
        self._bytes = 0

    def __call__(self, size: int) -> None:
        """Counts `size` bytes, and waits when the rate of the last 300 ms or more was too high."""
        self._meter.mark(size)
        if not 0 < self.rate < float("inf"):
            return
        with self._condition:
            self._bytes += size
            now = self._clock.monotonic_ms()
            elapsed = now - self._since_ms
            due = self._bytes / self.rate * 1000
            if elapsed < _THROTTLE_INTERVAL_MS and due < _THROTTLE_INTERVAL_MS:
                return
            if due > elapsed:
                self._clock.wait(self._condition, due - elapsed)
            self._since_ms = self._clock.monotonic_ms()
            self._bytes = 0

    def wake(self) -> None:
        """Ends all waiting, at shutdown."""
        with self._condition:
            self._condition.notify_all()
