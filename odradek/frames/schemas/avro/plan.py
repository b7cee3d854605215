"""The program that reads a writer's Avro payloads as the reader's type. `resolution` decides what matches."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence

import numpy as np
import pyarrow as pa

from odradek.frames.schemas.avro.column_types import column_type, single_type
from odradek.frames.schemas.avro.resolution import best_match, field_targets
from odradek.frames.schemas.avro.values import Convert, ResolutionError, default_value, scalar_converter
from odradek.frames.schemas.columnar import arrays
from odradek.frames.schemas.columnar import nodes as ops
from odradek.frames.schemas.columnar.nodes import RECORDS, UNKEPT, Nodes, NoProgramError
from odradek.frames.schemas.columnar.payload_loops import AvroLoop, widen_integers
from odradek.frames.schemas.columnar.program import Build, Cells, Program
from odradek.frames.schemas.shapes import AS_TEXT
from odradek.schemas.avro.tree import NO_DEFAULT, AvroType, Field

_OPS = {
    "null": ops.NOTHING,
    "boolean": ops.BOOLEAN,
    "int": ops.INT,
    "long": ops.LONG,
    "float": ops.FIXED32,
    "double": ops.FIXED64,
    "bytes": ops.BYTES,
    "string": ops.BYTES,  # text only if the reader takes it as that
    "enum": ops.ENUM,
    "fixed": ops.FIXED,
    "record": ops.RECORD,
    "array": ops.REPEATED,
    "map": ops.REPEATED,
    "union": ops.UNION,
}
_FLOAT_SIZES = {"float": 4, "double": 8}


def avro_program(writer: AvroType, reader: AvroType) -> Program | None:
    """Plan the program that reads a writer's payloads as the reader's type; None if only the row decoder can.

    The writer schema must not contain itself.
    """
    return Program.planned(AvroLoop, lambda nodes: _Planner(nodes, writer).value(writer, reader, RECORDS))


class _Planner:
    def __init__(self, nodes: Nodes, root: AvroType) -> None:
        self._nodes, self._root = nodes, root

    def value(
        self, writer: AvroType, reader: AvroType, scope: int, siblings: Sequence[AvroType] = ()
    ) -> tuple[int, Build]:
        """Plan one value, and return its node and the function that builds its array.

        `siblings` are the branches of the writer's union, if `writer` is one of them.
        """
        kind = column_type(reader)
        if writer.kind == "union":
            return self._union(writer, reader, scope)
        is_union = reader.kind == "union"
        match = best_match(writer, reader.children if is_union else (reader,), siblings)
        if match is None or AS_TEXT in match.attributes or match.kind == "null":
            return self._nulls(ops.NOTHING if match and match.kind == "null" else ops.FAIL, scope, kind)
        if not is_union or single_type(reader) is not None:
            return self._matched(writer, match, scope, kind)
        member = reader.members.index(match)
        node, build = self._matched(writer, match, scope, kind[member].type)

        def members(cells: Cells) -> pa.Array:
            children = [
                build(cells) if n == member else pa.nulls(cells.count(node), e.type) for n, e in enumerate(kind)
            ]
            return arrays.assembled(kind, cells.written(node), children=children)

        return node, members

    def _nulls(self, op: int, scope: int, kind: pa.DataType) -> tuple[int, Build]:
        node = self._nodes.add(op, scope)
        return node, lambda cells: pa.nulls(cells.count(node), kind)

    def _node(self, writer: AvroType, scope: int, *, is_text: bool = False) -> int:
        size = 0
        if writer.kind in ("enum", "fixed"):
            size = len(writer.attributes["symbols"]) if writer.kind == "enum" else writer.attributes["size"]
        is_whole_payload = writer is self._root and writer.kind == "bytes"
        nests_unions = writer.kind == "union" and any(each.kind == "union" for each in writer.children)
        if type(size) is not int or size < 0 or nests_unions or (is_whole_payload and is_text):
            raise NoProgramError
        op = ops.REST if is_whole_payload else ops.STRING if is_text else _OPS[writer.kind]
        return self._nodes.add(op, scope, extent=size)

    def _skipped(self, writer: AvroType) -> int:
        node = self._node(writer, UNKEPT)
        keys = [self._nodes.add(ops.STRING, UNKEPT)] if writer.kind == "map" else []
        parts = (*writer.children, *(each.type for each in writer.fields))
        self._nodes.link(node, [*keys, *map(self._skipped, parts)])
        return node

    def _union(self, writer: AvroType, reader: AvroType, scope: int) -> tuple[int, Build]:
        node = self._node(writer, scope)
        branches = [self.value(each, reader, scope, writer.children) for each in writer.children]
        self._nodes.link(node, [each for each, _ in branches])
        if not branches:
            return self._nulls(ops.FAIL, scope, column_type(reader))
        builds = [build for _, build in branches]
        others = [build for build, each in zip(builds, writer.children, strict=True) if each.kind != "null"]
        if len(others) == 1:  # it is null wherever its branch was not written
            return node, others[0]
        return node, lambda cells: arrays.chosen(arrays.each_built(builds, cells), cells.values(node))

    def _matched(self, writer: AvroType, reader: AvroType, scope: int, kind: pa.DataType) -> tuple[int, Build]:
        node = self._node(writer, scope, is_text=reader.kind == "string")
        if writer.kind == "record":
            return node, self._record(node, writer, reader, scope, kind)
        if writer.kind in ("array", "map"):
            parts = [self.value(writer.children[0], reader.children[0], node)]
            if writer.kind == "map":
                key = self._nodes.add(ops.STRING, node)
                parts.insert(0, (key, lambda cells: cells.binary(key, pa.string())))
            self._nodes.link(node, [each for each, _ in parts])
            return node, lambda cells: cells.collection(node, kind, [build for _, build in parts])
        try:
            return node, _scalar(node, writer, scalar_converter(writer, reader), kind)
        except ResolutionError:
            return self._nulls(ops.FAIL, scope, kind)

    def _record(self, node: int, writer: AvroType, reader: AvroType, scope: int, kind: pa.DataType) -> Build:
        targets, children, builds = field_targets(writer, reader), [], {}
        if any(len({each.name for each in avro.fields}) < len(avro.fields) for avro in (writer, reader)):
            raise NoProgramError
        for each in writer.fields:
            if (target := targets.get(each.name)) is None:
                children.append(self._skipped(each.type))
            else:
                child, builds[target.name] = self.value(each.type, target.type, scope)
                children.append(child)
        self._nodes.link(node, children)
        fields = [builds.get(each.name) or _default(node, each) for each in reader.fields]
        return lambda cells: arrays.assembled(kind, cells.written(node), children=arrays.each_built(fields, cells))


def _default(record: int, field: Field) -> Build:
    """Return the builder of a field that the writer's record lacks, which uses the field's default."""
    kind, value = column_type(field.type), None
    with contextlib.suppress(ValueError):
        if field.default is not NO_DEFAULT:
            value = arrays.constant(default_value(field.type, field.default), kind)

    def build(cells: Cells) -> pa.Array:
        if value is None:
            arrays.refuse(cells.written(record))
        count = cells.count(record)
        return pa.nulls(count, kind) if value is None or value.null_count else value.take(np.zeros(count, np.int32))

    return build


def _scalar(node: int, writer: AvroType, convert: Convert | None, kind: pa.DataType) -> Build:
    if writer.kind == "enum":
        return _symbols(node, writer.attributes["symbols"], convert or str)
    if writer.kind in _FLOAT_SIZES:
        size = _FLOAT_SIZES[writer.kind]
        return lambda cells: arrays.numbers(kind, cells.written(node), arrays.floats(cells.values(node), size))
    if writer.kind in ("bytes", "string", "fixed"):
        if convert is None:
            return lambda cells: cells.binary(node, kind)
        return _decimals(node, convert, kind, writer.attributes.get("scale", 0) == kind.scale)
    if convert is None:
        return lambda cells: cells.numbers(node, kind)
    if pa.types.is_floating(kind):
        return lambda cells: arrays.exact_floats(cells.numbers(node, pa.int64()), kind)
    factor = convert(1)
    limit = (2 ** (kind.bit_width - 1) - 1) // factor

    def rescaled(cells: Cells) -> pa.Array:
        values = cells.values(node)
        arrays.refuse((values > limit) | (values < -limit))
        return arrays.numbers(kind, cells.written(node), values * factor)

    return rescaled


def _symbols(node: int, symbols: Sequence[str], convert: Convert) -> Build:
    names: list[str | None] = [None] * len(symbols)
    for number, symbol in enumerate(symbols):
        with contextlib.suppress(*arrays.MISFITS):
            names[number] = arrays.of_values([convert(symbol)], pa.string())[0].as_py()
    known = arrays.of_values(names, pa.string())

    def build(cells: Cells) -> pa.Array:
        found = known.take(cells.numbers(node, pa.int64()))
        if known.null_count:
            arrays.refuse(cells.written(node) & ~arrays.valid_of(found))
        return found

    return build


def _decimals(node: int, convert: Convert, kind: pa.DataType, has_same_scale: bool) -> Build:
    def build(cells: Cells) -> pa.Array:
        spans = cells.spans(node)
        if has_same_scale and (spans[:, 1] - spans[:, 0] <= kind.byte_width).all():
            words = np.empty(16 * len(spans), np.uint8)
            widen_integers(cells.data.data, spans.data, words.data)
            found = arrays.assembled(kind, cells.written(node), [words])
            with contextlib.suppress(pa.ArrowInvalid):  # more digits than the column has
                found.validate(full=True)
                return found
        return arrays.each_value(cells.binary(node, pa.binary()), convert, kind)

    return build
