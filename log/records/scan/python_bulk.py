"""The functions of `bulk.py` in Python, for installations without the C module."""

from __future__ import annotations

from array import array
from collections.abc import Callable, Sequence
from struct import Struct
from typing import Any, Final

from odradek.log.config import MAX_INT64
from odradek.log.errors import InvalidRecordError
from odradek.log.records.batch import ATTRIBUTES_OFFSET, CODEC_MASK, HEADER_SIZE, LOG_OVERHEAD, Buffer
from odradek.log.records.checksum import crc32c
from odradek.log.records.varint import decode_varint, decode_varlong, encode_varlong

SCAN_BYTES: Final = 256 << 10
HEADERS, KEYS, VALUES = range(3)
NO_VALUE, NO_KEY = 1, 2
ROW: Final = Struct("=8q")

_HEADER: Final = Struct(">qiibIhi8xqq6xi").unpack_from
_MIN_LENGTH: Final = HEADER_SIZE - LOG_OVERHEAD
_LENGTH: Final = Struct("=I").pack
_POSITION_BITS: Final = 40
_POSITIONS: Final = (1 << _POSITION_BITS) - 1
_HASHES: Final = (1 << 64) - 1


class Columns:
    """The result of a scan while it grows."""

    def __init__(self) -> None:
        self.rows, self.heads, self.kinds = bytearray(), bytearray(), bytearray()
        self.keys: list[bytes | None] = []
        self.values: list[bytes | None] = []
        self.offsets, self.bases = array("q"), array("q")

    def result(self, end: int) -> tuple[Any, ...]:
        offsets, bases = self.offsets.tobytes(), self.bases.tobytes()
        return end, self.rows, self.heads, self.keys, self.values, offsets, bases, self.kinds


def scan_stored(data: memoryview, following: int, stop: int, depth: int, budget: Any, /) -> tuple[Any, ...]:
    found, at, end, row, unpack = Columns(), 0, len(data), ROW.pack, _HEADER
    rows, records_before, previous, limit = found.rows, 0, max(following, 0) - 1, SCAN_BYTES
    while at < limit and end - at >= HEADER_SIZE:
        first, length, epoch, magic, crc, attributes, delta, timestamp, producer_id, count = unpack(data, at)
        after = at + length + LOG_OVERHEAD
        if magic != 2 or length < _MIN_LENGTH or after > end or first <= previous or delta < 0:
            break
        if (previous := first + delta) >= stop or crc32c(data[at + ATTRIBUTES_OFFSET : after]) != crc:
            break
        rows += row(at, first, previous, attributes, timestamp, producer_id, epoch, records_before)
        if depth:
            found.heads += data[at : at + ATTRIBUTES_OFFSET]
            records_before += count
            records = data[at + HEADER_SIZE : after]
            if attributes & CODEC_MASK and records:
                records = budget.expand(attributes & CODEC_MASK, records)
                limit -= len(records)
            try:
                _collect(bytes(records), first, count, depth > KEYS, found)
            except (InvalidRecordError, IndexError, OverflowError):
                raise InvalidRecordError(f"the records of the batch at offset {first} are malformed") from None
        at = after
    return found.result(at)


def _varint(data: bytes, at: int) -> tuple[int, int]:
    byte = data[at]
    if byte < 0x80:
        return (byte >> 1) ^ -(byte & 1), at + 1
    if (high := data[at + 1]) < 0x80:
        return ((byte & 0x7F) >> 1 | high << 6) ^ -(byte & 1), at + 2
    return decode_varint(data, at)


def _collect(data: bytes, base: int, count: int, with_values: bool, found: Columns) -> None:
    """Raises IndexError for what does not fit."""
    end, size = 0, len(data)
    for _ in range(count):
        length, at = _varint(data, end)
        end = at + length
        delta, at = _varint(data, at + 2 if data[at + 1] < 0x80 else decode_varlong(data, at + 1)[1])
        key_length, at = _varint(data, at)
        key = None if key_length < 0 else data[at : (at := at + key_length)]
        value_length, at = _varint(data, at)
        if not (at if value_length < 0 else at + value_length) <= end <= size:
            raise IndexError
        found.keys.append(key)
        if with_values:
            found.values.append(None if value_length < 0 else data[at : at + value_length])
        found.offsets.append(base + delta)
        found.bases.append(base)
        found.kinds.append((NO_KEY if key is None else 0) | (value_length < 0))
    if count < 0 or end != size:
        raise IndexError


def copy_records(
    data: bytes, flags: Buffer, old_base: int, has_deltas: bool, base: int | None, /
) -> tuple[bytes, int, int] | None:
    parts: list[bytes] = []
    end, largest, last_delta = 0, -1, -1
    try:
        for is_kept in flags:
            length, at = _varint(data, end)
            end = at + length
            delta, rest = decode_varlong(data, at + 1)
            offset_delta, at = _varint(data, rest)
            if not at <= end <= len(data):
                return None
            if is_kept:
                timestamp = old_base + delta if has_deltas else old_base
                if not -1 <= timestamp <= MAX_INT64 or offset_delta <= last_delta:
                    return None
                base = timestamp if base is None else base
                head = b"\0" + encode_varlong(timestamp - base)
                parts += (encode_varlong(len(head) + end - rest), head, data[rest:end])
                largest, last_delta = max(largest, timestamp), offset_delta
    except (InvalidRecordError, IndexError, ValueError):
        return None
    return None if base is None else (b"".join(parts), base, largest)


def _find(table: memoryview, recent: bytearray, start: int, read: Callable[[int, int], bytes], key: bytes) -> int:
    """The index in `table` of the key's slot, or of a free one; -1 if there is neither."""
    hashed, size = hash(key) & _HASHES, len(table)
    index = first = 2 * hashed % size
    while content := table[index]:
        if content ^ hashed <= _POSITIONS:
            at, stored = (content & _POSITIONS) - 1, _LENGTH(len(key)) + key
            if recent.startswith(stored, at - start) if at >= start else read(len(stored), at).startswith(stored):
                break
        if (index := (index + 2) % size) == first:
            return -1
    return index


def find_keys(
    table: memoryview, recent: bytearray, start: int, read: Callable[[int, int], bytes], keys: list[bytes | None], /
) -> bytes:
    slots = [-1 if key is None else _find(table, recent, start, read, key) for key in keys]
    return array("q", [table[slot + 1] if slot >= 0 and table[slot] else -1 for slot in slots]).tobytes()


def enter_keys(
    table: memoryview,
    recent: bytearray,
    start: int,
    read: Callable[[int, int], bytes],
    keys: list[bytes | None],
    offsets: Sequence[int],
    room: int,
    most: int,
    /,
) -> tuple[int, int]:
    added = 0
    for index, key in enumerate(keys):
        if key is None:
            continue
        if added >= room or len(recent) >= most or (slot := _find(table, recent, start, read, key)) < 0:
            return index, added
        if not table[slot]:
            table[slot] = hash(key) & _HASHES & ~_POSITIONS | start + len(recent) + 1
            recent += _LENGTH(len(key)) + key
            added += 1
        table[slot + 1] = offsets[index]
    return len(keys), added
