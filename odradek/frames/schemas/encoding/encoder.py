"""Encodes a column as framed values of a schema, and names the values that do not fit."""

from __future__ import annotations

import functools

import numpy as np
import pyarrow as pa

from odradek.frames.schemas.columnar.arrays import nulled, valid_of
from odradek.frames.schemas.encoding import pieces as p
from odradek.frames.schemas.encoding import values as v
from odradek.frames.schemas.encoding.avro import avro_writer
from odradek.frames.schemas.encoding.json_text import json_writer
from odradek.frames.schemas.encoding.protobuf import protobuf_writer
from odradek.schemas.errors import RecordError, UnsupportedSchemaError
from odradek.schemas.framing import MAX_SCHEMA_ID, frame_head
from odradek.schemas.registry.client import AVRO, PROTOBUF, Schema


@functools.lru_cache(maxsize=32)
def writer(schema: Schema, kind: pa.DataType, message: str | None) -> v.Write:
    """Return the function that writes values other than null as framed records. Raises UnsupportedSchemaError."""
    schema.check_kind(message)
    if not 0 <= schema.id <= MAX_SCHEMA_ID:
        raise UnsupportedSchemaError(f"the schema id {schema.id} does not fit in four bytes")
    try:
        if kind == pa.null():
            return lambda _: []
        if schema.kind == PROTOBUF:
            write = protobuf_writer(schema, kind, message)
        else:
            write = avro_writer(schema, kind) if schema.kind == AVRO else json_writer(schema, kind)
    except (ValueError, RecursionError) as error:
        raise UnsupportedSchemaError(f"the column does not fit the schema: {error}") from None
    return lambda values: [frame_head(schema.id), *write(values)]


def encode(schema: Schema, column: pa.Array, message: str | None = None) -> tuple[pa.Array, dict[int, str]]:
    """The records, which are null where the value is null or does not fit, and the reasons by row."""
    values = v.Values(column, np.arange(len(column)), {})
    write = v.present(writer(schema, column.type, message), is_required=False)
    found, valid = p.joined(write(values), len(column)), np.array(valid_of(column))
    valid[list(values.faults)] = False
    errors = {row: str(RecordError(f"schema {schema.id}: {reason}")) for row, reason in values.faults.items()}
    return nulled(found, valid).cast(pa.binary()), errors
