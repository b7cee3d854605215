"""Produce requests and successful responses without an object for each topic and partition.

This is a faster reading of the layouts that `network.protocol.messages.produce` declares, and holds no rule. The codec
reads and writes what is left out here: tagged fields, null records, repeated partitions, errors and old versions.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from typing import Any, Final, Literal

from odradek.broker.requests.produce.topic_ids import TOPIC_ID_BYTES, TOPIC_IDS_VERSION
from odradek.log.records.scan.summary import split
from odradek.network.protocol.codec.primitives import decode_unsigned_varint
from odradek.network.protocol.errors import ProtocolError
from odradek.network.protocol.messages.produce import ProduceRequest

Topic = tuple[str | bytes, bytes | None, dict[int, Any]]
"""Its name or id; the bytes with which it begins in the request and in the response; its records by partition."""
Parsed = tuple[str | None, int, int, list[Topic]]
"""Transactional id, acks, timeout in milliseconds, topics."""

FIRST_VERSION: Final = 5  # from which every response has a log start offset
_FLEXIBLE: Final = ProduceRequest.FLEXIBLE_VERSION
_SHORT: Final = struct.Struct(">h").unpack_from
_INT: Final = struct.Struct(">i").unpack_from
_INDEX_AND_LENGTH: Final = struct.Struct(">ii").unpack_from
_INDEX_AND_VARINT: Final = struct.Struct(">iBB").unpack_from
_FIXED_START: Final = struct.Struct(">hii").unpack_from  # acks, timeout, topics
_FLEXIBLE_START: Final = struct.Struct(">hiB").unpack_from


class TooManyEntriesError(Exception):
    """The request has more topics and partitions than the caller wants to read."""


def parse(frame: Any, at: int, version: int, max_entries: int) -> Parsed | None:
    """The request whose body begins at `at`, or None if the codec has to read it. Raises TooManyEntriesError."""
    if version < FIRST_VERSION:
        return None
    parsed: Parsed | Literal[False] | None = _split(
        frame, at, version >= _FLEXIBLE, version >= TOPIC_IDS_VERSION, max_entries
    )
    if parsed is False:
        raise TooManyEntriesError
    if parsed is None:
        return None
    _, _, _, topics = parsed
    return None if len(topics) > 1 and len({key for key, _, _ in topics}) < len(topics) else parsed


def split_in_python(
    frame: Any, at: int, is_flexible: bool, has_ids: bool, max_entries: int
) -> Parsed | Literal[False] | None:
    """The twin of the C module's `split`: `parse`, but with False for too many entries, and topics may repeat."""
    try:
        return _parse_flexible(frame, at, has_ids, max_entries) if is_flexible else _parse_fixed(frame, at, max_entries)
    except TooManyEntriesError:
        return False
    except (IndexError, struct.error, UnicodeDecodeError, ProtocolError):
        return None


_split: Final = split or split_in_python


def of_message(message: ProduceRequest, version: int) -> Parsed:
    """A decoded request. Of the batches of a partition that it repeats, the last one counts."""
    topics: dict[str | bytes, dict[int, Any]] = {}
    for topic in message.topic_data:
        batches = topics.setdefault(topic.topic_id if version >= TOPIC_IDS_VERSION else topic.name, {})
        batches.update((data.index, data.records or b"") for data in topic.partition_data)
    found: list[Topic] = [(key, None, batches) for key, batches in topics.items()]
    return message.transactional_id, message.acks, message.timeout_ms, found


def _parse_fixed(frame: Any, at: int, left: int) -> Parsed | None:
    (length,) = _SHORT(frame, at)
    if length < -1:
        return None
    transactional_id = None if length < 0 else str(frame[at + 2 : at + 2 + length], "ascii")
    at += 2 if length < 0 else 2 + length
    acks, timeout_ms, topic_count = _FIXED_START(frame, at)
    at += 10
    topics: list[Topic] = []
    for _ in range(topic_count):
        start, (length,) = at, _SHORT(frame, at)
        at += length + 6
        (count,) = _INT(frame, at - 4)
        if length < 0 or count < 0:
            return None
        name = str(frame[start + 2 : at - 4], "ascii")
        if (left := left - 1 - count) < 0:
            raise TooManyEntriesError
        batches: dict[int, Any] = {}
        topics.append((name, bytes(frame[start:at]), batches))
        for _ in range(count):
            index, length = _INDEX_AND_LENGTH(frame, at)
            if length < 0:
                return None
            at += 8 + length
            batches[index] = frame[at - length : at]
        if len(batches) != count:
            return None
    if at > len(frame) or topic_count < 0:
        return None
    return transactional_id, acks, timeout_ms, topics


def _parse_flexible(frame: Any, at: int, has_ids: bool, left: int) -> Parsed | None:
    transactional_id = None
    if frame[at]:
        length, at = decode_unsigned_varint(frame, at)
        if not 0 < length <= 1 << 15:
            return None
        transactional_id = str(frame[at : at + length - 1], "ascii")
        at += length - 2
    acks, timeout_ms, topic_count = _FLEXIBLE_START(frame, at + 1)
    if topic_count >= 0x80:
        return None
    at += 8
    topics: list[Topic] = []
    for _ in range(topic_count - 1):
        start = at
        key: str | bytes
        if has_ids:
            at += TOPIC_ID_BYTES
            key = bytes(frame[start:at])
        else:
            length, at = (frame[at], at + 1) if frame[at] < 0x80 else _two_byte_varint(frame, at)
            if not length:
                return None
            key = str(frame[at : at + length - 1], "ascii")
            at += length - 1
        count, at = (frame[at], at + 1) if frame[at] < 0x80 else _two_byte_varint(frame, at)
        if (left := left - count) < 0:
            raise TooManyEntriesError
        batches: dict[int, Any] = {}
        topics.append((key, bytes(frame[start:at]), batches))
        for _ in range(count - 1):
            index, length, high = _INDEX_AND_VARINT(frame, at)
            if length < 0x80:
                at += 5
            elif high < 0x80:
                length, at = length - 0x80 + (high << 7), at + 6
            else:
                length, at = decode_unsigned_varint(frame, at + 4)
            end = at + length - 1
            if not length or frame[end]:
                return None
            batches[index] = frame[at:end]
            at = end + 1
        if frame[at] or len(batches) != count - 1:
            return None
        at += 1
    if frame[at] or not topic_count:
        return None
    return transactional_id, acks, timeout_ms, topics


def _two_byte_varint(frame: Any, at: int) -> tuple[int, int]:
    """A length in its shortest form, as the response must repeat it, and the position after it."""
    high = frame[at + 1]
    if not 0 < high < 0x80:
        raise ProtocolError("the length does not have two bytes")
    return frame[at] - 0x80 + (high << 7), at + 2


class SuccessLayout:
    """A response without errors and throttling is `start(size, correlation id, topics + count_bias)`; for each topic
    its first bytes, `partition(index, base offset, log append time, log start offset)` for each partition and
    `topic_end`; and `end`."""

    __slots__ = ("count_bias", "end", "partition", "partition_end", "start", "start_size", "topic_end")

    def __init__(self, version: int) -> None:
        is_flexible = version >= _FLEXIBLE
        start = struct.Struct(">iixB" if is_flexible else ">iii")
        self.start: Callable[..., bytes] = start.pack
        self.start_size = start.size - 4
        self.count_bias = int(is_flexible)
        self.partition: Callable[..., bytes] = struct.Struct(">i2xqqq").pack
        # From version 8 an empty list of record errors and a null message follow.
        self.partition_end = b"\1\0\0" if is_flexible else b"\0\0\0\0\xff\xff" if version >= 8 else b""
        self.topic_end = bytes(is_flexible)
        self.end = bytes(4 + is_flexible)


SUCCESS_LAYOUTS: Final = {version: SuccessLayout(version) for version in range(FIRST_VERSION, TOPIC_IDS_VERSION + 1)}
