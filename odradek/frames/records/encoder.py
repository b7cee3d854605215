"""Rows of Arrow columns to record batches of one partition each."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from odradek.client.outgoing import Batch, packed
from odradek.frames.records.column_loops import Fields, RowWriter
from odradek.frames.records.columns import Int64s
from odradek.log.records.batch import HEADER_SIZE
from odradek.log.records.compression.codecs import Codec
from odradek.log.records.core import Writer


class RowError(ValueError):
    """A row that can't be a record."""


@dataclass(frozen=True, slots=True)
class Slices:
    """Binary values in a buffer: (start, end) by row, an end of -1 being null."""

    data: memoryview
    edges: Int64s

    @classmethod
    def of(cls, array: pa.Array) -> Slices:
        """Wrap a string or binary array, without a copy of the bytes."""
        count = len(array)
        if not count or array.null_count == count:
            return cls.nulls(count)
        _, offsets, data = array.buffers()
        wide = pa.types.is_large_binary(array.type) or pa.types.is_large_string(array.type)
        edges = np.frombuffer(offsets, np.int64 if wide else np.int32)[array.offset : array.offset + count + 1]
        found = np.empty((count, 2), np.int64)
        found[:, 0] = edges[:-1]
        found[:, 1] = edges[1:]
        if array.null_count:
            found[_nulls(array), 1] = -1
        return cls(memoryview(data or b"").cast("B"), found)

    @classmethod
    def nulls(cls, count: int) -> Slices:
        """Return `count` null values."""
        return cls(memoryview(b""), np.tile(np.array([0, -1], np.int64), (count, 1)))

    def fields(self) -> Fields:
        return Fields(self.data, self.edges.data)

    def hashes(self) -> Int64s:
        """The 31 bits of murmur2 by which Kafka's clients place a key, and -1 for null."""
        found = np.empty(len(self.edges), np.int64)
        self.fields().hash(found.data)
        return found


@dataclass(frozen=True, slots=True)
class Headers:
    """Each row's range of the flat header keys and values."""

    edges: Int64s
    keys: Slices
    values: Slices

    @classmethod
    def of(cls, array: pa.Array | None, count: int) -> Headers:
        """Wrap a ``list<struct<key: string, value: binary>>`` array.

        Null lists and None are no headers. Raises RowError.
        """
        if array is None or array.null_count == count:
            return cls(np.zeros((count, 2), np.int64), Slices.nulls(0), Slices.nulls(0))
        wide = array.offsets.cast(pa.int64())
        offsets = np.frombuffer(wide.buffers()[1], np.int64, len(wide), 8 * wide.offset)
        edges = np.stack([offsets[:-1], offsets[1:]], axis=1)
        if array.null_count:
            nulls = _nulls(array)
            edges[nulls, 1] = edges[nulls, 0]
        keys, values = array.values.flatten()
        key_slices = Slices.of(keys)
        if keys.null_count and _names_null(edges, key_slices):
            raise RowError("a header has a null key")
        return cls(edges, key_slices, Slices.of(values))


def _nulls(array: pa.Array) -> npt.NDArray[np.bool_]:
    """Where an array is null. `to_numpy` would import pandas."""
    return np.frombuffer(array.is_null().cast(pa.uint8()).buffers()[1], np.bool_, len(array))


def _names_null(edges: Int64s, keys: Slices) -> bool:
    """Whether a null key lies in the headers of any row (entries of null lists do not count)."""
    nulls = np.concatenate([[0], np.cumsum(keys.edges[:, 1] < 0)])
    return bool((nulls[edges[:, 1]] > nulls[edges[:, 0]]).any())


@dataclass(frozen=True)
class Columns:
    """The columns of some rows, ready for the loop; timestamps in ms."""

    keys: Slices
    values: Slices
    headers: Headers
    timestamps: Int64s

    @cached_property
    def rows(self) -> RowWriter:
        keys, values, headers = self.keys.fields(), self.values.fields(), self.headers
        return RowWriter(
            self.timestamps.data, keys, values, headers.edges.data, headers.keys.fields(), headers.values.fields()
        )


def encode_batches(columns: Columns, rows: Int64s, limit: int, codec: int) -> Iterator[Batch]:
    """The rows, in order, as batches of at most ``limit`` bytes before compression. A larger record is alone in one."""
    left = rows.data
    room = columns.rows.room(left)
    writer = Writer(np.empty(room, np.uint8).data)
    while len(left):
        start = writer.reserve(HEADER_SIZE)
        count, base_timestamp, max_timestamp = columns.rows.fill(writer, left, min(start + limit, room))
        data = writer.view()[start:]  # an uncompressed batch is sent from where it was written
        if codec != Codec.NONE:
            data, writer.size = packed(data[HEADER_SIZE:], codec), start
        yield Batch(data, count, codec, base_timestamp, max_timestamp)
        left = left[count:]
