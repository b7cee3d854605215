"""One pass of a fetch over its partitions."""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Protocol

from odradek.broker.replication.availability import Busy
from odradek.broker.replication.leader import partition_reads
from odradek.broker.replication.leader.cold_reads import ColdRead
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.results import (
    CONSUMER_REPLICA_ID,
    FetchEntry,
    FetchParams,
    FetchPartitionData,
    LogReadResult,
)
from odradek.log.directory.admission import GO, REFUSE, Use
from odradek.log.directory.log_dir import Lane, LogDir
from odradek.log.partition.local.offset_metadata import LogOffsetMetadata
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode, error_of
from odradek.network.protocol.uuids import ZERO_UUID

if TYPE_CHECKING:
    from odradek.broker.replication.leader.replica_selector import ReplicaSelector
    from odradek.broker.replication.metrics import ReplicaMetrics
    from odradek.broker.replication.partitions import Partitions
    from odradek.broker.replication.purgatories import DelayedOperations
    from odradek.broker.replication.throttle import ReplicaTraffic
    from odradek.timer.clock import Clock

logger = logging.getLogger("broker.requests.fetch.reads")


Results = list[tuple[TopicPartition, LogReadResult]]
Callback = Callable[[Results], None]


class Replicas(Protocol):
    """What a read needs of the replica manager."""

    clock: Clock
    partitions: Partitions
    traffic: ReplicaTraffic
    metrics: ReplicaMetrics
    delayed: DelayedOperations


class BeyondTheEnd(LogReadResult):
    """A consumer has asked for a later offset than this replica has."""

    __slots__ = ("partition",)

    def __init__(self, partition: Partition) -> None:
        super().__init__(ErrorCode.OFFSET_OUT_OF_RANGE)
        self.partition = partition


def read_entries(
    manager: Replicas,
    selector: ReplicaSelector | None,
    params: FetchParams,
    entries: Sequence[FetchEntry],
    is_progress: bool,
    read_before: int,
    defers: bool,
) -> Results | PausedFetch:
    """Read every entry in order within the byte limits; the first non-empty one may exceed them.

    `read_before` are bytes that the response has already. A read that `defers` pauses rather than wait for a disk.
    Operations that a follower's progress completes are checked at the end, so that each finds all partitions done.
    """
    is_follower, client = params.replica_id >= 0, params.client
    now = manager.clock.wall_ms() if is_follower and is_progress else 0
    limit = params.max_bytes - read_before if params.max_bytes > read_before else 0
    min_one_message = not params.hard_max_bytes and not read_before
    slots, copy_bytes = manager.partitions.slots, params.copy_bytes - read_before
    results: Results = []
    moved: list[TopicPartition] = []
    disks = manager.partitions.availability.disks
    for tp, data in entries:
        if disks.is_blocking and manager.partitions.availability.admit(Use.READ, tp) is not GO:
            results.append((tp, _not_yet(manager.partitions, tp, params, data)))
            continue
        partition = slots.get(tp)
        try:
            if type(partition) is not Partition:
                partition = manager.partitions.get_or_raise(tp)
            if data.topic_id != partition.topic_id and ZERO_UUID not in (data.topic_id, partition.topic_id):
                raise ApiError(ErrorCode.INCONSISTENT_TOPIC_ID)
            result = None if selector is None or client is None else selector.preferred_replica(partition, client, data)
            if result is None:
                max_bytes = data.max_bytes if data.max_bytes < limit else limit
                result = partition_reads.read_records(
                    partition, params, data, max_bytes, min_one_message, now, is_progress, moved, defers, copy_bytes
                )
        except Exception as error:
            result = _failure(manager, tp, params, data, error)
        if size := result.size:
            if is_follower and manager.traffic.holds_back(params, tp):
                result.release()
            else:
                min_one_message, copy_bytes = False, copy_bytes - size
                limit = limit - size if limit > size else 0
        elif type(result) is ColdRead:
            _check_moved(manager, moved)
            return PausedFetch(manager, selector, params, entries, is_progress, read_before, results, result.directory)
        results.append((tp, result))
    if moved:
        _check_moved(manager, moved)
    return results


@dataclass(slots=True)
class PausedFetch:
    """A pass that has stopped at a partition whose read must wait. The first fields are the arguments of the pass."""

    manager: Replicas
    selector: ReplicaSelector | None
    params: FetchParams
    entries: Sequence[FetchEntry]
    is_progress: bool
    read_before: int
    results: Results
    """The results of the entries before that partition."""
    directory: LogDir

    def resume(self, respond: Callback, then: Callback | None = None) -> None:
        """Go on with the pass, from directory to directory. The last reader gives all results to `then` or `respond`.

        If anything raises, `respond` gets an error for each partition; a second response to a request is dropped.
        """
        self.directory.submit(Lane.READ, partial(self._go_on, respond, then or respond))

    def _go_on(self, respond: Callback, then: Callback) -> None:
        try:
            rest = self._read_rest()
            if isinstance(rest, PausedFetch):
                self.results += rest.results
                self.directory = rest.directory
                self.resume(respond, then)
            else:
                self.results += rest
                then(self.results)
        except Exception:
            for _, result in self.results:
                result.release()
            respond([(tp, LogReadResult(ErrorCode.UNKNOWN_SERVER_ERROR)) for tp, _ in self.entries])
            raise

    def _read_rest(self) -> Results | PausedFetch:
        done, size = len(self.results), self.read_before + sum(result.size for _, result in self.results)
        return read_entries(self.manager, self.selector, self.params, self.entries[done:], self.is_progress, size, True)


def _check_moved(manager: Replicas, moved: list[TopicPartition]) -> None:
    for tp in moved:
        try:
            manager.delayed.check_all(tp)
        except Exception:
            logger.exception("checking the operations that wait for %s failed", tp)


def _not_yet(
    partitions: Partitions, tp: TopicPartition, params: FetchParams, data: FetchPartitionData
) -> LogReadResult:
    """The result for a partition whose directory does not respond: no records yet. It takes no lock.

    A follower takes a high watermark for a sign that its log is the leader's. Unless that is plain, it gets an error.
    """
    partition, admission = partitions.get(tp), partitions.availability.admit(Use.READ, tp)
    log = None if partition is None else partition.leader_log()
    if partition is None or log is None or log.offline or admission is REFUSE:
        return LogReadResult(ErrorCode.NOT_LEADER_OR_FOLLOWER)
    start = log.start.offset
    if params.replica_id >= 0:
        is_current = (data.current_leader_epoch, data.topic_id) == (partition.leader_epoch, partition.topic_id)
        is_plain = data.last_fetched_epoch == log.latest_epoch and start <= data.fetch_offset <= log.log_end_offset
        if not (is_current and is_plain and params.replica_id in partition.isr_state.isr):
            return LogReadResult(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        start = log.start.deleted_below
    # The end of a block wakes the fetch. Otherwise it has no place to watch, and waits as long as it may.
    place = None if admission is GO else LogOffsetMetadata(data.fetch_offset)
    return LogReadResult(ErrorCode.NONE, None, place, log.high_watermark, log.last_stable_offset, start)


def _failure(
    manager: Replicas, tp: TopicPartition, params: FetchParams, data: FetchPartitionData, error: Exception
) -> LogReadResult:
    if isinstance(error, Busy):
        return _not_yet(manager.partitions, tp, params, data)
    code, _ = error_of(error)
    if code is ErrorCode.UNKNOWN_SERVER_ERROR and not isinstance(error, ApiError):  # not a client's mistake
        logger.error("reading %s failed", tp, exc_info=error)
    if code in (ErrorCode.UNKNOWN_SERVER_ERROR, ErrorCode.KAFKA_STORAGE_ERROR):
        manager.metrics.topic(tp.topic).failed_fetch.mark()
        manager.metrics.all_topics.failed_fetch.mark()
    if code is ErrorCode.OFFSET_OUT_OF_RANGE and (partition := manager.partitions.get(tp)):
        if params.replica_id >= 0:
            return LogReadResult(code, log_start_offset=partition_reads.start_for_lagging(partition, data))
        log = partition.log
        if params.replica_id == CONSUMER_REPLICA_ID and log is not None and data.fetch_offset > log.log_start_offset:
            return BeyondTheEnd(partition)
    return LogReadResult(code)
