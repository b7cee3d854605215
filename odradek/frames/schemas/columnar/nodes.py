"""The table that a plan makes of a schema, and that a loop follows through the payloads."""

from __future__ import annotations

import itertools
from collections.abc import Sequence
from typing import Any

import numpy as np

VARINT, FIXED64, BYTES, GROUP, FIXED32 = 0, 1, 2, 3, 5
"""What a node reads. These have the numbers of Protobuf's wire types."""
STRING, RECORD, REPEATED = range(6, 9)
"""The children of `REPEATED` are its item, or the key and the value of an Avro map."""
NOTHING, BOOLEAN, INT, LONG, ENUM, FIXED, UNION, REST, FAIL = range(9, 18)
"""Only Avro has these. `REST` is the whole payload, as bytes."""

RECORDS, UNKEPT = 0, -1
"""Scopes. Any other is the node of an array or map."""
REFUSED = -1
"""In place of the node for a kind of JSON value."""
UNLIMITED = 2**62
MAX_NODES = 20_000
"""A schema that expands to more is left to the row decoder."""


class NoProgramError(Exception):
    """Only the row decoder can read this schema."""


class Node:
    """A row of the table. `payload_loops.pxd` declares the same columns, in the same order."""

    op: int
    child: int
    next: int
    """The first child and the next sibling, or 0."""
    cell: int
    """The first of its cells, or -1 for a value that is not kept."""
    used: int
    room: int
    """The items that an array or map has had in this run, and has room for."""

    extent: int
    """Avro: the bytes of a fixed, or the symbols of an enum."""

    number: int
    oneof: int
    is_closed: int
    """Protobuf: a field's number; the node that marks its oneof as set; whether a message refuses unknown fields."""

    if_null: int
    if_boolean: int
    if_integer: int
    if_float: int
    if_string: int
    if_array: int
    if_object: int
    """A JSON value: for each kind, the node that keeps it, or `REFUSED`."""
    name_start: int
    name_end: int
    label_end: int
    is_required: int
    """A JSON property. `Nodes.names` has its name, and then its label: the name as JSON, with a colon."""
    least: int
    most: int
    """A JSON array or object: limits for the number of items, or of required properties."""
    key: int
    others: int
    """A JSON object: the nodes for the names and the values of undeclared properties."""


_COLUMNS = np.dtype([(name, np.int64) for name in Node.__annotations__])


class Nodes:
    """A table that is being planned. Node 0 stands for none, and keeps nothing."""

    def __init__(self) -> None:
        self._rows: list[dict[str, int]] = [{}]
        self.scopes = [UNKEPT]
        self.names = bytearray()

    def add(self, op: int, scope: int, **columns: int) -> int:
        """A new node with a cell for each item of `scope`. Raises NoProgramError."""
        if len(self._rows) > MAX_NODES:
            raise NoProgramError
        self._rows.append({"op": op, **columns})
        self.scopes.append(scope)
        return len(self._rows) - 1

    def set(self, node: int, **columns: int) -> None:
        self._rows[node] |= columns

    def link(self, node: int, children: Sequence[int]) -> None:
        self.set(node, child=children[0] if children else 0)
        for one, following in itertools.pairwise(children):
            self.set(one, next=following)

    def table(self) -> Any:
        """A NumPy array with a `Node` in each row."""
        table = np.zeros(len(self._rows), _COLUMNS)
        for node, row in enumerate(self._rows):
            for column, value in row.items():
                table[column][node] = min(value, UNLIMITED)
        return table
