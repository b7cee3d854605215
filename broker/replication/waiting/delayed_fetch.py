"""A fetch that waits for bytes."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from itertools import chain
from typing import Protocol

from odradek.broker.replication._leader.awaited_followers import AwaitedFollowers
from odradek.broker.replication._leader.fetch_reads import PausedFetch
from odradek.broker.replication._leader.partition_reads import find_divergence
from odradek.broker.replication._throttling.replica_traffic import ReplicaTraffic
from odradek.broker.replication.metrics import ReplicaMetrics
from odradek.broker.replication.partition import NO_EPOCH, Partition
from odradek.broker.replication.partitions import Partitions
from odradek.broker.replication.results import FetchEntry, FetchParams, LogReadResult
from odradek.log._directory.admission import GO, REFUSE, Use
from odradek.log.errors import StorageError
from odradek.log.partition.offset_metadata import LogOffsetMetadata
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode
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
        accumulated = 0
        params = self._params
        if self._ends_when_awaited and self._replicas.awaited.is_awaited(params.replica_id):
            return self.force_complete()
        partitions = self._replicas.partitions
        disks = partitions.availability.disks
        slots, isolation, only_leader = partitions.slots, params.isolation, params.only_leader
        places = zip(self._entries, self._positions)  # noqa: B905  (slow with the keyword)
        for (tp, data), start in places if self._standby is None else chain(places, self._woken(self._standby)):
            if start is None or start.message_offset < 0:
                continue
            if disks.is_blocking and (admission := partitions.availability.admit(Use.READ, tp)) is not GO:
                if admission is REFUSE:
                    return self.force_complete()  # the fetch gets an error for the partition
                continue
            slot = slots.get(tp)
            try:
                # A look without the lock: who changes any of this looks at the operation afterwards.
                if (
                    type(slot) is Partition
                    and (log := slot.log) is not None
                    and not log.offline
                    and data.current_leader_epoch in (slot.replica.leader_epoch, NO_EPOCH)
                    and ((not only_leader and data.last_fetched_epoch < 0) or slot.replica.is_leader)
                    and log.read_limit(isolation).message_offset == start.message_offset
                ):
                    continue
                partition = self._replicas.partitions.get_or_raise(tp)
                with partition.lock:
                    log = partition.local_log(data.current_leader_epoch, require_leader=params.only_leader)
                    end = log.read_limit(isolation)
                    diverges = data.last_fetched_epoch >= 0 and find_divergence(log, data) is not None
            except ApiError as error:
                if error.code is ErrorCode.UNKNOWN_LEADER_EPOCH:
                    continue
                return self.force_complete()
            except StorageError:  # in the search for the limit's place; the read reports it for this partition alone
                return self.force_complete()
            if diverges:
                return self.force_complete()
            if end.message_offset == start.message_offset:
                continue
            if start.message_offset > end.message_offset:
                return self.force_complete()  # truncated below the fetch offset: the fetcher has to know
            throttled = self._replicas.traffic.holds_back(params, tp)
            if start.segment_base_offset != end.segment_base_offset:
                if not throttled:
                    # An older segment can be read to its end at once; a place in files that are there no more (the
                    # replica has moved to another log directory) has to be looked up again.
                    return self.force_complete()
            elif not throttled:
                accumulated += min(end.relative_position - start.relative_position, data.max_bytes)
                if accumulated >= params.min_bytes:
                    break
        return accumulated >= params.min_bytes and self.force_complete()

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
