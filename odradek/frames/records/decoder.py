"""Record sets of one partition to Arrow record batches.

A :class:`Decoder` belongs to one read of one partition and range. It is given fetch answers (or pieces of segment
files) in order and gives back Arrow batches of the wanted columns; what isolation and range exclude is left out.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from odradek.frames.records import batch_table
from odradek.frames.records import columns as col
from odradek.frames.records.column_loops import find_records
from odradek.frames.records.columns import Int64s, integer_column
from odradek.frames.records.timestamps import with_header
from odradek.log.errors import InvalidRecordError, LogError
from odradek.log.records.batch import HEADER_SIZE, RecordBatch
from odradek.log.records.checksum import crc32c
from odradek.log.records.compression.codecs import GrowingRoom, decompress_into
from odradek.log.records.core import Reader
from odradek.log.records.old_formats import LegacyBatch
from odradek.log.records.record import ControlType, control_type_of, iter_records
from odradek.log.records.visibility import is_hidden

CONTROL = 0x20
TRANSACTIONAL = 0x10
APPEND_TIME = 0x08
CODEC = 0x07

# Data is walked and copied into columns in pieces of about this size: what was walked is still in the processor's
# cache when it is copied, the memory of a piece serves the next one, and memory does not follow the size of answers.
PIECE_BYTES = 1024 * 1024

_MIN_RECORD_BYTES = 7
# The checksum of a batch of magic 2 covers everything after it.
_CRC_END = 21
_CHECKED_COLUMNS = [batch_table.POSITION, batch_table.SIZE, batch_table.MAGIC, batch_table.BASE_OFFSET, batch_table.CRC]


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
            bool(row[batch_table.ATTRIBUTES] & CONTROL),
            bool(row[batch_table.ATTRIBUTES] & TRANSACTIONAL),
        )
        if is_control and not is_abort_marker():
            return True
        last_offset, producer_id = (
            int(row[batch_table.BASE_OFFSET] + row[batch_table.LAST_OFFSET_DELTA]),
            int(row[batch_table.PRODUCER_ID]),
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
        # Batches are expanded into it, one piece after the other: columns are copies, so it is free then.
        self._plain = GrowingRoom(0, 2 * PIECE_BYTES, lambda size: np.empty(size, np.uint8))

    def decode(
        self, data: bytes | bytearray | memoryview, *, read_committed: bool = False, check_crcs: bool = False
    ) -> Iterator[pa.RecordBatch]:
        """Arrow batches of the complete record batches in ``data``; a cut last batch is left for the next answer.

        Raises CorruptBatchError for bytes that do not parse, and with `check_crcs` for a wrong checksum.
        """
        view = memoryview(data).cast("B")
        table = batch_table.scan_batches(view)
        if not len(table):
            return
        if table[-1, batch_table.SIZE] < 0:
            raise self._corrupt(int(table[-1, batch_table.BASE_OFFSET]), "invalid batch size or magic byte")
        if check_crcs:
            self._check_crcs(view, table[table[:, batch_table.BASE_OFFSET] < self.end_offset])
        if read_committed and not self.aborted.is_empty:
            visible = table[self._committed(view, table)]
        else:
            visible = table[(table[:, batch_table.ATTRIBUTES] & CONTROL) == 0]
        if (visible[:, batch_table.MAGIC] < 2).any():
            yield from self._mixed(view, visible)
        else:
            yield from self._batches(view, visible, self.next_offset)
        self._pass(table)

    def _check_crcs(self, view: memoryview, table: Int64s) -> None:
        for position, size, magic, offset, crc in table[:, _CHECKED_COLUMNS].tolist():
            end = position + size
            if magic < 2:
                is_valid = LegacyBatch(view[position:end]).is_valid()
            else:
                is_valid = crc32c(view[position + _CRC_END : end]) == crc & 0xFFFFFFFF
            if not is_valid:
                raise self._corrupt(offset, "the record batch is corrupt: its CRC does not match its contents")

    def _pass(self, table: Int64s) -> None:
        last_offset = int(table[-1, batch_table.BASE_OFFSET] + table[-1, batch_table.LAST_OFFSET_DELTA])
        self.next_offset = max(self.next_offset, last_offset + 1)

    def _committed(self, view: memoryview, table: Int64s) -> list[int]:
        return [
            index
            for index, row in enumerate(table)
            if not self.aborted.excludes(row, lambda row=row: self._is_abort(view, row))  # type: ignore[misc]
        ]

    def _is_abort(self, view: memoryview, row: Any) -> bool:
        try:
            return is_abort(view, int(row[batch_table.POSITION]))
        except LogError as error:
            raise self._corrupt(int(row[batch_table.BASE_OFFSET]), str(error)) from error

    def _mixed(self, view: memoryview, table: Int64s) -> Iterator[pa.RecordBatch]:
        """Decode a record set that has magic 0 or 1 in it, batch by batch and in order."""
        for index in range(len(table)):
            if table[index, batch_table.MAGIC] < 2:
                yield from self._legacy(view, table[index])
            else:
                yield from self._batches(view, table[index : index + 1], self.next_offset)

    def _batches(self, view: memoryview, rows: Int64s, first: int) -> Iterator[pa.RecordBatch]:
        """Decode data batches of magic 2, leaving out those outside the range or without records."""
        last_offsets = rows[:, batch_table.BASE_OFFSET] + rows[:, batch_table.LAST_OFFSET_DELTA]
        inside = (
            (last_offsets >= first)
            & (rows[:, batch_table.BASE_OFFSET] < self.end_offset)
            & (rows[:, batch_table.COUNT] != 0)
        )
        if not inside.all():
            rows = rows[inside]
        if not len(rows):
            return
        if not (rows[:, batch_table.ATTRIBUTES] & CODEC).any():
            for begin, end in _pieces(rows[:, batch_table.SIZE]):
                piece = rows[begin:end]
                starts = piece[:, batch_table.POSITION] + HEADER_SIZE
                yield from self._rows(
                    view, piece, starts, piece[:, batch_table.POSITION] + piece[:, batch_table.SIZE], first
                )
            return
        begin = end = 0
        bounds: list[tuple[int, int]] = []
        for i, (position, size, codec) in enumerate(
            zip(
                rows[:, batch_table.POSITION].tolist(),
                rows[:, batch_table.SIZE].tolist(),
                (rows[:, batch_table.ATTRIBUTES] & CODEC).tolist(),
                strict=True,
            )
        ):
            payload = view[position + HEADER_SIZE : position + size]
            start = end
            try:
                end = decompress_into(codec, payload, self._plain, start)
            except LogError as error:
                raise self._corrupt(int(rows[i, batch_table.BASE_OFFSET]), str(error)) from error
            bounds.append((start, end))
            if end >= PIECE_BYTES or i == len(rows) - 1:
                starts, ends = np.array(bounds, dtype=np.int64).T
                yield from self._rows(self._plain.data.data[:end], rows[begin : i + 1], starts, ends, first)
                end, bounds, begin = 0, [], i + 1

    def _rows(
        self, data: memoryview, rows: Int64s, starts: Int64s, ends: Int64s, first: int
    ) -> Iterator[pa.RecordBatch]:
        """Decode the records of these batches, which lie in `data` between the ascending `starts` and `ends`."""
        counts, bases = rows[:, batch_table.COUNT], rows[:, batch_table.BASE_OFFSET]
        # A count that cannot be true is refused before anything is allocated.
        lies = (counts < 0) | (counts * _MIN_RECORD_BYTES > ends - starts)
        if lies.any():
            raise self._corrupt(int(bases[lies.argmax()]), "record count does not fit the batch")
        reader, tables = Reader(data), np.empty((4, counts.sum(), 2), np.int64)
        try:
            find_records(reader, np.column_stack((starts, ends, counts)).data, *(each.data for each in tables))
        except InvalidRecordError as error:
            offset = int(bases[ends.searchsorted(reader.records_end)])
            raise self._corrupt(offset, f"the records cannot be parsed: {error}") from error
        offsets, times = tables[0].T
        offsets += bases.repeat(counts)
        times += rows[:, batch_table.BASE_TIMESTAMP].repeat(counts)
        is_appended = (rows[:, batch_table.ATTRIBUTES] & APPEND_TIME != 0).repeat(counts)
        if is_appended.any():
            np.copyto(times, rows[:, batch_table.MAX_TIMESTAMP].repeat(counts), where=is_appended)
        is_wanted = (offsets >= first) & (offsets < self.end_offset)
        if not is_wanted.all():
            tables, is_appended = np.ascontiguousarray(tables.compress(is_wanted, 1)), is_appended[is_wanted]
        if len(is_appended):
            yield self._batch(data, tables, is_appended)

    def _batch(self, data: memoryview, tables: Int64s, is_appended: npt.NDArray[np.bool_]) -> pa.RecordBatch:
        numbers, keys, values, headers = tables
        builds: dict[str, Callable[[], pa.Array]] = {
            "key": lambda: col.gather(data, keys),
            "value": lambda: col.gather(data, values),
            "topic": lambda: col.constant(self.topic, pa.string(), len(numbers)),
            "partition": lambda: col.constant(self.partition, pa.int32(), len(numbers)),
            "offset": lambda: integer_column(numbers[:, 0], pa.int64()),
            "timestamp": lambda: col.timestamps(numbers[:, 1]),
            "timestampType": lambda: integer_column(is_appended, pa.int32()),
            "headers": lambda: col.headers_column(data, headers),
        }
        arrays = [builds[name]() for name in self._columns]
        return with_header(pa.RecordBatch.from_arrays(arrays, schema=self._schema), numbers[:, 1])

    def _legacy(self, view: memoryview, row: Any) -> Iterator[pa.RecordBatch]:
        """Decode an entry of magic 0 or 1. These are rare, so it goes record by record."""
        position = int(row[batch_table.POSITION])
        entry = LegacyBatch(view[position : position + int(row[batch_table.SIZE])])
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


def next_offset_after(records: memoryview) -> int | None:
    """Offset after the last complete batch of a record set, None when it holds none."""
    table = batch_table.scan_batches(records)
    if not len(table):
        return None
    return int(table[-1, batch_table.BASE_OFFSET] + table[-1, batch_table.LAST_OFFSET_DELTA]) + 1
