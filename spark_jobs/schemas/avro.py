"""Avro payloads by fastavro, with the reader schema resolved against each writer's as Avro's specification says.

Types are those of Spark's own ``from_avro``: a union with null is its other branch, int with long is bigint, float
with double is double, and every other union a struct of ``member0``, ``member1`` and so on, all but one of them null.
Logical types without a type in Spark (times, durations, uuids) come as what they are stored as.
"""

from __future__ import annotations

import io
import json
from collections.abc import Mapping, Sequence
from typing import Any

import pyarrow as pa

from odradek.spark_jobs.schemas.avro_hazards import (
    endless,
    expanded_size,
    has_items_without_bytes,
    largest_without_bytes,
)
from odradek.spark_jobs.schemas.avro_resolution import Plan, resolve
from odradek.spark_jobs.schemas.avro_types import SCALARS, avro_type, column_type
from odradek.spark_jobs.schemas.decoders import RecordError, UnsupportedSchemaError, missing, remembered
from odradek.spark_jobs.schemas.registry import Schema

MAX_READER_TYPES = 200_000
"""Types in a reader schema once its named types are expanded, as a Spark schema needs them."""
MAX_VALUES_WITHOUT_BYTES = 1_000
"""Values in one record type that is written as nothing."""


class AvroDecoder:
    """For one reader schema. Writers' schemas are parsed once each."""

    def __init__(self, reader: Schema) -> None:
        try:
            import fastavro
        except ImportError:
            raise missing("fastavro") from None
        self._read = fastavro.schemaless_reader
        parsed, named = _parse(reader)
        if expanded_size(parsed, named) > MAX_READER_TYPES:
            raise UnsupportedSchemaError(f"schema {reader.id} expands to more than {MAX_READER_TYPES} types")
        self._reader = avro_type(parsed, named)
        self.arrow_type = column_type(self._reader)
        self._writers: dict[int, Plan] = {}

    def read(self, writer: Schema, payload: bytes) -> Any:
        """The value as Python objects."""
        schema, convert = remembered(self._writers, writer, self._plan)
        stream = io.BytesIO(payload)
        try:
            value = self._read(stream, schema, None)
            if convert is not None:
                value = convert(value)
        except Exception as error:  # whatever garbage leads to
            raise RecordError(f"schema {writer.id}: {type(error).__name__} {error}".rstrip()) from None
        left = len(payload) - stream.tell()
        if left:
            raise RecordError(f"schema {writer.id}: {left} bytes are left over")
        return value

    def to_arrow(self, values: Sequence[Any]) -> pa.Array:
        """One array of the reader's type."""
        return pa.array(values, self.arrow_type)

    def _plan(self, writer: Schema) -> Plan:
        from fastavro import parse_schema

        schema, convert = resolve(avro_type(*_parse(writer)), self._reader)
        return Plan(parse_schema(schema), convert)


def _parse(schema: Schema) -> tuple[Any, dict[str, Any]]:
    """A schema as fastavro wants it, and all named types of it. Raises UnsupportedSchemaError."""
    from fastavro import parse_schema

    named: dict[str, Any] = {}
    try:
        for _, text in schema.references:
            parse_schema(_plain(json.loads(text)), named_schemas=named)
        parsed = parse_schema(_plain(json.loads(schema.text)), named_schemas=named)
    except Exception as error:
        raise UnsupportedSchemaError(f"schema {schema.id} is no Avro schema: {error}") from None
    name = endless(parsed, named)
    if name is not None:
        raise UnsupportedSchemaError(f"schema {schema.id}: {name} contains itself, which no type of Spark can")
    if has_items_without_bytes(parsed, named):
        raise UnsupportedSchemaError(f"schema {schema.id}: an array of items that take no bytes has no bound")
    if largest_without_bytes(parsed, named) > MAX_VALUES_WITHOUT_BYTES:
        raise UnsupportedSchemaError(
            f"schema {schema.id}: a record expands to more than {MAX_VALUES_WITHOUT_BYTES} values that take no bytes"
        )
    return parsed, named


def _plain(schema: Any) -> Any:
    """The schema with ``{"type": X}`` reduced to X where X is a type name or a schema: fastavro rejects that form."""
    if isinstance(schema, list):
        return [_plain(each) for each in schema]
    if not isinstance(schema, Mapping):
        return schema
    kind = schema["type"]
    if kind in ("record", "error"):
        return {**schema, "fields": [{**each, "type": _plain(each["type"])} for each in schema.get("fields", ())]}
    if kind == "array":
        return {**schema, "items": _plain(schema["items"])}
    if kind == "map":
        return {**schema, "values": _plain(schema["values"])}
    return schema if isinstance(kind, str) and kind in SCALARS else _plain(kind)
