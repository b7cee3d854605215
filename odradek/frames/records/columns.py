"""Arrow columns from positions in a buffer.

Binary values are copied once, into memory of just their size.
Arrays are laid over buffers, because ``pa.array`` imports pandas, which a new worker would pay for.
"""

from __future__ import annotations

import functools
import logging
from typing import Any

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from odradek.frames.records.column_loops import Fields, find_headers
from odradek.log.records.core import Reader

Int64s = npt.NDArray[np.int64]

logger = logging.getLogger("frames.records.columns")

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


def joined(data: memoryview, edges: Int64s) -> tuple[npt.NDArray[np.int32], npt.NDArray[np.uint8], int]:
    """The offsets and the bytes of ``data[start:end]`` for each row of `edges`, and how many have an end of -1."""
    fields, offsets = Fields(data, edges.data), np.empty(len(edges) + 1, np.int32)
    nulls = fields.measure(offsets.data)
    content = np.empty(offsets[-1], np.uint8)
    if len(content):
        fields.join(content.data)
    return offsets, content, nulls


def gather(data: memoryview, edges: Int64s) -> pa.Array:
    """A binary array of those values; an end of -1 is null."""
    offsets, content, nulls = joined(data, edges)
    buffers = [_validity(edges[:, 1] < 0) if nulls else None, pa.py_buffer(offsets), pa.py_buffer(content)]
    return pa.Array.from_buffers(pa.binary(), len(edges), buffers, nulls)


def headers_column(data: memoryview, headers: Int64s) -> pa.Array:
    """Build the headers column from each record's position and count of headers.

    A record without any is null, as in Spark's connector.
    """
    if not headers[:, 1].any():
        return pa.nulls(len(headers), HEADERS_TYPE)
    offsets = np.zeros(len(headers) + 1, np.int32)
    np.cumsum(headers[:, 1], out=offsets[1:])
    names, contents = np.empty((2, offsets[-1], 2), np.int64)
    find_headers(Reader(data), headers.data, names.data, contents.data)
    parts = [_as_text(gather(data, names)), gather(data, contents)]
    pairs = pa.StructArray.from_arrays(parts, fields=list(HEADER_TYPE))
    buffers = [_validity(headers[:, 1] == 0), pa.py_buffer(offsets)]
    return pa.Array.from_buffers(HEADERS_TYPE, len(headers), buffers, children=[pairs])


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
