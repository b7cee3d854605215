"""Kafka's `share-coordinator-metrics`."""

from __future__ import annotations

from collections.abc import Callable

from odradek.broker.internal_topic_names import SHARE_TOPIC
from odradek.timer.metrics import Metrics

_GROUP, _TYPE = "kafka.server", "share-coordinator-metrics"


class ShareCoordinatorMetrics:
    """Registered when a broker first leads a partition of the state topic."""

    def __init__(self, metrics: Metrics, active_partitions: Callable[[], int]) -> None:
        self._metrics = metrics
        self.writes = metrics.meter(_GROUP, _TYPE, "write")
        self.write_latency = metrics.histogram(_GROUP, _TYPE, "write-latency")
        self.load_time = metrics.histogram(_GROUP, _TYPE, "partition-load-time")
        metrics.gauge(_GROUP, _TYPE, "num-partitions", active_partitions, state="active")

    def pruned(self, partition: int, offset: int) -> None:
        self._metrics.gauge(_GROUP, _TYPE, "last-pruned-offset", lambda: offset, **_tags(partition))

    def unloaded(self, partition: int) -> None:
        self._metrics.remove(_GROUP, _TYPE, "last-pruned-offset", **_tags(partition))


def _tags(partition: int) -> dict[str, str]:
    return {"topic": SHARE_TOPIC, "partition": str(partition)}
