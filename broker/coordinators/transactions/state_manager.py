"""The transactional ids that this broker coordinates, by partition of `__transaction_state`.

Every change of an id is one record in the partition that its hash names. A partition is loaded when this broker
becomes its leader and dropped when it stops being so; each use of an id carries the leader epoch under which it was
looked up, and a change whose epoch is over ends with NOT_COORDINATOR.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Container, Iterable
from operator import itemgetter

from odradek.broker.coordinators.append_errors import Caller, told
from odradek.broker.coordinators.coordinator_log import ALL_REPLICAS, CoordinatorLog, in_batches
from odradek.broker.coordinators.ownership import Owned, Ownership
from odradek.broker.coordinators.stored_records import scans_of
from odradek.broker.coordinators.transactions import records
from odradek.broker.coordinators.transactions.config import TransactionConfig
from odradek.broker.coordinators.transactions.records import decode_metadata
from odradek.broker.coordinators.transactions.state import (
    MAY_EXPIRE,
    PREPARED,
    TransactionMetadata,
    TransactionState,
    Transition,
)
from odradek.broker.internal_topic_names import partition_for
from odradek.controller.topic_names import TRANSACTION_TOPIC
from odradek.log.config import MAX_INT64
from odradek.log.producers.entry import TRANSACTION_VERSION_2
from odradek.log.records.batch import HEADER_SIZE
from odradek.log.records.record import BatchBuilder
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.reporting.metrics import NULL_METRICS, Metrics
from odradek.timer.clock import Clock
from odradek.timer.pacing import paced

logger = logging.getLogger("broker.coordinators.transactions.state_manager")

Ids = dict[str, TransactionMetadata]

# A tombstone's lengths and deltas stay below this, besides its key.
_TOMBSTONE_OVERHEAD = 40
_KEY_AND_VALUE = itemgetter(1, 2)


class TransactionStateManager:
    """Cache and log of the ids. Thread-safe; the ownership's lock guards the maps, each id's own lock its values.

    `is_active` from the coordinator's start to its shutdown. For the order of locks, see `broker/server/lock_order.py`.
    """

    def __init__(
        self,
        log: CoordinatorLog,
        partitions: int,
        clock: Clock,
        config: TransactionConfig,
        metrics: Metrics = NULL_METRICS,
        has_kafka4: Callable[[], bool] = lambda: False,
    ) -> None:
        self._has_kafka4 = has_kafka4
        self.is_active = False
        self.partitions = partitions
        self._log = log
        self._clock = clock
        self._config = config
        self._load_times = metrics.histogram("kafka.server", "transaction-coordinator-metrics", "partition-load-time")
        # Every use of an id carries the epoch under which it was looked up, so a later epoch starts from the log.
        self.ownership: Ownership[Ids] = Ownership(reloads=True)
        self.on_change: Callable[[str], None] = lambda transactional_id: None
        """This is called when an id may have ceased to be busy."""

    def partition_of(self, transactional_id: str) -> int:
        """Partition of `__transaction_state` that owns the id."""
        return partition_for(transactional_id, self.partitions)

    def allows_version_2(self, metadata: TransactionMetadata) -> bool:
        """Whether the cluster has transaction version 2. A loaded id may show it before this broker has been told."""
        return metadata.is_version_2 or self._has_kafka4()

    # --- ownership ---

    def begin_load(self, partition: int, epoch: int) -> bool:
        """Mark the partition as loading, so that requests get COORDINATOR_LOAD_IN_PROGRESS.

        False for an older epoch.
        """
        owned = self.ownership.get(partition)
        has_begun = self.ownership.begin_load(partition, epoch)
        if has_begun and owned is not None:
            self._on_dropped(owned.loaded)
        return has_begun

    def is_committed(self, partition: int) -> bool:
        """Whether no later coordinator can be without a part of what a load would read."""
        return self._log.is_committed(partition)

    def is_loading_at(self, partition: int, epoch: int) -> bool:
        """Whether a load that began at this epoch is still wanted."""
        return self.ownership.is_loading_at(partition, epoch)

    def resume_load(self, partition: int, epoch: int) -> bool:
        """As `begin_load`, for one that failed at this epoch; False if it is no longer wanted."""
        with self.ownership.lock:
            return self.ownership.has_failed_at(partition, epoch) and self.ownership.begin_load(partition, epoch)

    def load(self, partition: int, epoch: int) -> list[TransactionMetadata] | None:
        """Read the partition and own it. Returns the ids whose markers must be sent again.

        A load that is overtaken (the partition left or came again with a later epoch) changes nothing and returns
        an empty list. None if not all that was read is committed: nothing has changed, and it is to be tried again.
        Raises what reading raises; the partition is not owned then.
        """
        started, started_ns = self._clock.monotonic_ms(), self._clock.monotonic_ns()
        loaded: Ids = {}
        try:
            for record in paced(self._last_values(partition).items()):
                _take(loaded, partition, record)
            for metadata in paced(loaded.values()):
                metadata.loaded = metadata.producer_epoch, started_ns
        except Exception:
            self.ownership.abandon_load(partition, epoch)
            raise
        if not self.is_committed(partition):
            return None
        if not self.ownership.finish_load(partition, epoch, loaded):
            return []
        took_ms = self._clock.monotonic_ms() - started
        self._load_times.update(took_ms)
        logger.info(
            "loaded %d transactional ids of %s-%d at epoch %d in %d ms",
            len(loaded),
            TRANSACTION_TOPIC,
            partition,
            epoch,
            took_ms,
        )
        return [metadata for metadata in loaded.values() if metadata.state in PREPARED]

    def _last_values(self, partition: int) -> dict[bytes | None, bytes | None]:
        last: dict[bytes | None, bytes | None] = {}
        if self._log.is_local(partition):
            for found in scans_of(self._log.read(partition, self._config.load_buffer_bytes)):
                last.update(map(_KEY_AND_VALUE, found.data_records()))
        return last

    def unload(self, partition: int, epoch: int | None) -> bool:
        """Forget the partition unless a later epoch was seen. None means the replica was deleted."""
        ids = self.ownership.unload(partition, epoch)
        self._on_dropped(ids or {})
        return ids is not None

    def _on_dropped(self, ids: Ids) -> None:
        for metadata in list(ids.values()):
            if metadata.pending_state is not None:
                self.on_change(metadata.transactional_id)

    # --- look-up ---

    def lookup(self, transactional_id: str) -> tuple[int, TransactionMetadata | None]:
        """Coordinator epoch and metadata (None when the id is unknown).

        Raises ApiError(COORDINATOR_LOAD_IN_PROGRESS) or ApiError(NOT_COORDINATOR).
        """
        with self.ownership.lock:
            epoch, ids = self._require_owned(transactional_id)
            return epoch, ids.get(transactional_id)

    def peek(self, transactional_id: str) -> TransactionMetadata | None:
        """`lookup` that never waits. Also None if the id is not coordinated here."""
        owned = self.ownership.get(self.partition_of(transactional_id))
        return None if owned is None else owned[1].get(transactional_id)

    def busy_with(self, transactional_id: str) -> tuple[TopicPartition, ...] | None:
        """The partitions of an id that would get CONCURRENT_TRANSACTIONS, else None. Lock-free: this is a hint."""
        metadata = self.peek(transactional_id)
        if metadata is None or (metadata.pending_state is None and metadata.state not in PREPARED):
            return None
        return tuple(metadata.partitions)

    def get_or_add(self, metadata: TransactionMetadata) -> tuple[int, TransactionMetadata]:
        """Like `lookup`, adding the given metadata when the id is unknown."""
        with self.ownership.lock:
            epoch, ids = self._require_owned(metadata.transactional_id)
            return epoch, ids.setdefault(metadata.transactional_id, metadata)

    def _require_owned(self, transactional_id: str) -> Owned[Ids]:
        partition = self.partition_of(transactional_id)
        owned = self.ownership.get(partition)
        if owned is None:
            raise ApiError(self.ownership.error(partition))
        return owned

    def is_current(self, transactional_id: str, epoch: int, metadata: TransactionMetadata) -> bool:
        """Whether the id is owned under the same epoch and is the same entry."""
        with self.ownership.lock:
            owned = self.ownership.get(self.partition_of(transactional_id))
            return owned is not None and owned.epoch == epoch and owned.loaded.get(transactional_id) is metadata

    @property
    def is_loading(self) -> bool:
        """Whether any partition is being loaded."""
        return self.ownership.is_loading

    def all_ids(self) -> list[tuple[int, TransactionMetadata]]:
        """Coordinator epoch and metadata of every id, a snapshot of the maps."""
        return self.in_states(frozenset(TransactionState))

    def in_states(
        self, states: Container[TransactionState], unused_since_ms: int = MAX_INT64
    ) -> list[tuple[int, TransactionMetadata]]:
        """Those of `all_ids` that are in one of `states`, and were not updated after `unused_since_ms`.

        It takes no lock of an id, so the caller checks each again under its lock.
        """
        with self.ownership.lock:
            copies = [(owned.epoch, list(owned.loaded.values())) for owned in self.ownership.all()]
        return [
            (epoch, metadata)
            for epoch, ids in copies
            for metadata in paced(ids)
            if metadata.state in states and metadata.last_update_timestamp <= unused_since_ms
        ]

    # --- writing ---

    def append(
        self,
        metadata: TransactionMetadata,
        epoch: int,
        to: Transition,
        on_done: Callable[[ErrorCode], None],
        keep_pending_on: frozenset[ErrorCode] = frozenset(),
    ) -> None:
        """Store a prepared transition and take its values; `on_done` gets NONE or the error of the API.

        On failure the pending state is cleared, except for errors in `keep_pending_on` (the caller tries again).
        """
        transactional_id = metadata.transactional_id

        def stored(append_error: ErrorCode) -> None:
            error = told(Caller.TRANSACTION, append_error)
            with metadata.lock:
                current = self.is_current(transactional_id, epoch, metadata)
                if error is ErrorCode.NONE and current:
                    metadata.complete(to)
                elif error is ErrorCode.NONE:
                    error = ErrorCode.NOT_COORDINATOR
                elif current and error not in keep_pending_on:
                    metadata.give_up(to.state)
            if error is not ErrorCode.NONE:
                logger.info(
                    "%s: could not store transaction state %s: %s",
                    transactional_id,
                    to.state.wire_name,
                    append_error.name,
                )
            on_done(error)
            self.on_change(transactional_id)

        if not self.is_current(transactional_id, epoch, metadata):
            on_done(ErrorCode.NOT_COORDINATOR)
            return
        is_tagged = to.transaction_version >= TRANSACTION_VERSION_2 or self._has_kafka4()
        version = records.TAGGED_VALUE_VERSION if is_tagged else records.VALUE_VERSION
        entry = (records.encode_key(transactional_id), records.encode_value(to, version))
        self._append_batch(self.partition_of(transactional_id), [entry], to.timeout_ms, stored)

    def confirm(self, transactional_id: str, timeout_ms: int, on_done: Callable[[ErrorCode], None]) -> None:
        """Prove that this broker is still the id's coordinator, by a tombstone for the id that no producer may have."""
        partition = self.partition_of(transactional_id)
        owned = self.ownership.get(partition)

        def stored(error: ErrorCode) -> None:
            # After another election, the write says nothing about the ids that were loaded before.
            is_same_load = owned is not None and self.ownership.get(partition) is owned
            on_done(told(Caller.TRANSACTION, error) if is_same_load else ErrorCode.NOT_COORDINATOR)

        self._append_batch(partition, [(records.encode_key(""), None)], timeout_ms, stored)

    def _append_batch(
        self,
        partition: int,
        entries: Iterable[tuple[bytes, bytes | None]],
        timeout_ms: int,
        on_done: Callable[[ErrorCode], None],
    ) -> None:
        builder = BatchBuilder()
        now = self._clock.wall_ms()
        for key, value in entries:
            builder.append(now, key, value)
        self._log.append(partition, builder.build(), ALL_REPLICAS, timeout_ms, lambda error, _: on_done(error))

    # --- expiry ---

    def expire_ids(self, unused_for_ms: int) -> None:
        """Write tombstones for ids unused for so long and forget them once these are stored."""
        horizon = self._clock.wall_ms() - unused_for_ms
        by_partition: dict[int, list[tuple[int, TransactionMetadata]]] = {}
        for epoch, metadata in paced(self.in_states(MAY_EXPIRE, horizon)):
            with metadata.lock:
                unused = metadata.state in MAY_EXPIRE and metadata.last_update_timestamp <= horizon
                if not unused or metadata.pending_state is not None:
                    continue
                metadata.prepare_dead()
            by_partition.setdefault(self.partition_of(metadata.transactional_id), []).append((epoch, metadata))
        for partition, ids in by_partition.items():
            for chunk in in_batches(ids, _tombstone_size, self._log.max_batch_bytes(partition) - HEADER_SIZE):
                self._append_tombstones(partition, chunk)

    def _append_tombstones(self, partition: int, chunk: list[tuple[int, TransactionMetadata]]) -> None:
        def stored(error: ErrorCode) -> None:
            for epoch, metadata in chunk:
                with metadata.lock:
                    if error is ErrorCode.NONE:
                        self._forget(partition, epoch, metadata)
                    else:
                        metadata.give_up(TransactionState.DEAD)
            if error is not ErrorCode.NONE:
                logger.warning("expiry of %d transactional ids failed: %s", len(chunk), error.name)

        entries = [(records.encode_key(metadata.transactional_id), None) for _, metadata in chunk]
        self._append_batch(partition, entries, self._config.request_timeout_ms, stored)

    def _forget(self, partition: int, epoch: int, metadata: TransactionMetadata) -> None:
        with self.ownership.lock:
            owned = self.ownership.get(partition)
            if owned is not None and self.is_current(metadata.transactional_id, epoch, metadata):
                del owned.loaded[metadata.transactional_id]


def _tombstone_size(entry: tuple[int, TransactionMetadata]) -> int:
    return len(records.encode_key(entry[1].transactional_id)) + _TOMBSTONE_OVERHEAD


def _take(loaded: Ids, partition: int, record: tuple[bytes | None, bytes | None]) -> None:
    """Decode the last record of a key."""
    key, value = record
    if key is None:
        logger.warning("%s-%d has a record without a key", TRANSACTION_TOPIC, partition)
    elif value is not None:
        try:
            metadata = decode_metadata(key, value)
        except records.UnknownKeyVersionError as unknown:
            logger.warning("%s-%d: unknown key version %s skipped", TRANSACTION_TOPIC, partition, unknown)
        else:
            loaded[metadata.transactional_id] = metadata
