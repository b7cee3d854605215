"""The batch of a non-transactional, uncompressed offset commit, built without a `BatchBuilder`'s generality."""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from struct import Struct
from typing import Final

from odradek.broker.groups.offsets.group_offsets import OffsetAndMetadata
from odradek.broker.groups.records import keys
from odradek.broker.groups.records.values import offset_value
from odradek.log.records.batch import ATTRIBUTES_OFFSET, LOG_OVERHEAD, NO_LEADER_EPOCH
from odradek.log.records.checksum import crc32c
from odradek.log.records.varint import encode_varint
from odradek.log.topic_partition import TopicPartition

_UNCHECKED: Final = Struct(">qiibI").pack  # the header up to and including the CRC
_CHECKED: Final = Struct(">hiqqqhii").pack
_MAX_CACHED_ID: Final = 128


def offsets_batch(
    group_id: str, offsets: Mapping[TopicPartition, OffsetAndMetadata], version: int, now_ms: int
) -> bytes:
    """One record for each offset, all with the timestamp `now_ms`. `version` is that of the values."""
    record_start = _cached_record_start if len(group_id) <= _MAX_CACHED_ID else _record_start
    count = len(offsets)
    # No producer, and the sequence 0 that Kafka's coordinator writes in batches of offsets.
    parts = [_CHECKED(0, count - 1, now_ms, now_ms, -1, -1, 0, count)]
    for index, (partition, offset) in enumerate(offsets.items()):
        value = offset_value(offset, version)
        record = record_start(group_id, partition, index) + encode_varint(len(value)) + value
        parts += encode_varint(len(record) + 1), record, b"\0"  # no headers
    checked = b"".join(parts)
    length = ATTRIBUTES_OFFSET - LOG_OVERHEAD + len(checked)
    return _UNCHECKED(0, length, NO_LEADER_EPOCH, 2, crc32c(checked)) + checked


def _record_start(group_id: str, partition: TopicPartition, offset_delta: int) -> bytes:
    """Attributes, timestamp delta, offset delta and key."""
    key = keys.offset(group_id, partition)
    return b"\0\0" + encode_varint(offset_delta) + encode_varint(len(key)) + key


_cached_record_start: Final = lru_cache(maxsize=8192)(_record_start)
