"""Appending a group of batches to one partition as its leader, with one write for consecutive small batches.

The log, the producer state and each batch's outcome are those of appending the batches one by one; only the sparse
indexes differ, which get at most one entry for each write, as a follower's do. A batch joins a write if it is small,
uncompressed and valid, is stored as sent, and continues its producer's sequence outside a transaction.
Any other batch, and every one without `LogConfig.shares_writes`, goes through `log.appends.append_as_leader`, which
also finds the error of an invalid one.
"""

from __future__ import annotations

from collections.abc import Sequence
from struct import Struct
from typing import Any, Final

from odradek.log.append_info import LogAppendInfo
from odradek.log.appends import append_as_leader
from odradek.log.errors import InvalidRecordError
from odradek.log.partition_log import PartitionLog
from odradek.log.producer_entry import ProducerStateEntry, VerificationGuard
from odradek.log.records.batch import ATTRIBUTES_OFFSET, HEADER, HEADER_SIZE, LOG_OVERHEAD, MAGIC_OFFSET, RecordBatch
from odradek.log.records.checksum import crc32c
from odradek.log.records.record_walk import walk_records
from odradek.log.records.validation import AppendOrigin

_MAX_BYTES: Final = 16 << 10
"""A larger batch is written alone, from the buffer it was received in: a copy would cost more than the write."""
MAX_BATCHES_PER_WRITE: Final = 128
"""Bounds the batch headers that a read scans from an index entry."""

_CLIENT: Final = AppendOrigin.CLIENT
_HEADER: Final = HEADER.unpack_from
_ASSIGNED: Final = Struct(">qii").pack  # base offset, length, leader epoch
_BUFFERS: Final = frozenset({bytes, bytearray, memoryview})


class Append:
    """One batch for a partition, and its outcome.

    `needs_all_replicas` is acks=all. `outcome` stays None if the batch was stored as sent from `first_offset` to
    `last_offset`; otherwise it is the error, or the details of an append that may have done more.
    """

    __slots__ = ("first_offset", "guard", "last_offset", "needs_all_replicas", "outcome", "records", "sender")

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
        self.outcome: LogAppendInfo | Exception | None = None

    def info(self, log_start_offset: int, leader_epoch: int) -> LogAppendInfo:
        """The outcome in full. Raises the error of a failed append."""
        if isinstance(self.outcome, Exception):
            raise self.outcome
        last = self.last_offset
        return self.outcome or LogAppendInfo(
            self.first_offset, last, RecordBatch(self.records).max_timestamp, last, -1, log_start_offset, leader_epoch,
            len(self.records),
        )  # fmt: skip


class MarkerAppend(Append):
    """A transaction marker whose coordinator has named its transaction version."""

    __slots__ = ("transaction_version",)

    def __init__(self, records: Any, needs_all_replicas: bool, transaction_version: int) -> None:
        super().__init__(records, needs_all_replicas)
        self.transaction_version = transaction_version


def append_group(log: PartitionLog, appends: Sequence[Append], leader_epoch: int, origin: AppendOrigin) -> int:
    """Append the batches in order and set the outcome of each; errors are outcomes and are not raised.

    Returns the bytes of all batches if each was stored as sent, otherwise -1.
    """
    at, size, total = 0, 0, len(appends)
    while at < total:
        count, written = _append_together(log, appends[at : at + MAX_BATCHES_PER_WRITE], leader_epoch, origin)
        if written and count == total:
            return written
        if not written:
            count = count or 1
            for append in appends[at : at + count]:
                _append_alone(log, append, leader_epoch, origin)
        size = size + written if size >= 0 < written else -1
        at += count
    return size


def _append_alone(log: PartitionLog, append: Append, leader_epoch: int, origin: AppendOrigin) -> None:
    try:
        info = append.outcome = append_as_leader(
            log, append.records, leader_epoch, origin, append.guard, append.transaction_version
        )
        append.first_offset, append.last_offset = info.first_offset, info.last_offset
    except Exception as error:
        append.outcome = error


def _append_together(
    log: PartitionLog, appends: Sequence[Append], leader_epoch: int, origin: AppendOrigin
) -> tuple[int, int]:
    """Write the leading batches that can share a write.

    Returns their number and their bytes. The bytes are 0 if they still have to be appended, one by one, and -1 if the
    write failed.
    """
    with log.lock:
        local = log.local
        config = local.config
        is_client = origin is _CLIENT
        as_sent = config.stores_as_sent if is_client else config.keeps_own_batches
        if not (as_sent and config.shares_writes) or log.offline or log.metadata_dirty:
            return len(appends), 0
        if leader_epoch != log.leader_epoch_cache.latest_epoch and leader_epoch >= 0:
            return 1, 0  # the epoch begins with the first batch
        largest = config.max_message_bytes if config.max_message_bytes < _MAX_BYTES else _MAX_BYTES
        first_offset = offset = local.end.message_offset
        max_timestamp, offset_of_max = -1, -1
        parts: list[Any] = []
        producers: dict[int, tuple[ProducerStateEntry, int, int, int]] = {}
        for append in appends:
            records = append.records
            size = len(records)
            if not HEADER_SIZE < size <= largest or type(records) not in _BUFFERS:
                break
            base, length, _, magic, crc, attributes, delta, earliest, latest, producer, epoch, sequence, count = (
                _HEADER(records)
            )
            if magic != 2 or base or attributes or length + LOG_OVERHEAD != size or delta + 1 != count:
                break
            if is_client:
                if crc32c(records[ATTRIBUTES_OFFSET:]) != crc or count <= 0:
                    break
                try:
                    last_delta, first_delta, _, _ = walk_records(bytes(records[HEADER_SIZE:]), count)
                except InvalidRecordError:
                    break
                if earliest + first_delta < 0 or earliest + last_delta != latest:
                    break
            last_offset = offset + delta
            if producer >= 0:
                entry = log.producers.continued_entry(producer, epoch, sequence)
                if entry is None or producer in producers:
                    break
                producers[producer] = entry, last_offset, delta, latest
            if latest > max_timestamp:
                max_timestamp, offset_of_max = latest, last_offset
            parts += _ASSIGNED(offset, length, leader_epoch), records[MAGIC_OFFSET:]
            append.first_offset, append.last_offset = offset, last_offset
            offset = last_offset + 1
        count, data = len(parts) // 2, b"".join(parts)
        try:
            if not count or not log.write_to_active(data, first_offset, offset - 1, max_timestamp, offset_of_max):
                return count, 0
            for entry, last_offset, delta, latest in producers.values():
                entry.add_next(last_offset, delta, latest)
            log.after_append(offset - 1, None, ())
        except Exception as error:
            return _failed(appends[:count], error)
    return count, len(data)


def _failed(appends: Sequence[Append], error: Exception) -> tuple[int, int]:
    for append in appends:
        append.outcome = error
    return len(appends), -1
