"""Arrow columns from positions in a buffer.

Binary values are copied once, into memory of just their size. Without the compiler of loops Arrow gathers them: one
array is laid over the raw buffer, whose odd slots are the values and whose even slots are the bytes between them, and
``take`` copies the odd ones, into memory that grows meanwhile. That needs positions in ascending order, which the walk
gives. Both need buffers below 2 GiB, which the decoder guarantees.

Arrays are laid over buffers, because ``pa.array`` imports pandas, which a new worker would pay for.
"""

from __future__ import annotations

import functools
import logging
from typing import Any

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from odradek.spark_jobs.records import decode_loop
from odradek.spark_jobs.records.decode_loop import COMPILED, Int64s

logger = logging.getLogger("spark_jobs.decode")

_MAX_MILLISECONDS = (2**63 - 1) // 1000

HEADER_TYPE = pa.struct([pa.field("key", pa.string()), pa.field("value", pa.binary())])
HEADERS_TYPE = pa.list_(HEADER_TYPE)
TIMESTAMP_TYPE = pa.timestamp("us", tz="UTC")

BASE_FIELDS = (
    pa.field("key", pa.binary()),
    pa.field("value", pa.binary()),
    pa.field("topic", pa.string()),
    pa.field("partition", pa.int32()),
    pa.field("offset", pa.int64()),
    pa.field("timestamp", TIMESTAMP_TYPE),
    pa.field("timestampType", pa.int32()),
)
HEADERS_FIELD = pa.field("headers", HEADERS_TYPE)


def arrow_schema(columns: tuple[str, ...]) -> pa.Schema:
    """Schema of the named columns in their given order."""
    known = {field.name: field for field in (*BASE_FIELDS, HEADERS_FIELD)}
    return pa.schema([known[name] for name in columns])


def gather(data: Any, table: Int64s, start: int, end: int) -> pa.Array:
    """A binary array of ``data[row[start]:row[end]]`` for each row; an end of -1 is null. Starts must ascend."""
    if not COMPILED:
        return _taken(data, table[:, start], table[:, end])
    count = len(table)
    total, nulls = decode_loop.total_bytes(table, start, end)
    if nulls == count:
        return pa.nulls(count, pa.binary())
    offsets = np.empty(count + 1, dtype=np.int32)
    values = np.empty(total, dtype=np.uint8)
    decode_loop.copy_values(data, table, start, end, values, offsets)
    valid = pa.py_buffer(np.packbits(table[:, end] >= 0, bitorder="little")) if nulls else None
    return pa.BinaryArray.from_buffers(pa.binary(), count, [valid, pa.py_buffer(offsets), pa.py_buffer(values)], nulls)


def _taken(data: Any, starts: Int64s, ends: Int64s) -> pa.Array:
    count = len(starts)
    nulls = ends < 0
    has_nulls = bool(nulls.any())
    if has_nulls and bool(nulls.all()):
        return pa.nulls(count, pa.binary())
    offsets = np.empty(2 * count + 1, dtype=np.int32)
    offsets[0] = 0
    offsets[1::2] = starts
    offsets[2::2] = np.where(nulls, starts, ends) if has_nulls else ends
    laid = pa.BinaryArray.from_buffers(pa.binary(), 2 * count, [None, pa.py_buffer(offsets), pa.py_buffer(data)])
    indices = np.arange(1, 2 * count, 2, dtype=np.int32)
    return laid.take(pa.array(indices, mask=nulls) if has_nulls else pa.array(indices))


def headers_column(data: Any, records: Int64s, headers: Int64s) -> pa.Array:
    """``array<struct<key, value>>``; a record without headers is null, as in Spark's connector."""
    marks = records[:, decode_loop.HEADERS_FROM]
    none = marks < 0
    offsets = np.empty(len(records) + 1, dtype=np.int32)
    offsets[:-1] = np.where(none, -1 - marks, marks)
    offsets[-1] = len(headers)
    names = gather(data, headers, decode_loop.HEADER_KEY_START, decode_loop.HEADER_KEY_END)
    values = gather(data, headers, decode_loop.HEADER_VALUE_START, decode_loop.HEADER_VALUE_END)
    pairs = pa.StructArray.from_arrays([_as_text(names), values], fields=list(HEADER_TYPE))
    return pa.Array.from_buffers(HEADERS_TYPE, len(records), [_validity(none), pa.py_buffer(offsets)], children=[pairs])


def _validity(nulls: npt.NDArray[np.bool_]) -> pa.Buffer | None:
    return pa.py_buffer(np.packbits(~nulls, bitorder="little")) if nulls.any() else None


def _as_text(names: pa.Array) -> pa.Array:
    try:
        texts = names.view(pa.string())
        texts.validate(full=True)
        return texts
    except pa.ArrowInvalid:
        # Java decodes header names leniently; so does this.
        return pa.array([name.decode("utf-8", "replace") for name in names.to_pylist()], pa.string())


def timestamps(milliseconds: npt.NDArray[np.int64]) -> pa.Array:
    """Microseconds since the epoch in UTC, as Spark keeps them; null for a time that it cannot hold."""
    validity = _validity((milliseconds > _MAX_MILLISECONDS) | (milliseconds < -_MAX_MILLISECONDS))
    if validity is not None:
        _warn_of_timestamps()
    return pa.Array.from_buffers(TIMESTAMP_TYPE, len(milliseconds), [validity, pa.py_buffer(milliseconds * 1000)])


@functools.cache
def _warn_of_timestamps() -> None:
    logger.warning("a record's timestamp is beyond Spark's range and reads as null; producers must send milliseconds")


def integer_column(values: npt.NDArray[Any], type_: pa.DataType) -> pa.Array:
    """A column without nulls, of values that fit the type."""
    return pa.Array.from_buffers(type_, len(values), [None, pa.py_buffer(values.astype(f"i{type_.byte_width}"))])


def constant(value: object, type_: pa.DataType, count: int) -> pa.Array:
    """A column of one value."""
    if isinstance(value, int) and type_ == pa.int32():
        return integer_column(np.full(count, value, np.int32), type_)
    if isinstance(value, str) and type_ == pa.string() and len(text := value.encode()) * count < 2**31:
        offsets = np.arange(count + 1, dtype=np.int32) * len(text)
        return pa.Array.from_buffers(type_, count, [None, pa.py_buffer(offsets), pa.py_buffer(text * count)])
    return pa.repeat(pa.scalar(value, type_), count)
