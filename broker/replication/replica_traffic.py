"""What replicas copy from each other: counted, and held back by the replication throttles (KIP-73)."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Protocol

from odradek.broker.replication.metrics import ReplicaMetrics
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.partitions import Partitions
from odradek.broker.replication.results import FetchParams
from odradek.broker.replication.throttle import ReplicationThrottles
from odradek.log.topic_partition import TopicPartition


class _Progress(Protocol):
    @property
    def is_replica_in_sync(self) -> bool: ...


class ReplicaTraffic:
    """Both directions: what followers are sent from here, and what is received here."""

    def __init__(self, partitions: Partitions, throttles: ReplicationThrottles, metrics: ReplicaMetrics) -> None:
        self.throttles = throttles
        self._partitions = partitions
        self._metrics = metrics

    def holds_back(self, params: FetchParams, tp: TopicPartition) -> bool:
        """Whether the leader throttle holds back this replica: only replicas outside the ISR ever are."""
        quota = self.throttles.leader
        if params.replica_id < 0 or not quota.is_throttled(tp):
            return False
        partition = self._partitions.get(tp)
        if partition is None or params.replica_id in partition.isr_state.isr:
            return False
        return quota.is_exceeded()

    def rests(self, tp: TopicPartition, state: _Progress) -> bool:
        """Whether this follower rests a partition because of the follower throttle."""
        quota = self.throttles.follower
        return quota.is_throttled(tp) and not state.is_replica_in_sync and quota.is_exceeded()

    def received(self, tp: TopicPartition, partition: Partition, size: int) -> None:
        """Count what this follower was sent."""
        self.received_together([(tp, partition, size)])

    def received_together(self, sizes: Iterable[tuple[TopicPartition, Partition, int]]) -> None:
        """Count the records of one response to this follower."""
        quota, total = self.throttles.follower, 0
        for tp, partition, size in sizes:
            total += size
            if partition.adding_replicas and partition.is_adding_local_replica:
                self._metrics.all_topics.reassignment_bytes_in.mark(size)
            if quota.is_throttled(tp):
                quota.record(size)
        if total:
            self._metrics.all_topics.replication_bytes_in.mark(total)

    def sent(self, tp: TopicPartition, replica_id: int, size: int) -> None:
        """Count what another follower is sent."""
        self.sent_together(replica_id, [(tp, size)])

    def sent_together(self, replica_id: int, sizes: Iterable[tuple[TopicPartition, int]]) -> None:
        """Count the records of one response to another follower."""
        slots, quota, total = self._partitions.slots, self.throttles.leader, 0
        for tp, size in sizes:
            total += size
            if type(partition := slots.get(tp)) is Partition and replica_id in partition.adding_replicas:
                self._metrics.all_topics.reassignment_bytes_out.mark(size)
            if quota.is_throttled(tp):
                quota.record(size)
        if total:
            self._metrics.all_topics.replication_bytes_out.mark(total)
