"""Reads the batches of a `.log` file in chunks, for tools that do not open the whole log."""

from __future__ import annotations

import os
from collections.abc import Iterator

from odradek.log.errors import CorruptRecordError
from odradek.log.records.batch import RecordBatch
from odradek.log.records.headers import READ_BYTES, walk_batches
from odradek.log.records.old_formats import LegacyBatch, iter_entries
from odradek.platform.files import fs


def read_batches(
    fd: int, start: int = 0, *, read_bytes: int = READ_BYTES
) -> Iterator[tuple[int, RecordBatch | LegacyBatch]]:
    """Yield the position and the batch, of any format, of each complete batch of an open file from `start` on.

    Batches may be kept. An incomplete last batch ends the iteration silently. Raises `OSError`, and at an impossible
    size `CorruptRecordError`, which names the position.
    """
    end = os.fstat(fd).st_size
    for position, data in walk_batches(lambda size, at, _: fs.pread(fd, size, at), start, end, "the file", read_bytes):
        try:
            (batch,) = iter_entries(data)
        except CorruptRecordError as error:
            raise CorruptRecordError(f"position {position}: {error}") from None
        yield position, batch
