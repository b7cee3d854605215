"""What becomes of values that their field's column cannot hold.

`placement` sends them to a sibling column, where a query on the field would miss them. So a table gains a sibling only
on request. Otherwise the field's column takes the sibling's type, or the job stops.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

import pyarrow as pa
from pyspark.sql import functions as f
from pyspark.sql import types as t

from odradek.frames.schemas.shapes import RECORD, SCALAR
from odradek.spark_jobs.schemas.decoding import spark_type
from odradek.spark_jobs.tables import schema as c
from odradek.spark_jobs.tables.columns.layout import Column, Layout
from odradek.spark_jobs.tables.columns.placement import NULL, type_name
from odradek.spark_jobs.tables.columns.scalars import EXACT_IN_DOUBLE
from odradek.spark_jobs.tables.columns.stores import Path
from odradek.spark_jobs.tables.sql import quoted


class Consent(NamedTuple):
    """The options ``--widen-columns`` and ``--sibling-columns``."""

    to_rewrite: bool = False
    to_siblings: bool = False


class Sibling(NamedTuple):
    """A sibling column that the table does not have, and the field's own."""

    path: Path
    column: Column
    own_path: Path
    own: Column
    within: str
    """The start of both columns' names in messages."""

    @property
    def name(self) -> str:
        return self.within + self.path[-1]

    @property
    def own_name(self) -> str:
        return self.within + self.own_path[-1]

    def can_replace_own(self) -> bool:
        """Whether its type has the values of the own column too, apart from very large numbers."""
        old, new = self.own.type, self.column.type
        if old is None or new is None or (self.own.kind, self.column.kind) != (SCALAR, SCALAR):
            return False
        if self.own.holds == NULL:
            return True
        if self.own.unit or self.column.unit or old == new:
            return False
        if pa.types.is_decimal(new):
            return bool(old == pa.int64() or (pa.types.is_decimal(old) and old.scale <= new.scale))
        return (old, new) in ((pa.int64(), pa.float64()), (pa.string(), pa.binary()))


class Overflow(NamedTuple):
    """A sibling that some record needs, and the topic, partition and offset of the first such record."""

    sibling: Sibling
    first: tuple[str, int, int]

    def __str__(self) -> str:
        own, name = self.sibling.own, self.sibling.own_name
        kind = "has had only nulls" if own.holds == NULL else f"is {type_name(own)}"
        return "{}-{} offset {}: ".format(*self.first) + f"column {name} {kind}, and cannot hold this record's value"


def choices(siblings: Sequence[Sibling], *, can_widen: bool) -> str:
    """The sentence that says how to continue with values that need these siblings."""
    wider = " and ".join(f"{each.own_name} as {type_name(each.column)}" for each in siblings)
    widen = f"--widen-columns to rewrite the table with {wider}, or " if can_widen else ""
    return (
        f"Add {widen}--sibling-columns to store such values in {' and '.join(each.name for each in siblings)}, which "
        "queries must then read too"
    )


def new_siblings(layout: Layout) -> list[Sibling]:
    """Return the sibling columns that the layout has gained."""

    def within(column: Column, stored: Column | None, path: Path, shown: str) -> Iterator[Sibling]:
        for name, each in column.children.items():
            known = None if stored is None else stored.children.get(name)
            if each.of and known is None:
                yield Sibling((*path, name), each, (*path, each.of), column.children[each.of], shown)
            else:
                yield from within(each, known, (*path, name), f"{shown}{name}." if column.kind == RECORD else shown)

    return list(within(layout.root, layout.stored, (), ""))


def overflows(siblings: Sequence[Sibling], rows: Any) -> list[Overflow]:
    """The siblings in which these rows have values, by their first such rows."""
    if not siblings:
        return []
    place = f.struct(c.TOPIC, c.PARTITION, c.OFFSET)
    firsts = rows.agg(*(f.min(f.when(_has(rows, each.path, f.isnotnull), place)) for each in siblings)).first()
    found = (Overflow(each, tuple(first)) for each, first in zip(siblings, firsts, strict=True) if first is not None)
    return sorted(found, key=lambda each: (each.first, each.sibling.path))


def drop(siblings: Sequence[Sibling], layout: Layout, schema: Any) -> Any:
    """Take siblings out of the layout. Returns the schema without them."""
    for each in siblings:
        layout.root, schema = _with_column(layout.root, each.path, None), with_type(schema, each.path, None)
    return schema


def widen(sibling: Sibling, layout: Layout, schema: Any) -> Any:
    """Give the field's own column the sibling's type in the layout. Returns the schema with that type."""
    layout.root = _with_column(layout.root, sibling.own_path, replace(sibling.column, of=sibling.own.of))
    return with_type(schema, sibling.own_path, spark_type(sibling.column.type))


def has_column(rows: Any, path: Path) -> bool:
    """Whether the rows have a column or nested field at this path."""
    return bool(with_type(rows.schema, path, None) != rows.schema)


def is_exact(rows: Any, types: Mapping[Path, Any]) -> bool:
    """Whether all values of these columns stay the same in their new types."""

    def changes(kind: Any) -> Callable[[Any], Any]:
        if isinstance(kind, t.DoubleType):
            return lambda value: ~value.between(-EXACT_IN_DOUBLE, EXACT_IN_DOUBLE)
        return lambda value: value.isNotNull() & value.try_cast(kind).isNull()

    return all(rows.where(_has(rows, path, changes(kind))).isEmpty() for path, kind in types.items())


def with_type(kind: Any, path: Path, new: Any) -> Any:
    """The type with another one at a path, or with None without that field. A path that it lacks changes nothing."""
    if not path:
        return new
    if isinstance(kind, t.ArrayType):
        return t.ArrayType(with_type(kind.elementType, path[1:], new), kind.containsNull)
    if isinstance(kind, t.MapType):
        return t.MapType(kind.keyType, with_type(kind.valueType, path[1:], new), kind.valueContainsNull)
    found = (
        (each, with_type(each.dataType, path[1:], new) if each.name == path[0] else each.dataType) for each in kind
    )
    fields = [t.StructField(old.name, each, old.nullable, old.metadata) for old, each in found if each is not None]
    return t.StructType(fields)


def _with_column(column: Column, path: Path, new: Column | None) -> Column:
    child = _with_column(column.children[path[0]], path[1:], new) if path[1:] else new
    if child is None:
        return replace(column, children={name: each for name, each in column.children.items() if name != path[0]})
    return column.with_child(path[0], child)


def _has(rows: Any, path: Path, test: Callable[[Any], Any]) -> Any:
    """Whether any value at a path of a row passes the test."""

    def within(value: Any, kind: Any, rest: Path) -> Any:
        if not rest:
            return test(value)
        if isinstance(kind, t.ArrayType):
            return f.exists(value, lambda each: within(each, kind.elementType, rest[1:]))
        if isinstance(kind, t.MapType):
            return f.exists(f.map_values(value), lambda each: within(each, kind.valueType, rest[1:]))
        return within(value.getField(rest[0]), kind[rest[0]].dataType, rest[1:])

    if not has_column(rows, path):
        return f.lit(False)
    return within(f.col(quoted(path[0])), rows.schema[path[0]].dataType, path[1:])
