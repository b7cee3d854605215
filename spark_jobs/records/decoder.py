"""Record sets of one partition to Arrow record batches.

A :class:`Decoder` belongs to one read of one partition and range. It is given fetch answers (or pieces of segment
files) in order and gives back Arrow batches of the wanted columns; what isolation and range exclude is left out.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any

import numpy as np
import pyarrow as pa

from odradek.log.errors import LogError
from odradek.log.records.batch import RecordBatch
from odradek.log.records.checksum import crc32c
from odradek.log.records.compression.codecs import GrowingRoom, decompress_into
from odradek.log.records.old_formats import LegacyBatch
from odradek.log.records.record import ControlType, control_type_of, iter_records
from odradek.log.records.visibility import is_hidden
from odradek.spark_jobs.records import columns as col
from odradek.spark_jobs.records import decode_loop
from odradek.spark_jobs.records.columns import integer_column
from odradek.spark_jobs.records.decode_loop import Int64s
from odradek.spark_jobs.records.loops.compiled import new_buffer
from odradek.spark_jobs.records.timestamps import with_header

CONTROL = 0x20
TRANSACTIONAL = 0x10
APPEND_TIME = 0x08
CODEC = 0x07

# Data is walked and copied into columns in pieces of about this size: what was walked is still in the processor's
# cache when it is copied, the memory of a piece serves the next one, and memory does not follow the size of answers.
PIECE_BYTES = 1024 * 1024

# The checksum of a batch of magic 2 covers everything after it.
_CRC_START, _CRC_END = 17, 21
_read_crc = struct.Struct(">I").unpack_from
_CHECKED_COLUMNS = [decode_loop.POSITION, decode_loop.SIZE, decode_loop.MAGIC, decode_loop.BASE_OFFSET]


class CorruptBatchError(Exception):
    """Bytes that no producer wrote: names topic, partition and offset."""


@dataclass(slots=True)
class AbortedTransactions:
    """Aborted transactions of a READ_COMMITTED fetch: which batches to leave out (KIP-98)."""

    by_first_offset: list[tuple[int, int]] = field(default_factory=list)
    open_ids: set[int] = field(default_factory=set)

    def begin(self, entries: Iterable[tuple[int, int]]) -> None:
        """Take the (first offset, producer id) pairs of the next fetch answer.

        Each answer lists every transaction that touches it, also those begun before it, so nothing carries over.
        """
        self.by_first_offset = sorted(entries)
        self.open_ids.clear()

    @property
    def is_empty(self) -> bool:
        """True when no batch can belong to an aborted transaction."""
        return not self.by_first_offset and not self.open_ids

    def excludes(self, row: Any, is_abort_marker: Callable[[], bool]) -> bool:
        """Whether a batch belongs to an aborted transaction; called once a batch, in offset order."""
        is_control, is_transactional = (
            bool(row[decode_loop.ATTRIBUTES] & CONTROL),
            bool(row[decode_loop.ATTRIBUTES] & TRANSACTIONAL),
        )
        if is_control and not is_abort_marker():
            return True
        last_offset, producer_id = (
            int(row[decode_loop.BASE_OFFSET] + row[decode_loop.LAST_OFFSET_DELTA]),
            int(row[decode_loop.PRODUCER_ID]),
        )
        return is_hidden(self.by_first_offset, self.open_ids, last_offset, producer_id, is_control, is_transactional)


def is_abort(view: memoryview, position: int) -> bool:
    """Whether a control batch begins with an abort marker; compaction leaves some without a record. Raises LogError."""
    marker = next(iter_records(RecordBatch(view, position)), None)
    return marker is not None and control_type_of(marker.key) == ControlType.ABORT


class Decoder:
    """Decodes one partition's record sets in ascending order.

    ``next_offset`` is where the following fetch begins; it moves over compacted gaps, control batches and aborted
    data even when these give no row.
    """

    def __init__(self, topic: str, partition: int, first_offset: int, end_offset: int, wanted: tuple[str, ...]) -> None:
        self.topic = topic
        self.partition = partition
        self.next_offset = first_offset
        self.end_offset = end_offset
        self.aborted = AbortedTransactions()
        self._columns = wanted
        self._schema = col.arrow_schema(wanted)
        self._with_headers = "headers" in wanted
        # Batches are expanded into it, one piece after the other: columns are copies, so it is free then.
        self._plain = GrowingRoom(0, 2 * PIECE_BYTES, new_buffer)

    def decode(
        self, data: bytes | bytearray | memoryview, *, read_committed: bool = False, check_crcs: bool = False
    ) -> Iterator[pa.RecordBatch]:
        """Arrow batches of the complete record batches in ``data``; a cut last batch is left for the next answer.

        Raises CorruptBatchError for bytes that do not parse, and with `check_crcs` for a wrong checksum.
        """
        view = memoryview(data)
        buffer = decode_loop.as_buffer(data)
        table = decode_loop.scan_batches(buffer, len(view))
        if not len(table):
            return
        if table[-1, decode_loop.SIZE] < 0:
            raise self._corrupt(int(table[-1, decode_loop.BASE_OFFSET]), "invalid batch size or magic byte")
        if check_crcs:
            self._check_crcs(view, table[table[:, decode_loop.BASE_OFFSET] < self.end_offset])
        if read_committed and not self.aborted.is_empty:
            visible = table[self._committed(view, table)]
        else:
            visible = table[(table[:, decode_loop.ATTRIBUTES] & CONTROL) == 0]
        if (visible[:, decode_loop.MAGIC] < 2).any():
            yield from self._mixed(view, buffer, visible)
        else:
            yield from self._batches(view, buffer, visible, self.next_offset)
        self._pass(table)

    def _check_crcs(self, view: memoryview, table: Int64s) -> None:
        for position, size, magic, offset in table[:, _CHECKED_COLUMNS].tolist():
            end = position + size
            if magic < 2:
                is_valid = LegacyBatch(view[position:end]).is_valid()
            else:
                is_valid = crc32c(view[position + _CRC_END : end]) == _read_crc(view, position + _CRC_START)[0]
            if not is_valid:
                raise self._corrupt(offset, "the record batch is corrupt: its CRC does not match its contents")

    def _pass(self, table: Int64s) -> None:
        last_offset = int(table[-1, decode_loop.BASE_OFFSET] + table[-1, decode_loop.LAST_OFFSET_DELTA])
        self.next_offset = max(self.next_offset, last_offset + 1)

    def _committed(self, view: memoryview, table: Int64s) -> list[int]:
        return [
            index
            for index, row in enumerate(table)
            if not self.aborted.excludes(row, lambda row=row: self._is_abort(view, row))  # type: ignore[misc]
        ]

    def _is_abort(self, view: memoryview, row: Any) -> bool:
        try:
            return is_abort(view, int(row[decode_loop.POSITION]))
        except LogError as error:
            raise self._corrupt(int(row[decode_loop.BASE_OFFSET]), str(error)) from error

    def _mixed(self, view: memoryview, buffer: Any, table: Int64s) -> Iterator[pa.RecordBatch]:
        """A record set with magic 0 or 1 in it: batch by batch, in order."""
        for index in range(len(table)):
            if table[index, decode_loop.MAGIC] < 2:
                yield from self._legacy(view, table[index])
            else:
                yield from self._batches(view, buffer, table[index : index + 1], self.next_offset)

    def _batches(self, view: memoryview, buffer: Any, rows: Int64s, first: int) -> Iterator[pa.RecordBatch]:
        """Data batches of magic 2; those outside the range or without records are left out."""
        last_offsets = rows[:, decode_loop.BASE_OFFSET] + rows[:, decode_loop.LAST_OFFSET_DELTA]
        inside = (
            (last_offsets >= first)
            & (rows[:, decode_loop.BASE_OFFSET] < self.end_offset)
            & (rows[:, decode_loop.COUNT] != 0)
        )
        if not inside.all():
            rows = rows[inside]
        if not len(rows):
            return
        if not (rows[:, decode_loop.ATTRIBUTES] & CODEC).any():
            for begin, end in _pieces(rows[:, decode_loop.SIZE]):
                piece = rows[begin:end]
                starts = piece[:, decode_loop.POSITION] + decode_loop.HEADER_BYTES
                yield from self._rows(
                    buffer, piece, starts, piece[:, decode_loop.POSITION] + piece[:, decode_loop.SIZE], first
                )
            return
        begin = end = 0
        bounds: list[tuple[int, int]] = []
        for i, (position, size, codec) in enumerate(
            zip(
                rows[:, decode_loop.POSITION].tolist(),
                rows[:, decode_loop.SIZE].tolist(),
                (rows[:, decode_loop.ATTRIBUTES] & CODEC).tolist(),
                strict=True,
            )
        ):
            payload = view[position + decode_loop.HEADER_BYTES : position + size]
            start = end
            try:
                end = decompress_into(codec, payload, self._plain, start)
            except LogError as error:
                raise self._corrupt(int(rows[i, decode_loop.BASE_OFFSET]), str(error)) from error
            bounds.append((start, end))
            if end >= PIECE_BYTES or i == len(rows) - 1:
                edges = np.array(bounds, dtype=np.int64)
                starts, ends = edges[:, 0].copy(), edges[:, 1].copy()
                yield from self._rows(self._plain.data[:end], rows[begin : i + 1], starts, ends, first)
                end, bounds, begin = 0, [], i + 1

    def _rows(self, data: Any, rows: Int64s, starts: Int64s, ends: Int64s, first: int) -> Iterator[pa.RecordBatch]:
        declared = rows[:, decode_loop.COUNT]
        # A record takes seven bytes at least: a larger count is a lie, refused before anything is allocated.
        lies = (declared < 0) | (declared * decode_loop.MIN_RECORD_BYTES > ends - starts)
        if lies.any():
            raise self._corrupt(
                int(rows[int(lies.argmax()), decode_loop.BASE_OFFSET]), "record count does not fit the batch"
            )
        records = np.empty((int(declared.sum()), decode_loop.RECORD_COLUMNS), dtype=np.int64)
        headers = np.empty((len(records) if self._with_headers else 0, decode_loop.HEADER_COLUMNS), dtype=np.int64)
        while True:
            count, header_count, fault = decode_loop.walk_records(
                data, rows, starts, ends, first, self.end_offset, records, headers, self._with_headers
            )
            if fault != -2:
                break
            headers = np.empty((max(2 * len(headers), int(header_count)), decode_loop.HEADER_COLUMNS), dtype=np.int64)
        if fault >= 0:
            raise self._corrupt(int(rows[fault, decode_loop.BASE_OFFSET]), "the records cannot be parsed")
        if count:
            yield self._batch(data, rows, records[:count], headers[:header_count])

    def _batch(self, data: Any, rows: Int64s, records: Int64s, headers: Int64s) -> pa.RecordBatch:
        count = len(records)
        arrays = []
        for name in self._columns:
            if name == "key":
                arrays.append(col.gather(data, records, decode_loop.KEY_START, decode_loop.KEY_END))
            elif name == "value":
                arrays.append(col.gather(data, records, decode_loop.VALUE_START, decode_loop.VALUE_END))
            elif name == "topic":
                arrays.append(col.constant(self.topic, pa.string(), count))
            elif name == "partition":
                arrays.append(col.constant(self.partition, pa.int32(), count))
            elif name == "offset":
                arrays.append(integer_column(records[:, decode_loop.OFFSET], pa.int64()))
            elif name == "timestamp":
                arrays.append(col.timestamps(records[:, decode_loop.TIMESTAMP]))
            elif name == "timestampType":
                arrays.append(_timestamp_types(rows, records))
            else:
                arrays.append(col.headers_column(data, records, headers))
        return with_header(pa.RecordBatch.from_arrays(arrays, schema=self._schema), records[:, decode_loop.TIMESTAMP])

    def _legacy(self, view: memoryview, row: Any) -> Iterator[pa.RecordBatch]:
        """Magic 0 and 1: rare, so record by record."""
        position = int(row[decode_loop.POSITION])
        entry = LegacyBatch(view[position : position + int(row[decode_loop.SIZE])])
        try:
            found = [record for record in entry.iter_records() if self.next_offset <= record.offset < self.end_offset]
        except LogError as error:
            raise self._corrupt(entry.last_offset, str(error)) from error
        if found:
            self.next_offset = found[-1].offset + 1
            milliseconds = np.array([r.timestamp for r in found], np.int64)
            by_name: dict[str, Any] = {
                "key": [None if r.key is None else bytes(r.key) for r in found],
                "value": [None if r.value is None else bytes(r.value) for r in found],
                "topic": [self.topic] * len(found),
                "partition": [self.partition] * len(found),
                "offset": [r.offset for r in found],
                "timestamp": col.timestamps(milliseconds),
                "timestampType": [entry.timestamp_type] * len(found),
                "headers": [None] * len(found),
            }
            arrays = [pa.array(by_name[name], self._schema.field(name).type) for name in self._columns]
            yield with_header(pa.RecordBatch.from_arrays(arrays, schema=self._schema), milliseconds)

    def _corrupt(self, offset: int, why: str) -> CorruptBatchError:
        return CorruptBatchError(f"{self.topic}-{self.partition}, batch at offset {offset}: {why}")


def _pieces(sizes: Int64s) -> Iterator[tuple[int, int]]:
    """Runs of batches of about PIECE_BYTES; a larger batch is a run of its own."""
    piece = np.cumsum(sizes) // PIECE_BYTES
    edges = np.flatnonzero(np.diff(piece)) + 1
    begin = 0
    for end in (*edges.tolist(), len(sizes)):
        yield begin, end
        begin = end


def _timestamp_types(rows: Int64s, records: Int64s) -> pa.Array:
    append_time = (rows[:, decode_loop.ATTRIBUTES] & APPEND_TIME) != 0
    if not append_time.any():
        return col.constant(0, pa.int32(), len(records))
    if append_time.all():
        return col.constant(1, pa.int32(), len(records))
    batch_of = np.searchsorted(rows[:, decode_loop.BASE_OFFSET], records[:, decode_loop.OFFSET], side="right") - 1
    return integer_column(append_time[batch_of], pa.int32())


def next_offset_after(records: memoryview) -> int | None:
    """Offset after the last complete batch of a record set, None when it holds none."""
    table = decode_loop.scan_batches(decode_loop.as_buffer(records), len(records))
    if not len(table):
        return None
    return int(table[-1, decode_loop.BASE_OFFSET] + table[-1, decode_loop.LAST_OFFSET_DELTA]) + 1
