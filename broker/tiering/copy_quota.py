"""`remote.log.manager.copy.max.bytes.per.second`: one limit for all uploads of a broker (KIP-956)."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator

from odradek.broker.quotas.rates import QuotaRate, TokenBucket, Window
from odradek.broker.tiering.settings import TieringSettings
from odradek.reporting.metrics import Metrics
from odradek.timer.clock import Clock

_RECHECK_MS = 1_000
"""The longest pause, so that a new limit takes effect."""


class CopyQuota:
    def __init__(self, settings: Callable[[], TieringSettings], clock: Clock, metrics: Metrics) -> None:
        self._settings = settings
        self._clock = clock
        self._lock = threading.Lock()
        quota = settings().copy_quota
        window = Window(quota.windows, quota.window_seconds * 1000)
        self._bucket = TokenBucket(quota.bytes_per_second, window, clock.monotonic_ms())
        self._waits = QuotaRate(0, window)
        metrics.gauge("kafka.server", "RemoteLogManager", "remote-copy-throttle-time-avg", self._mean_wait_ms)

    def pay(self, size: int) -> Iterator[float]:
        """Count uploaded bytes, and yield pauses until the broker is within its limit again."""
        began_ms = self._clock.monotonic_ms()
        delay_ms = self._take(size) if size else 0
        yield min(delay_ms, _RECHECK_MS)
        if delay_ms:
            while delay_ms := self._take(0):
                yield min(delay_ms, _RECHECK_MS)
            with self._lock:
                self._waits.record(self._clock.monotonic_ms() - began_ms, self._clock.monotonic_ms())

    def _take(self, size: int) -> int:
        with self._lock:
            now_ms = self._clock.monotonic_ms()
            self._bucket.bound = self._settings().copy_quota.bytes_per_second
            self._bucket.take(size, now_ms)
            return self._bucket.delay_ms(now_ms)

    def _mean_wait_ms(self) -> float:
        with self._lock:
            return self._waits.mean(self._clock.monotonic_ms())
