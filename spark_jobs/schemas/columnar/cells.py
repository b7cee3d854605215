"""What the loops of all formats share. This is the subset of Python that `records.loops` knows.

``nodes`` has a row for each node. ``cells`` has two numbers for each value: a number and 1, or the start and end of
bytes in ``data``. Zeros mean that the value is absent. A node has one cell for each item of the nearest array or map
around it, or else for each record, so values may arrive in any order.

A function that reads returns the position after what it has read, or `REFUSED`.
"""

from __future__ import annotations

from typing import Any

from odradek.spark_jobs.records.decode_loop import Int64s
from odradek.spark_jobs.records.loops.compiled import compiled

OP, CELL, CHILD, NEXT, USED, ROOM, OWN = range(7)
"""The columns of ``nodes``: what to read; the first cell, or -1 for a value that is not kept; the first child and the
next sibling, or 0; the items that an array or map has had, and has room for. A format's own columns start at `OWN`."""
WIDTH = 20
REFUSED = -1
MAX_DEPTH = 60
"""Below the limit of every row decoder."""


def put(nodes: Int64s, node: int, cells: Int64s, index: int, first: int, second: int) -> None:
    base = nodes[node, CELL]
    if base >= 0:
        cells[base + index, 0] = first
        cells[base + index, 1] = second


def is_written(nodes: Int64s, node: int, cells: Int64s, index: int) -> int:
    base = nodes[node, CELL]
    return 1 if base >= 0 and cells[base + index, 1] else 0


def new_item(nodes: Int64s, node: int, cells: Int64s, index: int) -> int:
    """Count an item of an array or map, and return its index. Items beyond the room share one spare cell."""
    base = nodes[node, CELL]
    if base < 0:
        return 0
    put(nodes, node, cells, index, cells[base + index, 0] + 1, 1)
    item: int = nodes[node, USED]
    room: int = nodes[node, ROOM]
    nodes[node, USED] = item + 1
    return item if item < room else room


def varint(data: Any, at: int, end: int) -> tuple[int, int]:
    """The position and the value, of at most 64 bits."""
    value = 0
    shift = 0
    while at < end:
        byte = data[at]
        at += 1
        if shift == 63 and byte > 1:
            break
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return at, value
        shift += 7
    return REFUSED, 0


def zigzag(value: int) -> int:
    return ((value >> 1) & 0x7FFFFFFFFFFFFFFF) ^ -(value & 1)


def little_endian(data: Any, at: int, end: int, size: int) -> tuple[int, int]:
    """The position, and the bits of a number of 4 or 8 bytes."""
    if end - at < size:
        return REFUSED, 0
    value = data[at] | data[at + 1] << 8 | data[at + 2] << 16 | data[at + 3] << 24
    if size == 8:
        value |= data[at + 4] << 32 | data[at + 5] << 40 | data[at + 6] << 48 | data[at + 7] << 56
    return at + size, value


def character(data: Any, at: int, end: int) -> int:
    """Read one UTF-8 character other than ASCII. Surrogates and overlong forms are refused."""
    lead = data[at]
    size: int = 2 + (lead >= 0xE0) + (lead >= 0xF0)
    if lead < 0xC2 or lead > 0xF4 or end - at < size:
        return REFUSED
    low = 0xA0 if lead == 0xE0 else 0x90 if lead == 0xF0 else 0x80
    high = 0x9F if lead == 0xED else 0x8F if lead == 0xF4 else 0xBF
    for position in range(at + 1, at + size):
        if data[position] < low or data[position] > high:
            return REFUSED
        low = 0x80
        high = 0xBF
    return at + size


def is_utf8(data: Any, at: int, end: int) -> int:
    while at < end:
        if data[at] < 0x80:
            at += 1
        else:
            at = character(data, at, end)
            if at < 0:
                return 0
    return 1


@compiled
def copy_spans(data: Any, spans: Int64s, out: Any, offsets: Int64s) -> None:
    """Copy the bytes of each span to ``out``, from ``offsets[0]`` on, and note where each ends."""
    at = offsets[0]
    for row in range(spans.shape[0]):
        start = spans[row, 0]
        end = spans[row, 1]
        out[at : at + end - start] = data[start:end]
        at += end - start
        offsets[row + 1] = at


@compiled
def big_endian_integers(data: Any, spans: Int64s, out: Int64s) -> None:
    """Signed integers of at most 16 bytes, as the low and high words of an Arrow decimal."""
    for row in range(spans.shape[0]):
        start = spans[row, 0]
        low = -1 if start < spans[row, 1] and data[start] >= 0x80 else 0
        high = low
        for at in range(start, spans[row, 1]):
            high = high << 8 | (low >> 56 & 0xFF)
            low = low << 8 | data[at]
        out[row, 0] = low
        out[row, 1] = high


@compiled
def hash_keys_of_maps(data: Any, spans: Int64s, owners: Int64s, out: Int64s) -> None:
    """FNV-1a of each key, seeded with the number of its map."""
    for row in range(spans.shape[0]):
        found = (owners[row] + 1) * 0x9E3779B97F4A7C15
        for at in range(spans[row, 0], spans[row, 1]):
            found = (found ^ data[at]) * 0x100000001B3
        out[row] = found
