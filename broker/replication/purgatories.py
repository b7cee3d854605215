"""The replica manager's purgatories, and what checks them."""

from __future__ import annotations

from collections.abc import Hashable
from typing import TypeVar

from odradek.log.topic_partition import TopicPartition
from odradek.reporting.metrics import Metrics
from odradek.timer.purgatory import DelayedOperation, Purgatory
from odradek.timer.reusable import ReusablePurgatory
from odradek.timer.timer import Timer
from odradek.timer.worker import Workers

_P = TypeVar("_P", bound=Purgatory[DelayedOperation])


class DelayedOperations:
    """Operations that wait for a partition. Keys are topic partitions, and the followers of `awaited_followers`."""

    def __init__(
        self,
        timers: dict[str, Timer],
        purge_intervals: dict[str, int],
        metrics: Metrics,
        broker_id: int = 0,
        workers: Workers | None = None,
    ) -> None:
        def purgatory(name: str, kind: type[_P]) -> _P:
            interval = purge_intervals.get(name, 1000)
            return kind(
                name, timers[name], broker_id=broker_id, purge_interval=interval, metrics=metrics, workers=workers
            )

        self.produce = purgatory("Produce", Purgatory[DelayedOperation])
        self.fetch = purgatory("Fetch", ReusablePurgatory)
        self.delete_records = purgatory("DeleteRecords", Purgatory[DelayedOperation])
        self.elect_leader = purgatory("ElectLeader", Purgatory[DelayedOperation])
        self.share_fetch: Purgatory[DelayedOperation] | None = None

    def is_watched(self, key: TopicPartition) -> bool:
        """Whether `check_all` of a partition has anything to look at."""
        return (
            key in self.fetch.due
            or key in self.produce.by_key
            or key in self.fetch.by_key
            or key in self.delete_records.by_key
            or (self.share_fetch is not None and key in self.share_fetch.by_key)
        )

    def add_share_fetch(self, purgatory: Purgatory[DelayedOperation]) -> None:
        """Check this one too from now on. A broker has it only once it has had a share consumer."""
        self.share_fetch = purgatory

    @property
    def num_delete_records(self) -> int:
        return self.delete_records.num_delayed

    def check_all(self, topic_partition: TopicPartition) -> None:
        """Complete the partition's waiting requests that can end, after its high or low watermark has moved."""
        self.fetch.check_and_complete(topic_partition)
        self.produce.check_and_complete(topic_partition)
        self.delete_records.check_and_complete(topic_partition)
        if self.share_fetch is not None:
            self.share_fetch.check_and_complete(topic_partition)

    def check_produce_and_fetch(self, topic_partition: TopicPartition) -> None:
        """Check the partition's waiting writes and fetches, after it was stopped or became a follower."""
        self.produce.check_and_complete(topic_partition)
        self.fetch.check_and_complete(topic_partition)
        if self.share_fetch is not None:
            self.share_fetch.check_and_complete(topic_partition)

    def check_readers(self, topic_partition: TopicPartition) -> None:
        """Complete the partition's waiting fetches that can end, after a download from the remote store."""
        self.fetch.check_and_complete(topic_partition)
        if self.share_fetch is not None:
            self.share_fetch.check_and_complete(topic_partition)

    def check_fetches_of(self, follower: Hashable) -> None:
        """Check a follower's waiting fetches, after this broker has come to lead more of its partitions."""
        self.fetch.check_and_complete(follower)
        self.fetch.check([each for each in list(self.fetch.waiting) if each.owner == follower])

    def shutdown(self) -> None:
        """Stop the timers; what still waits is not completed."""
        for purgatory in (self.produce, self.fetch, self.delete_records, self.elect_leader):
            purgatory.shutdown()
        if self.share_fetch is not None:
            self.share_fetch.shutdown()
