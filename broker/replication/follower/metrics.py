"""The metrics of replica fetchers: `kafka.server:type=FetcherStats` and `type=FetcherLagMetrics`."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from odradek.broker.cluster.metadata_cache import Node
from odradek.broker.monitoring.gauge_family import NO_VALUE
from odradek.broker.replication.follower.fetch_states import PartitionFetchState
from odradek.log.topic_partition import TopicPartition
from odradek.reporting.metrics import Meter, Metrics

_GROUP = "kafka.server"
_TAGS = ("clientId", "topic", "partition")

States = Mapping[TopicPartition, PartitionFetchState]


def fetcher_meter(metrics: Metrics, name: str, fetcher: str, leader: Node) -> Meter:
    """`BytesPerSec` or `RequestsPerSec` of one fetcher."""
    tags = {"clientId": fetcher, "brokerHost": leader.host, "brokerPort": str(leader.port)}
    return metrics.meter(_GROUP, "FetcherStats", name, **tags)


class _Lag:
    __slots__ = ("_last", "_partition", "_states")

    def __init__(self, states: States, partition: TopicPartition) -> None:
        self._states = states
        self._partition = partition
        self._last: int | None = None

    def read(self) -> tuple[float]:
        # Without the fetcher's lock, a state is missing for the moment in which it moves to the end of the order.
        state = self._states.get(self._partition)
        if state is not None:
            self._last = state.lag
        return (NO_VALUE if self._last is None else self._last,)


class FetcherLagMetrics:
    """`ConsumerLag` of each partition of one fetcher: the leader's high watermark minus the follower's end offset.

    A scrape reads it from the fetch states, so a fetch records nothing. It has no value before the first response.
    """

    def __init__(self, metrics: Metrics, fetcher: str, states: States) -> None:
        self._family = metrics.family(_GROUP, "FetcherLagMetrics", _TAGS, ("ConsumerLag",), _Lag.read)
        self._fetcher = fetcher
        self._states = states

    def add(self, partition: TopicPartition) -> None:
        self._family.add(_Lag(self._states, partition), (self._fetcher, *partition))

    def remove(self, partitions: Iterable[TopicPartition]) -> None:
        for partition in partitions:
            self._family.remove((self._fetcher, *partition))
