"""Encoded values, as pieces: each has some bytes for every value, or the same bytes for all."""

from __future__ import annotations

import itertools
from typing import Any

import numpy as np
import numpy.typing as npt
import pyarrow as pa
import pyarrow.compute as pc

from odradek.frames.records.columns import Int64s
from odradek.frames.schemas.columnar.arrays import Mask

Pieces = list[Any]
"""Of ``bytes``, and of ``large_binary`` arrays without nulls."""
BINARY = pa.large_binary()


def joined(pieces: Pieces, count: int) -> pa.Array:
    """One array for `count` values."""
    parts: Pieces = []
    for is_constant, group in itertools.groupby(pieces, lambda each: isinstance(each, bytes)):
        run = list(group)
        parts += [_scalar(b"".join(run))] if is_constant else run
    empty = _scalar(b"")
    found = pc.binary_join_element_wise(*parts, empty) if parts[1:] else parts[0] if parts else empty
    return pa.repeat(found, count) if isinstance(found, pa.Scalar) else found


def sizes(pieces: Pieces, count: int) -> Int64s:
    total = np.zeros(count, np.int64)
    for each in pieces:
        total += len(each) if isinstance(each, bytes) else np.diff(edges(each))
    return total


def edges(array: pa.Array) -> Int64s:
    """Where each value begins in its buffer, and the last ends."""
    if not len(array):
        return np.zeros(1, np.int64)
    return np.frombuffer(array.buffers()[1], np.int64, len(array) + 1, 8 * array.offset)


def content(array: pa.Array) -> npt.NDArray[np.uint8]:
    """The bytes of all values."""
    found = edges(array)
    return np.frombuffer(array.buffers()[2] or b"", np.uint8)[found[0] : found[-1]]


def grouped(pieces: Pieces, lengths: Int64s | Mask) -> pa.Array:
    """Join as many successive values as each length says into one value.

    A mask puts the values where it is set, and nothing elsewhere.
    """
    ends = _running(lengths)
    array = joined(pieces, int(ends[-1]))
    return _array(edges(array)[ends], array.buffers()[2] or b"")


def where(mask: Mask, constant: bytes) -> pa.Array:
    return _array(_running(mask) * len(constant), constant * int(np.count_nonzero(mask)))


def fixed(numbers: npt.NDArray[Any]) -> pa.Array:
    """The memory of each number, or of each row of a table."""
    width = numbers.itemsize * (numbers.shape[1] if numbers.ndim > 1 else 1)
    return _array(np.arange(len(numbers) + 1) * width, np.ascontiguousarray(numbers).reshape(-1))


def varints(numbers: npt.NDArray[Any]) -> pa.Array:
    """Encode each number as a varint. A negative number takes ten bytes."""
    rest = numbers.astype(np.uint64)
    width = (int(rest.max(initial=0)).bit_length() + 6) // 7
    if width <= 1:
        return fixed(rest.astype(np.uint8))
    table, is_used = np.empty((len(rest), width), np.uint8), np.ones((len(rest), width + 1), np.bool_)
    lengths = np.ones(len(rest), np.int64)
    for column in range(width):
        low = rest.astype(np.uint8) & 0x7F
        rest >>= np.uint64(7)
        is_used[:, column + 1] = has_more = rest != 0
        table[:, column] = low | has_more.view(np.uint8) << 7
        lengths += has_more
    return _array(_running(lengths), table[is_used[:, :width]])


def zigzags(numbers: Int64s) -> pa.Array:
    return varints(numbers << 1 ^ numbers >> 63)


def twos_complements(decimals: pa.Array) -> tuple[npt.NDArray[np.uint8], Int64s]:
    """The 16 big-endian bytes of each unscaled value, and how many of the last it needs."""
    table = words(decimals).view(np.uint8)[:, ::-1]
    is_sign = table[:, :-1] == (table[:, 1:] >> 7) * np.uint8(0xFF)
    return table, 16 - np.logical_and.accumulate(is_sign, axis=1).sum(axis=1)


def shortest_integers(decimals: pa.Array) -> pa.Array:
    """The unscaled values, as Java's BigInteger writes them."""
    table, lengths = twos_complements(decimals)
    return _array(_running(lengths), table[np.arange(16) >= 16 - lengths[:, None]])


def words(decimals: pa.Array) -> Int64s:
    """The low and the high word of each unscaled value."""
    return np.frombuffer(decimals.buffers()[1], np.int64, 2 * len(decimals), 16 * decimals.offset).reshape(-1, 2)


def _scalar(content: bytes) -> pa.Scalar:
    return _array(np.array([0, len(content)], np.int64), content)[0]


def _running(lengths: Int64s | Mask) -> Int64s:
    found = np.zeros(len(lengths) + 1, np.int64)
    np.cumsum(lengths, out=found[1:])
    return found


def _array(offsets: Int64s, data: Any) -> pa.Array:
    return pa.Array.from_buffers(BINARY, len(offsets) - 1, [None, pa.py_buffer(offsets), pa.py_buffer(data)])
