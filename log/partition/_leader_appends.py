"""A leader's append: numbering checked batches and writing them, with one write for consecutive small ones.

The log, the producer state and each batch's outcome are those of appending the batches one by one; only the sparse
indexes differ, which get at most one entry for each write, as a follower's do. A failed check must leave what Kafka
leaves, so the order is Kafka's: leader epoch, size limit, roll, producer state, write.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from struct import Struct
from typing import Any, Final

from odradek.log.errors import InvalidTxnStateError, LogError, RecordBatchTooLargeError
from odradek.log.files.segment import MAX_RELATIVE_OFFSET, LogSegment
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.producers.earlier_batches import recall_earlier_batches
from odradek.log.producers.producer_entry import BatchMetadata, CompletedTxn, ProducerAppendInfo, VerificationGuard
from odradek.log.records._append_types import AppendOrigin, CheckedBatch
from odradek.log.records._batch_checks import check_batch
from odradek.log.records._budget import Budget
from odradek.log.records.batch import (
    CONTROL_MASK,
    LOG_APPEND_TIME,
    LOG_OVERHEAD,
    MAGIC_OFFSET,
    TRANSACTIONAL_MASK,
    RecordBatch,
)
from odradek.log.records.validation import Conversion

MAX_BATCHES_PER_WRITE: Final = 128
"""Bounds the batch headers that a read scans from an index entry."""
_MAX_JOINED_BYTES: Final = 128 << 10
"""Beyond this, copying batches into one buffer costs more than another write."""

_ASSIGNED: Final = Struct(">qii")  # base offset, length, leader epoch
_assigned: Final = _ASSIGNED.pack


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

    @property
    def message_count(self) -> int:
        """Offsets taken by the append."""
        return self.last_offset - self.first_offset + 1 if self.first_offset >= 0 else 0


class Append:
    """One batch for a partition, and its outcome.

    `needs_all_replicas` is acks=all. `outcome` stays None if the batch was stored as sent from `first_offset` to
    `last_offset`; otherwise it is the error, or the details of an append that has done more.
    """

    __slots__ = (
        "checked",
        "first_offset",
        "guard",
        "last_offset",
        "needs_all_replicas",
        "outcome",
        "records",
        "sender",
    )

    first_offset: int
    last_offset: int
    transaction_version = 0
    """Set only in a `MarkerAppend`."""

    def __init__(
        self, records: Any, needs_all_replicas: bool, sender: Any = None, guard: VerificationGuard | None = None
    ) -> None:
        """`sender` is the caller's, to find the request again."""
        self.records = records
        self.needs_all_replicas = needs_all_replicas
        self.sender = sender
        self.guard = guard
        self.checked: CheckedBatch | None = None
        self.outcome: LogAppendInfo | Exception | None = None

    def info(self, log_start_offset: int, leader_epoch: int) -> LogAppendInfo:
        """The outcome in full. Raises the error of a failed append."""
        outcome, checked = self.outcome, self.checked
        if isinstance(outcome, Exception):
            raise outcome
        assert checked is not None, "the batch has not been appended"
        return outcome or LogAppendInfo(
            self.first_offset, self.last_offset, checked.max_timestamp, self.last_offset, -1, log_start_offset,
            leader_epoch, len(checked.data), False, checked.conversion,
        )  # fmt: skip


class MarkerAppend(Append):
    """A transaction marker whose coordinator has named its transaction version."""

    __slots__ = ("transaction_version",)

    def __init__(self, records: Any, needs_all_replicas: bool, transaction_version: int) -> None:
        super().__init__(records, needs_all_replicas)
        self.transaction_version = transaction_version


def check_appends(log: PartitionLog, appends: Sequence[Append], origin: AppendOrigin) -> None:
    """Check the batches that their sender has not checked, whatever that costs. Call it without a lock."""
    for append in appends:
        if append.checked is None and append.outcome is None:
            try:
                clock = log.env.clock
                budget = Budget(clock.wall_ms(), clock.monotonic_ns)
                append.checked = check_batch(append.records, origin, log.local.config, budget)
            except Exception as error:
                append.outcome = as_outcome(error)


def as_outcome(error: Exception) -> Exception:
    """The error of a check. A refusal loses its traceback, whose frames would keep the expanded records."""
    return error.with_traceback(None) if isinstance(error, LogError) else error


def write_appends(log: PartitionLog, appends: Sequence[Append], leader_epoch: int, origin: AppendOrigin) -> int:
    """Write the checked batches in order and set the outcome of each; `flush_appends` must follow if `is_flush_due`.

    Returns the bytes of all batches if each was stored as sent, otherwise -1.
    """
    with log.lock:
        count, size = _write_leading(log, appends, leader_epoch, origin)
        while count < len(appends):
            more, written = _write_leading(log, appends[count : count + MAX_BATCHES_PER_WRITE], leader_epoch, origin)
            count, size = count + more, size + written if size >= 0 <= written else -1
    return size


def is_flush_due(log: PartitionLog) -> bool:
    """Whether `flush.messages` asks for a flush."""
    local = log.local
    return local.end[0] - local.recovery_point >= local.config.flush_messages


def flush_appends(log: PartitionLog, appends: Sequence[Append]) -> bool:
    """Flush the log, without a lock. False if that fails, and with it every append that has not failed before."""
    try:
        log.flush()
    except Exception as error:
        _fail([append for append in appends if not isinstance(append.outcome, Exception)], error)
        return False
    return True


class _ProducerChanges:
    """The changes of producer state in one write, other than a sequence that continues."""

    __slots__ = ("completed", "updates")

    def __init__(self) -> None:
        self.updates: dict[int, ProducerAppendInfo] = {}
        self.completed: list[CompletedTxn] = []


def _write_leading(
    log: PartitionLog, appends: Sequence[Append], leader_epoch: int, origin: AppendOrigin
) -> tuple[int, int]:
    """Handle the first batch, and those after it that can share its write.

    Returns their number, and their bytes if each was stored as sent, otherwise -1.
    """
    if (log.offline or log.metadata_dirty) and not _make_writable(log, appends):
        return len(appends), -1
    offset, now_ms = log.local.end[0], log.env.clock.wall_ms()
    count = size = 0
    max_timestamp = offset_of_max = -1
    as_sent = True
    taken: list[tuple[Append, Any]] = []
    continued: dict[int, Any] = {}  # by producer id: what `add_next` needs, or None if the producer is in `changes`
    changes = None
    for append in appends:
        checked = append.checked
        if checked is None:
            count, as_sent = count + 1, False
            continue
        try:
            data, attributes, delta, timestamp, producer, epoch, sequence, stamp, _, rebuilt = checked
            if stamp is not None:
                batch = checked.stamped(now_ms)
                data, timestamp = batch.buffer, batch.max_timestamp
            last_offset, joined = offset + delta, size + len(data)
            if not taken:
                active, room = _begin_write(log, leader_epoch, joined, timestamp, last_offset, now_ms)
                last_indexable = active.base_offset + MAX_RELATIVE_OFFSET
            elif (
                joined > room or producer in continued or count >= MAX_BATCHES_PER_WRITE or last_offset > last_indexable
            ) or (timestamp > max_timestamp and active.should_roll(timestamp, last_offset, joined, now_ms)):
                break
            append.first_offset, append.last_offset = offset, last_offset
            if stamp is not None or rebuilt is not None:
                append.outcome, as_sent = _details(log, append, timestamp, leader_epoch), False
            if producer >= 0:
                entry = log.producers.continued_entry(producer, epoch, sequence, attributes & TRANSACTIONAL_MASK != 0)
                if entry is not None and not attributes & CONTROL_MASK:
                    continued[producer] = entry, last_offset, delta, timestamp
                else:
                    changes = changes or _ProducerChanges()
                    if (duplicate := _check_producer(log, append, data, origin, changes)) is not None:
                        _answer_duplicate(append, _details(log, append, timestamp, leader_epoch), duplicate)
                        count, as_sent = count + 1, False
                        continue
                    continued[producer] = None
                    room = 0 if changes.completed else room  # an abort is indexed with the state right after it
        except Exception as error:
            append.outcome = _storage_error(log, error)
            count, as_sent = count + 1, False
            continue
        if timestamp > max_timestamp:
            max_timestamp, offset_of_max = timestamp, last_offset
        taken.append((append, data))
        count, size, offset = count + 1, joined, last_offset + 1
    if taken and not _write(log, taken, leader_epoch, max_timestamp, offset_of_max, continued, changes):
        return count, -1
    return count, size if as_sent else -1


def _make_writable(log: PartitionLog, appends: Sequence[Append]) -> bool:
    """False, having failed the appends, if the log is offline or its topic id cannot be written."""
    try:
        if log.offline:
            raise log.offline_error()
        log.maybe_flush_metadata_file()
    except Exception as error:
        _fail(appends, error)
        return False
    return True


def _begin_write(
    log: PartitionLog, leader_epoch: int, size: int, timestamp: int, last_offset: int, now_ms: int
) -> tuple[LogSegment, int]:
    """Prepare the log for the first batch of a write. Returns its segment, and the size up to which others may join."""
    local = log.local
    config, active = local.config, local.segments.active
    if leader_epoch >= 0:
        log.leader_epoch_cache.assign(leader_epoch, local.end[0])
    if active.should_roll(timestamp, last_offset, size, now_ms):
        if size > config.segment_bytes:
            raise RecordBatchTooLargeError(
                f"{log.topic_partition}: the batches ({size} bytes) exceed segment.bytes ({config.segment_bytes})"
            )
        active = log.roll(local.end[0])
    used = active.records.size
    if not used or not config.shares_writes:  # the age of a segment counts from the timestamp of its first write
        return active, 0
    room = config.segment_bytes - used
    return active, room if room < _MAX_JOINED_BYTES else _MAX_JOINED_BYTES


def _check_producer(
    log: PartitionLog, append: Append, data: Any, origin: AppendOrigin, changes: _ProducerChanges
) -> BatchMetadata | None:
    """Check the epoch, sequence and transaction of a batch that does not simply continue its producer's sequence.

    Returns the earlier batch that it repeats, if it does.
    """
    batch, producers = RecordBatch(data), log.producers
    batch.base_offset = append.first_offset
    producer_id = batch.producer_id
    if origin is AppendOrigin.CLIENT:
        entry = producers.last_entry(producer_id)
        if entry is not None:
            duplicate = entry.find_duplicate(batch)
            if duplicate is None and entry.is_cut and entry.is_out_of_order(batch):
                recall_earlier_batches(entry, log.local.segments)
                duplicate = entry.find_duplicate(batch)
            if duplicate is not None:
                return duplicate
        # A late write is rejected below, for its epoch.
        is_late = entry is not None and entry.has_ended(batch.producer_epoch)
        if batch.is_transactional and not is_late and not producers.is_verified(batch, append.guard):
            raise InvalidTxnStateError(
                f"{log.topic_partition}: the transaction of producer {producer_id} with epoch "
                f"{batch.producer_epoch} is not verified"
            )
    update = producers.prepare_update(producer_id, origin)
    txn = update.append(batch, append.transaction_version)
    changes.updates[producer_id] = update
    if txn is not None:
        changes.completed.append(txn)
    return None


def _write(
    log: PartitionLog,
    taken: list[tuple[Append, Any]],
    leader_epoch: int,
    max_timestamp: int,
    offset_of_max: int,
    continued: dict[int, Any],
    changes: _ProducerChanges | None,
) -> bool:
    """Write the batches with their offsets, then update the producers. False, having failed them, if that fails."""
    first, data = taken[0]
    try:
        if len(taken) == 1 and type(data) is not bytes and not memoryview(data).readonly:
            append = first
            _ASSIGNED.pack_into(data, 0, first.first_offset, len(data) - LOG_OVERHEAD, leader_epoch)
        else:
            parts: list[Any] = []
            for append, data in taken:
                parts += _assigned(append.first_offset, len(data) - LOG_OVERHEAD, leader_epoch), data[MAGIC_OFFSET:]
            data = b"".join(parts)
        try:
            log.local.append(first.first_offset, append.last_offset, max_timestamp, offset_of_max, data)
        except OSError as error:
            raise log.access_error(f"appending to {log.topic_partition}", error) from error
        if continued:
            for entry, last_offset, delta, timestamp in filter(None, continued.values()):
                entry.add_next(last_offset, delta, timestamp)
        if changes is None:
            log.after_append(append.last_offset, None, ())
        else:
            log.after_append(append.last_offset, changes.updates, changes.completed)
    except Exception as error:
        _fail([append for append, _ in taken], _storage_error(log, error))
        return False
    return True


def _details(log: PartitionLog, append: Append, timestamp: int, leader_epoch: int) -> LogAppendInfo:
    append.outcome = None
    info = append.info(log.log_start_offset, leader_epoch)
    info.max_timestamp = timestamp
    if append.checked is not None and append.checked.stamp == LOG_APPEND_TIME:
        info.log_append_time = timestamp
    return info


def _answer_duplicate(append: Append, info: LogAppendInfo, earlier: BatchMetadata) -> None:
    append.first_offset = info.first_offset = earlier.first_offset
    append.last_offset = info.last_offset = earlier.last_offset
    info.log_append_time = earlier.timestamp
    info.duplicate = True
    append.outcome = info


def _storage_error(log: PartitionLog, error: Exception) -> Exception:
    """An OSError takes the log directory offline."""
    if not isinstance(error, OSError):
        return error
    failure = log.storage_error(f"appending to {log.topic_partition}", error)
    failure.__cause__ = error
    return failure


def _fail(appends: Sequence[Append], error: Exception) -> None:
    for append in appends:
        append.outcome = error
