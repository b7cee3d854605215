"""Kafka's metrics of uploads and deletions, for each topic that this broker leads a partition of, and for all."""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection, Iterable
from functools import partial
from itertools import pairwise
from typing import NamedTuple

from odradek.log.partition.partition_log import PartitionLog
from odradek.log.remote.leader.local_segments import upload_lag_ms
from odradek.log.remote.manifest import Manifest
from odradek.reporting.metrics import Metrics

_GROUP, _TYPE = "kafka.server", "BrokerTopicMetrics"
_METERS = (
    "RemoteCopyBytesPerSec",
    "RemoteCopyRequestsPerSec",
    "RemoteCopyErrorsPerSec",
    "RemoteDeleteRequestsPerSec",
    "RemoteDeleteErrorsPerSec",
)
_GAUGES = (
    "RemoteCopyLagBytes",
    "RemoteCopyLagSegments",
    "RemoteDeleteLagBytes",
    "RemoteDeleteLagSegments",
    "RemoteLogSizeBytes",
    "RemoteLogMetadataCount",
    "RemoteCopyLagMs",
)


class Figures(NamedTuple):
    """The values of `_GAUGES` for one partition."""

    copy_lag_bytes: int
    copy_lag_segments: int
    delete_lag_bytes: int
    delete_lag_segments: int
    size: int
    segments: int
    copy_lag_ms: int


def figures_of(log: PartitionLog, manifest: Manifest | None) -> Figures:
    """Compute a partition's gauges, without taking a lock.

    The copy lag counts closed segments, and the delete lag those below the log start.
    """
    manifest, start = manifest or Manifest(), log.log_start_offset
    uploaded = max(manifest.end_offset, start)
    waiting = [each.size for each, following in pairwise(log.segments) if following.base_offset > uploaded]
    expired = [each.size for each in manifest.segments[: manifest.position_of(start)]]
    lags = sum(waiting), len(waiting), sum(expired), len(expired)
    return Figures(*lags, manifest.size, len(manifest.segments), upload_lag_ms(log, manifest))


class TaskMetrics:
    """The meters and gauges of uploads and deletions.

    `figures` gives those of the led partitions of a topic, or with None of all topics.
    """

    def __init__(self, metrics: Metrics, figures: Callable[[str | None], Iterable[Figures]]) -> None:
        self._metrics = metrics
        self._figures = figures
        self._lock = threading.Lock()
        self._topics: set[str] = set()
        self._add(None)

    def set_topics(self, topics: Collection[str]) -> None:
        with self._lock:
            for topic in sorted(self._topics.symmetric_difference(topics)):
                if topic in topics:
                    self._add(topic)
                    continue
                for name in (*_METERS, *_GAUGES):
                    self._metrics.remove(_GROUP, _TYPE, name, topic=topic)
            self._topics = set(topics)

    def count(self, topic: str | None, name: str, amount: int) -> None:
        self._metrics.meter(_GROUP, _TYPE, name).mark(amount)
        with self._lock:
            if topic is not None and topic in self._topics:
                self._metrics.meter(_GROUP, _TYPE, name, topic=topic).mark(amount)

    def _add(self, topic: str | None) -> None:
        tags = {} if topic is None else {"topic": topic}
        for name in _METERS:
            self._metrics.meter(_GROUP, _TYPE, name, **tags)
        self._metrics.gauges_together(_GROUP, _TYPE, _GAUGES, partial(self._sums, topic), **tags)

    def _sums(self, topic: str | None) -> list[float]:
        *amounts, ages = zip((0,) * len(_GAUGES), *self._figures(topic), strict=True)
        return [*(float(sum(column)) for column in amounts), float(max(ages))]
