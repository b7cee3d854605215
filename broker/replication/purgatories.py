"""The replica manager's purgatories, and what checks them."""

from __future__ import annotations

import threading
from collections.abc import Callable, Hashable, Iterable
from typing import Any, TypeVar

from odradek.log.topic_partition import TopicPartition
from odradek.timer.metrics import Metrics
from odradek.timer.purgatory import DelayedOperation, Purgatory, Watched
from odradek.timer.timer import Timer
from odradek.timer.worker import Workers

_P = TypeVar("_P", bound=Purgatory[DelayedOperation])
_Listener = Callable[[Any], None]
"""It gets the partition."""


class _FetchPurgatory(Purgatory[DelayedOperation]):
    """A fetch can also listen to whole topics here. It learns which partition is checked, without a key for each."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        self.listeners: dict[str, dict[_Listener, None]] = {}
        """By topic. Reading is lock-free: a look-up and a copy are one step each."""
        self._listeners_lock = threading.Lock()
        super().__init__(*arguments, **options)

    def listen(self, topics: Iterable[str], listener: _Listener) -> None:
        with self._listeners_lock:
            for topic in topics:
                self.listeners.setdefault(topic, {})[listener] = None

    def stop_listening(self, topics: Iterable[str], listener: _Listener) -> None:
        with self._listeners_lock:
            for topic in topics:
                del self.listeners[topic][listener]
                if not self.listeners[topic]:
                    del self.listeners[topic]

    def check_and_complete(self, key: Hashable) -> int:
        if self.listeners and isinstance(key, tuple):
            for listener in list(self.listeners.get(key[0], ())):
                listener(key)
        return Purgatory.check_and_complete(self, key)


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
        self.fetch = purgatory("Fetch", _FetchPurgatory)
        self.delete_records = purgatory("DeleteRecords", Purgatory[DelayedOperation])
        self.elect_leader = purgatory("ElectLeader", Purgatory[DelayedOperation])
        self.share_fetch: Purgatory[DelayedOperation] | None = None
        self._has_operations = Watched(self.fetch, self.produce, self.delete_records)

    def is_watched(self, key: TopicPartition) -> bool:
        """Whether `check_all` of a partition has anything to look at."""
        return self._has_operations(key) or key[0] in self.fetch.listeners

    def add_share_fetch(self, purgatory: Purgatory[DelayedOperation]) -> None:
        """Check this one too from now on. A broker has it only once it has had a share consumer."""
        self.share_fetch = purgatory
        self._has_operations = Watched(self.fetch, self.produce, self.delete_records, purgatory)

    @property
    def num_delete_records(self) -> int:
        return self.delete_records.num_delayed

    def check_all(self, topic_partition: TopicPartition) -> None:
        """After a move of the high or low watermark."""
        self.fetch.check_and_complete(topic_partition)
        self.produce.check_and_complete(topic_partition)
        self.delete_records.check_and_complete(topic_partition)
        if self.share_fetch is not None:
            self.share_fetch.check_and_complete(topic_partition)

    def check_produce_and_fetch(self, topic_partition: TopicPartition) -> None:
        """After the partition was stopped, or became a follower."""
        self.produce.check_and_complete(topic_partition)
        self.fetch.check_and_complete(topic_partition)
        if self.share_fetch is not None:
            self.share_fetch.check_and_complete(topic_partition)

    def check_readers(self, topic_partition: TopicPartition) -> None:
        """After a download from the remote store."""
        self.fetch.check_and_complete(topic_partition)
        if self.share_fetch is not None:
            self.share_fetch.check_and_complete(topic_partition)

    def check_fetches_of(self, follower: Hashable) -> None:
        """After this broker has come to lead more that the follower has."""
        self.fetch.check_and_complete(follower)

    def shutdown(self) -> None:
        """Stop the timers; what still waits is not completed."""
        for purgatory in (self.produce, self.fetch, self.delete_records, self.elect_leader):
            purgatory.shutdown()
        if self.share_fetch is not None:
            self.share_fetch.shutdown()
