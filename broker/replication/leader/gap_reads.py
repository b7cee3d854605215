"""Keeps the empty batches of a copy from harming the consumers that cannot pass them.

| A response has | KafkaJS | kafka-go |
|---|---|---|
| No whole batch with records | Repeats the fetch for ever | Starts again at offset 1 |
| Two empty batches side by side | Reads on | Takes the second one's header for a record |

So a read goes on behind empty batches that would be alone, and a response to kafka-go's version of Fetch ends before
a pair. At the end of the log, other clients need the last batch to reach that end, and only kafka-go goes without.
Later versions of Fetch, and fetches beyond the copied offsets, get the log as it is.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise, takewhile
from operator import attrgetter
from typing import Final

from odradek.broker.replication.results import CONSUMER_REPLICA_ID, FetchParams, LogReadResult
from odradek.log.partition.local.fetch_data import FetchIsolation
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.records.batch import HEADER_SIZE
from odradek.log.records.headers import BatchHeader, walk_memory

_KAFKA_GO_VERSION, _KAFKAJS_VERSION = 10, 11
"""The latest versions of Fetch that they use."""
_LEADING_BYTES: Final = 1024 * HEADER_SIZE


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
        limit = result.last_stable_offset if params.isolation is FetchIsolation.TXN_COMMITTED else result.high_watermark
        return last.last_offset + 1 if last.last_offset + 1 < limit or is_kafka_go else None
    if is_kafka_go:
        _end_before_pair(result)
    return None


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
    records = result.records
    data = records if isinstance(records, bytes | bytearray) else records.slice(size).read()
    return walk_memory(memoryview(data)[:size])
