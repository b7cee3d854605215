"""The value columns of a table, each with what it holds, which its type alone does not say.

A string may be text or JSON, and ``member0`` of a union may be any branch. A table property records the difference.
Columns of earlier releases have no entry until a schema is matched to them.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

import pyarrow as pa
from pyspark.sql import functions as f
from pyspark.sql import types as t

from odradek.spark_jobs.schemas._shapes import ARRAY, MAP, RECORD, SCALAR, TIMESTAMP
from odradek.spark_jobs.tables.columns import RESERVED, SchemaConflictError
from odradek.spark_jobs.tables.sql import quoted

LAYOUT_PROPERTY = "odradek.columns"
ITEM = "item"
"""The name of an array's or map's only child."""
_SAMPLE_ROWS = 1000
_SCALARS = {
    "boolean": pa.bool_(),
    "long": pa.int64(),
    "double": pa.float64(),
    "string": pa.string(),
    "binary": pa.binary(),
    "date": pa.date32(),
    "timestamp": TIMESTAMP,
    "timestamp_ntz": pa.timestamp("us"),
}


@dataclass(frozen=True)
class Column:
    """A column or nested field. The table's value columns are the children of one record."""

    kind: str
    type: pa.DataType | None = None
    """The type of a scalar or of a map's keys; None for a type that no decoder produces."""
    children: Mapping[str, Column] = field(default_factory=dict)
    holds: frozenset[str] | None = None
    """The names of the branches that it stores, or a marker of `_placement`. None if that was never recorded."""
    unit: str = ""
    of: str | None = None
    """The field whose values it stores, if that is not its own name. Empty for a whole value at the top level."""
    is_used: bool = field(default=False, compare=False)
    """Whether the schema at hand writes to it."""

    def with_child(self, name: str, child: Column) -> Column:
        return replace(self, children={**self.children, name: child})

    def arrow_type(self) -> pa.DataType:
        """The type, with only the fields that are used, but at least one."""
        if self.kind == RECORD:
            used = [pair for pair in self.children.items() if pair[1].is_used] or list(self.children.items())[:1]
            return pa.struct([(name, each.arrow_type()) for name, each in used])
        if self.kind == SCALAR:
            return pa.null() if self.type is None else self.type
        item = self.children[ITEM].arrow_type()
        return pa.list_(item) if self.kind == ARRAY else pa.map_(self.type, item)

    def unused(self) -> Column:
        return replace(self, is_used=False, children={name: each.unused() for name, each in self.children.items()})


class Layout:
    """The columns of the table whose rows are `rows`, as they grow during one micro-batch.

    `recorded` is the value of `LAYOUT_PROPERTY`. It is stored before columns are added, so it may describe columns
    that a crash kept from being added; those entries are ignored. Raises SchemaConflictError if it is invalid.
    """

    def __init__(self, rows: Any, recorded: str | None) -> None:
        self._rows = rows
        own = t.StructType([each for each in rows.schema if each.name not in RESERVED])
        try:
            self.root = _column(own, json.loads(recorded or "{}"))
        except (ValueError, TypeError, AttributeError) as error:
            raise SchemaConflictError(f"the table property {LAYOUT_PROPERTY} is invalid: {error}") from None
        if not self.root.children:
            self.root = Column(RECORD, holds=frozenset())
        self._loaded = self.root

    def changed(self) -> str | None:
        """The new value of `LAYOUT_PROPERTY`; None if the table's is still right."""
        return None if self.root == self._loaded else json.dumps(_entry(self.root), separators=(",", ":"))

    def holds_json(self, path: tuple[str, ...]) -> bool:
        """Whether a string column without an entry may be JSON text, judging by a sample of its values."""
        top = f.col(quoted(path[0]))
        rows = self._rows.select(top).where(top.isNotNull()).limit(_SAMPLE_ROWS).collect()
        try:
            for row in rows:
                for text in _values(row[0], path[1:]):
                    json.loads(text)
        except (ValueError, RecursionError):
            return False
        return True


def _values(value: Any, path: tuple[str, ...]) -> Iterator[str]:
    if value is not None and not path:
        yield value
    elif isinstance(value, t.Row):
        yield from _values(value[path[0]], path[1:])
    elif value is not None:
        for each in value.values() if isinstance(value, dict) else value:
            yield from _values(each, path[1:])


def _column(kind: Any, entry: Mapping[str, Any]) -> Column:
    if isinstance(kind, t.StructType):
        found, inner = Column(RECORD), {each.name: each.dataType for each in kind}
    elif isinstance(kind, t.ArrayType):
        found, inner = Column(ARRAY), {ITEM: kind.elementType}
    elif isinstance(kind, t.MapType):
        found, inner = Column(MAP, _scalar(kind.keyType)), {ITEM: kind.valueType}
    else:
        found, inner = Column(SCALAR, _scalar(kind)), {}
    children = {name: _column(each, entry.get("in", {}).get(name, {})) for name, each in inner.items()}
    holds = frozenset(entry["holds"]) if "holds" in entry else None
    return replace(found, children=children, holds=holds, unit=entry.get("unit", ""), of=entry.get("of"))


def _scalar(kind: Any) -> pa.DataType | None:
    if isinstance(kind, t.DecimalType):
        return pa.decimal128(kind.precision, kind.scale)
    return _SCALARS.get(kind.typeName())


def _entry(column: Column) -> dict[str, Any]:
    parts = {
        "holds": None if column.holds is None else sorted(column.holds),
        "unit": column.unit or None,
        "of": column.of,
        "in": {name: entry for name, each in column.children.items() if (entry := _entry(each))} or None,
    }
    return {key: value for key, value in parts.items() if value is not None}
