"""Decodes the records of one schema into the columns of a table."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Protocol, TypeVar, cast

import pyarrow as pa

from odradek.frames.schemas.columnar.nodes import NoProgramError
from odradek.frames.schemas.columnar.program import Program
from odradek.frames.schemas.decoders import Decoder
from odradek.frames.schemas.json_schema.decoder import JsonDecoder
from odradek.frames.schemas.shapes import Shape
from odradek.schemas.errors import RecordError, UnsupportedSchemaError
from odradek.schemas.registry.client import Schema
from odradek.spark_jobs.schemas.decoding import Decode
from odradek.spark_jobs.tables.columns.column_stores import for_arrays
from odradek.spark_jobs.tables.columns.layout import Column, Layout
from odradek.spark_jobs.tables.columns.placement import place
from odradek.spark_jobs.tables.columns.stores import Store

S = TypeVar("S")
P = TypeVar("P")


class _Shaped(Protocol):
    def shape(self) -> Shape: ...

    def read_plain(self, writer: Schema, payload: bytes) -> Any: ...

    def program(self, writer: Schema) -> Program | None: ...


def grown(layout: Layout, work: Decode) -> Column:
    """The layout's columns with those that the work's schema adds. Raises SchemaConflictError."""
    try:
        return place(layout.root, _source(work).shape(), layout.holds_json)[0].unused()
    except RecursionError:
        raise UnsupportedSchemaError(f"schema {work.reader.id} is nested too deeply") from None


def placed(
    layout: Layout,
    schemas: Iterable[S],
    plan: Callable[[S], tuple[P, Column]],
    first: Callable[[S, Column], tuple[Any, ...] | None],
) -> Iterator[tuple[S, P, bool]]:
    """Let schemas change the layout in the order of their first decodable records, whose positions `first` gives.

    `plan` returns a result and the layout's current columns with those that a schema needs. Yields each schema, its
    last result, and whether the layout has its columns.
    """
    changing = []
    for each in schemas:
        result, columns = plan(each)
        if columns == layout.root:
            yield each, result, True
        elif (position := first(each, columns)) is None:
            yield each, result, False
        else:
            changing.append((position, each))
    for _, each in sorted(changing, key=lambda pair: pair[0]):
        result, layout.root = plan(each)
        yield each, result, True


@dataclass
class DecodeForTable(Decode):
    """Decodes the records of one schema into a struct with the table's columns that the schema writes to.

    `columns` must be `grown` for the schema.
    """

    columns: Column | None = None

    def new_decoder(self) -> Decoder:
        assert self.columns is not None
        source = _source(self)
        # The driver has sampled the table, and `columns` has the results.
        used, store = place(self.columns, source.shape(), lambda _: False)
        return _TableDecoder(source, used.arrow_type(), store)

    def arrow_type(self) -> pa.DataType:
        """The type of the decoded column."""
        return self.new_decoder().arrow_type


@dataclass(eq=False)
class _TableDecoder:
    source: _Shaped
    arrow_type: pa.DataType
    store: Store

    def read(self, writer: Schema, payload: bytes) -> Any:
        value, row = self.source.read_plain(writer, payload), cast("dict[str, Any]", {})
        try:
            if value is not None:
                self.store(value, row)
        except (ValueError, OverflowError, RecursionError) as error:
            raise RecordError(f"schema {writer.id}: {error}") from None
        return row

    def to_arrow(self, values: Sequence[Any]) -> pa.Array:
        return pa.array(values, self.arrow_type)

    def program(self, writer: Schema) -> Program | None:
        try:
            shape, store = for_arrays(self.source.shape(), self.store, self.arrow_type)
        except (NoProgramError, RecursionError):
            return None
        source = self.source
        program = source.program(writer, shape) if isinstance(source, JsonDecoder) else source.program(writer)
        return None if program is None else program.then(store)


def _source(work: Decode) -> _Shaped:
    return cast("_Shaped", Decode.new_decoder(work))
