"""Kafka's dead-letter meters, by share group."""

from __future__ import annotations

import threading

from odradek.timer.metrics import Metrics

RECORDS = "DeadLetterQueueRecordCount"
REQUESTS = "DeadLetterQueueTotalProduceRequestsPerSec"
FAILURES = "DeadLetterQueueFailedProduceRequestsPerSec"
MAX_GROUPS = 1_000
"""Beyond this, the meters of the group that has been idle longest are removed."""

_GROUP, _TYPE = "kafka.server", "ShareGroupMetrics"


class DeadLetterMetrics:
    """Thread-safe."""

    def __init__(self, metrics: Metrics) -> None:
        self._metrics = metrics
        self._lock = threading.Lock()
        self._groups: dict[str, None] = {}

    def mark(self, name: str, group_id: str, count: int = 1) -> None:
        with self._lock:
            self._groups.pop(group_id, None)
            self._groups[group_id] = None
            if len(self._groups) > MAX_GROUPS:
                idle = next(iter(self._groups))
                del self._groups[idle]
                for each in (RECORDS, REQUESTS, FAILURES):
                    self._metrics.remove(_GROUP, _TYPE, each, group_=idle)
            self._metrics.meter(_GROUP, _TYPE, name, group_=group_id).mark(count)
