"""Transaction markers on their way to partition leaders.

A decided transaction has one `PendingMarkers` that lists the partitions still without marker. Its partitions are
queued by leader; one channel a broker sends everything queued for that broker in one WriteTxnMarkers request. What
fails goes to the regroup list and is queued again by its current leader at the next round, without limit: a decision
is never given up while this broker owns the id. Queues are plain (no purgatory), as in Kafka 3.9; their total is
bounded by the partitions of the transactions that are open at once.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Protocol

from odradek.broker.coordinators.transactions.broker_workers import BrokerWorkers
from odradek.broker.coordinators.transactions.state import TransactionMetadata, TransactionState, Transition
from odradek.broker.coordinators.transactions.state_manager import TransactionStateManager
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.write_txn_markers import (
    WritableTxnMarker,
    WritableTxnMarkerTopic,
    WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
)
from odradek.reporting.metrics import NULL_METRICS, Metrics
from odradek.timer.clock import Clock
from odradek.timer.scheduler import ScheduledTask, Scheduler
from odradek.timer.worker import Workers

logger = logging.getLogger("broker.coordinators.transactions.markers")

REGROUP_INTERVAL_MS = 100
_GROUP, _TYPE = "kafka.coordinator.transaction", "TransactionMarkerChannelManager"

RETRIED = frozenset(
    {
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.NOT_LEADER_OR_FOLLOWER,
        ErrorCode.NOT_ENOUGH_REPLICAS,
        ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND,
        ErrorCode.REQUEST_TIMED_OUT,
        ErrorCode.KAFKA_STORAGE_ERROR,
    }
)
# Someone newer owns the transaction.
SUPERSEDED = frozenset({ErrorCode.INVALID_PRODUCER_EPOCH, ErrorCode.TRANSACTION_COORDINATOR_FENCED})
# The partition's format can't hold markers, so it holds no transactional records either.
AS_DONE = frozenset({ErrorCode.NONE, ErrorCode.UNSUPPORTED_FOR_MESSAGE_FORMAT, ErrorCode.UNSUPPORTED_VERSION})


class Leaders(Protocol):
    """What the metadata cache knows of partition leaders."""

    def is_deleted(self, partition: TopicPartition) -> bool:
        """Whether it is gone for good; may ask ZooKeeper, and wait for it."""

    def live_leader(self, partition: TopicPartition) -> int | None:
        """Broker id of the leader if it is known and has a live endpoint on the inter-broker listener."""


class MarkerTransport(Protocol):
    """Sends a request to a broker and waits for the answer; raises OSError when there is none."""

    def __call__(self, broker_id: int, request: WriteTxnMarkersRequest) -> WriteTxnMarkersResponse: ...


@dataclass(slots=True, eq=False)
class PendingMarkers:
    """One decided transaction and the partitions that have no marker yet."""

    metadata: TransactionMetadata
    state_partition: int
    epoch: int
    complete: Transition
    remaining: set[TopicPartition]
    dropped: bool = False
    producer_id: int = field(init=False)
    producer_epoch: int = field(init=False)

    def __post_init__(self) -> None:
        """Copy the producer id and epoch for the markers.

        Markers carry the producer of the decision; `complete` may have the next producer id already.
        """
        with self.metadata.lock:
            self.producer_id, self.producer_epoch = self.metadata.producer_id, self.metadata.producer_epoch

    @property
    def commit(self) -> bool:
        """True for a commit marker."""
        return self.complete.state is TransactionState.COMPLETE_COMMIT


@dataclass(slots=True)
class _Entry:
    pending: PendingMarkers
    partitions: list[TopicPartition]
    without_leader: bool = False


class MarkerManager:
    """Queues by broker and what the answers mean. `step` is what a broker's thread runs."""

    def __init__(
        self,
        store: TransactionStateManager,
        leaders: Leaders,
        transport: MarkerTransport,
        scheduler: Scheduler,
        *,
        threaded: bool = True,
        clock: Clock | None = None,
        workers: Workers | None = None,
        metrics: Metrics = NULL_METRICS,
        has_several_disks: Callable[[], bool] = lambda: False,
    ) -> None:
        self._store = store
        self._leaders = leaders
        self._transport = transport
        self._scheduler = scheduler
        self._workers = BrokerWorkers(
            "TxnMarkerSenderThread", self.step, threaded=threaded, clock=clock, workers=workers
        )
        self._lock = threading.Lock()
        self._queues: dict[int, list[_Entry]] = {}
        self._regroup: list[_Entry] = []
        self._unfinished: list[PendingMarkers] = []
        self._pending: dict[int, set[PendingMarkers]] = {}
        self._task: ScheduledTask | None = None
        self._is_running = False
        self._has_several_disks = has_several_disks
        metrics.gauge(_GROUP, _TYPE, "UnknownDestinationQueueSize", self._without_leader)
        metrics.gauge(_GROUP, _TYPE, "LogAppendRetryQueueSize", lambda: len(self._unfinished))

    def startup(self) -> None:
        """Allow the regroup rounds, which run only while something waits for one."""
        with self._lock:
            self._is_running = True
        self._again()

    def shutdown(self) -> None:
        """Stop all threads; what is unfinished is the successor's, who finds the decision in the log."""
        with self._lock:
            self._is_running = False
        self._again()
        self._workers.shutdown()

    def _again(self, entries: Iterable[_Entry] = (), unfinished: Iterable[PendingMarkers] = ()) -> None:
        """Leave these to the next round, and keep the rounds scheduled for as long as they have work."""
        with self._lock:
            self._regroup += entries
            self._unfinished += unfinished
            has_work = self._is_running and bool(self._regroup or self._unfinished)
            if has_work and self._task is None:
                self._task = self._scheduler.schedule(
                    "transaction-marker-regroup", self._round, REGROUP_INTERVAL_MS, REGROUP_INTERVAL_MS
                )
            elif not has_work and self._task is not None:
                self._task.cancel()
                self._task = None

    def _round(self) -> None:
        self.regroup()
        self._again()

    # --- in ---

    def send(
        self, metadata: TransactionMetadata, epoch: int, complete: Transition, partitions: Iterable[TopicPartition]
    ) -> None:
        """Write the marker of a decided transaction to the partitions, then its Complete record."""
        remaining = set(partitions)
        state_partition = self._store.partition_of(metadata.transactional_id)
        pending = PendingMarkers(metadata, state_partition, epoch, complete, remaining)
        with self._lock:
            self._pending.setdefault(state_partition, set()).add(pending)
        if remaining:
            self._enqueue(pending, list(remaining))
        else:
            self._finish(pending)

    def drop_partition(self, state_partition: int) -> None:
        """Forget everything queued for ids of a state partition that this broker owns no longer."""
        with self._lock:
            for pending in self._pending.pop(state_partition, set()):
                pending.dropped = True

    def _without_leader(self) -> int:
        with self._lock:
            return sum(entry.without_leader for entry in self._regroup)

    def _enqueue(self, pending: PendingMarkers, partitions: list[TopicPartition]) -> None:
        by_leader: dict[int, list[TopicPartition]] = {}
        homeless: list[TopicPartition] = []
        for partition in partitions:
            leader = self._leaders.live_leader(partition)
            if leader is None:
                homeless.append(partition)
            else:
                by_leader.setdefault(leader, []).append(partition)
        if homeless:
            self._again([_Entry(pending, homeless, without_leader=True)])
        for leader, owned in by_leader.items():
            with self._lock:
                self._queues.setdefault(leader, []).append(_Entry(pending, owned))
            self._workers.wake(leader)

    # --- out ---

    def step(self, broker_id: int) -> None:
        """Send what is queued for a broker in one request and act on the answer."""
        with self._lock:
            entries = self._queues.pop(broker_id, [])
        entries = [entry for entry in entries if not entry.pending.dropped]
        if not entries:
            return
        request = WriteTxnMarkersRequest(markers=[_marker(entry) for entry in entries])
        try:
            response = self._transport(broker_id, request)
        except Exception as error:
            self._again(entries)
            if not isinstance(error, OSError):
                raise
            logger.info("transaction markers to broker %d failed, trying again: %s", broker_id, error)
            return
        results: dict[int, dict[TopicPartition, ErrorCode]] = {}
        for marker in response.markers:
            errors = results.setdefault(marker.producer_id, {})
            for topic in marker.topics:
                for partition in topic.partitions:
                    errors[TopicPartition(topic.name, partition.partition_index)] = ErrorCode.of(partition.error_code)
        self._each(entries, lambda entry: self._handle(entry, results.get(entry.pending.producer_id, {})))

    def _each(self, entries: Iterable[_Entry], act: Callable[[_Entry], None]) -> None:
        """Act on all of them; one that raises is tried again later, and keeps none of the others from its turn. Raises
        the last error at the end."""
        failed: Exception | None = None
        for entry in entries:
            try:
                act(entry)
            except Exception as error:
                self._again([entry])
                failed = error
        if failed is not None:
            raise failed

    def _handle(self, entry: _Entry, errors: Mapping[TopicPartition, ErrorCode]) -> None:
        pending = entry.pending
        if not self._store.is_current(pending.metadata.transactional_id, pending.epoch, pending.metadata):
            self._forget(pending)
            return
        done: list[TopicPartition] = []
        again: list[TopicPartition] = []
        for partition in entry.partitions:
            error = errors.get(partition, ErrorCode.REQUEST_TIMED_OUT)
            if error in AS_DONE:
                done.append(partition)
            elif error in SUPERSEDED:
                logger.info(
                    "%s: the transaction marker for %s was rejected: %s",
                    pending.metadata.transactional_id,
                    partition,
                    error.name,
                )
                self._forget(pending)
                return
            else:
                if error not in RETRIED:
                    logger.error(
                        "%s: marker for %s failed: %s", pending.metadata.transactional_id, partition, error.name
                    )
                again.append(partition)
        if again:
            self._again([_Entry(pending, again)])
        self._done(pending, done)

    def _done(self, pending: PendingMarkers, partitions: list[TopicPartition]) -> None:
        with pending.metadata.lock:
            was_open = bool(pending.remaining)
            pending.remaining.difference_update(partitions)
            pending.metadata.partitions.difference_update(partitions)
            finished = was_open and not pending.remaining
        if finished:
            self._finish(pending)

    def _finish(self, pending: PendingMarkers) -> None:
        """Store the Complete record of a transaction, on the scheduler if the broker has several disks.

        The write may hang, and this thread may serve the transactions of other log directories too.
        """
        if self._has_several_disks():
            self._scheduler.schedule_once("complete-transaction", partial(self._store_completion, pending))
        else:
            self._store_completion(pending)

    def _store_completion(self, pending: PendingMarkers) -> None:
        def stored(error: ErrorCode) -> None:
            if error is ErrorCode.COORDINATOR_NOT_AVAILABLE:
                self._again(unfinished=[pending])
            else:
                self._forget(pending)

        self._store.append(
            pending.metadata,
            pending.epoch,
            pending.complete,
            stored,
            keep_pending_on=frozenset({ErrorCode.COORDINATOR_NOT_AVAILABLE}),
        )

    def _forget(self, pending: PendingMarkers) -> None:
        pending.dropped = True
        with self._lock:
            self._pending.get(pending.state_partition, set()).discard(pending)

    def regroup(self) -> None:
        """One round: queue again what failed or had no leader, and store again what could not be stored. Partitions
        without a leader come last, for the question whether they are deleted may wait for ZooKeeper."""
        with self._lock:
            entries, self._regroup = self._regroup, []
            unfinished, self._unfinished = self._unfinished, []
        for entry in entries:
            if not entry.without_leader and not entry.pending.dropped:
                self._enqueue(entry.pending, entry.partitions)
        for pending in unfinished:
            if not pending.dropped:
                self._finish(pending)
        homeless = (entry for entry in entries if entry.without_leader and not entry.pending.dropped)
        self._each(homeless, self._enqueue_but_deleted)

    def _enqueue_but_deleted(self, entry: _Entry) -> None:
        deleted = [each for each in entry.partitions if self._leaders.is_deleted(each)]
        self._enqueue(entry.pending, [each for each in entry.partitions if each not in deleted])
        if deleted:
            logger.info(
                "%s: skipping transaction markers for deleted partitions %s",
                entry.pending.metadata.transactional_id,
                deleted,
            )
            self._done(entry.pending, deleted)


def _marker(entry: _Entry) -> WritableTxnMarker:
    topics: dict[str, list[int]] = {}
    for topic, partition in entry.partitions:
        topics.setdefault(topic, []).append(partition)
    return WritableTxnMarker(
        producer_id=entry.pending.producer_id,
        producer_epoch=entry.pending.producer_epoch,
        transaction_result=entry.pending.commit,
        topics=[WritableTxnMarkerTopic(name=name, partition_indexes=ids) for name, ids in topics.items()],
        coordinator_epoch=entry.pending.epoch,
        transaction_version=entry.pending.complete.transaction_version,
    )
