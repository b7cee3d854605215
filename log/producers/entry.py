"""What a partition knows about one producer, and the checks that a producer's batch must pass."""

from __future__ import annotations

import logging
from collections.abc import Iterable
from dataclasses import dataclass
from operator import attrgetter
from struct import Struct
from typing import NamedTuple

from odradek.log.errors import (
    InvalidProducerEpochError,
    InvalidTxnStateError,
    OutOfOrderSequenceError,
    TransactionCoordinatorFencedError,
)
from odradek.log.records.append_types import AppendOrigin
from odradek.log.records.batch import (
    MAX_INT32,
    NO_PRODUCER_EPOCH,
    NO_SEQUENCE,
    NO_TIMESTAMP,
    RecordBatch,
    decrement_sequence,
    increment_sequence,
)
from odradek.log.records.record import ControlType, EndTxnMarker, marker_of
from odradek.log.topic_partition import TopicPartition

logger = logging.getLogger("log.producers.entry")

NUM_BATCHES_TO_RETAIN = 5
"""How many of a producer's last batches are remembered, so that a retry is known as such."""

TRANSACTION_VERSION_2 = 2
"""From this version every commit and abort bumps the producer epoch, and its markers carry the new one (KIP-890)."""
_MAX_EPOCH = 32767

SNAPSHOT_ENTRY = Struct(">qhiqiqiq")
_BATCH = Struct(">iqiq")
_pack_batch = _BATCH.pack
_NO_BATCH = (NO_SEQUENCE, -1, 0, NO_TIMESTAMP)
_BEFORE_NEXT = slice(-_BATCH.size * (NUM_BATCHES_TO_RETAIN - 1), None)
_BEFORE_BATCH, _AFTER_BATCH = slice(10), slice(10 + _BATCH.size, None)
"""A snapshot's entry has the fields of a batch after the producer's id and epoch."""
_COMPARED = attrgetter(
    "producer_id", "producer_epoch", "coordinator_epoch", "last_timestamp", "current_txn_first_offset", "batches"
)


class BatchMetadata(NamedTuple):
    """One data batch of a producer: where it ends, how long it is, and its largest timestamp."""

    last_sequence: int
    last_offset: int
    offset_delta: int
    timestamp: int

    @property
    def first_sequence(self) -> int:
        return decrement_sequence(self.last_sequence, self.offset_delta)

    @property
    def first_offset(self) -> int:
        return self.last_offset - self.offset_delta


class CompletedTxn(NamedTuple):
    """A transaction that a marker has ended; `last_offset` is the marker's."""

    producer_id: int
    first_offset: int
    last_offset: int
    is_aborted: bool


class ProducerStateEntry:
    """The state of one producer id. `batches` holds the last data batches of the current epoch, oldest first.

    A log may know millions of producers, so `packed` has them as bytes. For the same reason `encoded` has the entry
    as a snapshot does: the methods here keep that current, and whoever sets a field calls `encode`.
    """

    __slots__ = (
        "coordinator_epoch",
        "current_txn_first_offset",
        "encoded",
        "has_version_2_marker",
        "is_cut",
        "last_sequence",
        "last_timestamp",
        "packed",
        "producer_epoch",
        "producer_id",
    )

    def __init__(
        self,
        producer_id: int,
        producer_epoch: int = NO_PRODUCER_EPOCH,
        coordinator_epoch: int = -1,
        last_timestamp: int = NO_TIMESTAMP,
        current_txn_first_offset: int | None = None,
        batches: Iterable[BatchMetadata] = (),
        is_cut: bool = False,
        has_version_2_marker: bool = False,
    ) -> None:
        self.producer_id = producer_id
        self.producer_epoch = producer_epoch
        self.coordinator_epoch = coordinator_epoch
        self.last_timestamp = last_timestamp
        self.current_txn_first_offset = current_txn_first_offset
        self.is_cut = is_cut
        """Whether the log may have earlier batches of the epoch than `batches`, and was not asked for them."""
        self.has_version_2_marker = has_version_2_marker
        """Whether this broker, as the leader, has written a marker of transaction version 2 for the producer."""
        self.packed = self.encoded = b""
        self.last_sequence = NO_SEQUENCE
        for batch in batches:
            self.add(*batch)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, ProducerStateEntry) and _COMPARED(self) == _COMPARED(other)

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        return f"ProducerStateEntry{_COMPARED(self)}"

    @property
    def batches(self) -> tuple[BatchMetadata, ...]:
        return tuple(map(BatchMetadata._make, _BATCH.iter_unpack(self.packed)))

    def add_earlier(self, batch: BatchMetadata) -> None:
        """Remember a batch that precedes the known ones, of which there are fewer than five."""
        self.packed = _BATCH.pack(*batch) + self.packed

    def _last(self) -> tuple[int, ...]:
        return _BATCH.unpack_from(self.packed, -_BATCH.size) if self.packed else _NO_BATCH

    def encode(self) -> bytes:
        """Brings `encoded` up to date, and returns it."""
        sequence, offset, delta, _ = self._last()
        first = self.current_txn_first_offset
        self.encoded = SNAPSHOT_ENTRY.pack(
            self.producer_id,
            self.producer_epoch,
            sequence,
            offset,
            delta,
            self.last_timestamp,
            self.coordinator_epoch,
            -1 if first is None else first,
        )
        return self.encoded

    @property
    def is_empty(self) -> bool:
        """Whether no data batch of the current epoch is known."""
        return not self.packed

    @property
    def first_sequence(self) -> int:
        return self.batches[0].first_sequence if self.packed else NO_SEQUENCE

    @property
    def last_data_offset(self) -> int:
        return self._last()[1]

    @property
    def last_offset_delta(self) -> int:
        return self._last()[2]

    def find_duplicate(self, batch: RecordBatch) -> BatchMetadata | None:
        """The remembered batch with the same epoch and sequence numbers, if there is one."""
        if batch.producer_epoch != self.producer_epoch:
            return None
        last_sequence = batch.last_sequence
        for known in reversed([*_BATCH.iter_unpack(self.packed)]):
            if known[0] == last_sequence and decrement_sequence(last_sequence, known[2]) == batch.base_sequence:
                return BatchMetadata(*known)
        return None

    def is_out_of_order(self, batch: RecordBatch) -> bool:
        """Whether a batch of the same epoch is not the next one."""
        next_sequence = increment_sequence(self.last_sequence, 1)
        return batch.producer_epoch == self.producer_epoch and batch.base_sequence != next_sequence

    def has_ended(self, epoch: int) -> bool:
        """Whether a marker of transaction version 2 has ended the transaction of this epoch."""
        return self.has_version_2_marker and epoch < self.producer_epoch

    def add_next(self, last_offset: int, offset_delta: int, timestamp: int) -> None:
        """Note a written batch that continues the sequence; see `ProducerStateManager.continued_entry`."""
        self.last_sequence = sequence = (self.last_sequence + offset_delta + 1) & MAX_INT32
        self.last_timestamp = timestamp
        batch = _pack_batch(sequence, last_offset, offset_delta, timestamp)
        self.packed = self.packed[_BEFORE_NEXT] + batch
        self.encoded = self.encoded[_BEFORE_BATCH] + batch + self.encoded[_AFTER_BATCH]

    def add_written(self, batches: list[BatchMetadata]) -> None:
        """Note data batches that change neither the epoch nor the transaction."""
        for batch in batches[-NUM_BATCHES_TO_RETAIN:]:
            self.add(*batch)
        self.last_timestamp = batch.timestamp
        self.encode()

    def add(self, last_sequence: int, last_offset: int, offset_delta: int, timestamp: int) -> None:
        """Note a data batch. `encoded` stays as it is."""
        self.last_sequence = last_sequence
        self.packed = self.packed[_BEFORE_NEXT] + _pack_batch(last_sequence, last_offset, offset_delta, timestamp)

    def add_marker(self, marker: EndTxnMarker, epoch: int, offset: int, timestamp: int) -> CompletedTxn | None:
        """Note a marker, and return the transaction that it ends. `encoded` stays as it is."""
        first_offset = self.current_txn_first_offset
        self.set_epoch(epoch)
        self.current_txn_first_offset = None
        self.coordinator_epoch = marker.coordinator_epoch
        self.last_timestamp = timestamp
        if first_offset is None:
            return None
        return CompletedTxn(self.producer_id, first_offset, offset, marker.control_type is ControlType.ABORT)

    def set_epoch(self, epoch: int) -> None:
        """Takes a new epoch; batches of the old one are forgotten."""
        if epoch != self.producer_epoch:
            self.packed, self.last_sequence = b"", NO_SEQUENCE
            self.is_cut = False
            self.producer_epoch = epoch

    def update(self, later: ProducerStateEntry) -> None:
        """Takes over what a later append has changed."""
        self.set_epoch(later.producer_epoch)
        if not later.is_empty:
            self.packed = (self.packed + later.packed)[-_BATCH.size * NUM_BATCHES_TO_RETAIN :]
            self.last_sequence = later.last_sequence
        self.coordinator_epoch = later.coordinator_epoch
        self.current_txn_first_offset = later.current_txn_first_offset
        self.last_timestamp = later.last_timestamp
        self.has_version_2_marker |= later.has_version_2_marker
        self.encode()


@dataclass(slots=True, eq=False)
class VerificationGuard:
    """A token for one verification of a transaction with its coordinator; compared by identity."""

    issuer: object
    """The producer state that it holds for. A move between log directories replaces that."""


@dataclass(slots=True)
class VerificationState:
    """A verification under way: its guard, and the lowest first sequence seen for its epoch."""

    producer_id: int
    guard: VerificationGuard
    timestamp: int
    lowest_sequence: int
    epoch: int
    adds_partition: bool = False
    """Whether the write adds the partition to its transaction, as in transaction version 2."""

    def update(self, sequence: int, epoch: int) -> None:
        """Notes another batch that waits for the same verification."""
        if epoch > self.epoch:
            self.epoch, self.lowest_sequence = epoch, sequence
        elif epoch == self.epoch and sequence < self.lowest_sequence:
            self.lowest_sequence = sequence


class ProducerAppendInfo:
    """Collects what one append changes for one producer, with the checks that its origin asks for.

    The entry in force is not touched; `ProducerStateManager.update` takes the result over when the bytes are written.
    """

    __slots__ = (
        "_current_epoch",
        "_current_last_sequence",
        "origin",
        "started",
        "topic_partition",
        "updated",
        "verification",
        "wrote_transactional",
    )

    def __init__(
        self,
        topic_partition: TopicPartition,
        producer_id: int,
        current: ProducerStateEntry | None,
        origin: AppendOrigin,
        verification: VerificationState | None,
    ) -> None:
        self.topic_partition = topic_partition
        self.origin = origin
        self.verification = verification
        self.started: list[int] = []
        """First offsets of the transactions that this append opens."""
        self.wrote_transactional = False
        if current is None:
            current = ProducerStateEntry(producer_id)
        self._current_epoch = current.producer_epoch
        self._current_last_sequence = current.last_sequence
        self.updated = ProducerStateEntry(
            producer_id,
            current.producer_epoch,
            current.coordinator_epoch,
            current.last_timestamp,
            current.current_txn_first_offset,
        )

    @property
    def producer_id(self) -> int:
        return self.updated.producer_id

    @property
    def ends_verification(self) -> bool:
        """Whether the verification under way is over: its transaction is now either open here or ended.

        A marker of transaction version 2 carries the epoch of the next transaction, whose verification it leaves alone.
        """
        updated, verification = self.updated, self.verification
        if updated.has_version_2_marker and verification is not None:
            return verification.epoch < updated.producer_epoch
        return self.wrote_transactional

    def append(self, batch: RecordBatch, transaction_version: int = 0) -> CompletedTxn | None:
        """Checks a batch and notes it; returns the transaction that it ends, if it is a marker that ends one.

        `transaction_version` is that of a marker, which only the leader is told.

        Raises InvalidProducerEpochError, OutOfOrderSequenceError, InvalidTxnStateError,
        TransactionCoordinatorFencedError, and InvalidRecordError for a control record that does not parse.
        """
        if batch.is_transactional:
            self.wrote_transactional = True
        if not batch.is_control:
            self._append_data(batch)
            return None
        if (found := marker_of(batch)) is None:
            return None
        marker, timestamp = found
        if transaction_version >= TRANSACTION_VERSION_2:
            self._check_epoch_is_bumped(batch.producer_epoch, batch.base_offset)
            self.updated.has_version_2_marker = True
        return self._append_marker(marker, batch.producer_epoch, batch.base_offset, timestamp)

    def _append_data(self, batch: RecordBatch) -> None:
        updated = self.updated
        epoch, sequence, first_offset = batch.producer_epoch, batch.base_sequence, batch.base_offset
        self._check_epoch(epoch, first_offset)
        if self.origin is AppendOrigin.CLIENT:
            self._check_sequence(epoch, sequence, first_offset)
        updated.set_epoch(epoch)
        updated.add(batch.last_sequence, batch.last_offset, batch.last_offset_delta, batch.max_timestamp)
        updated.last_timestamp = batch.max_timestamp
        if updated.current_txn_first_offset is not None:
            if not batch.is_transactional:
                raise InvalidTxnStateError(
                    f"{self.topic_partition}: producer {self.producer_id} wrote a non-transactional batch inside its "
                    f"transaction from offset {updated.current_txn_first_offset}"
                )
        elif batch.is_transactional:
            updated.current_txn_first_offset = first_offset
            self.started.append(first_offset)

    def _check_epoch(self, epoch: int, offset: int) -> None:
        known = self.updated.producer_epoch
        if epoch >= known:
            return
        message = (
            f"{self.topic_partition}: producer {self.producer_id} wrote at offset {offset} with epoch {epoch}, "
            f"but its epoch is {known}"
        )
        if self.origin is not AppendOrigin.REPLICATION:
            raise InvalidProducerEpochError(message)
        # The leader has accepted it, so a follower must.
        logger.warning("%s", message)

    def _check_epoch_is_bumped(self, epoch: int, offset: int) -> None:
        """Refuse a marker with the epoch of the open transaction.

        It is a late copy of the one that ended the last (KIP-1228).
        """
        updated = self.updated
        if epoch == updated.producer_epoch != _MAX_EPOCH and updated.current_txn_first_offset is not None:
            raise InvalidProducerEpochError(
                f"{self.topic_partition}: a marker of producer {self.producer_id} at offset {offset} has epoch "
                f"{epoch}, but must have a higher epoch than the open transaction"
            )

    def _check_sequence(self, epoch: int, sequence: int, offset: int) -> None:
        updated, verification = self.updated, self.verification
        is_unknown = updated.producer_epoch == NO_PRODUCER_EPOCH
        if verification is not None and verification.adds_partition and is_unknown and sequence != 0:
            raise self._out_of_order(sequence, offset, "a transaction of version 2 must start at sequence 0")
        if verification is not None and sequence > verification.lowest_sequence:
            raise self._out_of_order(sequence, offset, f"expected sequence {verification.lowest_sequence} first")
        if epoch != updated.producer_epoch:
            if sequence != 0 and updated.producer_epoch != NO_PRODUCER_EPOCH:
                raise self._out_of_order(sequence, offset, f"epoch {epoch} must start at sequence 0")
            return
        if not updated.is_empty:
            last = updated.last_sequence
        elif epoch == self._current_epoch:
            last = self._current_last_sequence
        else:
            last = NO_SEQUENCE
        if sequence != increment_sequence(last, 1) and self._current_epoch != NO_PRODUCER_EPOCH:
            raise self._out_of_order(sequence, offset, f"the last sequence is {last}")

    def _out_of_order(self, sequence: int, offset: int, why: str) -> OutOfOrderSequenceError:
        return OutOfOrderSequenceError(
            f"{self.topic_partition}: sequence {sequence} of producer {self.producer_id} at offset {offset} is out of "
            f"order: {why}"
        )

    def _append_marker(self, marker: EndTxnMarker, epoch: int, offset: int, timestamp: int) -> CompletedTxn | None:
        updated = self.updated
        self._check_epoch(epoch, offset)
        if updated.coordinator_epoch > marker.coordinator_epoch:
            message = (
                f"{self.topic_partition}: a marker of producer {self.producer_id} at offset {offset} has coordinator "
                f"epoch {marker.coordinator_epoch}, but the current coordinator epoch is {updated.coordinator_epoch}"
            )
            if self.origin is not AppendOrigin.REPLICATION:
                raise TransactionCoordinatorFencedError(message)
            logger.warning("%s", message)
        return updated.add_marker(marker, epoch, offset, timestamp)
