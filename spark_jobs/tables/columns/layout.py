"""The value columns of a table, each with what it holds, which its type alone does not say.

A string may be text or JSON, and ``member0`` of a union may be any branch. A table property records the difference.
Columns of earlier releases have no entry until a schema is matched to them.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

import click
import pyarrow as pa
from pyspark.sql import functions as f
from pyspark.sql import types as t

from odradek.frames.schemas.shapes import ARRAY, MAP, RECORD, SCALAR, TIMESTAMP
from odradek.schemas.registry.client import PROTOBUF, Schema
from odradek.spark_jobs.tables.formats.table import Table
from odradek.spark_jobs.tables.schema import RECORD as _RECORD_COLUMNS
from odradek.spark_jobs.tables.schema import RESERVED, SCHEMA_COLUMNS, SchemaConflictError, merged, value_columns
from odradek.spark_jobs.tables.sql import quoted

LAYOUT_PROPERTY = "odradek.columns"
SCHEMAS_PROPERTY, SCHEMA_COLUMNS_PROPERTY = "odradek.contract.schemas", "odradek.contract.schema-columns"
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
    """The names of the branches that it stores, or a marker of `placement`. None if that was never recorded."""
    unit: str = ""
    of: str | None = None
    """The field whose values it stores, if that is not its own name. Empty for a whole value at the top level."""
    is_used: bool = field(default=False, compare=False)
    """Whether the schema at hand writes to it."""
    avoided: frozenset[str] = field(default=frozenset(), compare=False)
    """Of the top-level record: the names, in lower case, that the table format keeps for itself."""

    def name_for(self, field_name: str) -> str:
        """The name of a field's own column."""
        is_free = field_name.lower() not in self.avoided or field_name.lower() in map(str.lower, self.children)
        return field_name if is_free else f"{field_name}_"

    def fields_of_columns(self) -> dict[str, str]:
        """For each child, the field whose values it stores, in lower case."""
        names = {name: (each.of or name).lower() for name, each in self.children.items()}
        own = {self.name_for(each): each for each in self.avoided}
        return {name: own.get(each, each) for name, each in names.items()}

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

    def __init__(
        self,
        rows: Any,
        recorded: str | None,
        properties: Mapping[str, str] | None = None,
        avoided: frozenset[str] = frozenset(),
        check_name: Callable[[str], None] = lambda _: None,
    ) -> None:
        self._rows = rows
        self.check_name = check_name
        """Raises SchemaConflictError for a name that no top-level column can have."""
        self.has_schema_columns = SCHEMA_COLUMNS_PROPERTY in (properties or {})
        self._pinned: dict[str, str] = json.loads((properties or {}).get(SCHEMAS_PROPERTY, "{}"))
        self._new_pins: dict[str, str] = {}
        own = t.StructType([each for each in rows.schema if each.name not in RESERVED])
        try:
            self.root = _column(own, json.loads(recorded or "{}"))
        except (ValueError, TypeError, AttributeError) as error:
            raise SchemaConflictError(f"the table property {LAYOUT_PROPERTY} is invalid: {error}") from None
        if not self.root.children:
            self.root = Column(RECORD, holds=frozenset())
        self.stored = self.root = replace(self.root, avoided=avoided)
        """The columns that the table has, whereas `root` grows."""

    def pin(self, number: int, schema: Schema | None) -> None:
        """Note what the registry has under an id. Raises click.ClickException if the table has seen something else."""
        digest = schema and _digest(schema)
        if self._pinned.get(str(number), digest) != digest:
            raise click.ClickException(
                f"the registry {'has another' if schema else 'no longer has'} schema {number} "
                f"{'than the one ' * bool(schema)}that the table was written with; the batch was not written. Check "
                "--registry and --registry-context, or run once with --migrate if the registry is the right one"
            )
        if digest and str(number) not in self._pinned:
            self._new_pins[str(number)] = digest

    def fitted(self, schema: Any, decoded: Any) -> Any:
        """The table's schema with the new fields of values of a type. Raises SchemaConflictError."""
        columns = value_columns(decoded)
        for name in columns.names:
            self.check_name(name)
        return merged(schema, columns)

    def changed_properties(self) -> dict[str, str]:
        """The table's properties that need new values."""
        pins = json.dumps(self._pinned | self._new_pins) if self._new_pins else None
        return {key: text for key, text in ((LAYOUT_PROPERTY, self.changed()), (SCHEMAS_PROPERTY, pins)) if text}

    def changed(self) -> str | None:
        """The new value of `LAYOUT_PROPERTY`; None if the table's is still right."""
        return None if self.root == self.stored else json.dumps(_entry(self.root), separators=(",", ":"))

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


def layout_of(table: Table, own: Collection[str] = (), *, upsert: bool = False) -> Layout:
    """A table's layout. `own` has the columns that identify its rows. Raises click.ClickException."""
    properties, periods = table.properties(), [each.derived for each in table.partitioning if each.derived]
    taken = {
        *_RECORD_COLUMNS.names,
        *own,
        *periods,
        *(SCHEMA_COLUMNS if SCHEMA_COLUMNS_PROPERTY in properties else ()),
    }

    def check_name(name: str) -> None:
        if name.lower() in taken:
            raise SchemaConflictError(f"the field name {name!r} is reserved")
        if upsert and not table.can_upsert(name):
            raise SchemaConflictError(f"this table format cannot upsert a column named {name!r}")

    rows = table.read() if table.has_hidden_partitioning else table.read().drop(*periods)
    try:
        return Layout(rows, properties.get(LAYOUT_PROPERTY), properties, table.avoided(properties), check_name)
    except SchemaConflictError as error:
        raise click.ClickException(str(error)) from None


def split_columns(record: Column, path: str = "") -> Iterator[str]:
    """A warning for each sibling column, since a query on the field's own name misses its values."""
    for name, each in record.children.items():
        if each.of:
            own, sibling = path + each.of, path + name
            yield (
                f"column {own} is null wherever it cannot hold the field's value, which is then in {sibling}. A query "
                f"on {own} alone misses those rows: read both, as with coalesce({sibling}, {own})"
            )
        yield from split_columns(each, f"{path}{name}." if record.kind == RECORD else path)


def _digest(schema: Schema) -> str:
    """Return a short hash of a schema's text, ignoring what registries format differently."""
    text = schema.text
    if schema.kind != PROTOBUF:
        with contextlib.suppress(ValueError, RecursionError):
            text = json.dumps(json.loads(text), sort_keys=True)
    return hashlib.sha256("".join(text.split()).encode(errors="replace")).hexdigest()[:12]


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
