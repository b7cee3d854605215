"""The batch of a non-transactional offset commit. Cython compiles this file with `offset_batches.pxd`."""

from __future__ import annotations

from collections.abc import Mapping

from odradek.broker.coordinators.coordinator_log import plain_batch
from odradek.broker.coordinators.groups.group_offsets import OffsetAndMetadata
from odradek.broker.coordinators.groups.records import keys
from odradek.broker.coordinators.groups.records.topic_id_headers import encoded_headers_of
from odradek.broker.coordinators.groups.records.values import offset_value
from odradek.log.records.core import Writer
from odradek.log.topic_partition import TopicPartition

_REST = slice(OffsetAndMetadata._fields.index("metadata"), None)
"""The fields after the offset and the leader epoch."""


def offsets_batch(
    group_id: str, offsets: Mapping[TopicPartition, OffsetAndMetadata], version: int, now_ms: int, codec: int = 0
) -> bytes:
    """One record for each offset, all with the timestamp `now_ms`. `version` is that of the values.

    Consecutive records that differ only in partition, offset and leader epoch are copies of the first of them.
    """
    writer = Writer()
    last_topic = last_rest = None
    fields, index_at, offset_at, has_epoch = writer.buffer, 0, 0, False
    for delta, (partition, value) in enumerate(offsets.items()):
        writer.begin_record(0, delta)
        start, topic, rest = writer.size, partition[0], value[_REST]
        if rest == last_rest and topic == last_topic:
            writer.put(fields)
        else:
            last_topic, last_rest, encoded = topic, rest, offset_value(value, version)
            writer.put_nullable(keys.offset(group_id, partition))
            index_at = writer.size - 4 - start  # a key ends with the partition
            writer.put_nullable(encoded)
            # A value begins with its version, the offset and, from version 3, the leader epoch.
            offset_at, has_epoch = writer.size - len(encoded) + 2 - start, encoded[1] >= 3
            writer.put(encoded_headers_of(encoded, value.topic_id))
            fields = writer.buffer[start : writer.size]
        end, writer.size = writer.size, start + index_at
        writer.put_fixed(partition[1], 4)
        writer.size = start + offset_at
        writer.put_fixed(value[0], 8)
        if has_epoch:
            writer.put_fixed(value[1], 4)
        writer.size = end
        writer.end_record()
    # The sequence 0 is what Kafka's coordinator writes in batches of offsets.
    return plain_batch(writer.take(), len(offsets), now_ms, 0, codec)
