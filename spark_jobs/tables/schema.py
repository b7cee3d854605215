"""The columns of a table: how decoded values are stored, and how the schema grows."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from pyspark.sql import functions as f
from pyspark.sql import types as t

from odradek.frames import record_columns as names
from odradek.schemas.decimals import MAX_PRECISION
from odradek.spark_jobs.tables.sql import quoted

PREFIX = names.PREFIX
TOPIC, PARTITION, OFFSET = names.TOPIC, names.PARTITION, names.OFFSET
TIMESTAMP, KEY, HEADERS, TOMBSTONE = names.TIMESTAMP, names.KEY, names.HEADERS, names.TOMBSTONE
_HEADER = t.StructType([t.StructField("key", t.StringType()), t.StructField("value", t.BinaryType())])
RECORD = t.StructType(
    [
        t.StructField(TOPIC, t.StringType()),
        t.StructField(PARTITION, t.IntegerType()),
        t.StructField(OFFSET, t.LongType()),
        t.StructField(TIMESTAMP, t.TimestampType()),
        t.StructField(KEY, t.BinaryType()),
        t.StructField(HEADERS, t.ArrayType(_HEADER)),
        t.StructField(TOMBSTONE, t.BooleanType()),
    ]
)
"""The columns that every table starts with."""
SCHEMA_COLUMNS = (f"{PREFIX}schema_id", f"{PREFIX}schema_name")
RESERVED = frozenset(
    {*RECORD.names, *(PREFIX + name for name in ("id", "key_json", "change", "kept")), *SCHEMA_COLUMNS}
)
"""Those beyond `RECORD` are the job's only in a table that adds them to its records."""


class SchemaConflictError(Exception):
    """The table cannot store the values of a schema."""


def value_columns(decoded: Any) -> Any:
    """The columns for values of a type: a struct's fields, else one named ``value``. Raises SchemaConflictError."""
    columns = _stored(decoded if _has_fields(decoded) else t.StructType([t.StructField("value", decoded)]))
    for name in columns.names:
        if name.lower() in RECORD.names:
            raise SchemaConflictError(f"the field name {name!r} is reserved")
    return columns


def _has_fields(kind: Any) -> bool:
    return isinstance(kind, t.StructType) and bool(kind.fields)


def _stored(kind: Any) -> Any:
    """The type in the table. Numbers are 64 bits wide from the start, so a schema can widen them without a rewrite."""
    if _has_fields(kind):
        if len({name.lower() for name in kind.names}) < len(kind.names):
            raise SchemaConflictError(f"field names differ only in case: {', '.join(kind.names)}")
        return t.StructType([t.StructField(each.name, _stored(each.dataType)) for each in kind.fields])
    if isinstance(kind, t.ArrayType):
        return t.ArrayType(_stored(kind.elementType))
    if isinstance(kind, t.MapType):
        return t.MapType(_stored(kind.keyType), _stored(kind.valueType))
    # Parquet has neither a struct without fields nor a null type.
    wider = {"integer": t.LongType(), "float": t.DoubleType(), "struct": t.BooleanType(), "void": t.StringType()}
    return wider.get(kind.typeName(), kind)


def merged(table: Any, new: Any, path: str = "") -> Any:
    """The table's type with the fields that only the new one has. Raises SchemaConflictError if a type differs."""
    if isinstance(table, t.StructType) and isinstance(new, t.StructType):
        added = _by_name(new)
        fields = []
        for each in table.fields:
            other = added.pop(each.name.lower(), None)
            kind = each.dataType if other is None else merged(each.dataType, other.dataType, f"{path}.{each.name}")
            fields.append(t.StructField(each.name, kind))
        return t.StructType([*fields, *(t.StructField(each.name, _widest(each.dataType)) for each in added.values())])
    if isinstance(table, t.ArrayType) and isinstance(new, t.ArrayType):
        return t.ArrayType(merged(table.elementType, new.elementType, f"{path}.element"))
    if isinstance(table, t.MapType) and isinstance(new, t.MapType):
        keys = merged(table.keyType, new.keyType, f"{path}.key")
        return t.MapType(keys, merged(table.valueType, new.valueType, f"{path}.value"))
    are_decimals = isinstance(table, t.DecimalType) and isinstance(new, t.DecimalType)
    if table != new and not (are_decimals and table.scale == new.scale and table.precision > new.precision):
        raise SchemaConflictError(
            f"column {path[1:]} is {table.simpleString()} in the table and {new.simpleString()} in the schema"
        )
    return table


def _widest(kind: Any) -> Any:
    """The type with the largest precision for every decimal, so that a schema can gain precision."""
    if isinstance(kind, t.StructType):
        return t.StructType([t.StructField(each.name, _widest(each.dataType)) for each in kind.fields])
    if isinstance(kind, t.ArrayType):
        return t.ArrayType(_widest(kind.elementType))
    if isinstance(kind, t.MapType):
        return t.MapType(_widest(kind.keyType), _widest(kind.valueType))
    return t.DecimalType(MAX_PRECISION, kind.scale) if isinstance(kind, t.DecimalType) else kind


def additions(table: Any, wanted: Any, path: tuple[str, ...] = ()) -> Iterator[tuple[tuple[str, ...], Any]]:
    """The path and type of each field that `merged` added to the table's type."""
    if isinstance(wanted, t.StructType):
        existing = _by_name(table)
        for each in wanted.fields:
            if each.name.lower() in existing:
                yield from additions(existing[each.name.lower()].dataType, each.dataType, (*path, each.name))
            else:
                yield (*path, each.name), each.dataType
    elif isinstance(wanted, t.ArrayType):
        yield from additions(table.elementType, wanted.elementType, (*path, "element"))
    elif isinstance(wanted, t.MapType):
        yield from additions(table.valueType, wanted.valueType, (*path, "value"))


def nested(kind: Any, name: str = "") -> Iterator[tuple[str, Any]]:
    """A type and all types within it, each with its field name, if any."""
    yield name, kind
    if isinstance(kind, t.StructType):
        for each in kind.fields:
            yield from nested(each.dataType, each.name)
    elif isinstance(kind, t.ArrayType):
        yield from nested(kind.elementType)
    elif isinstance(kind, t.MapType):
        yield from nested(kind.valueType)


def sql_type(kind: Any) -> str:
    """A type in SQL, with quoted field names."""
    if isinstance(kind, t.StructType):
        return "struct<" + ", ".join(f"{quoted(each.name)}: {sql_type(each.dataType)}" for each in kind.fields) + ">"
    if isinstance(kind, t.ArrayType):
        return f"array<{sql_type(kind.elementType)}>"
    if isinstance(kind, t.MapType):
        return f"map<{sql_type(kind.keyType)}, {sql_type(kind.valueType)}>"
    return str(kind.simpleString())


def table_rows(records: Any, decoded: str, schema: Any) -> Any:
    """Records as rows of the table's schema. ``decoded`` names the column with their decoded values."""
    value, kind = f.col(decoded), records.schema[decoded].dataType
    if not _has_fields(kind):
        value, kind = f.struct(value.alias("value")), t.StructType([t.StructField("value", kind)])
    own = {name: f.col(name.removeprefix(PREFIX)) for name in RECORD.names} | {TOMBSTONE: f.isnull("value")}
    own |= {name: f.col(name) for name in records.columns if name in RESERVED}
    return records.select(
        *((own[each.name] if each.name in own else _field(value, kind, each)).alias(each.name) for each in schema)
    )


def conformed(rows: Any, schema: Any) -> Any:
    """Rows in another schema, which may lack fields of theirs, or have other types."""
    return rows.select(
        *(
            _converted(f.col(quoted(to.name)), rows.schema[to.name].dataType, to.dataType).alias(to.name)
            for to in schema
        )
    )


def _field(struct: Any, kind: Any, wanted: Any) -> Any:
    found = _by_name(kind).get(wanted.name.lower())
    if found is None or isinstance(found.dataType, t.NullType):
        return f.lit(None).cast(wanted.dataType)
    return _converted(struct.getField(found.name), found.dataType, wanted.dataType)


def _converted(column: Any, kind: Any, wanted: Any) -> Any:
    """Matches fields by name; a cast would match them by position."""
    if kind == wanted:
        return column
    if _has_fields(kind):
        return f.when(column.isNotNull(), f.struct(*(_field(column, kind, each).alias(each.name) for each in wanted)))
    if isinstance(kind, t.StructType):
        return f.when(column.isNotNull(), f.lit(True))
    if isinstance(kind, t.ArrayType):
        return f.transform(column, lambda each: _converted(each, kind.elementType, wanted.elementType))
    if isinstance(kind, t.MapType):
        values = f.transform_values(column, lambda _, each: _converted(each, kind.valueType, wanted.valueType))
        return values.cast(wanted)
    return column.cast(wanted)


def _by_name(struct: Any) -> dict[str, Any]:
    return {each.name.lower(): each for each in struct.fields}
