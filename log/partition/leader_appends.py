"""A leader's append: numbering checked batches and writing them, with one write for consecutive small ones.

The log, the producer state and each batch's outcome are those of appending the batches one by one; only the sparse
indexes differ, which get at most one entry for each write, as a follower's do.

A batch inside the active segment's window needs nothing but its producer's check and the write. For any other,
`_do_what_is_due` comes first. A failed check must leave what Kafka leaves, so the order is Kafka's: leader epoch, size
limit, roll, producer state, write.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from itertools import chain
from struct import Struct
from types import MappingProxyType
from typing import Any, Final

from odradek.log.errors import InvalidTxnStateError, RecordBatchTooLargeError
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.producers.earlier_batches import recall_earlier_batches
from odradek.log.producers.entry import (
    BatchMetadata,
    CompletedTxn,
    ProducerAppendInfo,
    ProducerStateEntry,
    VerificationGuard,
)
from odradek.log.records.append_types import AppendOrigin, CheckedBatch, Conversion, refused
from odradek.log.records.batch import LOG_OVERHEAD, MAGIC_OFFSET, RecordBatch
from odradek.log.records.budget import Budget
from odradek.log.records.traits import CONTROL, NEEDS_APPEND_TIME, NEEDS_CREATE_TIME, REBUILT, REFUSED, TRANSACTIONAL
from odradek.log.records.validation.batch_checks import check_batch, check_own

MAX_BATCHES_PER_WRITE: Final = 128
"""Bounds the batch headers that a read scans from an index entry."""
_MAX_PARTS: Final = 2 * MAX_BATCHES_PER_WRITE
_MAX_JOINED_BYTES: Final = 128 << 10
"""Beyond this, copying batches into one buffer costs more than another write."""

_COORDINATOR: Final = AppendOrigin.COORDINATOR
_STAMPED: Final = NEEDS_APPEND_TIME | NEEDS_CREATE_TIME
_NOT_AS_SENT: Final = _STAMPED | REBUILT | REFUSED
_assigned: Final = Struct(">qii").pack  # base offset, length, leader epoch

_Sent = tuple[Any, CheckedBatch]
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

    A batch that is not in `aside` was stored as sent, and `offsets` has its first offset. `aside` has the error of any
    other, or the details of an append that has done more. `size` counts the bytes written.
    """

    guards: Mapping[Any, VerificationGuard | None] = MappingProxyType({})
    """For the transactional batches that were verified with their coordinator."""
    transaction_versions: Mapping[Any, int] = MappingProxyType({})
    """For the markers whose coordinator has named one."""
    awaits_flush = False
    """Whether `flush.messages` has asked for a sync, for which acks=1 waits too."""

    def __init__(self, origin: AppendOrigin, needs_all_replicas: Callable[[Any], bool]) -> None:
        """`needs_all_replicas` says whether a sender has asked for acks=all."""
        self.origin = origin
        self.needs_all_replicas = needs_all_replicas
        self.batches: dict[Any, CheckedBatch] = {}
        self.offsets: dict[Any, int] = {}
        self.aside: dict[Any, LogAppendInfo | Exception] = {}
        self.size = 0
        self.first_offset = self.end_offset = self.log_start_offset = -1

    def add(self, sent: Iterable[tuple[Any, Any]], log: PartitionLog | Exception) -> None:
        """Check the records of senders, whatever that costs. Call it without a lock; an error stands for no log."""
        if isinstance(log, Exception):
            self.batches |= {sender: refused(records, log) for sender, records in sent}
            return
        config, is_own = log.local.config, self.origin is _COORDINATOR
        for sender, records in sent:
            try:
                self.batches[sender] = (is_own and check_own(records, config)) or check_batch(
                    records, self.origin, config, Budget(log.env.clock.wall_ms(), log.env.clock.monotonic_ns)
                )
            except Exception as error:
                self.batches[sender] = refused(records, error)

    def fail(self, error: Exception) -> None:
        """Fail every batch."""
        self.aside = dict.fromkeys(self.batches, error)

    def has_failed(self, sender: Any) -> bool:
        return isinstance(self.aside.get(sender), Exception)

    def info(self, sender: Any, leader_epoch: int = -1) -> LogAppendInfo:
        """The outcome of a batch in full. Raises its error if it has failed."""
        outcome = self.aside.get(sender)
        if isinstance(outcome, Exception):
            raise outcome
        if outcome is None:
            batch = self.batches[sender]
            return _details(batch, self.offsets[sender], self.log_start_offset, leader_epoch)
        return outcome


def write_run(log: PartitionLog, run: Run, batches: dict[Any, CheckedBatch], leader_epoch: int) -> None:
    """Write batches of the run in order and note their outcomes. A sync must follow if `is_flush_due`."""
    with log.lock:
        run.first_offset, run.log_start_offset = log.local.end.message_offset, log.start.offset
        rest = iter(batches.items())
        following = _write_leading(log, run, rest, leader_epoch)
        while following:
            following = _write_leading(log, run, chain((following,), rest), leader_epoch)
        run.end_offset = log.local.end.message_offset


def is_stored(log: PartitionLog, batch: CheckedBatch) -> bool:
    """Whether a client's batch repeats an earlier one, so that its append would write nothing."""
    if batch.producer_id < 0 or batch.traits & REFUSED:
        return False
    with log.lock:
        entry = log.producers.last_entry(batch.producer_id)
        return entry is not None and _find_duplicate(log, entry, RecordBatch(batch.data)) is not None


def is_flush_due(log: PartitionLog) -> bool:
    """Whether `flush.messages` asks for a flush."""
    local = log.local
    start = local.end[0] - local.config.flush_messages
    return start >= local.recovery_point and start >= local.synced[0]


class _ProducerChanges:
    """The changes of producer state in one write, other than a sequence that continues."""

    __slots__ = ("completed", "opened", "updates")

    def __init__(self) -> None:
        self.opened: list[tuple[ProducerStateEntry, int]] = []
        """Sequences that continue with a new transaction, and its first offset."""
        self.updates: dict[int, ProducerAppendInfo] = {}
        self.completed: list[CompletedTxn] = []


def _write_leading(log: PartitionLog, run: Run, batches: Iterator[_Sent], leader_epoch: int) -> _Sent | None:
    """Handle the first batch, and those after it that can share its write. Returns the next, which it has taken."""
    local, offsets = log.local, run.offsets
    first = offset = local.end[0]
    segment = local.segments.active
    epoch, max_size, latest, last_indexable = segment.window
    room = max_size - segment.records.size if epoch == leader_epoch else -1
    if room > _MAX_JOINED_BYTES:
        room = _MAX_JOINED_BYTES
    max_timestamp = offset_of_max = -1
    parts: list[Any] = []
    continued: dict[int, Any] = {}  # by producer id: what `add_next` needs, or None if the producer is in `changes`
    changes = following = None
    for sender, batch in batches:
        data, traits, delta, timestamp, producer, producer_epoch, sequence, _, _, _ = batch
        try:
            if traits & _NOT_AS_SENT:
                data, timestamp = _finish(log, run, sender, batch, offset, leader_epoch)
            size, last_offset = len(data), offset + delta
            if size > room or timestamp > latest or last_offset > last_indexable or producer in continued:
                if parts:
                    following = sender, batch
                    break
                room, latest, last_indexable = _do_what_is_due(log, leader_epoch, size, timestamp, last_offset)
            if producer >= 0:
                entry = log.producers.continued_entry(producer, producer_epoch, sequence, traits & TRANSACTIONAL != 0)
                if entry is not None and not traits & CONTROL:
                    continued[producer] = entry, last_offset, delta, timestamp
                elif traits & (TRANSACTIONAL | CONTROL) == TRANSACTIONAL and (
                    entry := log.producers.opening_entry(producer, producer_epoch, sequence, run.guards.get(sender))
                ):
                    continued[producer] = entry, last_offset, delta, timestamp
                    changes = changes or _ProducerChanges()
                    changes.opened.append((entry, offset))
                else:
                    changes = changes or _ProducerChanges()
                    if (earlier := _check_producer(log, run, sender, data, offset, changes)) is not None:
                        _answer_duplicate(run, sender, offset, leader_epoch, earlier)
                        continue
                    continued[producer] = None
                    if changes.completed and changes.completed[-1].is_aborted:
                        room = 0  # it is indexed with the state right after it
        except Exception as error:
            run.aside[sender] = _storage_error(log, error)
            continue
        if timestamp > max_timestamp:
            max_timestamp, offset_of_max = timestamp, last_offset
        parts += _assigned(offset, size - LOG_OVERHEAD, leader_epoch), data[MAGIC_OFFSET:]
        offsets[sender], offset, last_data = offset, last_offset + 1, data
        room = room - size if len(parts) < _MAX_PARTS else 0
    if parts:
        try:
            data = b"".join(parts) if len(parts) > 2 or type(last_data) is bytes else _in_place(last_data, parts)
            _write(log, data, first, offset, max_timestamp, offset_of_max, continued, changes)
            run.size += len(data)
        except Exception as error:
            failure = _storage_error(log, error)
            run.aside |= {sender: failure for sender, written in offsets.items() if written >= first}
    return following


def _finish(
    log: PartitionLog, run: Run, sender: Any, checked: CheckedBatch, offset: int, leader_epoch: int
) -> tuple[Any, int]:
    """The final bytes and timestamp of a batch that is not stored as sent. Raises the error of a refused one."""
    if isinstance(checked.detail, Exception):
        _make_writable(log)
        raise checked.detail
    info = run.aside[sender] = _details(checked, offset, log.log_start_offset, leader_epoch)
    if not checked.traits & _STAMPED:
        return checked.data, checked.max_timestamp
    stamped = checked.stamped(log.env.clock.wall_ms())
    info.max_timestamp = stamped.max_timestamp
    if checked.traits & NEEDS_APPEND_TIME:
        info.log_append_time = stamped.max_timestamp
    return stamped.buffer, stamped.max_timestamp


def _make_writable(log: PartitionLog) -> None:
    if log.offline:
        raise log.offline_error()
    log.maybe_flush_metadata_file()


def _do_what_is_due(
    log: PartitionLog, leader_epoch: int, size: int, timestamp: int, last_offset: int
) -> tuple[int, int, int]:
    """Prepare the log for the first batch of a write, and open the window again.

    Returns the bytes, the timestamp and the offset up to which the write can grow.
    """
    _make_writable(log)
    local = log.local
    config, segment = local.config, local.segments.active
    if leader_epoch >= 0:
        log.leader_epoch_cache.assign(leader_epoch, local.end.message_offset)
    if segment.should_roll(timestamp, last_offset, size, log.env.clock.wall_ms()):
        if size > config.segment_bytes:
            raise RecordBatchTooLargeError(
                f"{log.topic_partition}: the batches ({size} bytes) exceed segment.bytes ({config.segment_bytes})"
            )
        segment = log.roll(local.end.message_offset)
    segment.open_window(leader_epoch)
    _, max_size, latest, last_indexable = segment.window
    return min(max_size - segment.size, _MAX_JOINED_BYTES), latest, last_indexable


def _check_producer(
    log: PartitionLog, run: Run, sender: Any, data: Any, offset: int, changes: _ProducerChanges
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
            raise InvalidTxnStateError(
                f"{log.topic_partition}: the transaction of producer {producer_id} with epoch "
                f"{batch.producer_epoch} is not verified"
            )
    update = producers.prepare_update(producer_id, run.origin)
    txn = update.append(batch, run.transaction_versions.get(sender, 0))
    changes.updates[producer_id] = update
    if txn is not None:
        changes.completed.append(txn)
    return None


def _find_duplicate(log: PartitionLog, entry: ProducerStateEntry, batch: RecordBatch) -> BatchMetadata | None:
    duplicate = entry.find_duplicate(batch)
    if duplicate is None and entry.is_cut and entry.is_out_of_order(batch):
        recall_earlier_batches(entry, log.local.segments)
        duplicate = entry.find_duplicate(batch)
    return duplicate


def _in_place(data: Any, parts: list[Any]) -> Any:
    """A lone batch, which may be large, with its offset and leader epoch: in its own buffer if that is writable."""
    if memoryview(data).readonly:
        return b"".join(parts)
    data[:MAGIC_OFFSET] = parts[0]
    return data


def _write(
    log: PartitionLog,
    data: Any,
    first_offset: int,
    end_offset: int,
    max_timestamp: int,
    offset_of_max: int,
    continued: dict[int, Any],
    changes: _ProducerChanges | None,
) -> None:
    """Write numbered batches, then update their producers."""
    try:
        log.local.append(first_offset, end_offset - 1, max_timestamp, offset_of_max, data)
    except OSError as error:
        raise log.access_error(f"appending to {log.topic_partition}", error) from error
    if continued:
        for entry, last_offset, delta, timestamp in filter(None, continued.values()):
            entry.add_next(last_offset, delta, timestamp)
    if changes is None:
        log.producers.map_end_offset = end_offset
    else:
        for entry, opened_at in changes.opened:
            log.producers.open_transaction(entry, opened_at)
        log.after_append(end_offset - 1, changes.updates, changes.completed)


def _details(batch: CheckedBatch, offset: int, log_start_offset: int, leader_epoch: int) -> LogAppendInfo:
    last_offset = offset + batch.last_offset_delta
    return LogAppendInfo(
        offset, last_offset, batch.max_timestamp, last_offset, -1, log_start_offset, leader_epoch, len(batch.data),
        False, batch.conversion,
    )  # fmt: skip


def _answer_duplicate(run: Run, sender: Any, offset: int, leader_epoch: int, earlier: BatchMetadata) -> None:
    run.offsets[sender] = offset
    info = run.aside[sender] = run.info(sender, leader_epoch)
    run.offsets[sender] = info.first_offset = earlier.first_offset
    info.last_offset, info.log_append_time, info.duplicate = earlier.last_offset, earlier.timestamp, True


def _storage_error(log: PartitionLog, error: Exception) -> Exception:
    """An OSError takes the log directory offline."""
    if not isinstance(error, OSError):
        return error
    failure = log.storage_error(f"appending to {log.topic_partition}", error)
    failure.__cause__ = error
    return failure
