"""What executors do with each Arrow batch: decode a column, and see to the records that can't be decoded."""

from __future__ import annotations

import functools
import itertools
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, ClassVar

import numpy as np
import pyarrow as pa
from pyspark.sql.types import ArrayType, MapType, StringType, StructField, StructType

from odradek.frames.schemas.decoders import Decoder
from odradek.frames.schemas.decoding import decode_frames, in_order, make_decoder, with_headers
from odradek.frames.schemas.framing import frames_of
from odradek.schemas.registry.client import Registry, Schema
from odradek.spark_jobs.connector.writing.sink import write_batches
from odradek.spark_jobs.options.write import WriteOptions
from odradek.spark_jobs.schemas.originals import letter_columns
from odradek.spark_jobs.workers.task import task

ERROR = "_error"
FAIL, NULL, DEAD_LETTER = "fail", "null", "dead-letter"
MODES = (FAIL, NULL, DEAD_LETTER)
# Records that wait to be written to the dead-letter topic: as many bytes of Arrow.
WAITING_BYTES = 4 * 1024 * 1024
_JOINED_BATCHES, _JOINED_BYTES = 4, 8 * 1024 * 1024
_HEADERS = pa.list_(pa.struct([("key", pa.string()), ("value", pa.binary())]))
_RAW = (pa.binary(), pa.large_binary(), pa.string(), pa.large_string())
# The headers that a dead letter has beside its own.
ORIGIN_COLUMNS = ("topic", "partition", "offset")


class DecodingError(Exception):
    """A record can't be decoded and the mode is ``fail``."""


class ColumnWork:
    """Converts a column of each batch, and handles the rows that fail as the mode says."""

    into: str
    mode: str
    dead_letters: WriteOptions | None
    _name: ClassVar[str]
    """In Spark's plans."""

    def _by_batch(self, batches: Iterator[pa.RecordBatch]) -> Iterator[tuple[pa.RecordBatch, pa.Array, dict[int, str]]]:
        """Yield each batch with its results, and its errors by row."""
        raise NotImplementedError

    def _failure(self, text: str) -> Exception:
        raise NotImplementedError

    def _letters(self, batch: pa.RecordBatch, errors: dict[int, str]) -> pa.RecordBatch:
        raise NotImplementedError

    def __call__(self, batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        with task():
            yield from self._converted(batches)

    def _converted(self, batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        waiting: list[pa.RecordBatch] = []
        size = 0
        try:
            for batch, converted, errors in self._by_batch(iter(batches)):
                if errors and self.mode == FAIL:
                    row, text = min(errors.items())
                    raise self._failure(f"{_place(batch, row)}{text}")
                if errors and self.mode == DEAD_LETTER:
                    letters = self._letters(batch, errors)
                    waiting.append(letters)
                    size += letters.nbytes
                    if size >= WAITING_BYTES:
                        self._bury(waiting)
                        size = 0
                yield self._result(batch, converted, errors)
        finally:
            self._bury(waiting)

    def results(self, kind: Any) -> StructType:
        return StructType([StructField(self.into, kind), StructField(ERROR, StringType())])

    def spark_function(self, names: list[str], kind: Any) -> Any:
        """Return Spark's function from these columns to a struct of the value, which has this type, and the error."""
        from pyspark.sql import functions as f

        return f.arrow_udf(self._of_columns(names), self.results(kind))  # type: ignore[attr-defined]

    def _of_columns(self, names: list[str]) -> Callable[[Iterator[Any]], Iterator[pa.Array]]:
        """Itself as a function for ``arrow_udf``, from these columns to a struct of the value and the error."""

        # Spark reads the annotations, and passes tuples if there are several columns.
        def function(columns: Iterator[pa.Array]) -> Iterator[pa.Array]:
            batches = (pa.RecordBatch.from_arrays(list(each) if names[1:] else [each], names) for each in columns)
            for result in self(batches):
                yield result.select([self.into, ERROR]).to_struct_array()

        function.__name__ = self._name
        return function

    def _result(self, batch: pa.RecordBatch, converted: pa.Array, errors: dict[int, str]) -> pa.RecordBatch:
        names = [name for name in batch.schema.names if name != self.into]
        columns = [batch.column(name) for name in names]
        reasons = [(np.fromiter(errors, np.int64), pa.array(errors.values(), pa.string()))] if errors else []
        told = in_order(reasons, batch.num_rows, pa.string())
        return pa.RecordBatch.from_arrays([*columns, converted, told], [*names, self.into, ERROR])

    def _bury(self, waiting: list[pa.RecordBatch]) -> None:
        if waiting and self.dead_letters is not None:
            write_batches(self.dead_letters, iter(waiting))
            waiting.clear()


@dataclass
class Decode(ColumnWork):
    """Decodes a column in ``mapInArrow``. Everything that executors need travels in it."""

    registry: Registry
    reader: Schema
    message: str | None
    column: str
    into: str
    mode: str
    dead_letters: WriteOptions | None
    part: str | None = None
    """The part of a record that the column is, "key" or "value", if a header may name its schema."""
    has_decimal_integers: bool = field(default=False, kw_only=True)

    _name = "from_schema_registry"

    def _failure(self, text: str) -> Exception:
        return DecodingError(text)

    def _letters(self, batch: pa.RecordBatch, errors: dict[int, str]) -> pa.RecordBatch:
        return dead_letter_batch(batch, self.column, errors)

    def _by_batch(self, batches: Iterator[pa.RecordBatch]) -> Iterator[tuple[pa.RecordBatch, pa.Array, dict[int, str]]]:
        """Yield each batch with its decoded values and its errors by row.

        Each schema has a cost for every run, and each batch of a run takes memory. So a run has as many batches as the
        run before had schemas, up to a few.
        """
        decoder, prefix = self.new_decoder(), "cannot decode the key: " if self.part == "key" else ""
        schemas = 1
        while some := _next_few(batches, min(schemas, _JOINED_BATCHES)):
            framed = [with_headers(each, self.column, self.part) for each in some]
            columns = [each.cast(pa.large_binary()) for each, _ in framed]
            frames = frames_of(pa.concat_arrays(columns) if columns[1:] else columns[0])
            decoded, errors = decode_frames(self.registry, self.reader, decoder, frames)
            schemas, start = len(frames.groups) or 1, 0
            for batch, (_, refused) in zip(some, framed, strict=True):
                own = {row - start: text for row, text in errors.items() if start <= row < start + batch.num_rows}
                reasons = {row: prefix + text for row, text in (own | refused).items()}
                yield batch, decoded.slice(start, batch.num_rows), reasons
                start += batch.num_rows

    def inputs(self, types: Mapping[str, str]) -> list[str]:
        """The columns that it reads, of those with these names of Spark types."""
        wanted = {self.column, *["headers"] * (self.part is not None), *ORIGIN_COLUMNS * (self.mode != NULL)}
        if self.mode == DEAD_LETTER:
            raw = [name for name, kind in types.items() if kind in ("binary", "string")]
            wanted |= {"headers", *filter(None, letter_columns(raw, self.column))}
        return [name for name in types if name in wanted]

    def result_type(self) -> Any:
        return nullable(spark_type(self.new_decoder().arrow_type))

    def new_decoder(self) -> Decoder:
        return make_decoder(self.registry.place, self.reader, self.message, self.has_decimal_integers)

    def decode(self, decoder: Decoder, column: pa.Array) -> tuple[pa.Array, dict[int, str]]:
        """The decoded column, null where there is an error, and the errors by row."""
        return decode_frames(self.registry, self.reader, decoder, frames_of(column))


def _next_few(batches: Iterator[pa.RecordBatch], most: int) -> list[pa.RecordBatch]:
    some, size = [], 0
    for batch in itertools.islice(batches, most):
        some.append(batch)
        if (size := size + batch.get_total_buffer_size()) >= _JOINED_BYTES:
            break
    return some


def _place(batch: pa.RecordBatch, row: int) -> str:
    if not set(ORIGIN_COLUMNS) <= set(batch.schema.names):
        return ""
    topic, partition, offset = (batch.column(name)[row].as_py() for name in ORIGIN_COLUMNS)
    return f"{topic}-{partition} offset {offset}: "


def dead_letter_batch(batch: pa.RecordBatch, column: str, errors: dict[int, str]) -> pa.RecordBatch:
    """The records of these rows as they were, with what is wrong and where they come from as headers."""
    rows = sorted(errors)
    chosen = batch.take(pa.array(rows, pa.int64()))
    names = chosen.schema.names

    def texts(name: str) -> Sequence[Any]:
        found: Sequence[Any] = chosen.column(name).to_pylist() if name in names else [None] * len(rows)
        return found

    where = [texts(name) for name in ORIGIN_COLUMNS]
    own = texts("headers")
    headers = []
    for at, row in enumerate(rows):
        mine = [(each["key"], each["value"]) for each in own[at] or ()]
        mine.append(("error", errors[row].encode()))
        mine += [
            (name, str(v[at]).encode()) for name, v in zip(ORIGIN_COLUMNS, where, strict=True) if v[at] is not None
        ]
        headers.append([{"key": key, "value": value} for key, value in mine])
    key, value = (
        pa.nulls(len(rows), pa.binary()) if name is None else chosen.column(name)
        for name in letter_columns([each.name for each in chosen.schema if each.type in _RAW], column)
    )
    return pa.RecordBatch.from_arrays([key, value, pa.array(headers, _HEADERS)], ["key", "value", "headers"])


def nullable(schema: Any) -> Any:
    """Every field may be null: Arrow's are, and Spark compares the two."""
    if isinstance(schema, StructType):
        return StructType([StructField(each.name, nullable(each.dataType)) for each in schema.fields])
    if isinstance(schema, ArrayType):
        return ArrayType(nullable(schema.elementType))
    if isinstance(schema, MapType):
        return MapType(nullable(schema.keyType), nullable(schema.valueType))
    return schema


@functools.cache
def spark_type(arrow_type: pa.DataType) -> Any:
    """Spark's type of an Arrow type."""
    from pyspark.sql.pandas.types import from_arrow_type

    return from_arrow_type(arrow_type, prefer_timestamp_ntz=True)
