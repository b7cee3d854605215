"""Fetch responses without errors, encoded straight from the results of the reads. No rule is decided here.

Small ranges of records are copied into the frame, because each `sendfile` costs four system calls and a packet.
"""

from __future__ import annotations

from collections.abc import Sequence
from struct import Struct
from typing import Any, Final

from odradek.broker.fetching.fetch_session import Outcome
from odradek.broker.replication.results import LogReadResult
from odradek.network.protocol._file_range import release_parts
from odradek.network.protocol.primitives import encode_unsigned_varint
from odradek.network.server.outbox import read_cached

FIRST_ENCODED_VERSION: Final = 4
MAX_COPIED_BYTES: Final = 64 << 10
"""A partition's records up to this size are copied; more are sent from the file."""

_FLEXIBLE: Final = 12
_INT16: Final = Struct(">h").pack
_INT32: Final = Struct(">i").pack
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


def frame_start(version: int, topics_size: int, correlation_id: int, session_id: int) -> bytes:
    """What precedes the `topics_size` bytes of `encode_topics` in a frame."""
    if version >= _FLEXIBLE:
        return _START_12(topics_size + 15, correlation_id, session_id)
    if version >= 7:
        return _START_7(topics_size + 14, correlation_id, session_id)
    return _START_4(topics_size + 8, correlation_id)


def encode_topics(version: int, outcomes: Sequence[Outcome], copy_bytes: int) -> list[Any] | None:
    """The rest of the frame: bytes, with new file ranges between them for what exceeds `copy_bytes` in total.

    None if a partition has an error or diverges, which is left to the protocol codec.
    """
    is_flexible, by = version >= _FLEXIBLE, version >= 13
    pieces: list[Any] = [b""]
    ranges: list[int] = []
    starts: list[tuple[int, int]] = []  # of each topic: the piece for its count, and its first outcome
    current: Any = None
    for index, (cached, result) in enumerate(outcomes):
        if result.error or result.diverging_epoch is not None:
            release_parts(pieces)
            return None
        key, size = cached.key, result.size
        if key[by] != current:
            current = key[by]
            if is_flexible and index:
                pieces.append(b"\0")
            pieces += (current if by else _string(current, is_flexible), b"")
            starts.append((len(pieces) - 1, index))
        if result.aborted_transactions or version < 11 or (is_flexible and size >= 0x3FFF):
            pieces.append(_any_head(version, key[2], result))
        elif not is_flexible:
            pieces.append(_HEAD_11(
                key[2], result.high_watermark, result.last_stable_offset, result.log_start_offset,
                result.preferred_read_replica, size,
            ))  # fmt: skip
        elif size < 0x7F:
            pieces.append(_HEAD(
                key[2], result.high_watermark, result.last_stable_offset, result.log_start_offset,
                1, result.preferred_read_replica, size + 1,
            ))  # fmt: skip
        else:
            pieces.append(_LONGER_HEAD(
                key[2], result.high_watermark, result.last_stable_offset, result.log_start_offset,
                1, result.preferred_read_replica, (size + 1) & 0x7F | 0x80, (size + 1) >> 7,
            ))  # fmt: skip
        if size:
            records = result.records
            is_small = size <= MAX_COPIED_BYTES and size <= copy_bytes
            if is_small and (data := read_cached(records.fd, records.position, size)) is not None:
                copy_bytes -= size
                pieces.append(data)
            else:
                ranges.append(len(pieces))
                pieces.append(records.slice(size))
        if is_flexible:
            pieces.append(b"\0")
    length, end = _compact_length if is_flexible else _INT32, len(outcomes)
    pieces[0] = length(len(starts))
    for at, first in reversed(starts):
        pieces[at], end = length(end - first), first
    if is_flexible:
        pieces.append(b"\0\0" if starts else b"\0")
    if not ranges:
        return [b"".join(pieces)]
    parts: list[Any] = []
    begin = 0
    for at in ranges:
        parts += (b"".join(pieces[begin:at]), pieces[at])
        begin = at + 1
    return [*parts, b"".join(pieces[begin:])] if begin < len(pieces) else parts


def _any_head(version: int, number: int, result: LogReadResult) -> bytes:
    """What precedes a partition's records."""
    is_flexible, aborted = version >= _FLEXIBLE, result.aborted_transactions or ()
    length, tags = (_compact_length, b"\0") if is_flexible else (_INT32, b"")
    head = [_OFFSETS(number, result.high_watermark, result.last_stable_offset)]
    if version >= 5:
        head.append(_INT64(result.log_start_offset))
    head.append(length(len(aborted)))
    head += [_ABORTED(each.producer_id, each.first_offset) + tags for each in aborted]
    if version >= 11:
        head.append(_INT32(result.preferred_read_replica))
    head.append(length(result.size))
    return b"".join(head)


def _compact_length(length: int) -> bytes:
    return encode_unsigned_varint(length + 1)


def _string(text: str, is_flexible: bool) -> bytes:
    data = text.encode()
    return (_compact_length(len(data)) if is_flexible else _INT16(len(data))) + data
