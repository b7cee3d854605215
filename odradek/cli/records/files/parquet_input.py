"""The parts of ``odradek produce`` that need Arrow: the rows of a Parquet file, and the field types of a schema."""

from __future__ import annotations

import functools
import itertools
from collections.abc import Iterator
from typing import BinaryIO

import pyarrow as pa
import pyarrow.parquet as pq

from odradek.cli.records.files.csv_input import BadFile
from odradek.cli.records.produce_input import Parsed
from odradek.cli.records.schema_options import Encoder
from odradek.client.errors import CommandError
from odradek.frames.record_columns import RAW_VALUES, TIMESTAMP
from odradek.frames.schemas.decoding import make_decoder
from odradek.frames.schemas.encoding.choice import check_column
from odradek.frames.schemas.encoding.values import is_bytes, is_text
from odradek.frames.writing.plain_types import plain_type
from odradek.frames.writing.rows import BadRow, RowEncoder, may_be_raw
from odradek.frames.writing.slices import sliced
from odradek.schemas.errors import SchemaError
from odradek.schemas.registry.client import Schema

_BATCH_ROWS = 8192


def parquet_records(
    file: BinaryIO, key_field: str | None, key: Encoder | None, value: Encoder | None
) -> Iterator[tuple[int, Parsed]]:
    """Read the file's rows as records, numbered from 1. Raises `BadFile`."""
    try:
        parquet = pq.ParquetFile(file, page_checksum_verification=True)
        schema, batches = parquet.schema_arrow, parquet.iter_batches(_BATCH_ROWS)
        for index in (schema.pandas_metadata or {}).get("index_columns", ()):
            if isinstance(index, dict) and index["name"] is not None:  # a range, of which only the bounds are stored
                raise BadFile(0, f"has no column for pandas' index {index['name']!r}; save it with index=True")
        for column in parquet.schema:
            if column.converted_type == "INTERVAL":  # Arrow would give its 12 bytes
                raise BadFile(0, f"has intervals in column {column.path!r}; convert them to a number or to text")
        reader, _ = sliced(pa.RecordBatchReader.from_batches(schema, batches))
        is_raw = _is_raw(schema, value)
        encoder = RowEncoder(reader.schema, key_field, TIMESTAMP if TIMESTAMP in schema.names else None, is_raw=is_raw)
        for part, given in (("key", key if encoder.has_new_keys else None), ("value", None if is_raw else value)):
            if given is not None:
                encoder.use(part, functools.partial(_fitting, given), given.message)
        rows = (zip(*batch.to_pydict().values(), strict=True) for batch in encoder.encode_all(reader))
        for number, (own, data, headers, timestamp) in enumerate(itertools.chain.from_iterable(rows), 1):
            yield number, (own, data, tuple((each["key"], each["value"]) for each in headers or ()), timestamp, None)
    except BadRow as error:
        raise BadFile(error.row + 1, f"cannot be sent: {error}") from None
    except (pa.ArrowException, OSError) as error:
        raise BadFile(0, f"cannot be read as Parquet: {error}") from None
    except (SchemaError, ValueError) as error:
        raise BadFile(0, f"cannot be sent: {error}") from None


def _is_raw(schema: pa.Schema, value: Encoder | None) -> bool:
    """Whether the column "value" has whole values. A program that saves an export again may drop its mark."""
    if (mark := (schema.metadata or {}).get(RAW_VALUES)) is not None:
        return bool(mark == b"true") and (value is None or value.is_implied)
    if value is not None or not may_be_raw(schema):
        return False
    if plain_type(schema.field("value").type) == pa.binary():  # no field of JSON is exported as bytes
        return True
    raise BadFile(
        0,
        "does not say whether its column 'value' has whole values or a field of them; "
        'send it with odradek.write_topic, and values="text" or values="json"',
    )


def _fitting(encoder: Encoder, kind: pa.DataType) -> Schema:
    check_column(encoder.schema, kind, encoder.message)
    return encoder.schema


def text_fields(encoder: Encoder) -> dict[str, bool]:
    """Say for each field of a schema whether a CSV cell is given to it as text, and not as a number or a boolean."""
    try:
        kind = make_decoder("", encoder.schema, encoder.message).arrow_type
    except SchemaError as error:
        raise CommandError(str(error)) from None
    return {each.name: is_text(each.type) or is_bytes(each.type) for each in (kind if pa.types.is_struct(kind) else ())}
