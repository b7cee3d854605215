"""The batch of a non-transactional offset commit, built without a `BatchBuilder`'s generality."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import lru_cache
from struct import Struct
from typing import Final, NamedTuple

from odradek.broker.coordinators.coordinator_log import plain_batch
from odradek.broker.coordinators.groups.group_offsets import OffsetAndMetadata
from odradek.broker.coordinators.groups.records import keys
from odradek.broker.coordinators.groups.records.values import offset_value
from odradek.log.records.varint import encode_varint
from odradek.log.topic_partition import TopicPartition

_MAX_CACHED_ID: Final = 128
_REST: Final = OffsetAndMetadata._fields.index("metadata")
"""Where the fields after the offset and the leader epoch begin."""
_OFFSET_AT: Final = 2
"""In a value of any version, after the version. From version 3 the leader epoch follows the offset."""
_DELTAS: Final = tuple(map(encode_varint, range(512)))
_LONGER_DELTAS: Final = frozenset(encode_varint(64 << shift) for shift in (0, 7, 14, 21))
"""The offset deltas that take one byte more than their predecessors."""


def offsets_batch(
    group_id: str, offsets: Mapping[TopicPartition, OffsetAndMetadata], version: int, now_ms: int, codec: int = 0
) -> bytes:
    """One record for each offset, all with the timestamp `now_ms`. `version` is that of the values.

    Consecutive records that differ only in partition, offset and leader epoch are copies of the first of them.
    """
    layout_of = _cached_layout if len(group_id) <= _MAX_CACHED_ID else _layout
    parts: list[bytes] = []
    last_topic = last_rest = None
    deltas = _DELTAS if len(offsets) <= len(_DELTAS) else map(encode_varint, range(len(offsets)))
    for delta, ((topic, index), value) in zip(deltas, offsets.items()):  # noqa: B905  (there are more deltas)
        if (rest := value[_REST:]) != last_rest or topic != last_topic or delta in _LONGER_DELTAS:
            last_topic, last_rest = topic, rest
            first = offset_value(value, version)
            start, key, middle, pack, end_at = layout_of(group_id, topic, first[:_OFFSET_AT], len(first), len(delta))
            end = first[end_at:] + b"\0"  # no headers
        parts.append(pack(start, delta, key, index, middle, value.offset, value.leader_epoch, end))
    # The sequence 0 is what Kafka's coordinator writes in batches of offsets.
    return plain_batch(b"".join(parts), len(offsets), now_ms, 0, codec)


_Pack = Callable[[bytes, bytes, bytes, int, bytes, int, int, bytes], bytes]
"""A record, from `start`, the offset delta, `key`, partition, `middle`, offset, leader epoch and the end."""


class _Layout(NamedTuple):
    """The constant parts of the records of one group and topic whose values have the same size and version."""

    start: bytes
    """The length, the attributes and the timestamp delta."""
    key: bytes
    """The key's length, and the key up to its partition."""
    middle: bytes
    """The value's length and version."""
    pack: _Pack
    end_at: int
    """Where the rest of the value begins."""


def _layout(group_id: str, topic: str, version: bytes, value_size: int, delta_size: int) -> _Layout:
    key = keys.offset(group_id, TopicPartition(topic, 0))
    key, value_length = encode_varint(len(key)) + key, encode_varint(value_size)
    length = 2 + delta_size + len(key) + len(value_length) + value_size + 1
    start, key, middle = encode_varint(length) + b"\0\0", key[:-4], value_length + version
    has_epoch = version >= b"\0\3"
    numbers, end_at = ("qi", _OFFSET_AT + 12) if has_epoch else ("q", _OFFSET_AT + 8)
    pack = Struct(f">{len(start)}s{delta_size}s{len(key)}si{len(middle)}s{numbers}{value_size - end_at + 1}s").pack
    return _Layout(start, key, middle, pack if has_epoch else lambda *parts: pack(*parts[:-2], parts[-1]), end_at)


_cached_layout: Final = lru_cache(maxsize=8192)(_layout)
