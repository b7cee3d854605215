"""Runs a format's loop over records in bounded memory, and makes arrays of its cells."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

import numpy as np
import pyarrow as pa

from odradek.frames.records.column_loops import Fields
from odradek.frames.records.columns import Int64s, joined
from odradek.frames.schemas.columnar import payload_loops
from odradek.frames.schemas.columnar.arrays import (
    Mask,
    RefusedError,
    assembled,
    collection,
    each_built,
    numbers,
    refuse,
    within,
)
from odradek.frames.schemas.columnar.nodes import RECORDS, UNKEPT, Nodes, NoProgramError
from odradek.platform.compiled import is_compiled
from odradek.schemas.errors import UnsupportedSchemaError

MAX_CELLS = 1 << 21
MAX_BYTES = 1 << 26
"""The cells, of 16 bytes, and the payloads of one run. Only a single record may take more."""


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
        offsets, content, _ = joined(self.data.data, self.spans(node))
        return assembled(kind, self.written(node) if valid is None else valid, [offsets, content])

    def offsets(self, node: int) -> Int64s:
        """Return the offsets of the items of an array or map node."""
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
    owners, hashes = np.repeat(np.arange(len(lengths), dtype=np.int64), lengths), np.empty(len(keys), np.int64)
    payload_loops.hash_keys_of_maps(np.frombuffer(data, np.uint8).data, offsets.data, owners.data, hashes.data)
    ordered = np.sort(hashes)
    if len(repeated := ordered[1:][ordered[1:] == ordered[:-1]]):
        refuse(np.isin(hashes, repeated))


@dataclass
class Program:
    """Decodes the payloads of one writer schema."""

    loop: type[payload_loops.Loop]
    nodes: Any
    scopes: Int64s
    names: bytes
    root: int
    build: Build
    has_scratch: bool = False
    """Whether the loop needs a copy of the payloads, with the names before it and as many free bytes behind."""
    prefixes: Sequence[bytes] = (b"",)
    """A payload begins with one of them, which the loop does not read."""
    _items: dict[int, float] = field(default_factory=dict)
    """The items that each array or map had for a record in the last run. Lock-free: it is only an estimate."""

    @classmethod
    def planned(
        cls, loop: type[payload_loops.Loop], plan: Callable[[Nodes], tuple[int, Build]], **more: Any
    ) -> Program | None:
        """Build a program by `plan`, which adds nodes and returns the root.

        Returns None if the schema is left to the row decoder.
        """
        if not is_compiled():
            return None
        nodes = Nodes()
        try:
            root, build = plan(nodes)
        except (NoProgramError, RecursionError):
            return None
        return cls(loop, nodes.table(), np.array(nodes.scopes, np.int64), bytes(nodes.names), root, build, **more)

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
                yield rows, self.build(self._run(data, spans.take(rows, axis=0)))
            except RefusedError as error:  # their items are among the others', so those are read again
                pending.append(np.delete(rows, error.positions))
            except _TooLargeError:
                pending += reversed(np.array_split(rows, 2))
            except (pa.ArrowException, RecursionError, UnsupportedSchemaError):
                continue  # such as defaults that add up to more than an array holds, or a check that does not compile

    def _after_prefixes(self, data: Any, spans: Int64s) -> tuple[Int64s, Int64s]:
        if self.prefixes == (b"",):
            return np.arange(len(spans)), spans
        after, is_known = spans.copy(), np.zeros(len(spans), np.bool_)
        for prefix in self.prefixes:
            rows = np.flatnonzero(spans[:, 1] - spans[:, 0] >= len(prefix))
            for at, byte in enumerate(prefix):
                rows = rows[data[spans[:, 0][rows] + at] == byte]
            after[:, 0][rows] += len(prefix)
            is_known[rows] = True
        return np.flatnonzero(is_known), after

    def _copied(self, source: Any, spans: Int64s, size: int) -> tuple[Any, Int64s]:
        names, first, last = len(self.names), spans[:, 0].min(), spans[:, 1].max()
        is_dense = last - first <= 2 * size  # then one copy, with what lies between them, is faster than many
        data = np.empty(2 * (names + (last - first if is_dense else size) + 8), np.uint8)
        data[:names] = np.frombuffer(self.names, np.uint8)
        if is_dense:
            data[names : names + last - first] = source[first:last]
            return data, spans + (names - first)
        fields, offsets = Fields(source.data, spans.data), np.empty(len(spans) + 1, np.int32)
        fields.measure(offsets.data)
        fields.join(data[names:].data)
        edges = offsets.astype(np.int64) + names
        return data, np.column_stack((edges[:-1], edges[1:]))

    def _run(self, data: Any, spans: Int64s) -> Cells:
        count, size = len(spans), len(self.names) + int((spans[:, 1] - spans[:, 0]).sum())
        if count > 1 and size > MAX_BYTES:
            raise _TooLargeError
        if self.has_scratch:
            data, spans = self._copied(data, spans, size)
        nodes, is_kept = self.nodes.copy(), self.scopes != UNKEPT
        used, room = nodes["used"], nodes["room"]
        for node, items in self._items.items():
            room[node] = min(size, int(1.25 * items * count) + 16)
        room[RECORDS] = count
        while True:
            sizes = np.where(is_kept, room[self.scopes] + 1, 0)
            if count > 1 and sizes.sum() > MAX_CELLS:
                raise _TooLargeError
            starts = np.cumsum(sizes) - sizes
            nodes["cell"], used[:] = np.where(is_kept, starts, -1), 0
            cells, refused = np.zeros((sizes.sum(), 2), np.int64), np.zeros(count, np.uint8)
            loop, row = self.loop(data, spans, nodes.view(np.recarray), cells, refused), 0
            while row < count:
                row = loop.read(self.root, row)
            if (used <= room).all():
                break
            room[:] = np.where(used > room, 2 * used, room)
        self._items = {int(node): used[node] / count for node in np.flatnonzero(used)}
        refuse(refused != 0)
        used[RECORDS] = count
        return Cells(data, cells, starts.tolist(), (starts + np.where(is_kept, used[self.scopes], 0)).tolist())
