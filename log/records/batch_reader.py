"""Reads the batches of a `.log` file in chunks, for tools that do not open the whole log."""

from __future__ import annotations

import os
from collections.abc import Iterator

from odradek.log.errors import CorruptRecordError
from odradek.log.records.batch import MIN_SIZE_FOR_MAGIC, RecordBatch, peek
from odradek.log.records.old_formats import LegacyBatch, iter_entries
from odradek.platform.files import fs

READ_SIZE = 1 << 20


def read_batches(
    fd: int, start: int = 0, end: int | None = None, *, read_size: int = READ_SIZE
) -> Iterator[tuple[int, RecordBatch | LegacyBatch]]:
    """(position in the file, batch) of the complete batches in [start, end) of an open file, of any format.

    A batch's buffer is a chunk of the file that is not reused, so batches may be kept. An incomplete last batch ends
    the iteration silently. Raises CorruptRecordError, which names the position, when a size is impossible, and OSError.
    """
    if end is None:
        end = os.fstat(fd).st_size
    position, need = start, MIN_SIZE_FOR_MAGIC
    while need <= end - position:
        chunk, chunk_start = fs.pread(fd, min(max(read_size, need), end - position), position), position
        if len(chunk) < need:
            return
        try:
            for batch in iter_entries(chunk):
                yield position, batch
                position += batch.size_in_bytes
        except CorruptRecordError as error:
            raise CorruptRecordError(f"position {position}: {error}") from None
        head = peek(chunk, position - chunk_start)
        need = MIN_SIZE_FOR_MAGIC if head is None else head[1]
