"""Checks records whose sizes differ by columns, where `python_walk.py` would look at one after the other.

Only the step from a record to the next is made record by record, and it needs nothing but the length in front of each.
The fields are then parsed for all records of a block in lockstep. The next bytes of all records form one large
integer, so masks and sums on that integer act on all records at once. The records are well-formed if parsing ends
exactly where each record's length says that it ends: positions only grow, so no field lay outside.

Anything else (records of 8 KB or more, numbers of more bytes than expected here, faults) is left to the plain walk, so
both ways accept exactly the same bytes.
"""

from __future__ import annotations

import struct
from functools import cache
from itertools import repeat
from operator import itemgetter
from typing import NamedTuple

from odradek.log.records.scan.columns import Columns, count_up, extremes, lanes, same_in_lanes

MIN_RECORDS = 40
"""Fewer cost less by the plain walk."""
_BLOCK = 2048
_TIMESTAMP_BYTES, _OFFSET_BYTES, _LENGTH_BYTES = 5, 3, 2
# The last byte of the previous record, then length, attributes, both deltas, and the lengths of a null key and a value.
_HEAD_BYTES = 1 + _LENGTH_BYTES + 1 + _TIMESTAMP_BYTES + _OFFSET_BYTES + 2 * _LENGTH_BYTES
_FEW_HEADERS = 4
_NOT_A_SIZE = 1 << 62  # a step of so many leads behind the end of any data


class Uneven(NamedTuple):
    """Records that were found to keep to the format."""

    records: int
    end: int
    """Where the next record begins."""
    max_timestamp_delta: int
    min_timestamp_delta: int
    offsets_in_sequence: bool
    null_keys: bool


class _Unlike(Exception):
    """Something that only the plain walk handles."""


class _Cursor:
    """A read position in each record of a block.

    A *column* is an integer with one byte for each record, and a *mask* is a column of 0xFF for the records that it
    selects. A varint is a list of columns with seven bits each, the low bits first.
    """

    __slots__ = ("_bases", "_columns", "_count", "_data", "_gather", "_heads", "_offsets", "_taken", "every", "ones")

    def __init__(self, data: bytes | bytearray, starts: int, heads: bytes) -> None:
        """`starts` are lanes with the position of each record; `heads` has `_HEAD_BYTES` of each."""
        self._data = data
        self._count = len(heads) // _HEAD_BYTES
        self.ones = int.from_bytes(b"\1" * self._count, "little")
        self.every = self.ones * 0xFF
        self._move_to(starts, heads)

    def _move_to(self, bases: int, heads: bytes | None) -> None:
        self._bases = bases
        self._heads = heads
        self._gather: itemgetter[tuple[int, ...]] | None = None
        self._columns: dict[int, int] = {}
        # Bytes read since the base: as a mask for each distance, and as a column.
        self._offsets = {0: self.every}
        self._taken = 0

    def _column(self, offset: int) -> int:
        """The byte at `offset` from each record's base. Raises IndexError if one lies outside the data."""
        column = self._columns.get(offset)
        if column is None:
            found: bytes | bytearray
            if self._heads is not None:
                if offset + 1 >= _HEAD_BYTES:
                    raise _Unlike
                found = self._heads[offset + 1 :: _HEAD_BYTES]
            else:
                if self._gather is None:
                    bases = self._bases.to_bytes(4 * self._count, "little")
                    self._gather = itemgetter(*struct.unpack(f"<{self._count}I", bases))
                found = bytearray(self._gather(memoryview(self._data)[offset:] if offset else self._data))
            column = self._columns[offset] = int.from_bytes(found, "little")
        return column

    def skip_byte(self) -> None:
        """Pass over one byte in every record."""
        self._offsets = {offset + 1: mask for offset, mask in self._offsets.items()}
        self._taken += self.ones

    def varint(self, most: int, rows: int) -> list[int]:
        """Read a varint of up to `most` bytes in the records of the mask `rows`; it is 0 in the others."""
        digits: list[int] = []
        ones = self.ones
        while len(digits) < most:
            byte = 0
            moved: dict[int, int] = {}
            for offset, mask in self._offsets.items():
                reading = mask & rows
                if reading:
                    byte |= self._column(offset) & reading
                    moved[offset + 1] = moved.get(offset + 1, 0) | reading
                if reading != mask:
                    moved[offset] = moved.get(offset, 0) | mask ^ reading
            self._offsets = moved
            self._taken += rows & ones
            continued = byte >> 7 & ones
            if not continued:
                digits.append(byte)
                return digits
            digits.append(byte ^ continued << 7)
            rows = continued * 0xFF
        raise _Unlike

    def skip_field(self, rows: int) -> bool:
        """Pass over a length and as many bytes in the records of `rows`. Returns whether any of these is null."""
        digits = self.varint(_LENGTH_BYTES, rows)
        nulls = digits[0] & self.ones  # zig-zag: odd is negative
        if nulls:
            present = self.every ^ nulls * 0xFF
            digits = [digit & present for digit in digits]
        if any(digits):
            # At most 63 and a few dozen, so the sum stays within each record's byte.
            bases = self._bases + self._lanes((digits[0] >> 1) + self._taken)
            if len(digits) > 1:
                bases += self._lanes(digits[1]) << 6
            self._move_to(bases, None)
        elif self._taken & self.ones << 6:
            raise _Unlike  # dozens of empty headers: the next sum might not fit
        return bool(nulls)

    def positions(self) -> int:
        """Lanes with the position in each record."""
        return self._bases + self._lanes(self._taken) if self._taken else self._bases

    def _lanes(self, column: int) -> int:
        return int.from_bytes(column.to_bytes(self._count, "little").decode("latin-1").encode("utf-32-le"), "little")

    def encoded(self, digits: list[int]) -> Columns:
        """A varint as columns of bytes, padded to the same width in all records."""
        continued = self.ones << 7
        padded = [*(digit | continued for digit in digits[:-1]), digits[-1]]
        return [column.to_bytes(self._count, "little") for column in padded]


def walk_uneven(data: bytes | bytearray, start: int, end: int, index: int, limit: int) -> Uneven | None:
    """Look at up to `limit` records from `start` on, of which the first should have the offset delta `index`.

    A record must stand before them. None if too few are of the kind that can be looked at here.
    """
    bounds = _bounds(data, start, min(limit, _BLOCK))
    count, stop = len(bounds) - 1, bounds[-1]
    if count < min(limit - 1, MIN_RECORDS) or count < 2 or stop > end or stop >> 31:
        return None
    heads = b"".join([data[at - 1 : at + (_HEAD_BYTES - 1)] for at in bounds])
    edges = lanes(bounds)
    ends = edges >> 32
    cursor = _Cursor(data, edges ^ stop << 32 * count, heads[:-_HEAD_BYTES])
    every = cursor.every
    try:
        cursor.varint(_LENGTH_BYTES, every)
        cursor.skip_byte()  # attributes
        timestamps = cursor.varint(_TIMESTAMP_BYTES, every)
        offsets = cursor.varint(_OFFSET_BYTES, every)
        null_keys = cursor.skip_field(every)
        cursor.skip_field(every)
        # Without headers one byte is left, their count of 0, and the head of the next record begins with it.
        if heads[_HEAD_BYTES::_HEAD_BYTES] != bytes(count) or cursor.positions() + same_in_lanes(1, count) != ends:
            _skip_headers(cursor, count)
            if cursor.positions() != ends:
                return None
    except (_Unlike, IndexError):
        return None
    found = extremes(cursor.encoded(timestamps))
    assert found is not None, "five bytes are not too long"
    return Uneven(count, stop, found[0], found[1], count_up(cursor.encoded(offsets), index), null_keys)


def _skip_headers(cursor: _Cursor, records: int) -> None:
    """Pass over the header count and the headers: the first of every record that has one, then the second and so on."""
    ones = cursor.ones
    (doubled,) = cursor.varint(1, cursor.every)
    if doubled & ones:
        raise _Unlike
    counts = doubled >> 1
    for done in range(64):
        more = (counts + ones * (0x7F - done)) >> 7 & ones
        if not more:
            return
        # Each round costs as much as if every record took part.
        if done >= _FEW_HEADERS and more.bit_count() * 8 < records:
            raise _Unlike
        rows = more * 0xFF
        if cursor.skip_field(rows):
            raise _Unlike  # a header without a key
        cursor.skip_field(rows)


def _bounds(data: bytes | bytearray, position: int, limit: int) -> list[int]:
    """Where up to `limit` records begin, and where the last ends. A whole head can be read at each but the first."""
    bounds = [position]
    sizes = _sizes()
    try:
        for _ in repeat(None, limit):
            position += sizes[data[position]][data[position + 1]]
            bounds.append(position)
    except IndexError:
        pass
    while len(bounds) > 1 and bounds[-1] + _HEAD_BYTES > len(data):
        bounds.pop()
    return bounds


@cache
def _sizes() -> list[list[int]]:
    """By the first and the second byte of a record: how many bytes it has, its length counted."""
    sizes = []
    for low in range(256):
        if low & 1:
            sizes.append([_NOT_A_SIZE] * 256)
        elif low < 0x80:
            sizes.append([1 + low // 2] * 256)
        else:
            sizes.append([2 + (low & 0x7F | high << 7) // 2 for high in range(0x80)] + [_NOT_A_SIZE] * 0x80)
    return sizes
