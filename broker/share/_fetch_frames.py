"""The frame of a ShareFetch response without errors, encoded without an object for each of its parts."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import starmap
from struct import Struct
from typing import Any, Final

from odradek.broker.share.share_partition import Acquired
from odradek.network.protocol.primitives import encode_unsigned_varint

_SIZE_AND_ID: Final = Struct(">ii").pack
# The header's tagged fields, the throttle time, the error code and the null message precede the lock's duration.
_START: Final = Struct(">8xi").pack
# After the index: two error codes, each with a null message, and no leader.
_PARTITION: Final = Struct(">i6x9s").pack
_NO_LEADER: Final = b"\xff" * 8 + b"\0"
_RANGE: Final = Struct(">qqhx").pack


def encode_success(
    correlation_id: int, lock_ms: int, topics: Iterable[tuple[bytes, list[tuple[int, Acquired | None]]]]
) -> list[Any]:
    """The gather list for topics by id, whose partitions have records or, with None, only acknowledgements."""
    parts: list[Any] = []
    pending, size, count = b"", 0, 0
    for topic_id, partitions in topics:
        count += 1
        pending += topic_id + encode_unsigned_varint(len(partitions) + 1)
        for index, acquired in partitions:
            pending += _PARTITION(index, _NO_LEADER)
            if acquired is None:
                pending += b"\1\1\0"
                continue
            records, ranges, _ = acquired
            pending += encode_unsigned_varint(records.size + 1)
            parts += pending, records
            size += len(pending) + records.size
            pending = encode_unsigned_varint(len(ranges) + 1) + b"".join(starmap(_RANGE, ranges)) + b"\0"
        pending += b"\0"
    parts.append(pending + b"\1\0")  # no endpoints
    start = _START(lock_ms) + encode_unsigned_varint(count + 1)
    parts[0] = _SIZE_AND_ID(4 + len(start) + size + len(parts[-1]), correlation_id) + start + parts[0]
    return parts
