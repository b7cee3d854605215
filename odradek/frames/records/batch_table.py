"""The headers of a record set's batches as a table of numbers."""

from __future__ import annotations

import numpy as np

from odradek.frames.records.column_loops import find_batches
from odradek.frames.records.columns import Int64s
from odradek.log.records.core import Reader

COLUMNS = 15
POSITION, SIZE, BASE_OFFSET, LENGTH, LEADER_EPOCH, MAGIC, CRC, ATTRIBUTES, LAST_OFFSET_DELTA = range(9)
BASE_TIMESTAMP, MAX_TIMESTAMP, PRODUCER_ID, PRODUCER_EPOCH, BASE_SEQUENCE, COUNT = range(9, COLUMNS)

_NO_ROWS = np.empty((0, COLUMNS), np.int64).data


def scan_batches(data: memoryview) -> Int64s:
    """A row for each batch. One that is cut off, as at the end of a fetch answer, has none.

    A size that no batch can have ends the table with a row whose SIZE is -1. Magic 0 and 1 have zeros after MAGIC.
    """
    reader = Reader(data)
    table = np.zeros((find_batches(reader, _NO_ROWS), COLUMNS), np.int64)
    find_batches(reader, table.data)
    return table
