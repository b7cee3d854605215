"""The compiled loop over Avro payloads. `columnar.cells` describes its arguments."""

from __future__ import annotations

from typing import Any

from odradek.spark_jobs.records.decode_loop import Int64s
from odradek.spark_jobs.records.loops.compiled import compiled
from odradek.spark_jobs.schemas.columnar.cells import (
    CHILD,
    MAX_DEPTH,
    NEXT,
    OP,
    OWN,
    REFUSED,
    is_utf8,
    little_endian,
    new_item,
    put,
    varint,
    zigzag,
)

LONG, INT, ENUM, BYTES, STRING, UNION, BOOLEAN, FLOAT, FIXED, REST, NULL, RECORD, BLOCKS, FAIL = range(14)
"""Those up to `UNION` begin with a long. The children of `BLOCKS` are an array's item, or a map's key and value."""
SIZE = OWN
"""The bytes of a float or a fixed, or the symbols of an enum."""


@compiled
def read_avro(data: Any, edges: Int64s, nodes: Int64s, root: int, cells: Int64s, refused: Any) -> None:
    for row in range(refused.shape[0]):
        refused[row] = _values(data, edges[row], edges[row + 1], nodes, root, cells, row, 0) != edges[row + 1]


def _values(data: Any, at: int, end: int, nodes: Int64s, first: int, cells: Int64s, index: int, depth: int) -> int:
    """Read a node and its following siblings."""
    if depth > MAX_DEPTH:
        return REFUSED
    while first and at >= 0:
        node = first
        first = nodes[first, NEXT]
        if nodes[node, OP] == UNION:
            at, node = _branch(data, at, end, nodes, node, cells, index)
            if at < 0:
                return REFUSED
        if nodes[node, OP] == RECORD:
            put(nodes, node, cells, index, 0, 1)
            at = _values(data, at, end, nodes, nodes[node, CHILD], cells, index, depth + 1)
        elif nodes[node, OP] == BLOCKS:
            at = _blocks(data, at, end, nodes, node, cells, index, depth + 1)
        else:
            at = _scalar(data, at, end, nodes, node, cells, index)
    return at


def _branch(data: Any, at: int, end: int, nodes: Int64s, union: int, cells: Int64s, index: int) -> tuple[int, int]:
    """The position, and the node of the branch."""
    at, number = varint(data, at, end)
    number = zigzag(number)
    put(nodes, union, cells, index, number, 1)
    node = nodes[union, CHILD]
    while node and number > 0:
        node = nodes[node, NEXT]
        number -= 1
    return (at if node and number == 0 else REFUSED), node


def _blocks(data: Any, at: int, end: int, nodes: Int64s, node: int, cells: Int64s, index: int, depth: int) -> int:
    """Every item takes a byte or more, since schemas with other arrays are not parsed."""
    put(nodes, node, cells, index, 0, 1)
    while at >= 0:
        at, count = varint(data, at, end)
        count = zigzag(count)
        if count == 0:
            break
        if count < 0:
            count = -count
            at, _ = varint(data, at, end)
        if at < 0 or count < 0 or count > end - at:
            return REFUSED
        while count and at >= 0:
            at = _values(data, at, end, nodes, nodes[node, CHILD], cells, new_item(nodes, node, cells, index), depth)
            count -= 1
    return at


def _scalar(data: Any, at: int, end: int, nodes: Int64s, node: int, cells: Int64s, index: int) -> int:
    op = nodes[node, OP]
    value: int = nodes[node, SIZE]
    if op < UNION:
        at, value = varint(data, at, end)
        value = zigzag(value)
    elif op == FLOAT:
        at, value = little_endian(data, at, end, value)
    elif op == BOOLEAN and at < end and data[at] < 2:
        value = data[at]
        at += 1
    elif op == REST:
        value = end - at
    elif op != NULL and op != FIXED:
        return REFUSED
    if (
        at < 0
        or (op == INT and value != value << 32 >> 32)
        or (op == ENUM and (value < 0 or value >= nodes[node, SIZE]))
    ):
        return REFUSED
    if op != BYTES and op != STRING and op != FIXED and op != REST:
        put(nodes, node, cells, index, value, 1)
        return at
    if value < 0 or value > end - at or (op == STRING and not is_utf8(data, at, at + value)):
        return REFUSED
    put(nodes, node, cells, index, at, at + value)
    return at + value
