"""The bulk scan of a `.log` file."""

from __future__ import annotations

from collections.abc import Iterator

from odradek.log.files.read_errors import read_at
from odradek.log.records.batch import MIN_SIZE_FOR_MAGIC, peek
from odradek.log.records.scan.bulk import Scan, scans
from odradek.log.segments.file_records import FileRecords


def scan_file(records: FileRecords, positions: range, offsets: range, depth: int, read_bytes: int) -> Iterator[Scan]:
    """The batches within `positions`, up to the last whole one. Raises OSError, and as `bulk.scan`."""
    file, position, need = records.open(), positions.start, MIN_SIZE_FOR_MAGIC
    while need <= positions.stop - position:
        wanted = min(max(read_bytes, need), positions.stop - position)
        data, start = read_at(file.fd, wanted, position, need), position
        for found in scans(data, offsets, depth):
            yield found
            position, offsets = position + len(found.data), range(found.last_offsets[-1] + 1, offsets.stop)
        if len(data) < need:
            return
        head = peek(data, position - start)
        need = MIN_SIZE_FOR_MAGIC if head is None else head[1]
