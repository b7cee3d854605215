"""The compiled loop over Protobuf payloads. `columnar.cells` describes its arguments.

What a parser would merge, replace or set aside is refused: a singular field or a oneof that occurs twice, a known field
with another wire type, and groups.
"""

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
    is_written,
    little_endian,
    new_item,
    put,
    varint,
)

VARINT, FIXED64, BYTES, GROUP, FIXED32, STRING, MESSAGE, REPEATED = 0, 1, 2, 3, 5, 8, 9, 10
"""The first five are wire types. The child of `REPEATED` is its item."""
NUMBER, ONEOF, IS_CLOSED = range(OWN, OWN + 3)
"""A field's number; the node that marks its oneof as set, or 0; whether a message refuses unknown fields."""


@compiled
def read_protobuf(data: Any, edges: Int64s, nodes: Int64s, root: int, cells: Int64s, refused: Any) -> None:
    for row in range(refused.shape[0]):
        put(nodes, root, cells, row, edges[row], edges[row + 1])
        refused[row] = _message(data, edges[row], edges[row + 1], nodes, root, cells, row, 0) < 0


def _message(data: Any, at: int, end: int, nodes: Int64s, message: int, cells: Int64s, index: int, depth: int) -> int:
    if depth > MAX_DEPTH:
        return REFUSED
    last = nodes[message, CHILD]
    while at >= 0 and at < end:
        at, tag = _short_varint(data, at, end)
        if at < 0 or tag < 8:
            return REFUSED
        wire = tag & 7
        node = _field(nodes, message, last, tag >> 3)
        if not node:
            if nodes[message, IS_CLOSED]:
                return REFUSED
            at, _, _ = _wire_value(data, at, end, wire)
            continue
        last = node
        item = index
        if nodes[node, OP] == REPEATED:
            if wire == BYTES and nodes[nodes[node, CHILD], OP] < STRING and nodes[nodes[node, CHILD], OP] != BYTES:
                at = _packed(data, at, end, nodes, node, cells, index)
                continue
            item = new_item(nodes, node, cells, index)
            node = nodes[node, CHILD]
        elif is_written(nodes, node, cells, index) or is_written(nodes, nodes[node, ONEOF], cells, index):
            return REFUSED
        put(nodes, nodes[node, ONEOF], cells, index, 0, 1)
        op = nodes[node, OP]
        at, first, second = _wire_value(data, at, end, wire)
        if at < 0 or wire != (op if op < STRING else BYTES) or (op == STRING and not is_utf8(data, first, second)):
            return REFUSED
        put(nodes, node, cells, item, first, second)
        if op == MESSAGE:
            at = _message(data, first, second, nodes, node, cells, item, depth + 1)
    return at


def _field(nodes: Int64s, message: int, last: int, number: int) -> int:
    """The node with this number, or 0. The search begins at the last field, since most come in order."""
    node = last
    while node and nodes[node, NUMBER] != number:
        node = nodes[node, NEXT] if nodes[node, NEXT] else nodes[message, CHILD]
        if node == last:
            return 0
    return node


def _packed(data: Any, at: int, end: int, nodes: Int64s, node: int, cells: Int64s, index: int) -> int:
    after, at, _ = _wire_value(data, at, end, BYTES)
    item = nodes[node, CHILD]
    while at >= 0 and at < after:
        at, value, _ = _wire_value(data, at, after, nodes[item, OP])
        put(nodes, item, cells, new_item(nodes, node, cells, index), value, 1)
    return REFUSED if at < 0 else after


def _wire_value(data: Any, at: int, end: int, wire: int) -> tuple[int, int, int]:
    """The position, and the value as a cell holds it."""
    if wire == VARINT:
        at, value = varint(data, at, end)
        return at, value, 1
    if wire == BYTES:
        at, value = _short_varint(data, at, end)
        if at >= 0 and value <= end - at:
            return at + value, at, at + value
    elif wire == FIXED32 or wire == FIXED64:  # noqa: SIM109 - the compiler has no `in`
        at, value = little_endian(data, at, end, 4 if wire == FIXED32 else 8)
        return at, value, 1
    return REFUSED, 0, 0


def _short_varint(data: Any, at: int, end: int) -> tuple[int, int]:
    """A tag or a length: at most five bytes and 32 bits."""
    at, value = varint(data, at, end if end - at < 5 else at + 5)
    return (REFUSED if value >> 32 else at), value
