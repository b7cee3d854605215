"""What executors do with each Arrow batch: encode a column, and see to the values that do not fit."""

from __future__ import annotations

import functools
import logging
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from odradek.schemas.errors import RecordError, UnsupportedSchemaError
from odradek.schemas.framing import MAX_SCHEMA_ID, frame_head
from odradek.schemas.registry.client import AVRO, PROTOBUF, Schema
from odradek.spark_jobs.options.write import WriteOptions
from odradek.spark_jobs.schemas.columnar.arrays import valid_of
from odradek.spark_jobs.schemas.decoding import DEAD_LETTER, NULL, ORIGIN_COLUMNS, ColumnWork, dead_letter_batch
from odradek.spark_jobs.schemas.encoding import pieces as p
from odradek.spark_jobs.schemas.encoding import values as v
from odradek.spark_jobs.schemas.encoding.avro import avro_writer
from odradek.spark_jobs.schemas.encoding.json_text import as_json, json_writer
from odradek.spark_jobs.schemas.encoding.protobuf import protobuf_writer

logger = logging.getLogger("spark_jobs.schemas.encoding.encoder")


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
    return (found if valid.all() else pc.if_else(valid, found, None)).cast(pa.binary()), errors


@functools.lru_cache(maxsize=256)
def warn_of_nulls(call: str, mode: str, subject: str | None, part: str | None) -> None:
    """Warn that ``mode="null"`` turns what does not fit into tombstones or null keys.

    The cache makes it warn once, although a ``foreachBatch`` function repeats the call for every batch.
    """
    if mode != NULL:
        return
    if part == "key":
        result = "a key that does not fit %s into null, and a compacted topic rejects a record without a key"
    else:
        result = "a value that does not fit %s into a tombstone, which deletes its key in a compacted topic"
    logger.warning(
        '%s with mode="null" turns %s. Filter out such rows before writing, or use to_schema_registry with '
        'mode="dead-letter"',
        call,
        result % (subject or "the schema"),
    )


@dataclass
class Encode(ColumnWork):
    """Encodes a column on the executors. Everything that they need travels in it, so they never call the registry."""

    schema: Schema
    message: str | None
    column: str
    into: str
    mode: str
    dead_letters: WriteOptions | None

    _name = "to_schema_registry"

    def _by_batch(self, batches: Iterator[pa.RecordBatch]) -> Iterator[tuple[pa.RecordBatch, pa.Array, dict[int, str]]]:
        for batch in batches:
            found, errors = encode(self.schema, batch.column(self.column), self.message)
            yield batch, found, {row: f"cannot encode {self.column}: {text}" for row, text in errors.items()}

    def inputs(self, types: Mapping[str, str]) -> list[str]:
        wanted = {
            self.column,
            *ORIGIN_COLUMNS * (self.mode != NULL),
            *("key", "value", "headers") * (self.mode == DEAD_LETTER),
        }
        return [name for name in types if name in wanted]

    def _failure(self, text: str) -> Exception:
        return RecordError(text)

    def _letters(self, batch: pa.RecordBatch, errors: dict[int, str]) -> pa.RecordBatch:
        """Build the dead letters of the rows that failed.

        The value that failed is JSON, and so is the record's other part unless that is bytes or a string.
        """
        rows = sorted(errors)
        chosen = batch.take(pa.array(rows))
        columns = dict(zip(chosen.schema.names, chosen.columns, strict=True))
        failed = "key" if "key" in (self.column, self.into) else "value"
        other = "value" if failed == "key" else "key"
        if other in columns and not (v.is_text(columns[other].type) or v.is_bytes(columns[other].type)):
            columns[other] = as_json(columns[other])
        columns[failed] = as_json(columns[self.column])
        return dead_letter_batch(
            pa.RecordBatch.from_pydict(columns), failed, dict(enumerate(map(errors.__getitem__, rows)))
        )
