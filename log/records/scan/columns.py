"""Numbers of many records at once: a field's first bytes, second bytes and so on, each as one `bytes`.

A column is cut out of the data, compared, translated and counted by single calls, so a field of a thousand records
costs about what a field of one record costs in plain Python.
"""

from __future__ import annotations

import struct
from collections.abc import Collection, Sequence
from itertools import compress

Columns = Sequence[bytes | bytearray]

CONTINUED = bytes(range(0x80, 0x100))
"""The bytes of a varint behind which another one follows."""

SINGLE_BYTES = tuple(bytes((number,)) for number in range(256))
"""Each byte value as `bytes`, to build a constant column by multiplication."""
OFFSET_PERIOD = 8192
"""The first two bytes of consecutive offset deltas repeat after this many records."""

_MAX_WIDTH = 8
_ALL = bytes(range(256))
_ODD = bytes(range(1, 256, 2))
_IS_ODD = b"\0\1" * 128
_IS_EVEN = b"\1\0" * 128
_LARGEST, _SMALLEST = -1, 0


def extremes(columns: Columns) -> tuple[int, int] | None:
    """The largest and the smallest of the zig-zag numbers whose bytes stand in `columns`; None if they are too long."""
    first = columns[0]
    if len(columns) == 1 and first == SINGLE_BYTES[first[0]] * len(first):
        only = (first[0] >> 1) ^ -(first[0] & 1)
        return only, only
    if len(columns) > _MAX_WIDTH:
        return None
    seen = _distinct(first)
    if len(seen.translate(None, _ODD)) == len(seen):
        if len(columns) == 1:
            return seen[-1] >> 1, seen[0] >> 1
        return _extreme(columns, _LARGEST) >> 1, _extreme(columns, _SMALLEST) >> 1
    # Even encodings ascend with their numbers and odd ones descend, so each sign is searched separately.
    if len(columns) == 1:
        columns, first = (seen,), seen
    parts = (_rows(columns, first.translate(sign)) for sign in (_IS_EVEN, _IS_ODD))
    ends = [_extreme(part, end) for part in parts if part[0] for end in (_LARGEST, _SMALLEST)]
    found = [(each >> 1) ^ -(each & 1) for each in ends]
    return max(found), min(found)


def _extreme(columns: Columns, end: int) -> int:
    """The largest or smallest varint, not zig-zag decoded. Each column, from the most significant, narrows the rows."""
    value = 0
    while True:
        *columns, top = columns
        byte = _distinct(top)[end]
        value = value << 7 | byte & 0x7F
        if not columns:
            return value
        start, stop = top.find(byte), top.rfind(byte) + 1
        if top.count(byte, start, stop) == stop - start:  # always so when timestamps ascend
            columns = [column[start:stop] for column in columns]
        else:
            columns = _rows(columns, top.translate(bytes(byte) + b"\1" + bytes(255 - byte)))


def _rows(columns: Columns, chosen: bytes | bytearray) -> Columns:
    """The rows where `chosen` is not 0."""
    return [bytes(compress(column, chosen)) for column in columns]


def _distinct(column: bytes | bytearray) -> bytes:
    """The byte values that occur in a column, ascending."""
    return _ALL.translate(None, _ALL.translate(None, column))


# The bytes of the offset deltas 0, 1, 2 and so on, by place and width.
_ONE_BYTE = bytes(range(0, 0x80, 2))
_FIRST = bytes((n << 1) & 0x7F | 0x80 for n in range(OFFSET_PERIOD))
_SECOND_AND_LAST = bytes(n >> 6 for n in range(OFFSET_PERIOD))
_SECOND = bytes(byte | 0x80 for byte in _SECOND_AND_LAST)


def count_up(columns: Columns, first: int) -> bool:
    """Whether `columns`, at most four, hold the varints `first`, `first + 1` and so on, each as wide as `columns`."""
    count, width = len(columns[0]), len(columns)
    if width == 1:
        return columns[0] == _ONE_BYTE[first : first + count]
    if width == 2:
        return columns[0] == _FIRST[first : first + count] and columns[1] == _SECOND_AND_LAST[first : first + count]
    done = 0
    while done < count:
        period, start = divmod(first + done, OFFSET_PERIOD)
        rows = min(count - done, OFFSET_PERIOD - start)
        if period >> 7 * (width - 2):
            return False
        high = (period,) if width == 3 else (period & 0x7F | 0x80, period >> 7)
        expected = [
            _FIRST[start : start + rows],
            _SECOND[start : start + rows],
            *(SINGLE_BYTES[b] * rows for b in high),
        ]
        if [column[done : done + rows] for column in columns] != expected:
            return False
        done += rows
    return True


# Lanes: one large integer with 32 bits for each record. Sums, differences and comparisons of such integers are those of
# all records at once. A lane that would be negative borrows from the next, but two sums of lanes are equal only if all
# lanes are, as long as none differs by 2**32.


def lanes(numbers: Collection[int]) -> int:
    """Lanes of numbers below 2**32."""
    return int.from_bytes(struct.pack(f"<{len(numbers)}I", *numbers), "little")


def same_in_lanes(number: int, count: int) -> int:
    """`count` times the same number."""
    return int.from_bytes(b"\1\0\0\0" * count, "little") * number
