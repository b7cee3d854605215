"""What executors do with each Arrow batch: take frames apart, decode by schema, and see to what can't be decoded."""

from __future__ import annotations

import functools
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from odradek.schemas._identity import HEADER_NAMES, framed
from odradek.schemas.registry import AVRO, PROTOBUF, Registry, Schema, UnknownSchemaError
from odradek.spark_jobs.schemas._originals import letter_columns
from odradek.spark_jobs.schemas._shapes import FieldError, arrow_failure
from odradek.spark_jobs.schemas.avro import AvroDecoder
from odradek.spark_jobs.schemas.decoders import Decoder, MissingPackageError, RecordError, UnsupportedSchemaError
from odradek.spark_jobs.schemas.framing import FrameError, take_apart
from odradek.spark_jobs.schemas.json_schema import JsonDecoder
from odradek.spark_jobs.schemas.protobuf import ProtobufDecoder
from odradek.spark_jobs.sink import write_batches
from odradek.spark_jobs.write_options import WriteOptions

ERROR = "_error"
FAIL, NULL, DEAD_LETTER = "fail", "null", "dead-letter"
MODES = (FAIL, NULL, DEAD_LETTER)
# Records that wait to be written to the dead-letter topic: as many bytes of Arrow.
WAITING_BYTES = 4 * 1024 * 1024
_HEADERS = pa.list_(pa.struct([("key", pa.string()), ("value", pa.binary())]))
_RAW = (pa.binary(), pa.large_binary(), pa.string(), pa.large_string())
# The headers that a dead letter has beside its own.
_WHERE = ("topic", "partition", "offset")


class DecodingError(Exception):
    """A record can't be decoded and the mode is ``fail``."""


@functools.lru_cache(maxsize=32)
def make_decoder(place: str, reader: Schema, message: str | None) -> Decoder:
    """The decoder of a reader schema for records of that registry, made once in a process as it remembers what it
    has made of writers' schemas. Raises UnsupportedSchemaError."""
    reader.check_kind(message)
    if reader.kind == PROTOBUF:
        return ProtobufDecoder(reader, message)
    return AvroDecoder(reader) if reader.kind == AVRO else JsonDecoder(reader)


@dataclass
class Decode:
    """Given to ``mapInArrow``; everything that executors need travels in it."""

    registry: Registry
    reader: Schema
    message: str | None
    column: str
    into: str
    mode: str
    dead_letters: WriteOptions | None
    part: str | None = None
    """The part of a record that the column is, "key" or "value", if a header may name its schema."""

    def __call__(self, batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        decoder = self._decoder()
        waiting: list[pa.RecordBatch] = []
        size = 0
        try:
            for batch in batches:
                column, refused = _with_headers(batch, self.column, self.part)
                decoded, errors = self.decode(decoder, column)
                errors |= refused
                if self.part == "key":
                    errors = {row: f"cannot decode the key: {text}" for row, text in errors.items()}
                if errors and self.mode == FAIL:
                    row, text = min(errors.items())
                    raise DecodingError(f"{_place(batch, row)}{text}")
                if errors and self.mode == DEAD_LETTER:
                    letters = _letters(batch, self.column, errors)
                    waiting.append(letters)
                    size += letters.nbytes
                    if size >= WAITING_BYTES:
                        self._bury(waiting)
                        size = 0
                yield self._result(batch, decoded, errors)
        finally:
            self._bury(waiting)

    def _decoder(self) -> Decoder:
        return make_decoder(self.registry.place, self.reader, self.message)

    def decode(self, decoder: Decoder, column: pa.Array) -> tuple[pa.Array, dict[int, str]]:
        """The decoded column, null where there is an error, and the errors by row."""
        frames = take_apart(column)
        errors = dict(frames.errors)
        values: list[Any] = [None] * len(column)
        for number, rows in frames.groups.items():
            try:
                writer = self._writer(number)
            except (UnknownSchemaError, UnsupportedSchemaError) as error:
                errors |= dict.fromkeys(rows.tolist(), str(error))
                continue
            for row in rows.tolist():
                try:
                    values[row] = decoder.read(writer, frames.payloads[row])
                except MissingPackageError:
                    raise
                except (RecordError, UnsupportedSchemaError) as error:
                    errors[row] = str(error)
        try:
            return decoder.to_arrow(values), errors
        except (RecordError, pa.ArrowException, TypeError, ValueError, OverflowError):
            return _one_by_one(decoder, values, errors), errors

    def _writer(self, number: int) -> Schema:
        writer = self.registry.by_id(number)
        if writer.kind != self.reader.kind:
            raise UnsupportedSchemaError(
                f"schema {number} is {writer.kind}, but the reader schema is {self.reader.kind}"
            )
        return writer

    def _result(self, batch: pa.RecordBatch, decoded: pa.Array, errors: dict[int, str]) -> pa.RecordBatch:
        names = [name for name in batch.schema.names if name != self.into]
        columns = [batch.column(name) for name in names]
        told = pa.array([errors.get(row) for row in range(batch.num_rows)], pa.string())
        return pa.RecordBatch.from_arrays([*columns, decoded, told], [*names, self.into, ERROR])

    def _bury(self, waiting: list[pa.RecordBatch]) -> None:
        if waiting and self.dead_letters is not None:
            write_batches(self.dead_letters, iter(waiting))
            waiting.clear()


def _with_headers(batch: pa.RecordBatch, name: str, part: str | None) -> tuple[pa.Array, dict[int, str]]:
    """The column with schema headers as prefixes, null where such a header is invalid, and those errors by row."""
    column, errors = batch.column(name), {}
    if part is None or "headers" not in batch.schema.names or not _is_headers(batch.schema.field("headers").type):
        return column, {}
    headers = batch.column("headers")
    if not pc.any(pc.equal(pc.struct_field(headers.flatten(), "key"), HEADER_NAMES[part])).as_py():
        return column, {}
    found = column.cast(pa.large_binary()).to_pylist()
    for row, own in enumerate(headers.to_pylist()):
        try:
            if found[row] is not None and own:
                found[row] = framed(found[row], [(each["key"], each["value"]) for each in own], part)
        except FrameError as error:
            found[row], errors[row] = None, str(error)
    return pa.array(found, pa.large_binary()), errors


def _is_headers(kind: pa.DataType) -> bool:
    is_structs = pa.types.is_list(kind) and pa.types.is_struct(kind.value_type)
    return is_structs and [each.name for each in kind.value_type] == ["key", "value"]


def _one_by_one(decoder: Decoder, values: list[Any], errors: dict[int, str]) -> pa.Array:
    """Where one value does not fit, the others still do."""
    arrays = []
    for row, value in enumerate(values):
        try:
            arrays.append(decoder.to_arrow([value]))
        except (RecordError, pa.ArrowException, TypeError, ValueError, OverflowError) as error:
            reason = error if isinstance(error, FieldError) else arrow_failure(value, decoder.arrow_type)
            errors[row] = str(RecordError(reason or error))
            arrays.append(pa.nulls(1, decoder.arrow_type))
    return pa.concat_arrays(arrays) if arrays else pa.nulls(0, decoder.arrow_type)


def _place(batch: pa.RecordBatch, row: int) -> str:
    if not set(_WHERE) <= set(batch.schema.names):
        return ""
    topic, partition, offset = (batch.column(name)[row].as_py() for name in _WHERE)
    return f"{topic}-{partition} offset {offset}: "


def _letters(batch: pa.RecordBatch, column: str, errors: dict[int, str]) -> pa.RecordBatch:
    """The records of these rows as they were, with what is wrong and where they come from as headers."""
    rows = sorted(errors)
    chosen = batch.take(pa.array(rows, pa.int64()))
    names = chosen.schema.names

    def texts(name: str) -> Sequence[Any]:
        found: Sequence[Any] = chosen.column(name).to_pylist() if name in names else [None] * len(rows)
        return found

    where = [texts(name) for name in _WHERE]
    own = texts("headers")
    headers = []
    for at, row in enumerate(rows):
        mine = [(each["key"], each["value"]) for each in own[at] or ()]
        mine.append(("error", errors[row].encode()))
        mine += [(name, str(v[at]).encode()) for name, v in zip(_WHERE, where, strict=True) if v[at] is not None]
        headers.append([{"key": key, "value": value} for key, value in mine])
    key, value = (
        pa.nulls(len(rows), pa.binary()) if name is None else chosen.column(name)
        for name in letter_columns([each.name for each in chosen.schema if each.type in _RAW], column)
    )
    return pa.RecordBatch.from_arrays([key, value, pa.array(headers, _HEADERS)], ["key", "value", "headers"])


@functools.cache
def spark_type(arrow_type: pa.DataType) -> Any:
    """Spark's type of an Arrow type."""
    from pyspark.sql.pandas.types import from_arrow_type

    return from_arrow_type(arrow_type, prefer_timestamp_ntz=True)
