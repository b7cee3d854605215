"""The metrics of reads from the remote store, mostly under Kafka's names. They count downloads."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable
from typing import Final

from odradek.broker.replication.metrics import ReplicaMetrics
from odradek.reporting.metrics import Metrics
from odradek.timer.clock import Clock

_BYTES, _REQUESTS, _ERRORS = (f"RemoteFetch{name}PerSec" for name in ("Bytes", "Requests", "Errors"))
_READ_BACK: Final = "RemoteReadBackBytesPerSec"
_POOL: Final = ("org.apache.kafka.storage.internals.log", "RemoteStorageThreadPool")
_THROTTLE_WINDOW_MS: Final = 30_000
_THROTTLE_SAMPLES: Final = 1_000


class ReadMetrics:
    """The meters, gauges and timer of reads from the store. It is thread-safe."""

    def __init__(self, metrics: Metrics, topics: ReplicaMetrics, clock: Clock) -> None:
        self._metrics = metrics
        self._topics = topics
        self._clock = clock
        self._lock = threading.Lock()
        self._throttles: deque[tuple[int, int]] = deque(maxlen=_THROTTLE_SAMPLES)
        self._times = metrics.histogram("kafka.log.remote", "RemoteLogManager", "RemoteLogReaderFetchRateAndTimeMs")
        for name in (_BYTES, _REQUESTS, _ERRORS, _READ_BACK):
            metrics.meter("kafka.server", "BrokerTopicMetrics", name)
        names = ("remote-fetch-throttle-time-avg", "remote-fetch-throttle-time-max")
        metrics.gauges_together("kafka.server", "RemoteLogManager", names, self._throttle_times)

    def watch(self, queued: Callable[[], float], idle: Callable[[], float], cached: Callable[[], float]) -> None:
        self._metrics.gauge(*_POOL, "RemoteLogReaderTaskQueueSize", queued)
        self._metrics.gauge(*_POOL, "RemoteLogReaderAvgIdlePercent", idle)
        self._metrics.gauge("kafka.log.remote", "RemoteLogManager", "RemoteFetchCacheBytes", cached)

    def fetched(self, topic: str, time_ms: int) -> None:
        """Count and time one request to the store for a consumer's records."""
        self._topics.mark(topic, _REQUESTS)
        self._times.update(time_ms)

    def downloaded(self, topic: str, size: int) -> None:
        self._topics.mark(topic, _BYTES, size)

    def read_back(self, topic: str, size: int) -> None:
        """Count bytes that the broker has downloaded for itself.

        It does so above all to check an upload before it deletes the segment.
        """
        self._topics.mark(topic, _READ_BACK, size)

    def failed(self, topic: str) -> None:
        self._topics.mark(topic, _ERRORS)

    def throttled(self, time_ms: int) -> None:
        with self._lock:
            self._throttles.append((self._clock.monotonic_ms(), time_ms))

    def _throttle_times(self) -> tuple[float, float]:
        since_ms = self._clock.monotonic_ms() - _THROTTLE_WINDOW_MS
        with self._lock:
            times = [time_ms for at_ms, time_ms in self._throttles if at_ms > since_ms]
        return (sum(times) / len(times), max(times)) if times else (0, 0)
