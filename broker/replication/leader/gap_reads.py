"""Keeps the empty batches of a copy from harming the consumers that cannot pass them.

| A response has | KafkaJS | kafka-go |
|---|---|---|
| No whole batch with records | Repeats the fetch for ever | Starts again at offset 1 |
| Two empty batches side by side | Reads on | Takes the second one's header for a record |

So a read goes on behind empty batches that would be alone, and a response to kafka-go's version of Fetch ends before
a pair. At the end of the log, other clients need the last batch to reach that end, and only kafka-go goes without.
Later versions of Fetch, and fetches beyond the copied offsets, get the batches as they are.

librdkafka moves its position only for records, so a stream processor that recovers up to the end of a log would wait
for ever at a last empty batch. Consumers therefore get a control record at the last offset of such a batch, which
they do not deliver. kafka-go and kafka-python 2.0.2 would deliver it, so versions of Fetch up to kafka-go's go without.
The log itself is not changed.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from itertools import pairwise, takewhile
from operator import attrgetter
from typing import Final

from odradek.broker.replication.results import CONSUMER_REPLICA_ID, FetchParams, LogReadResult
from odradek.log.files.file_range import LogFileRange, MemoryRange
from odradek.log.files.handles import pread_fully
from odradek.log.partition.filling import is_filling
from odradek.log.partition.local.fetch_data import FetchIsolation
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.records.batch import HEADER_SIZE, NO_TIMESTAMP, RecordBatch, header_for
from odradek.log.records.headers import BatchHeader, walk_memory
from odradek.log.records.record import BatchBuilder

_KAFKA_GO_VERSION, _KAFKAJS_VERSION = 10, 11
"""The latest versions of Fetch that they use."""
_COPIER_VERSIONS: Final = (12, 13)
"""The copier finds the last batch of a topic that it fills with these, and needs the batch as it is stored."""
_LEADING_BYTES: Final = 1024 * HEADER_SIZE
_EMPTY_END: Final = struct.pack(">qhii", -1, -1, -1, 0)
"""The last bytes of an empty batch without a producer."""
_CLOSING_KEY: Final = struct.pack(">hh", 0, 0x7FFF)
"""Version 0 of a control type that Kafka has not assigned. Clients take a marker for the end of a transaction."""


def offset_behind_gaps(
    log: PartitionLog, offset: int, result: LogReadResult, params: FetchParams, max_bytes: int
) -> int | None:
    """Return the offset to read in place of a result whose first batch is empty, or None if the result can be sent.

    It was read from `offset`, and may have been shortened for that.
    """
    may_fail = params.version <= _KAFKAJS_VERSION and params.replica_id == CONSUMER_REPLICA_ID
    if not (may_fail and result.size and _is_copied(log, offset)):
        return None
    is_kafka_go = params.version == _KAFKA_GO_VERSION
    is_doubtful = is_kafka_go or result.size >= max_bytes or not result.size % HEADER_SIZE
    if is_doubtful and any(each.is_empty for each in _headers(result, HEADER_SIZE)):
        *_, last = takewhile(attrgetter("is_empty"), _headers(result, _LEADING_BYTES))
        return last.last_offset + 1 if last.last_offset + 1 < _end(result, params) or is_kafka_go else None
    if is_kafka_go:
        _end_before_pair(result)
    return None


def close_last_gap(log: PartitionLog, result: LogReadResult, params: FetchParams, has_rolled: bool) -> None:
    """If a consumer's result reaches the end of the log with an empty batch, give its last offset a control record.

    `has_rolled`: the active segment is empty. Then offsets that were given up may end a log that is no copy.
    """
    version, last_offset = params.version, _end(result, params) - 1
    is_wanted = params.replica_id == CONSUMER_REPLICA_ID and version > _KAFKA_GO_VERSION
    if not (is_wanted and result.size >= HEADER_SIZE and (has_rolled or _is_copied(log, last_offset))):
        return
    if version in _COPIER_VERSIONS and is_filling(log):
        return
    if _read(result, result.size - len(_EMPTY_END), result.size) != _EMPTY_END:
        return
    data = _read(result, 0, result.size)
    last = max(walk_memory(memoryview(data)), default=None)  # a record may end with the same bytes
    if last is not None and last.is_empty and last.last_offset == last_offset:
        result.release()
        result.records = bytearray().join((data[: last.position], _closed(RecordBatch(data, last.position))))
        result.size = len(result.records)


def _closed(gap: RecordBatch) -> bytes:
    """Return the batches that stand for an empty one: its other offsets stay empty, and the last has the record."""
    epoch, delta = gap.partition_leader_epoch, gap.last_offset_delta
    closing = BatchBuilder(base_offset=gap.last_offset, control=True, partition_leader_epoch=epoch)
    closing.append(NO_TIMESTAMP, _CLOSING_KEY, b"")
    rest = header_for(
        b"", 0, 0, delta - 1, gap.base_timestamp, gap.max_timestamp, base_offset=gap.base_offset, leader_epoch=epoch
    )
    return (rest if delta else b"") + closing.build()


def _end(result: LogReadResult, params: FetchParams) -> int:
    """The offset at which the log ends for this reader."""
    return result.last_stable_offset if params.isolation is FetchIsolation.TXN_COMMITTED else result.high_watermark


def _is_copied(log: PartitionLog, offset: int) -> bool:
    topic, number = log.topic_partition
    ends = log.env.copies.get(topic, ())
    return ends is None or (number < len(ends) and offset < ends[number])


def _end_before_pair(result: LogReadResult) -> None:
    for first, second in pairwise(_headers(result, result.size)):
        if first.is_empty and second.is_empty:
            whole, size = result.records, first.position
            kept = whole[:size] if isinstance(whole, bytes | bytearray) else whole.slice(size)
            result.release()
            result.records, result.size = kept, size
            return


def _headers(result: LogReadResult, size: int) -> Iterator[BatchHeader]:
    """The whole batches in the first `size` bytes."""
    return walk_memory(memoryview(_read(result, 0, min(size, result.size))))


def _read(result: LogReadResult, start: int, stop: int) -> bytes:
    """A copy of these bytes of the result's records."""
    records = result.records
    if isinstance(records, LogFileRange):
        return pread_fully(records.fd, stop - start, records.position + start)
    return records.read_at(start, stop - start) if isinstance(records, MemoryRange) else bytes(records[start:stop])
