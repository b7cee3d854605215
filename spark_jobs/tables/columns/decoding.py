"""Decodes the records of a micro-batch, each by the schema that it was written with.

A single reader schema would drop the fields that it lacks, and the table's contents would depend on when each record
was read. The decoders are those of ``from_schema_registry``; here the reason for a failure stays with its record.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, NamedTuple, Protocol

import pyarrow as pa
from pyspark.sql import functions as f
from pyspark.sql import types as t

from odradek.frames.schemas.decoding import make_decoder
from odradek.schemas.avro.schema import parse_avro
from odradek.schemas.avro.tree import avro_type
from odradek.schemas.errors import MissingPackageError, UnknownSchemaError, UnsupportedSchemaError
from odradek.schemas.framing import frame_head
from odradek.schemas.identity import HEAD_SIZES, HEADER_NAMES, invalid_header, split
from odradek.schemas.protobuf.schema import chosen_message, compile_schema
from odradek.schemas.registry.client import JSON, PROTOBUF, FolderRegistry, Registry, Schema
from odradek.schemas.registry.lookups import for_one_batch
from odradek.spark_jobs.schemas.decoding import ERROR, NULL, Decode, spark_type
from odradek.spark_jobs.tables.columns.decoder import DecodeForTable, grown, placed
from odradek.spark_jobs.tables.columns.layout import Column, Layout
from odradek.spark_jobs.tables.schema import SCHEMA_COLUMNS, SchemaConflictError, value_columns

DECODED = "_decoded"
FILE_SCHEMA_ID = 0
_SCHEMA_ID = "_schema_id"
_NO_SCHEMA = {
    "value": "the value does not start with a zero byte and a schema id",
    "header": invalid_header("value"),
}
_POSITION = ("topic", "partition", "offset")
_FIRST_RECORDS = 100


class Group(NamedTuple):
    """Records of one schema, with the columns `DECODED` and ``ERROR``. One of the two is null."""

    records: Any
    schema: str | None
    """Names the schema in messages. None if the records add no columns to the table."""


class Values(Protocol):
    """A way to decode values."""

    def groups(self, records: Any, layout: Layout | None = None) -> Iterator[Group]:
        """The decoded records, none of which is a tombstone.

        With a table's layout, the values have the form of its columns, and the layout gains those that they need.
        """


def undecoded(records: Any, error: Any = None) -> Group:
    """Records without a decoded value: tombstones or, with an error, records that are rejected."""
    return Group(records.withColumns({DECODED: f.lit(None), ERROR: f.lit(error).cast("string")}), None)


class RawValues:
    """Values remain bytes."""

    def groups(self, records: Any, layout: Layout | None = None) -> Iterator[Group]:
        """Yield all records as one group, with their bytes as the decoded value."""
        yield Group(undecoded(records).records.withColumn(DECODED, f.col("value")), "the binary value")


class JsonValues:
    """Plain JSON, validated and typed by one JSON Schema. Raises UnsupportedSchemaError."""

    def __init__(
        self, text: str, has_decimal_integers: bool = False, references: tuple[tuple[str, str], ...] = ()
    ) -> None:
        self.has_decimal_integers = has_decimal_integers
        self.schema = Schema(FILE_SCHEMA_ID, JSON, text, references)
        self.registry = FolderRegistry({FILE_SCHEMA_ID: self.schema}, {}, "--json-schema")
        kind = make_decoder(self.registry.place, self.schema, None).arrow_type
        self._fields = tuple(each.name.lower() for each in kind) if pa.types.is_struct(kind) else ()

    def groups(self, records: Any, layout: Layout | None = None) -> Iterator[Group]:
        """Yield all records as one group, decoded by the JSON schema."""
        framed = records.withColumn(DECODED, f.concat(f.lit(frame_head(FILE_SCHEMA_ID)), "value"))
        work = Decode(self.registry, self.schema, None, DECODED, DECODED, NULL, None)
        work.has_decimal_integers = self.has_decimal_integers
        for group in _decoded([_Written(framed, work, "the JSON schema")], layout):
            error = f.regexp_replace(ERROR, f"^schema {FILE_SCHEMA_ID}: ", "")
            yield group._replace(records=group.records.withColumn(ERROR, error))


@dataclass
class RegistryValues:
    """Values in Confluent's wire format. ``message`` selects the message type of Protobuf schemas."""

    registry: Registry
    message: str | None = None
    has_decimal_integers: bool = False

    def groups(self, records: Any, layout: Layout | None = None) -> Iterator[Group]:
        """One group for each schema id or GUID. Raises RegistryError if the registry fails."""
        name, lookups = _schema_name(records), RegistryValues(for_one_batch(self.registry))
        written: list[_Written] = []
        rejected: dict[str, str] = {}
        for (each,) in sorted(records.select(name.alias(_SCHEMA_ID)).distinct().collect()):
            if each in _NO_SCHEMA:
                rejected[each] = _NO_SCHEMA[each]
                continue
            try:
                schema = lookups.schema_of(split(bytes.fromhex(each))[0], layout)
                message = self.message if schema.kind == PROTOBUF else None
                make_decoder(self.registry.place, schema, message)
            except MissingPackageError:
                raise
            except (UnknownSchemaError, UnsupportedSchemaError) as error:
                rejected[each] = str(error)
            else:
                work = Decode(self.registry, schema, message, DECODED, DECODED, NULL, None, "value")
                work.has_decimal_integers = self.has_decimal_integers
                own = records.where(name == each).withColumn(DECODED, f.col("value"))
                if layout is not None and layout.has_schema_columns:
                    texts = (f.lit(text).cast("string") for text in (str(schema.id), type_name(schema, message)))
                    own = own.withColumns(dict(zip(SCHEMA_COLUMNS, texts, strict=True)))
                written.append(_Written(own, work, f"schema {schema.id}"))
        yield from _decoded(written, layout)
        if rejected:
            reasons = f.create_map(*(f.lit(part) for pair in rejected.items() for part in pair))
            yield undecoded(records.where(name.isin(list(rejected))), reasons[name])

    def schema_of(self, number: int, layout: Layout | None) -> Schema:
        try:
            schema = self.registry.by_id(number)
        except UnknownSchemaError:
            if layout is not None:
                layout.pin(number, None)
            raise
        if layout is not None:
            layout.pin(number, schema)
        return schema


def type_name(schema: Schema, message: str | None) -> str | None:
    """The full name of an Avro type or a Protobuf message, or the title of a JSON Schema."""
    if schema.kind == PROTOBUF:
        return chosen_message(schema, compile_schema(schema), message)
    if schema.kind != JSON:
        return avro_type(*parse_avro(schema)).name or None
    root = json.loads(schema.text)
    return str(root["title"]) if isinstance(root, dict) and "title" in root else None


def _schema_name(records: Any) -> Any:
    """For grouping only: in hex, the prefix that `framed` and `split` will find; or else a key of `_NO_SCHEMA`."""
    header = f.lit(None).cast("binary")
    if "headers" in records.columns:
        named = f.filter("headers", lambda each: each["key"] == HEADER_NAMES["value"])
        header = f.try_element_at(named, f.lit(-1))["value"]
    data = f.coalesce(header, "value")
    found = f.when(header.isNull(), "value").otherwise("header")
    for first, size in HEAD_SIZES.items():
        is_framed = (f.length(data) >= size) & (f.substring(data, 1, 1) == f.lit(bytes([first])))
        found = f.when(is_framed, f.hex(f.substring(data, 1, size))).otherwise(found)
    return found


class _Written(NamedTuple):
    """The records of one schema, with their framed values in the column `DECODED`."""

    records: Any
    work: Decode
    name: str


def _decoded(schemas: list[_Written], layout: Layout | None) -> Iterator[Group]:
    """Yield a decoded group for each schema.

    With a layout, schemas change it in the order of their first decodable records.
    """
    if layout is None:
        for records, work, name in schemas:
            yield Group(_decode(records, work, work.new_decoder().arrow_type), name)
        return
    for _, group, is_placed in placed(layout, schemas, lambda each: _for_table(each, layout), _first_decodable):
        yield group if is_placed else group._replace(schema=None)


def _for_table(written: _Written, layout: Layout) -> tuple[Group, Column]:
    """The group, and the table's columns with those that it needs."""
    try:
        columns = grown(layout, written.work)
        records = _decode_for(written.records, written.work, columns)
        value_columns(records.schema[DECODED].dataType)
    except (SchemaConflictError, UnsupportedSchemaError) as error:
        return undecoded(written.records, f"{written.name} does not fit the table: {error}"), layout.root
    return Group(records, written.name), columns


def _first_decodable(written: _Written, columns: Column) -> tuple[Any, ...] | None:
    """The record's position. It is nearly always among the first few, so that the rest need not be decoded twice."""
    # Only the positions are sorted, since a hundred whole records may not fit into memory.
    places = written.records.select(*_POSITION).orderBy(*_POSITION).limit(_FIRST_RECORDS).collect()
    if not places:
        return None
    last = f.struct(
        *(f.lit(places[-1][name]).cast(written.records.schema[name].dataType).alias(name) for name in _POSITION)
    )
    for records in (written.records.where(f.struct(*_POSITION) <= last), written.records):
        decoded = _decode_for(records, written.work, columns).where(f.isnull(ERROR))
        if (first := decoded.select(*_POSITION).orderBy(*_POSITION).first()) is not None:
            return tuple(first)
    return None


def _decode_for(records: Any, work: Decode, columns: Column) -> Any:
    for_table = DecodeForTable(**vars(work), columns=columns)
    return _decode(records, for_table, for_table.arrow_type())


def _decode(records: Any, work: Decode, kind: Any) -> Any:
    others = [each for each in records.schema if each.name != DECODED]
    result = t.StructType([*others, t.StructField(DECODED, spark_type(kind)), t.StructField(ERROR, t.StringType())])
    return records.mapInArrow(work, result.toNullable())
