"""Decodes a column of framed values: each by the schema that it names, into the type of the reader schema."""

from __future__ import annotations

import contextlib
import functools
from typing import Any, cast

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from odradek.frames.records.columns import Int64s
from odradek.frames.schemas.avro.decoder import AvroDecoder
from odradek.frames.schemas.carried import check_carried
from odradek.frames.schemas.columnar.arrays import of_values, taken, valid_of
from odradek.frames.schemas.columnar.program import Program
from odradek.frames.schemas.decoders import Decoder
from odradek.frames.schemas.framing import Frames, frames_of
from odradek.frames.schemas.json_schema.decoder import JsonDecoder
from odradek.frames.schemas.protobuf.decoder import ProtobufDecoder
from odradek.frames.schemas.shapes import FieldError, arrow_failure
from odradek.schemas.errors import MissingPackageError, RecordError, UnknownSchemaError, UnsupportedSchemaError
from odradek.schemas.identity import HEADER_NAMES, invalid_header
from odradek.schemas.registry.client import AVRO, PROTOBUF, Registry, Schema
from odradek.schemas.registry.lookups import for_one_batch

_MAX_PROGRAMS = 256


@functools.lru_cache(maxsize=32)
def make_decoder(
    place: str, reader: Schema, message: str | None, has_decimal_integers: bool = False, *, is_exact: bool = False
) -> Decoder:
    """The decoder of a reader schema for records of that registry, made once in a process as it remembers what it
    has made of writers' schemas. Raises UnsupportedSchemaError.

    One that `is_exact` keeps the enum symbols and the nanoseconds that Spark's decoders replace or cut, and refuses
    the JSON numbers that they round.
    """
    reader.check_kind(message)
    decoder: Decoder
    try:
        if reader.kind == PROTOBUF:
            decoder = ProtobufDecoder(reader, message, is_exact=is_exact)
        elif reader.kind == AVRO:
            decoder = AvroDecoder(reader, is_exact=is_exact)
        else:
            decoder = JsonDecoder(reader, has_decimal_integers, is_exact=is_exact)
    except RecursionError:
        raise UnsupportedSchemaError(f"schema {reader.id} is nested too deeply") from None
    except (ValueError, TypeError, OverflowError) as error:  # such as a name that is not Unicode
        raise UnsupportedSchemaError(f"schema {reader.id} has no type in Spark: {error}") from None
    check_carried(f"schema {reader.id}", decoder.arrow_type)
    return decoder


def reader_schema(registry: Registry, subject: str | None, version: str | int, schema_id: int | None) -> Schema:
    if (subject is None) == (schema_id is None):
        raise ValueError("specify the reader schema with either subject (and version) or schema_id")
    return registry.by_id(schema_id) if schema_id is not None else registry.by_subject(str(subject), str(version))


def asks_for_decimals(json_integers: str) -> bool:
    if json_integers not in ("bigint", "decimal"):
        raise ValueError(f"json_integers is {json_integers!r}; expected bigint or decimal")
    return json_integers == "decimal"


def decode_frames(
    registry: Registry, reader: Schema, decoder: Decoder, frames: Frames
) -> tuple[pa.Array, dict[int, str]]:
    """Return the values in the type of the reader schema, null where there is an error, and the errors by row."""
    errors, registry = dict(frames.errors), for_one_batch(registry, reader.id)
    parts: list[tuple[Int64s, pa.Array]] = []
    values: dict[int, Any] = {}
    for number, rows in frames.groups.items():
        try:
            writer = _writer(registry, reader, number)
            program = _program(cast("Any", decoder), writer) if hasattr(decoder, "program") else None
        except MissingPackageError:
            raise
        except (UnknownSchemaError, UnsupportedSchemaError) as error:
            errors |= dict.fromkeys(rows.tolist(), str(error))
            continue
        is_left = np.ones(len(rows), np.bool_)
        for positions, array in () if program is None else program.read(frames.data, frames.spans.take(rows, axis=0)):
            parts.append((rows[positions], array))
            is_left[positions] = False
        for row in rows[is_left].tolist():
            try:
                values[row] = decoder.read(writer, frames.payload(row))
            except MissingPackageError:
                raise
            except (RecordError, UnsupportedSchemaError) as error:
                errors[row] = str(error)
    if values:
        parts.append((np.fromiter(values, np.int64), _to_arrow(decoder, values, errors)))
    return in_order(parts, len(frames.spans), decoder.arrow_type), errors


def _writer(registry: Registry, reader: Schema, number: int) -> Schema:
    writer = reader if number == reader.id else registry.by_id(number)
    if writer.kind != reader.kind:
        raise UnsupportedSchemaError(f"schema {number} is {writer.kind}, but the reader schema is {reader.kind}")
    return writer


def with_headers(batch: pa.RecordBatch, name: str, part: str | None) -> tuple[pa.Array, dict[int, str]]:
    """The column with schema headers as prefixes, null where such a header is invalid, and those errors by row."""
    column = batch.column(name)
    if part is None or "headers" not in batch.schema.names or not _is_headers(batch.schema.field("headers").type):
        return column, {}
    headers = batch.column("headers")
    every = headers.flatten()
    is_named = pc.is_in(pc.struct_field(every, "key").cast(pa.string()), of_values([HEADER_NAMES[part]], pa.string()))
    if not is_named.true_count:
        return column, {}
    found = column.cast(pa.large_binary())
    owners = np.repeat(np.arange(len(headers)), pc.list_value_length(headers).fill_null(0).to_numpy())
    last, named = np.full(len(headers), -1), np.flatnonzero(is_named.to_numpy(zero_copy_only=False))
    np.maximum.at(last, owners[named], named)
    prefixes = pc.struct_field(every, "value").cast(pa.large_binary()).take(pa.array(last, mask=last < 0))
    is_wrong = np.zeros(len(found), np.bool_)
    is_wrong[list(frames_of(prefixes).errors)] = True
    is_wrong &= valid_of(found)
    empty = pa.scalar(b"", pa.large_binary())
    joined = pc.binary_join_element_wise(pc.if_else(is_wrong, None, prefixes.fill_null(empty)), found, empty)
    return joined, dict.fromkeys(np.flatnonzero(is_wrong).tolist(), invalid_header(part))


def _is_headers(kind: pa.DataType) -> bool:
    is_structs = pa.types.is_list(kind) and pa.types.is_struct(kind.value_type)
    return is_structs and [each.name for each in kind.value_type] == ["key", "value"]


@functools.lru_cache(maxsize=_MAX_PROGRAMS)
def _program(decoder: Any, writer: Schema) -> Program | None:
    """Return a writer schema's program, or None if it is read only row by row. Raises UnsupportedSchemaError."""
    return cast("Program | None", decoder.program(writer))


def in_order(parts: list[tuple[Int64s, pa.Array]], count: int, kind: pa.DataType) -> pa.Array:
    """One array from arrays with the rows that they belong to. Other rows are null."""
    if not parts:
        return pa.nulls(count, kind)
    rows = np.concatenate([each for each, _ in parts])
    joined = parts[0][1] if len(parts) == 1 else pa.concat_arrays([each for _, each in parts])
    if np.array_equal(rows, np.arange(count)):
        return joined
    places = np.full(count, -1)
    places[rows] = np.arange(len(rows))
    return taken(joined, places)


def _to_arrow(decoder: Decoder, values: dict[int, Any], errors: dict[int, str]) -> pa.Array:
    """The values of some rows. Where one does not fit, the others still do."""
    with contextlib.suppress(RecordError, pa.ArrowException, TypeError, ValueError, OverflowError):
        return decoder.to_arrow(list(values.values()))
    arrays = []
    for row, value in values.items():
        try:
            arrays.append(decoder.to_arrow([value]))
        except (RecordError, pa.ArrowException, TypeError, ValueError, OverflowError) as error:
            reason = error if isinstance(error, FieldError) else arrow_failure(value, decoder.arrow_type)
            errors[row] = str(RecordError(reason or error))
            arrays.append(pa.nulls(1, decoder.arrow_type))
    return pa.concat_arrays(arrays)
