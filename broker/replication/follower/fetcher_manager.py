"""Which fetcher a partition belongs to: one thread for each leader, log directory and index below
`num.replica.fetchers`. A directory that hangs thus stops only its own fetchers."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import NamedTuple

from odradek.broker.cluster.metadata_cache import Node
from odradek.broker.replication.follower.fetch_states import InitialFetchState, PartitionFetchState
from odradek.broker.replication.follower.fetcher import FailedPartitions, ReplicaFetcher
from odradek.broker.replication.follower.metrics import fetcher_meter
from odradek.client.java_hash import absolute, string_hash
from odradek.log.topic_partition import TopicPartition
from odradek.platform.traced_lock import TracedLock
from odradek.reporting.metrics import Metrics

logger = logging.getLogger("broker.replication.follower.fetcher_manager")


class FetcherId(NamedTuple):
    leader_id: int
    number: int


MakeFetcher = Callable[[FetcherId, Node], ReplicaFetcher]


def fetcher_index(tp: TopicPartition, num_fetchers: int) -> int:
    """The fetcher of a partition: by Java's string hash of the topic, so that it is the one Kafka would choose."""
    return absolute((31 * string_hash(tp.topic) + tp.partition) & 0xFFFFFFFF) % num_fetchers


class FetcherManager:
    """Starts and stops a broker's fetchers, and assigns partitions to them. Thread-safe."""

    def __init__(self, num_fetchers: int, make: MakeFetcher, failed: FailedPartitions, metrics: Metrics) -> None:
        self._num_fetchers = num_fetchers
        self._make = make
        self.failed = failed
        self._metrics = metrics
        self.directory_number: Callable[[TopicPartition], int] = lambda tp: 0
        # Nobody waits under it for a fetcher that is appending. The gauges are lock-free: `list` copies in one step.
        self._lock = TracedLock()
        self._fetchers: dict[FetcherId, tuple[Node, ReplicaFetcher]] = {}
        group, type_ = "kafka.server", "ReplicaFetcherManager"
        tags = {"clientId": "Replica"}
        metrics.gauge(group, type_, "MaxLag", self.largest_lag, **tags)
        metrics.gauge(group, type_, "FailedPartitionsCount", lambda: float(len(failed)), **tags)
        metrics.gauge(group, type_, "DeadThreadCount", lambda: float(self._dead()), **tags)
        metrics.gauge(group, type_, "MinFetchRate", self._lowest_fetch_rate, **tags)

    def add(self, states: Mapping[TopicPartition, InitialFetchState]) -> None:
        """Start fetching; a fetcher whose leader has moved to another address is replaced."""
        groups: dict[tuple[FetcherId, Node], dict[TopicPartition, InitialFetchState]] = {}
        for fetcher_id in {self._id_of(tp, state) for tp, state in states.items()}:
            if (held := self._fetchers.get(fetcher_id)) is not None:
                held[1].await_appends()
        with self._lock:
            for tp, state in states.items():
                groups.setdefault((self._id_of(tp, state), state.leader), {})[tp] = state
            for (fetcher_id, node), partitions in groups.items():
                self._fetcher(fetcher_id, node).add(partitions)
        if states:
            logger.info("fetching %d partitions from %s", len(states), sorted({s.leader.id for s in states.values()}))

    def _id_of(self, tp: TopicPartition, state: InitialFetchState) -> FetcherId:
        count = self._num_fetchers
        return FetcherId(state.leader.id, self.directory_number(tp) * count + fetcher_index(tp, count))

    def _holders(self, partitions: Collection[TopicPartition]) -> list[ReplicaFetcher]:
        return [fetcher for _, fetcher in list(self._fetchers.values()) if fetcher.has_any(partitions)]

    def _fetcher(self, fetcher_id: FetcherId, node: Node) -> ReplicaFetcher:
        held = self._fetchers.get(fetcher_id)
        if held is not None:
            old, fetcher = held
            if (old.host, old.port) == (node.host, node.port) and not fetcher.is_dead:
                return fetcher
            fetcher.abandon()
        fetcher = self._make(fetcher_id, node)
        self._fetchers[fetcher_id] = (node, fetcher)
        fetcher.start()
        return fetcher

    def remove(self, partitions: Iterable[TopicPartition]) -> dict[TopicPartition, PartitionFetchState]:
        """Stop fetching the partitions, and return the state that each had."""
        wanted = list(partitions)
        removed: dict[TopicPartition, PartitionFetchState] = {}
        if not wanted:
            return removed
        for fetcher in self._holders(wanted):
            fetcher.await_appends()
        with self._lock:
            for fetcher in self._holders(wanted):
                removed.update(fetcher.remove(wanted))
        self.failed.remove(wanted)
        return removed

    def update_topic_ids(self, topic_ids: Mapping[TopicPartition, bytes | None]) -> None:
        with self._lock:
            for fetcher in self._holders(topic_ids):
                fetcher.update_topic_ids(topic_ids)

    def census(self) -> list[tuple[int, int, int, int]]:
        """Of each fetcher: its leader, its number among those to it, its partitions, and the largest lag in records."""
        fetchers = list(self._fetchers.items())
        return [(key.leader_id, key.number, fetcher.count, fetcher.max_lag) for key, (_, fetcher) in fetchers]

    def answered_ns(self) -> dict[int, int]:
        """By leader, the monotonic time of its last response, if there has been one."""
        times = sorted((fetcher.answered_ns, key.leader_id) for key, (_, fetcher) in list(self._fetchers.items()))
        return {leader: time_ns for time_ns, leader in times if time_ns}

    def shutdown_idle_threads(self) -> None:
        """End the fetchers that have no partition left."""
        with self._lock:
            idle = [fetcher_id for fetcher_id, (_, fetcher) in self._fetchers.items() if fetcher.count == 0]
            for fetcher_id in idle:
                self._fetchers.pop(fetcher_id)[1].abandon()

    def resize(self, num_fetchers: int) -> None:
        """Use another number of fetchers a leader: everything is taken back and added again."""
        if num_fetchers == self._num_fetchers:
            return
        for _, fetcher in list(self._fetchers.values()):
            fetcher.await_appends()
        with self._lock:
            logger.info("num.replica.fetchers changed from %d to %d", self._num_fetchers, num_fetchers)
            self._num_fetchers = num_fetchers
            again: dict[TopicPartition, InitialFetchState] = {}
            for fetcher_id, (node, fetcher) in list(self._fetchers.items()):
                for tp, state in fetcher.remove(fetcher.partitions()).items():
                    again[tp] = InitialFetchState(state.topic_id, node, state.current_leader_epoch, state.fetch_offset)
                if fetcher_id.number >= num_fetchers:
                    self._fetchers.pop(fetcher_id)[1].abandon()
            self.add(again)

    def shutdown(self) -> None:
        with self._lock:
            fetchers = [fetcher for _, fetcher in self._fetchers.values()]
            self._fetchers.clear()
        for fetcher in fetchers:
            fetcher.shutdown()

    def largest_lag(self) -> float:
        """The most records by which a partition is known to be behind its leader."""
        return float(max((fetcher.max_lag for _, fetcher in list(self._fetchers.values())), default=0))

    def _lowest_fetch_rate(self) -> float:
        fetchers = list(self._fetchers.values())
        meters = [fetcher_meter(self._metrics, "RequestsPerSec", fetcher.name, node) for node, fetcher in fetchers]
        return min((meter.rates[0] for meter in meters), default=0.0)

    def _dead(self) -> int:
        return sum(fetcher.is_dead for _, fetcher in list(self._fetchers.values()))
