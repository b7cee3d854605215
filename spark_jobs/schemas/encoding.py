"""What executors do with each Arrow batch: encode a column, and see to the values that do not fit."""

from __future__ import annotations

import functools
import itertools
import logging
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

import pyarrow as pa
from pyspark.sql import types

from odradek.frames.schemas.carried import check_carried
from odradek.frames.schemas.encoding import values as v
from odradek.frames.schemas.encoding.choice import check_column
from odradek.frames.schemas.encoding.encoder import encode
from odradek.frames.schemas.encoding.json_text import as_json
from odradek.schemas.errors import RecordError, UnsupportedSchemaError
from odradek.schemas.registry.client import Schema
from odradek.spark_jobs.options.write import WriteOptions
from odradek.spark_jobs.schemas.decoding import (
    DEAD_LETTER,
    NULL,
    ORIGIN_COLUMNS,
    ColumnWork,
    dead_letter_batch,
    spark_type,
)
from odradek.spark_jobs.spark_versions import arrow_type

logger = logging.getLogger("spark_jobs.schemas.encoding")

_SCALARS = (
    types.NullType, types.BooleanType, types.NumericType, types.StringType, types.BinaryType, types.DateType,
    types.TimestampType, types.TimestampNTZType,
)  # fmt: skip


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


class CheckingEncode(Encode):
    """Checks the column on the executors, for an expression whose type the driver does not know."""

    def _by_batch(self, batches: Iterator[pa.RecordBatch]) -> Iterator[tuple[pa.RecordBatch, pa.Array, dict[int, str]]]:
        for first in itertools.islice(batches, 1):
            check_column(self.schema, column_type(spark_type(first.column(self.column).type)), self.message)
            yield from super()._by_batch(itertools.chain([first], batches))


def column_type(kind: Any) -> pa.DataType:
    """The Arrow type of a Spark type. Raises UnsupportedSchemaError for one that no format has."""
    try:
        _check(kind)
    except ValueError as error:
        raise UnsupportedSchemaError(f"the column cannot be encoded: {error}") from None
    found = arrow_type(kind)
    check_carried("the column", found)
    return found


def _check(kind: Any) -> None:
    """Raise ValueError for a Spark type that no format has.

    Arrow would show a variant, for one, as the struct that stores it.
    """
    if isinstance(kind, types.StructType):
        for each in kind.fields:
            with v.in_field(each.name):
                _check(each.dataType)
    elif isinstance(kind, types.MapType):
        _check(kind.keyType)
        _check(kind.valueType)
    elif isinstance(kind, types.ArrayType):
        _check(kind.elementType)
    elif not isinstance(kind, _SCALARS):
        raise ValueError(f"the type {kind.simpleString()} is not supported; cast it")
