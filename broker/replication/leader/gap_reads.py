"""Keeps a copy's gap batch from being all that a consumer can take from a response.

KafkaJS repeats such a fetch for ever, and kafka-go starts again at offset 1. So the read goes on behind the gap. At the
end of the log, other clients need the batch to reach that end, and only kafka-go's version of Fetch goes without.
"""

from __future__ import annotations

from typing import Final

from odradek.broker.replication.results import CONSUMER_REPLICA_ID, FetchParams, LogReadResult
from odradek.log.partition.local.fetch_data import FetchIsolation
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.records.batch import HEADER_SIZE, RecordBatch
from odradek.log.records.stored_checks import is_gap

_KAFKA_GO_VERSION: Final = 10


def offset_behind_gap(log: PartitionLog, result: LogReadResult, params: FetchParams, max_bytes: int) -> int | None:
    """Return the offset to read in place of a result that begins with a gap batch and may have no other whole one."""
    is_doubtful = result.size == HEADER_SIZE or result.size >= max(max_bytes, HEADER_SIZE)
    if params.replica_id != CONSUMER_REPLICA_ID or not is_doubtful or log.topic_partition.topic not in log.env.copies:
        return None
    records = result.records
    batch = RecordBatch(records if isinstance(records, bytes | bytearray) else records.slice(HEADER_SIZE).read())
    if batch.magic != 2 or not is_gap(batch):
        return None
    limit = result.last_stable_offset if params.isolation is FetchIsolation.TXN_COMMITTED else result.high_watermark
    return batch.next_offset if batch.next_offset < limit or params.version == _KAFKA_GO_VERSION else None
