"""A fetch that waits for bytes.

The broker does not use this module any more; it remains for programs that import it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from itertools import chain
from typing import Protocol

from odradek.broker.replication._leader.awaited_followers import AwaitedFollowers
from odradek.broker.replication._leader.fetch_reads import PausedFetch
from odradek.broker.replication._throttling.replica_traffic import ReplicaTraffic
from odradek.broker.replication.metrics import ReplicaMetrics
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.partitions import Partitions
from odradek.broker.replication.results import FetchEntry, FetchParams, LogReadResult
from odradek.broker.replication.waiting._enough import has_enough
from odradek.log.partition.offset_metadata import LogOffsetMetadata
from odradek.log.topic_partition import TopicPartition
from odradek.timer.purgatory import DelayedOperation

FetchCallback = Callable[[list[tuple[TopicPartition, LogReadResult]]], None]


class Standby(Protocol):
    """What a fetch that waits has beside its entries: partitions that rest, until they wake."""

    def woken(self) -> Sequence[tuple[object, FetchEntry]]:
        """Those that have woken since the fetch came, each after its name in the fetch or its position."""
        ...

    def wait(self, operation: DelayedOperation, watch: Callable[[DelayedOperation, TopicPartition], None]) -> None:
        """From now on `operation` is watched by each that wakes."""
        ...


class Reads(Protocol):
    """What the fetch needs of the replica manager."""

    partitions: Partitions
    traffic: ReplicaTraffic
    awaited: AwaitedFollowers
    metrics: ReplicaMetrics

    def read_from_log(
        self,
        params: FetchParams,
        entries: Sequence[FetchEntry],
        update_followers: bool,
        read_before: int = 0,
        earlier: Sequence[LogReadResult | None] | None = None,
        defers: bool = False,
    ) -> list[tuple[TopicPartition, LogReadResult]] | PausedFetch: ...


class DelayedFetch(DelayedOperation):
    """Complete as soon as `min_bytes` could be read, or anything happened that the fetcher should know of.

    Completion reads the partitions again that have changed since their `earlier` results, without noting the read as a
    follower's progress, and answers whatever is there.
    """

    def __init__(
        self,
        params: FetchParams,
        entries: Sequence[FetchEntry],
        positions: Sequence[LogOffsetMetadata | None],
        replicas: Reads,
        callback: FetchCallback,
        standby: Standby | None = None,
        earlier: Sequence[LogReadResult] | None = None,
    ) -> None:
        is_short = params.is_from_follower and replicas.awaited.is_awaited(params.replica_id)
        super().__init__(
            min(params.max_wait_ms, replicas.awaited.short_wait_ms(params.replica_id))
            if is_short
            else params.max_wait_ms
        )
        self._ends_when_awaited = params.is_from_follower and not is_short
        self._params = params
        self._entries = entries
        self._positions = positions
        self._replicas = replicas
        self._callback = callback
        self._standby = standby
        self._earlier = earlier

    def try_complete(self) -> bool:
        if self._ends_when_awaited and self._replicas.awaited.is_awaited(self._params.replica_id):
            return self.force_complete()
        places = zip(self._entries, self._positions)  # noqa: B905
        woken = () if self._standby is None else self._woken(self._standby)
        return has_enough(self._replicas, self._params, chain(places, woken)) and self.force_complete()

    def _woken(self, standby: Standby) -> Iterator[tuple[FetchEntry, LogOffsetMetadata]]:
        """What is read in addition, and where the read begins."""
        for position, entry in standby.woken():
            yield entry, position if type(position) is LogOffsetMetadata else self._noted(entry)

    def _noted(self, entry: FetchEntry) -> LogOffsetMetadata:
        """The place of a follower that rested there."""
        tp, data = entry
        slot = self._replicas.partitions.slots.get(tp)
        replica = slot.remote_replicas.get(self._params.replica_id) if isinstance(slot, Partition) else None
        noted = None if replica is None else replica.log_end_offset_metadata
        if noted is not None and noted.message_offset == data.fetch_offset:
            return noted
        return LogOffsetMetadata(data.fetch_offset)

    def on_complete(self) -> None:
        earlier, self._earlier = self._earlier, None
        results = self._replicas.read_from_log(self._params, self._entries, False, 0, earlier, True)
        if isinstance(results, PausedFetch):
            results.resume(self._callback)
        else:
            self._callback(results)

    def on_expiration(self) -> None:
        metrics = self._replicas.metrics
        (metrics.follower_fetch_expired if self._params.is_from_follower else metrics.consumer_fetch_expired).mark()
