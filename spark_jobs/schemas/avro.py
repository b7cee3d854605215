"""Avro payloads by fastavro, with the reader schema resolved against each writer's as Avro's specification says.

Types are those of Spark's own ``from_avro``: a union with null is its other branch, int with long is bigint, float
with double is double, and every other union a struct of ``member0``, ``member1`` and so on, all but one of them null.
Logical types without a type in Spark (times, durations, uuids) come as what they are stored as.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import pyarrow as pa

from odradek.schemas.avro import MAX_VALUES_WITHOUT_BYTES as MAX_VALUES_WITHOUT_BYTES
from odradek.schemas.avro import parse_avro, read_payload
from odradek.schemas.avro_hazards import endless, expanded_size
from odradek.schemas.registry import Schema
from odradek.spark_jobs.schemas.avro_resolution import Plan, resolve
from odradek.spark_jobs.schemas.avro_types import avro_type, column_type
from odradek.spark_jobs.schemas.decoders import UnsupportedSchemaError, remembered

MAX_READER_TYPES = 200_000
"""Types in a reader schema once its named types are expanded, as a Spark schema needs them."""


class AvroDecoder:
    """For one reader schema. Writers' schemas are parsed once each."""

    def __init__(self, reader: Schema) -> None:
        parsed, named = _parse(reader)
        if expanded_size(parsed, named) > MAX_READER_TYPES:
            raise UnsupportedSchemaError(f"schema {reader.id} expands to more than {MAX_READER_TYPES} types")
        self._reader = avro_type(parsed, named)
        self.arrow_type = column_type(self._reader)
        self._writers: dict[int, Plan] = {}

    def read(self, writer: Schema, payload: bytes) -> Any:
        """The value as Python objects."""
        schema, convert = remembered(self._writers, writer, self._plan)
        return read_payload(writer.id, schema, payload, convert)

    def to_arrow(self, values: Sequence[Any]) -> pa.Array:
        """One array of the reader's type."""
        return pa.array(values, self.arrow_type)

    def _plan(self, writer: Schema) -> Plan:
        from fastavro import parse_schema

        schema, convert = resolve(avro_type(*_parse(writer)), self._reader)
        return Plan(parse_schema(schema), convert)


def _parse(schema: Schema) -> tuple[Any, dict[str, Any]]:
    """As `parse_avro`, but refuses a recursive schema."""
    parsed, named = parse_avro(schema)
    name = endless(parsed, named)
    if name is not None:
        raise UnsupportedSchemaError(
            f"schema {schema.id}: {name} contains itself; Spark does not support recursive types"
        )
    return parsed, named
