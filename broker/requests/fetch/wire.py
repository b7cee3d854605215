"""Fetch requests read straight from their bytes, and responses encoded straight from the results of the reads.

No rule is decided here. The protocol codec handles unusual requests and responses with errors, and it alone reports a
malformed request. Small ranges of records are copied into the frame, because each `sendfile` costs four system calls
and a packet.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import groupby
from operator import attrgetter
from struct import Struct
from struct import error as struct_error
from typing import Any, Final, NamedTuple, Protocol

from odradek.broker.replication.results import LogReadResult
from odradek.broker.requests.fetch import rows
from odradek.broker.requests.fetch_session_cache import FINAL_EPOCH, PartitionKey
from odradek.network.protocol.codec.primitives import decode_numbers, decode_unsigned_varint, encode_unsigned_varint
from odradek.network.protocol.errors import ProtocolError
from odradek.network.protocol.messages.fetch import FetchRequest
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.network.server.connections.outbox import read_cached

FIRST_PARSED_VERSION: Final = 11
_START: Final = Struct(">iiiibii").unpack_from  # replica id, wait, min and max bytes, isolation, session id and epoch
_START_15: Final = Struct(">iiibii").unpack_from
_ROW_BYTES, _OLD_ROW_BYTES = rows.ROW.size, rows.OLD_ROW.size
_INT16: Final = Struct(">h").unpack_from
_INT32: Final = Struct(">i").unpack_from
_REPLICA_STATE: Final = Struct(">3siqB").unpack_from
_ONLY_REPLICA_STATE: Final = b"\x01\x01\x0d"  # one tagged field, with tag 1 and 13 bytes
_MAX_STRING: Final = 0x7FFF

FIRST_ENCODED_VERSION: Final = 4
MAX_COPIED_BYTES: Final = 64 << 10
"""A partition's records up to this size are copied; more are sent from the file."""

_FLEXIBLE: Final = 12
_SHORT_LENGTHS: Final = [bytes([length + 1]) for length in range(0x7F)]
_PACK_INT16: Final = Struct(">h").pack
_PACK_INT32: Final = Struct(">i").pack
_INT64: Final = Struct(">q").pack
_OFFSETS: Final = Struct(">ixxqq").pack  # partition, no error, high watermark, last stable offset
_ABORTED: Final = Struct(">qq").pack
# Then log start offset, no aborted transactions, preferred replica and the size of the records.
_HEAD_11: Final = Struct(">ixxqqq4xii").pack
_HEAD: Final = Struct(">ixxqqqBiB").pack
_LONGER_HEAD: Final = Struct(">ixxqqqBiBB").pack
# Size, correlation id, (tagged fields,) no throttle time, (no error, session id).
_START_4: Final = Struct(">ii4x").pack
_START_7: Final = Struct(">ii6xi").pack
_START_12: Final = Struct(">ii7xi").pack


class Named(Protocol):
    """A partition of a response."""

    @property
    def key(self) -> PartitionKey: ...


Outcome = tuple[Named, LogReadResult]


class Frame(NamedTuple):
    """A response that has more partitions than its outcomes, encoded already."""

    runs: list[tuple[Any, int]]
    """Each topic, with its `name` and `id`, and how many of the `pieces` belong to it."""
    pieces: list[Any]
    places: Mapping[Any, int]
    """Which piece each outcome replaces."""


class Asked:
    """What a request asks for, apart from its session. Requests with equal bytes may share one object."""

    __slots__ = (
        "count",
        "forgotten",
        "isolation_level",
        "max_bytes",
        "max_wait_ms",
        "min_bytes",
        "rack_id",
        "replica_epoch",
        "replica_id",
        "topics",
        "version",
    )
    version: int
    replica_id: int
    replica_epoch: int
    max_wait_ms: int
    min_bytes: int
    max_bytes: int
    isolation_level: int
    rack_id: str
    topics: list[rows.Rows]
    forgotten: list[PartitionKey]
    count: int
    """The partitions in `topics` and `forgotten`."""


settings_of: Final = attrgetter(
    "version", "replica_id", "replica_epoch", "max_wait_ms", "min_bytes", "max_bytes", "isolation_level", "rack_id"
)
"""What holds for all partitions of an `Asked`."""


Parsed = tuple[Asked, int, int]
"""With the session id and epoch."""


def of_message(message: FetchRequest, version: int, topic_names: Mapping[bytes, str]) -> Parsed:
    """From a request that the codec has decoded."""
    asked = Asked()
    asked.version, asked.rack_id, asked.isolation_level = version, message.rack_id, message.isolation_level
    asked.max_wait_ms, asked.min_bytes, asked.max_bytes = message.max_wait_ms, message.min_bytes, message.max_bytes
    asked.replica_id, asked.replica_epoch = message.replica_id, -1
    if version >= 15:
        asked.replica_id, asked.replica_epoch = message.replica_state.replica_id, message.replica_state.replica_epoch
    asked.topics = []
    for topic in message.topics:
        topic_id = topic.topic_id if version >= 13 else ZERO_UUID
        name = topic_names.get(topic_id) if version >= 13 else topic.topic
        asked.topics.append((name, topic_id, rows.encode(version, topic.partitions)))
    asked.forgotten = [
        PartitionKey(None if version >= 13 else topic.topic, topic.topic_id, number)
        for topic in message.forgotten_topics_data
        for number in topic.partitions
    ]
    asked.count = sum(len(topic.partitions) for topic in message.topics) + len(asked.forgotten)
    return asked, message.session_id, message.session_epoch if version >= 7 else FINAL_EPOCH


def parse(frame: bytes, at: int, version: int, topic_names: Mapping[bytes, str]) -> Parsed | None:
    """What `of_message` gives for the body at `at`; None for old versions, rare tagged fields and malformed bytes."""
    try:
        if version > FIRST_PARSED_VERSION:
            return _parse_flexible(frame, at, version, topic_names)
        return _parse_11(frame, at) if version == FIRST_PARSED_VERSION else None
    except (IndexError, ValueError, struct_error, ProtocolError):
        return None


def session_position(version: int) -> int:
    """Where the body of a version with sessions has the eight bytes of session id and epoch."""
    return 13 if version >= 15 else 17


def _parse_flexible(frame: bytes, at: int, version: int, topic_names: Mapping[bytes, str]) -> Parsed | None:
    asked = Asked()
    asked.version = version
    asked.replica_id = asked.replica_epoch = -1
    if version >= 15:
        asked.max_wait_ms, asked.min_bytes, asked.max_bytes, asked.isolation_level, session_id, epoch = _START_15(
            frame, at
        )
        at += 21
    else:
        (
            asked.replica_id, asked.max_wait_ms, asked.min_bytes, asked.max_bytes, asked.isolation_level, session_id,
            epoch,
        ) = _START(frame, at)  # fmt: skip
        at += 25
    asked.topics, asked.count = [], 0
    forgotten = asked.forgotten = []
    name: str | None
    for is_wanted in (True, False):
        if frame[at] == 1:
            at += 1
            continue
        topics, at = (frame[at] - 1, at + 1) if 0 < frame[at] < 0x80 else _compact_length(frame, at)
        for _ in range(topics):
            if version >= 13:
                topic_id = frame[at : at + 16]
                name, at = topic_names.get(topic_id) if is_wanted else None, at + 16
            else:
                topic_id = ZERO_UUID
                name, at = _string(frame, *_compact_length(frame, at))
            count, at = (frame[at] - 1, at + 1) if 0 < frame[at] < 0x80 else _compact_length(frame, at)
            end = at + count * (_ROW_BYTES if is_wanted else 4)
            asked.count += count
            if frame[end]:
                return None
            if is_wanted:
                if any(frame[at + _ROW_BYTES - 1 : end : _ROW_BYTES]):  # tagged fields
                    return None
                asked.topics.append((name, topic_id, frame[at:end]))
            else:
                forgotten += [PartitionKey(name, topic_id, each) for each in decode_numbers(frame, at, count, "i")]
            at = end + 1
    asked.rack_id, at = ("", at + 1) if frame[at] == 1 else _string(frame, *_compact_length(frame, at))
    if frame[at]:
        field, asked.replica_id, asked.replica_epoch, tags = _REPLICA_STATE(frame, at)
        if version < 15 or field != _ONLY_REPLICA_STATE or tags:
            return None
    return asked, session_id, epoch


def _parse_11(frame: bytes, at: int) -> Parsed | None:
    asked = Asked()
    asked.version, asked.replica_epoch = 11, -1
    asked.replica_id, asked.max_wait_ms, asked.min_bytes, asked.max_bytes, asked.isolation_level, session_id, epoch = (
        _START(frame, at)
    )
    at += 25
    asked.topics, asked.count = [], 0
    forgotten = asked.forgotten = []
    for is_wanted in (True, False):
        (topics,) = _INT32(frame, at)
        at += 4
        if topics < 0:
            return None
        for _ in range(topics):
            name, at = _string(frame, _INT16(frame, at)[0], at + 2)
            (count,) = _INT32(frame, at)
            at += 4
            end = at + count * (_OLD_ROW_BYTES if is_wanted else 4)
            asked.count += count
            if not at <= end <= len(frame):
                return None
            if is_wanted:
                asked.topics.append((name, ZERO_UUID, frame[at:end]))
            else:
                forgotten += [PartitionKey(name, ZERO_UUID, each) for each in decode_numbers(frame, at, count, "i")]
            at = end
    (size,) = _INT16(frame, at)
    asked.rack_id = _string(frame, size, at + 2)[0] if size else ""
    return asked, session_id, epoch


def _compact_length(frame: bytes, at: int) -> tuple[int, int]:
    length, at = decode_unsigned_varint(frame, at)
    if not 0 < length <= len(frame):
        raise ValueError("null, or longer than the frame")
    return length - 1, at


def _string(frame: bytes, size: int, at: int) -> tuple[str, int]:
    end = at + size
    if not 0 <= size <= _MAX_STRING or end > len(frame):
        raise ValueError("null, or longer than the frame")
    return frame[at:end].decode(), end


def frame_start(version: int, topics_size: int, correlation_id: int, session_id: int) -> bytes:
    """What precedes the `topics_size` bytes of `encode_topics` in a frame."""
    if version >= _FLEXIBLE:
        return _START_12(topics_size + 15, correlation_id, session_id)
    if version >= 7:
        return _START_7(topics_size + 14, correlation_id, session_id)
    return _START_4(topics_size + 8, correlation_id)


def encode_topics(
    version: int, outcomes: Sequence[Outcome], copy_bytes: int, frame: Frame | None = None
) -> list[Any] | None:
    """The rest of the frame: bytes, with new file ranges between them for what exceeds `copy_bytes` in total.

    None if a partition has an error or diverges, which is left to the protocol codec.
    """
    is_flexible, by = version >= _FLEXIBLE, version >= 13
    tags = b"\0" if is_flexible else b""
    pieces: list[Any] = [] if frame is None else frame.pieces.copy()
    runs: list[list[Any]] = []
    has_ranges = False
    for named, result in outcomes:
        if result.error or result.diverging_epoch is not None:
            return None
        key, size, records = named.key, result.size, result.records
        head = _head(version, key[2], result)
        if size and type(records) is not bytearray:
            is_small = size <= MAX_COPIED_BYTES and size <= copy_bytes
            records = (is_small and read_cached(records.fd, records.position, size)) or records.slice(size)
        piece: Any
        if not size:
            piece = head + tags
        elif type(records) is bytearray and size <= copy_bytes:
            piece, copy_bytes = head + records + tags, copy_bytes - size
        else:
            piece, has_ranges = (head, records, tags), True
        if frame is not None:
            pieces[frame.places[named]] = piece
            continue
        pieces.append(piece)
        if runs and runs[-1][0] == key[by]:
            runs[-1][1] += 1
        else:
            runs.append([key[by], 1])
    for topic, count in () if frame is None else frame.runs:
        name = topic.id if by else topic.name
        if runs and runs[-1][0] == name:
            runs[-1][1] += count
        elif count:
            runs.append([name, count])
    length = _encode_compact_length if is_flexible else _PACK_INT32
    parts, at = [length(len(runs))], 0
    for name, count in runs:
        parts += name if by else _encode_string(name, is_flexible), length(count), *pieces[at : at + count], tags
        at += count
    parts.append(tags)
    return _joined_around_ranges(parts) if has_ranges else [b"".join(parts)]


def _joined_around_ranges(pieces: list[Any]) -> list[Any]:
    parts: list[Any] = []
    between: list[bytes] = []
    for kind, alike in groupby(pieces, type):
        if kind is not tuple:
            between += alike
            continue
        for head, records, tags in alike:
            parts += b"".join([*between, head]), records
            between = [tags]
    return [*parts, last] if (last := b"".join(between)) else parts


def encode_empty(version: int, number: int, result: LogReadResult) -> bytes:
    """A piece of a `Frame`: the part of a partition without records."""
    return _head(version, number, result) + b"\0" if version >= _FLEXIBLE else _head(version, number, result)


def _head(version: int, number: int, result: LogReadResult) -> bytes:
    """What precedes a partition's records."""
    size = result.size
    if result.aborted_transactions or version < 11 or (version >= _FLEXIBLE and size >= 0x3FFF):
        return _any_head(version, number, result)
    mark, stable, start = result.high_watermark, result.last_stable_offset, result.log_start_offset
    if version < _FLEXIBLE:
        return _HEAD_11(number, mark, stable, start, result.preferred_read_replica, size)
    size += 1
    if size < 0x80:
        return _HEAD(number, mark, stable, start, 1, result.preferred_read_replica, size)
    return _LONGER_HEAD(number, mark, stable, start, 1, result.preferred_read_replica, size & 0x7F | 0x80, size >> 7)


def _any_head(version: int, number: int, result: LogReadResult) -> bytes:
    is_flexible, aborted = version >= _FLEXIBLE, result.aborted_transactions or ()
    length, tags = (_encode_compact_length, b"\0") if is_flexible else (_PACK_INT32, b"")
    head = [_OFFSETS(number, result.high_watermark, result.last_stable_offset)]
    if version >= 5:
        head.append(_INT64(result.log_start_offset))
    head.append(length(len(aborted)))
    head += [_ABORTED(each.producer_id, each.first_offset) + tags for each in aborted]
    if version >= 11:
        head.append(_PACK_INT32(result.preferred_read_replica))
    head.append(length(result.size))
    return b"".join(head)


def _encode_compact_length(length: int) -> bytes:
    return _SHORT_LENGTHS[length] if length < 0x7F else encode_unsigned_varint(length + 1)


def _encode_string(text: str, is_flexible: bool) -> bytes:
    data = text.encode()
    return (_encode_compact_length(len(data)) if is_flexible else _PACK_INT16(len(data))) + data
