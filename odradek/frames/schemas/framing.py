"""The frames of a whole Arrow column, taken apart at once."""

from __future__ import annotations

from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from odradek.frames.schemas.columnar.arrays import valid_of
from odradek.reporting.plurals import counted
from odradek.schemas.framing import HEAD
from odradek.schemas.identity import HEAD_SIZES, split


class Frames(NamedTuple):
    """A column taken apart, with the payloads left where they are. What is null is in neither mapping."""

    groups: dict[int, npt.NDArray[np.int64]]
    """Rows by schema id or GUID."""
    errors: dict[int, str]
    """What is wrong, by row."""
    data: npt.NDArray[np.uint8]
    spans: npt.NDArray[np.int64]
    """For each row of a group, the start and end of its payload in `data`."""

    def payload(self, row: int) -> bytes:
        return self.data[self.spans[row, 0] : self.spans[row, 1]].tobytes()


def spans_of(column: pa.Array) -> tuple[npt.NDArray[np.uint8], npt.NDArray[np.int64]]:
    """Return the bytes of a binary column, and the start and end of each value in them."""
    if len(column) == 0:
        return np.empty(0, np.uint8), np.empty((0, 2), np.int64)
    wide = column.cast(pa.large_binary())
    _, edges_buffer, data_buffer = wide.buffers()
    edges = np.frombuffer(edges_buffer, np.int64, len(wide) + 1, 8 * wide.offset)
    return np.frombuffer(data_buffer or b"", np.uint8), np.column_stack((edges[:-1], edges[1:]))


def frames_of(column: pa.Array) -> Frames:
    (data, spans), wrong = spans_of(column), valid_of(column)
    edges, sizes = spans[:, 0].copy(), spans[:, 1] - spans[:, 0]
    groups = {}
    for first, size in HEAD_SIZES.items():
        rows = np.flatnonzero(wrong & (sizes >= size))
        rows = rows[data[edges[rows]] == first]
        if not len(rows):
            continue
        ids = np.ndarray(len(data) - size + 1, f"V{size - 1}", data, offset=1, strides=(1,))  # after each position
        heads = ids[edges[rows]].view(np.uint8).reshape(-1, size - 1)
        for members in _equal_rows(heads.view(">u4")):
            groups[split(bytes([first]) + heads[members[0]].tobytes())[0]] = rows[members]
        spans[:, 0][rows] += size
        wrong[rows] = False
    errors = {}
    for row in np.flatnonzero(wrong).tolist():
        if sizes[row] < HEAD:
            size_text = counted(int(sizes[row]), "byte")
            errors[row] = f"the value has {size_text}; the schema registry wire format needs at least {HEAD}"
        else:
            errors[row] = (
                f"the value begins with byte {data[edges[row]]}; the schema registry wire format begins with 0"
            )
    return Frames(groups, errors, data, spans)


def _equal_rows(table: npt.NDArray[Any]) -> list[npt.NDArray[np.int64]]:
    """For each distinct row of a table that is not empty, its positions in ascending order."""
    if (table == table[0]).all():
        return [np.arange(len(table))]
    order = np.lexsort(table.T[::-1])
    changes = np.flatnonzero((table[order[1:]] != table[order[:-1]]).any(axis=1))
    return np.split(order, changes + 1)
