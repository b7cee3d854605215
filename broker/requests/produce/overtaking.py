"""Keeps an idempotent producer's later batches from overtaking its refused first batch to a partition.

A log accepts any sequence number from a producer that it does not know. If it stored the second batch, the retry of the
first would be out of order, and librdkafka would report it as delivered. So the connection remembers the refusal, and
is closed in place of that append. The producer then repeats all its batches in order. Nothing outlives the connection,
because a producer may also give a batch up and go on with the next.

`ConnectionInfo.refused_batches` has the lowest refused sequence number by a hash of partition, producer and epoch.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from odradek.log.records.batch import HEADER_SIZE, MAGIC_OFFSET, RecordBatch
from odradek.network.protocol.errors import ErrorCode

if TYPE_CHECKING:
    from odradek.log.partition.partition_log import PartitionLog
    from odradek.network.protocol.messages.produce import ProduceRequest
    from odradek.network.server.connections.connection_info import ConnectionInfo

OVERTAKING: Final = ErrorCode.NETWORK_EXCEPTION
"""The outcome of a batch whose connection is closed. The partition's own refusals take precedence."""
MAX_REFUSALS: Final = 1_000
"""A connection that has as many remembers no more. Each of its batches then counts as following a refused one."""


def idempotent_batch(records: Any) -> RecordBatch | None:
    """The header of a request's records, if it names a producer."""
    if len(records or b"") < HEADER_SIZE or records[MAGIC_OFFSET] != 2:
        return None
    batch = RecordBatch(records)
    return batch if batch.producer_id >= 0 else None


def _key(topic: str | bytes | None, index: int, batch: RecordBatch) -> int:
    return hash((topic, index, batch.producer_id, batch.producer_epoch))


def _knows(log: PartitionLog | None, batch: RecordBatch) -> bool:
    """Whether the log checks this producer's sequence by itself. Lock-free: one look-up."""
    return log is not None and log.producers.last_entry(batch.producer_id) is not None


def note_refusal(
    connection: ConnectionInfo, topic: str | bytes, index: int, records: Any, log: PartitionLog | None = None
) -> None:
    """Remember on the connection that an idempotent producer's batch was not appended.

    `topic` is a name, or an id that has none.
    """
    refused, batch = connection.refused_batches, idempotent_batch(records)
    if batch is not None and len(refused) < MAX_REFUSALS and not _knows(log, batch):
        key = _key(topic, index, batch)
        refused[key] = min(batch.base_sequence, refused.get(key, batch.base_sequence))


def note_refused_request(connection: ConnectionInfo, request: ProduceRequest) -> None:
    for topic in request.topic_data:
        for data in topic.partition_data:
            note_refusal(connection, topic.name or topic.topic_id, data.index, data.records)


def overtakes(connection: ConnectionInfo, topic: str | bytes, records: Any, log: PartitionLog) -> bool:
    """Whether these records must not be appended to the log. `topic` is the name or id in their request."""
    refused, batch = connection.refused_batches, idempotent_batch(records)
    if batch is None:
        return False
    if len(refused) >= MAX_REFUSALS:
        return batch.base_sequence > 0 and not _knows(log, batch)
    name, index = log.topic_partition
    for key in refused.keys() & {_key(name, index, batch), _key(topic, index, batch)}:
        if batch.base_sequence > refused[key] and not _knows(log, batch):
            return True
        del refused[key]
    return False
