"""Plans the nodes of a schema, and runs a format's loop over records in bounded memory."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

import numpy as np
import pyarrow as pa

from odradek.schemas.errors import UnsupportedSchemaError
from odradek.spark_jobs.records.decode_loop import Int64s
from odradek.spark_jobs.records.loops.compiled import COMPILED
from odradek.spark_jobs.schemas.columnar import cells as c
from odradek.spark_jobs.schemas.columnar.arrays import (
    Mask,
    RefusedError,
    assembled,
    collection,
    each_built,
    numbers,
    refuse,
    within,
)

MAX_NODES = 20_000
"""A schema that expands to more is left to the row decoder."""
MAX_CELLS = 1 << 21
MAX_BYTES = 1 << 26
"""The cells, of 16 bytes, and the payloads of one run. Only a single record may take more."""
RECORDS, UNKEPT = 0, -1
"""Scopes. Any other is the node of an array or map."""


class NoProgramError(Exception):
    """Only the row decoder can read this schema."""


class _TooLargeError(Exception):
    """The records need more than one run."""


@dataclass
class Cells:
    """What a loop has found."""

    data: Any
    cells: Int64s
    starts: list[int]
    ends: list[int]

    def spans(self, node: int) -> Int64s:
        return self.cells[self.starts[node] : self.ends[node]]

    def values(self, node: int) -> Int64s:
        return self.spans(node)[:, 0]

    def written(self, node: int) -> Mask:
        found: Mask = self.spans(node)[:, 1] != 0
        return found

    def count(self, node: int) -> int:
        return self.ends[node] - self.starts[node]

    def numbers(self, node: int, kind: pa.DataType) -> pa.Array:
        return numbers(kind, self.written(node), self.values(node))

    def binary(self, node: int, kind: pa.DataType, valid: Mask | None = None) -> pa.Array:
        """Bytes, or text that the loop has checked. An absent value that is `valid` is empty."""
        spans = self.spans(node)
        out, offsets = np.empty((spans[:, 1] - spans[:, 0]).sum(), np.uint8), np.zeros(len(spans) + 1, np.int64)
        c.copy_spans(self.data, spans, out, offsets)
        return assembled(kind, self.written(node) if valid is None else valid, [offsets.astype(np.int32), out])

    def offsets(self, node: int) -> Int64s:
        """Of the items of an array or map."""
        found = np.zeros(self.count(node) + 1, np.int64)
        np.cumsum(self.values(node), out=found[1:])
        return found

    def collection(self, node: int, kind: pa.DataType, parts: Sequence[Build], valid: Mask | None = None) -> pa.Array:
        """Arrays of items, or maps of keys and values. A map with a repeated key is refused."""
        offsets = self.offsets(node)
        built = within(offsets, lambda: each_built(parts, self))
        if pa.types.is_map(kind) and len(built[0]):
            within(offsets, lambda: _refuse_repeated(built[0], np.diff(offsets)))
        return collection(kind, self.written(node) if valid is None else valid, offsets, built)


Build = Callable[[Cells], pa.Array]


def _refuse_repeated(keys: pa.Array, lengths: Int64s) -> None:
    _, edges, data = (keys if keys.type == pa.string() else keys.cast(pa.string())).buffers()
    offsets = np.frombuffer(edges, np.int32, len(keys) + 1).astype(np.int64)
    spans, hashes = np.column_stack((offsets[:-1], offsets[1:])), np.empty(len(keys), np.int64)
    c.hash_keys_of_maps(np.frombuffer(data, np.uint8), spans, np.repeat(np.arange(len(lengths)), lengths), hashes)
    ordered = np.sort(hashes)
    if len(repeated := ordered[1:][ordered[1:] == ordered[:-1]]):
        refuse(np.isin(hashes, repeated))


class Nodes:
    """A node table that is being planned. Node 0 stands for none, and keeps nothing."""

    def __init__(self) -> None:
        self.rows = [[0] * c.WIDTH]
        self.scopes = [UNKEPT]
        self.names = bytearray(1)  # no span may end at 0

    def add(self, op: int, scope: int, columns: Mapping[int, int] | None = None) -> int:
        """A new node with a cell for each item of `scope`. Raises NoProgramError."""
        if len(self.rows) > MAX_NODES:
            raise NoProgramError
        self.rows.append([0] * c.WIDTH)
        self.scopes.append(scope)
        self.set(len(self.rows) - 1, {c.OP: op, **(columns or {})})
        return len(self.rows) - 1

    def set(self, node: int, columns: Mapping[int, int]) -> None:
        for column, value in columns.items():
            self.rows[node][column] = min(value, 2**62)

    def link(self, node: int, children: Sequence[int]) -> None:
        self.set(node, {c.CHILD: children[0] if children else 0})
        for one, following in itertools.pairwise(children):
            self.set(one, {c.NEXT: following})


@dataclass
class Program:
    """Decodes the payloads of one writer schema."""

    loop: Callable[..., None]
    nodes: Int64s
    scopes: Int64s
    names: bytes
    root: int
    build: Build
    has_scratch: bool = False
    """Whether the loop needs as many free bytes behind ``data`` as it has itself."""
    prefixes: Sequence[bytes] = (b"",)
    """A payload begins with one of them, which the loop does not read."""
    _items: dict[int, float] = field(default_factory=dict)
    """The items that each array or map had for a record in the last run. Lock-free: it is only an estimate."""

    @classmethod
    def planned(
        cls, loop: Callable[..., None], plan: Callable[[Nodes], tuple[int, Build]], **more: Any
    ) -> Program | None:
        """`plan` adds nodes and returns the root. None if only the row decoder can read the schema."""
        if not COMPILED:
            return None
        nodes = Nodes()
        try:
            root, build = plan(nodes)
        except (NoProgramError, RecursionError):
            return None
        table, scopes = np.array(nodes.rows, np.int64), np.array(nodes.scopes, np.int64)
        return cls(loop, table, scopes, bytes(nodes.names), root, build, **more)

    def then(self, convert: Callable[[pa.Array], pa.Array]) -> Program:
        """The program whose arrays pass through `convert`, which may refuse values."""
        return replace(self, build=lambda cells: convert(self.build(cells)))

    def read(self, data: Any, spans: Int64s) -> Iterator[tuple[Int64s, pa.Array]]:
        """Positions in `spans`, each time with the values of those payloads. Positions that are missing are refused."""
        rows, spans = self._after_prefixes(data, spans)
        pending = [rows]
        while pending:
            if not len(rows := pending.pop()):
                continue
            try:
                yield rows, self.build(self._run(data, spans[rows]))
            except RefusedError as error:  # their items are among the others', so those are read again
                pending.append(np.delete(rows, error.positions))
            except _TooLargeError:
                pending += reversed(np.array_split(rows, 2))
            except (pa.ArrowException, RecursionError, UnsupportedSchemaError):
                continue  # such as defaults that add up to more than an array holds, or a check that does not compile

    def _after_prefixes(self, data: Any, spans: Int64s) -> tuple[Int64s, Int64s]:
        after, is_known = spans.copy(), np.zeros(len(spans), np.bool_)
        for prefix in self.prefixes:
            rows = np.flatnonzero(spans[:, 1] - spans[:, 0] >= len(prefix))
            for at, byte in enumerate(prefix):
                rows = rows[data[spans[rows, 0] + at] == byte]
            after[rows, 0] += len(prefix)
            is_known[rows] = True
        return np.flatnonzero(is_known), after

    def _run(self, source: Any, spans: Int64s) -> Cells:
        count, size = len(spans), len(self.names) + int((spans[:, 1] - spans[:, 0]).sum())
        if count > 1 and size > MAX_BYTES:
            raise _TooLargeError
        data, edges = np.empty(size * (1 + self.has_scratch), np.uint8), np.empty(count + 1, np.int64)
        data[: len(self.names)], edges[0] = np.frombuffer(self.names, np.uint8), len(self.names)
        c.copy_spans(source, spans, data, edges)
        nodes, is_kept = self.nodes.copy(), self.scopes != UNKEPT
        used, room = nodes[:, c.USED], nodes[:, c.ROOM]
        for node, items in self._items.items():
            room[node] = min(size, int(1.25 * items * count) + 16)
        room[RECORDS] = count
        while True:
            sizes = np.where(is_kept, room[self.scopes] + 1, 0)
            if count > 1 and sizes.sum() > MAX_CELLS:
                raise _TooLargeError
            starts = np.cumsum(sizes) - sizes
            nodes[:, c.CELL], used[:] = np.where(is_kept, starts, -1), 0
            cells, refused = np.zeros((sizes.sum(), 2), np.int64), np.zeros(count, np.uint8)
            self.loop(data, edges, nodes, self.root, cells, refused)
            if (used <= room).all():
                break
            room[:] = np.where(used > room, 2 * used, room)
        self._items = {int(node): used[node] / count for node in np.flatnonzero(used)}
        refuse(refused != 0)
        used[RECORDS] = count
        return Cells(data, cells, starts.tolist(), (starts + np.where(is_kept, used[self.scopes], 0)).tolist())
