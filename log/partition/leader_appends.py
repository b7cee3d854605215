"""The batches of a leader's append and their outcomes, and the checks that decide which of them share a write.

`PartitionLog.append_as_leader` does the writing. The log, the producer state and each batch's outcome are those of
appending the batches one by one; only the sparse indexes differ, which get at most one entry for each write, as a
follower's do.

A batch inside the active segment's window needs nothing but its producer's check and the write. For any other,
`do_what_is_due` comes first. A failed check must leave what Kafka leaves, so the order is Kafka's: leader epoch, size
limit, roll, producer state, write.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import Any, Final, Protocol

from odradek.log.errors import FillError, InvalidTxnStateError, OutdatedVerificationError
from odradek.log.partition.local.access import LogAccess
from odradek.log.partition.local.local_log import LocalLog
from odradek.log.partition.shared_write import SharedWrite
from odradek.log.producers.earlier_batches import recall_earlier_batches
from odradek.log.producers.entry import (
    BatchMetadata,
    CompletedTxn,
    ProducerAppendInfo,
    ProducerStateEntry,
    VerificationGuard,
)
from odradek.log.producers.state import ProducerStateManager
from odradek.log.records.append_types import AppendOrigin, Conversion, conversion_of, stamped
from odradek.log.records.batch import RecordBatch
from odradek.log.records.checked import CheckedBatch
from odradek.log.records.traits import NEEDS_APPEND_TIME, NEEDS_CREATE_TIME, REFUSED
from odradek.log.records.validation.copied import CopiedBatches
from odradek.log.segments.segment import LogSegment
from odradek.platform.traced_lock import TracedLock

_STAMPED: Final = NEEDS_APPEND_TIME | NEEDS_CREATE_TIME

Sent = tuple[Any, CheckedBatch]
"""A sender and its batch."""


@dataclass(slots=True)
class LogAppendInfo:
    """Offsets, timestamps and sizes of one append to one partition.

    `first_offset` and `last_offset` are -1 if nothing was appended. `max_timestamp` is the largest record timestamp
    in ms, and `offset_of_max_timestamp` the last offset of the first batch that has it. `log_append_time` is -1 unless
    the topic uses LogAppendTime. `valid_bytes` are the bytes written. A `duplicate` is a batch that was written before:
    the offsets are those of then, and nothing was written. `conversion`: see `ValidatedRecords`.
    """

    first_offset: int = -1
    last_offset: int = -1
    max_timestamp: int = -1
    offset_of_max_timestamp: int = -1
    log_append_time: int = -1
    log_start_offset: int = -1
    last_leader_epoch: int = -1
    valid_bytes: int = 0
    duplicate: bool = False
    conversion: Conversion | None = None


class Run:
    """The batches that one partition takes together, and their outcomes. Each is under a key for its sender.

    A batch that is not in `special_results` was stored as sent, and `offsets` has its first offset. The special
    result of any other is its error, or the details of an append that has done more. `size` counts the bytes written.
    """

    guards: Mapping[Any, VerificationGuard | None] = MappingProxyType({})
    """For the transactional batches that were verified with their coordinator."""
    transaction_versions: Mapping[Any, int] = MappingProxyType({})
    """For the markers whose coordinator has named one."""
    first_offset = end_offset = log_start_offset = -1
    awaits_flush = False
    """Whether `flush.messages` has asked for a sync, for which acks=1 waits too."""
    is_replicated = False
    """Whether the in-sync replicas had all of it when the append returned."""

    def __init__(self, origin: AppendOrigin, needs_all_replicas: Callable[[Any], bool]) -> None:
        """`needs_all_replicas` says whether a sender has asked for acks=all."""
        self.origin = origin
        self.needs_all_replicas = needs_all_replicas
        self.batches: dict[Any, CheckedBatch] = {}
        self.offsets: dict[Any, int] = {}
        self.special_results: dict[Any, LogAppendInfo | Exception] = {}
        self.size = 0

    def fail(self, error: Exception) -> None:
        """Fail every batch."""
        self.special_results = dict.fromkeys(self.batches, error)

    def has_failed(self, sender: Any) -> bool:
        return isinstance(self.special_results.get(sender), Exception)

    def info(self, sender: Any, leader_epoch: int = -1) -> LogAppendInfo:
        """The outcome of a batch in full. Raises its error if it has failed."""
        outcome = self.special_results.get(sender)
        if isinstance(outcome, Exception):
            raise outcome
        if outcome is None:
            batch = self.batches[sender]
            return _details(batch, self.offsets[sender], self.log_start_offset, leader_epoch)
        return outcome


class LedLog(Protocol):
    """What the checks of a leader's append need of a `PartitionLog`, whose module imports this one.

    A write calls `make_room` in the middle of its loop, because only a checked batch shows whether the segment must
    roll, and the roll must come before that batch's producer is checked.
    """

    access: LogAccess
    local: LocalLog
    lock: TracedLock
    producers: ProducerStateManager

    @property
    def log_start_offset(self) -> int: ...

    def make_writable(self) -> None: ...

    def make_room(self, leader_epoch: int, size: int, timestamp: int, last_offset: int) -> LogSegment: ...


def is_stored(log: LedLog, batch: CheckedBatch) -> bool:
    """Whether a client's batch repeats an earlier one, so that its append would write nothing."""
    if batch.producer_id < 0 or batch.traits & REFUSED:
        return False
    with log.lock:
        entry = log.producers.last_entry(batch.producer_id)
        return entry is not None and _find_duplicate(log, entry, RecordBatch(batch.data)) is not None


class _ProducerChanges:
    """The changes of producer state in one write, other than a sequence that continues."""

    __slots__ = ("completed", "opened", "updates")

    def __init__(self) -> None:
        self.opened: list[tuple[ProducerStateEntry, int]] = []
        """Sequences that continue with a new transaction, and its first offset."""
        self.updates: dict[int, ProducerAppendInfo] = {}
        self.completed: list[CompletedTxn] = []


class LeaderWrite(SharedWrite):
    """Takes the batches of a run that can share one write to its log.

    It has no `__init__`, so that creating one runs only the compiled one of `SharedWrite`. Its creator,
    `PartitionLog._write_leading`, must therefore assign the four attributes below.
    """

    __slots__ = ("changes", "leader_epoch", "log", "run")

    log: LedLog
    run: Run
    leader_epoch: int
    changes: _ProducerChanges | None

    def finish(self, sender: Any, batch: CheckedBatch) -> CheckedBatch:
        log = self.log
        if isinstance(batch.detail, Exception):
            log.make_writable()
            raise batch.detail
        if isinstance(batch.detail, CopiedBatches):
            topic = log.local.topic_partition.topic
            raise FillError(f"The topic {topic} is not being filled, so it takes no copied batches")
        info = self.run.special_results[sender] = _details(batch, self.offset, log.log_start_offset, self.leader_epoch)
        if not batch.traits & _STAMPED:
            return batch
        final, timed = batch.copy(), stamped(batch, log.local.env.clock.wall_ms())
        final.data = timed.buffer
        final.max_timestamp = info.max_timestamp = timed.max_timestamp
        if batch.traits & NEEDS_APPEND_TIME:
            info.log_append_time = timed.max_timestamp
        return final

    def do_what_is_due(self, size: int, timestamp: int, last_offset: int) -> None:
        segment = self.log.make_room(self.leader_epoch, size, timestamp, last_offset)
        _, max_size, latest, last_indexable = segment.window
        self.limit(max_size - segment.size, latest, last_indexable)

    def open_transaction(self, sender: Any, batch: CheckedBatch) -> ProducerStateEntry | None:
        guard = self.run.guards.get(sender)
        entry = self.log.producers.opening_entry(batch.producer_id, batch.producer_epoch, batch.base_sequence, guard)
        if entry is not None:
            changes = self.changes = self.changes or _ProducerChanges()
            changes.opened.append((entry, self.offset))
        return entry

    def check_producer(self, sender: Any, batch: CheckedBatch) -> bool:
        changes = self.changes = self.changes or _ProducerChanges()
        if (earlier := _check_producer(self.log, self.run, sender, batch.data, self.offset, changes)) is not None:
            _answer_duplicate(self.run, sender, self.offset, self.leader_epoch, earlier)
            return False
        if changes.completed and changes.completed[-1].is_aborted:
            self.room = 0  # it is indexed with the state right after it
        return True

    def fail(self, sender: Any, error: Exception) -> None:
        self.run.special_results[sender] = append_error(self.log.access, error)


def _check_producer(
    log: LedLog, run: Run, sender: Any, data: Any, offset: int, changes: _ProducerChanges
) -> BatchMetadata | None:
    """Check the epoch, sequence and transaction of a batch that does not simply continue its producer's sequence.

    Returns the earlier batch that it repeats, if it does.
    """
    batch, producers = RecordBatch(data), log.producers
    batch.base_offset = offset
    producer_id = batch.producer_id
    if run.origin is AppendOrigin.CLIENT:
        entry = producers.last_entry(producer_id)
        if entry is not None and (duplicate := _find_duplicate(log, entry, batch)) is not None:
            return duplicate
        # A late write is rejected below, for its epoch.
        is_late = entry is not None and entry.has_ended(batch.producer_epoch)
        if batch.is_transactional and not is_late and not producers.is_verified(batch, run.guards.get(sender)):
            if (guard := run.guards.get(sender)) is not None and guard.issuer is not producers:
                raise OutdatedVerificationError(
                    f"{log.local.topic_partition}: the log has moved during the verification"
                )
            raise InvalidTxnStateError(
                f"{log.local.topic_partition}: the transaction of producer {producer_id} with epoch "
                f"{batch.producer_epoch} is not verified"
            )
    update = producers.prepare_update(producer_id, run.origin)
    txn = update.append(batch, run.transaction_versions.get(sender, 0))
    changes.updates[producer_id] = update
    if txn is not None:
        changes.completed.append(txn)
    return None


def _find_duplicate(log: LedLog, entry: ProducerStateEntry, batch: RecordBatch) -> BatchMetadata | None:
    duplicate = entry.find_duplicate(batch)
    if duplicate is None and entry.is_cut and entry.is_out_of_order(batch):
        recall_earlier_batches(entry, log.local.segments)
        duplicate = entry.find_duplicate(batch)
    return duplicate


def _details(batch: CheckedBatch, offset: int, log_start_offset: int, leader_epoch: int) -> LogAppendInfo:
    last_offset = offset + batch.last_offset_delta
    return LogAppendInfo(
        offset, last_offset, batch.max_timestamp, last_offset, -1, log_start_offset, leader_epoch, len(batch.data),
        False, conversion_of(batch),
    )  # fmt: skip


def _answer_duplicate(run: Run, sender: Any, offset: int, leader_epoch: int, earlier: BatchMetadata) -> None:
    run.offsets[sender] = offset
    info = run.special_results[sender] = run.info(sender, leader_epoch)
    run.offsets[sender] = info.first_offset = earlier.first_offset
    info.last_offset, info.log_append_time, info.duplicate = earlier.last_offset, earlier.timestamp, True


def append_error(access: LogAccess, error: Exception) -> Exception:
    """Turn an OSError into a `StorageError`, which takes the log directory offline. Other errors stay as they are."""
    if not isinstance(error, OSError):
        return error
    failure = access.storage_error(f"appending to {access.local.topic_partition}", error)
    failure.__cause__ = error
    return failure
