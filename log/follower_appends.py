"""The usual append of a follower, checked in one pass: batches that simply continue the log.

They are whole and valid, of the current format and of the log's last leader epoch, outside transactions, and each
continues its producer's sequence. Anything else is left, untouched, to the general checks in `log.appends`.
"""

from __future__ import annotations

from typing import Final

from odradek.log.append_info import LogAppendInfo
from odradek.log.partition_log import PartitionLog
from odradek.log.producer_entry import ProducerStateEntry
from odradek.log.records.batch import (
    ATTRIBUTES_OFFSET,
    CONTROL_MASK,
    HEADER,
    HEADER_SIZE,
    LOG_OVERHEAD,
    TRANSACTIONAL_MASK,
    Buffer,
)
from odradek.log.records.checksum import crc32c

_HEADER: Final = HEADER.unpack_from
_OF_TRANSACTIONS: Final = TRANSACTIONAL_MASK | CONTROL_MASK


def append_continuation(log: PartitionLog, records: Buffer) -> LogAppendInfo | None:
    """None, having changed nothing, unless the batches simply continue the active segment. Raises `StorageError`."""
    view, size = memoryview(records), len(records)
    with log.lock:
        local, latest_epoch = log.local, log.latest_epoch
        first_offset = next_offset = local.end.message_offset
        if log.offline or log.metadata_dirty or not size:
            return None
        at, max_timestamp, offset_of_max = 0, -1, -1
        sequences: dict[int, tuple[ProducerStateEntry, int]] = {}
        written: list[tuple[ProducerStateEntry, int, int, int]] = []
        while at + HEADER_SIZE <= size:
            base, length, leader_epoch, magic, crc, attributes, delta, _, timestamp, producer, epoch, sequence, _ = (
                _HEADER(view, at)
            )
            end = at + LOG_OVERHEAD + length
            if magic != 2 or base != next_offset or leader_epoch != latest_epoch or attributes & _OF_TRANSACTIONS:
                return None
            if delta < 0 or not at + HEADER_SIZE <= end <= size or crc32c(view[at + ATTRIBUTES_OFFSET : end]) != crc:
                return None
            at, next_offset = end, base + delta + 1
            if timestamp > max_timestamp:
                max_timestamp, offset_of_max = timestamp, base + delta
            if producer >= 0:
                entry: ProducerStateEntry | None
                if producer in sequences:
                    entry, expected = sequences[producer]
                    if sequence != expected or epoch != entry.producer_epoch:
                        return None
                elif (entry := log.producers.continued_entry(producer, epoch, sequence)) is None:
                    return None
                sequences[producer] = entry, sequence + delta + 1
                written.append((entry, base + delta, delta, timestamp))
        if at != size or not log.write_to_active(view, first_offset, next_offset - 1, max_timestamp, offset_of_max):
            return None
        for entry, last_offset, delta, timestamp in written:
            entry.add_next(last_offset, delta, timestamp)
        log.after_append(next_offset - 1, None, ())
        return LogAppendInfo(
            first_offset, next_offset - 1, max_timestamp, offset_of_max, -1, log.log_start_offset, leader_epoch, size
        )
