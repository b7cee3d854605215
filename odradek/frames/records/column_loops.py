# cython: wraparound=False, initializedcheck=False
"""The loops between record batches and columns. Cython compiles this file with the types of `column_loops.pxd`.

Tables are memoryviews of NumPy arrays of int64, whose elements the source then reads as Python's integers. *Edges* are
a table with the start and the end of each field in a buffer; an end of -1 means null.
"""

from __future__ import annotations

from typing import Any

from odradek.client.java_hash import murmur2
from odradek.log.records import slices
from odradek.log.records.batch import HEADER_SIZE
from odradek.log.records.core import Reader, Writer

Table = Any
"""The type checker knows no memoryview of two dimensions."""

_FIELD_BYTES = bytes((8, 4, 4, 1, 4, 2, 4, 8, 8, 8, 2, 4, 4))
"""The fields of a batch's header. Entries of magic 0 and 1 have the first four in the same places."""
_ROWS_IN_SLICE = 4096
_RECORD_OVERHEAD, _HEADER_OVERHEAD = HEADER_SIZE + 36, 10
"""The most bytes beside those of the fields. A record may need a batch of its own."""


def find_batches(reader: Reader, table: Table) -> int:
    """Counts the whole batches, and gives those that have a row their position, their size and their header's fields.

    A size or a magic byte that no batch can have ends the search. It counts, and has a size of -1.
    """
    at = found = 0
    end = len(reader.data)
    while end - at >= 17:
        reader.seek(at + 8, end)
        size = reader.fixed(4) + 12
        magic = reader.data[at + 16]
        if magic > 2 or size < (61 if magic == 2 else 26):
            size = -1
        elif size > end - at:
            break
        if found < len(table):
            table[found, 0] = at
            table[found, 1] = size
            reader.seek(at, end)
            for field in range(0 if size < 0 else 13 if magic == 2 else 4):
                table[found, 2 + field] = reader.fixed(_FIELD_BYTES[field])
        found += 1
        if size < 0:
            break
        at += size
        reader.step()
    return found


def find_records(reader: Reader, batches: Table, deltas: Table, keys: Table, values: Table, headers: Table) -> None:
    """Walks the batches, which have a start, an end and a count. Raises InvalidRecordError.

    Each record gets its deltas of offset and timestamp, two edges, and the position and the count of its headers.
    """
    row = 0
    for batch in range(len(batches)):
        reader.begin(batches[batch, 0], batches[batch, 1], batches[batch, 2])
        while reader.next():
            deltas[row, 0] = reader.offset_delta
            deltas[row, 1] = reader.timestamp_delta
            keys[row, 0] = reader.key_at
            keys[row, 1] = -1 if reader.key_size < 0 else reader.key_at + reader.key_size
            values[row, 0] = reader.value_at
            values[row, 1] = -1 if reader.value_size < 0 else reader.value_at + reader.value_size
            headers[row, 0] = reader.headers_at
            headers[row, 1] = reader.header_count
            row += 1


def find_headers(reader: Reader, headers: Table, names: Table, contents: Table) -> None:
    """Fills in the edges of all headers that `find_records` has counted."""
    row = 0
    for record in range(len(headers)):
        reader.seek(headers[record, 0], len(reader.data))
        for _ in range(headers[record, 1]):
            reader.next_header()
            names[row, 0] = reader.name_at
            names[row, 1] = reader.name_at + reader.name_size
            contents[row, 0] = reader.content_at
            contents[row, 1] = -1 if reader.content_size < 0 else reader.content_at + reader.content_size
            row += 1


class Fields:
    """Binary values that lie anywhere in one buffer."""

    def __init__(self, data: memoryview, edges: Table) -> None:
        self.data = data
        self.edges = edges

    def measure(self, offsets: Table) -> int:
        """Writes the offsets that the values have once they are joined, and returns the number of nulls."""
        size = nulls = 0
        offsets[0] = 0
        for row in range(len(self.edges)):
            if self.edges[row, 1] < 0:
                nulls += 1
            elif 0 <= self.edges[row, 0] <= self.edges[row, 1] <= len(self.data):
                size += self.edges[row, 1] - self.edges[row, 0]
            else:
                raise ValueError(f"value {row} lies outside its buffer")
            if size > 0x7FFFFFFF:
                raise ValueError("the values of a column take 2 GiB or more")
            offsets[row + 1] = size
        return nulls

    def join(self, target: memoryview) -> None:
        """Copies the values to a buffer of the size that `measure` has found."""
        data, edges, to = self.data, self.edges, 0
        for row in range(len(edges)):
            start = edges[row, 0]
            end = edges[row, 1]
            if end > start:
                if start < 0 or end > len(data) or end - start > len(target) - to:
                    raise ValueError(f"value {row} lies outside its buffer")
                slices.copy(target, to, data, start, end - start)
                to += end - start
            if (row + 1) % _ROWS_IN_SLICE == 0:
                slices.let_others_run()

    def hash(self, hashes: Table) -> None:
        """Writes the 31 bits by which Kafka's clients place a key, and -1 for null."""
        for row in range(len(self.edges)):
            start = self.edges[row, 0]
            end = self.edges[row, 1]
            hashes[row] = -1 if end < 0 else murmur2(self.data, start, end - start) & 0x7FFFFFFF
            if (row + 1) % _ROWS_IN_SLICE == 0:
                slices.let_others_run()

    def size(self, row: int) -> int:
        end = self.edges[row, 1]
        return 0 if end < 0 else end - self.edges[row, 0]

    def put(self, writer: Writer, row: int) -> None:
        start = self.edges[row, 0]
        end = self.edges[row, 1]
        writer.put_field(self.data, start, -1 if end < 0 else end - start)


class RowWriter:
    """Writes rows as records. `headers` has each row's range of `names` and `contents`."""

    def __init__(
        self, timestamps: Table, keys: Fields, values: Fields, headers: Table, names: Fields, contents: Fields
    ) -> None:
        self.timestamps = timestamps
        self.keys = keys
        self.values = values
        self.headers = headers
        self.names = names
        self.contents = contents

    def room(self, rows: Table) -> int:
        """The most bytes that the batches of these rows can take."""
        size = 0
        for index in range(len(rows)):
            row = rows[index]
            size += _RECORD_OVERHEAD + self.keys.size(row) + self.values.size(row)
            for header in range(self.headers[row, 0], self.headers[row, 1]):
                size += _HEADER_OVERHEAD + self.names.size(header) + self.contents.size(header)
        return size

    def fill(self, writer: Writer, rows: Table, limit: int) -> tuple[int, int, int]:
        """Writes the first of these rows, and as many more as leave the writer's size within `limit`.

        Returns their count, their first timestamp and their largest.
        """
        count = 0
        base = largest = self.timestamps[rows[0]]
        while count < len(rows):
            row = rows[count]
            timestamp = self.timestamps[row]
            if timestamp >> 62 != base >> 62:  # their difference might overflow
                break
            size = writer.size
            self._put(writer, row, timestamp - base, count)
            if count and writer.size > limit:
                writer.size = size
                break
            largest = max(largest, timestamp)
            count += 1
            if count % _ROWS_IN_SLICE == 0:
                slices.let_others_run()
        return count, base, largest

    def _put(self, writer: Writer, row: int, timestamp_delta: int, offset_delta: int) -> None:
        writer.begin_record(timestamp_delta, offset_delta)
        self.keys.put(writer, row)
        self.values.put(writer, row)
        first = self.headers[row, 0]
        end = self.headers[row, 1]
        writer.put_number(end - first)
        for header in range(first, end):
            self.names.put(writer, header)
            self.contents.put(writer, header)
        writer.end_record()
