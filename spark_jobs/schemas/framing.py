"""The frames of a whole Arrow column, taken apart at once."""

from __future__ import annotations

from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from odradek.schemas._identity import HEAD_SIZES, split
from odradek.schemas.framing import HEAD, MAX_DEPTH, FrameError, message_path
from odradek.timer.plurals import counted

__all__ = ["HEAD", "MAX_DEPTH", "FrameError", "Framed", "message_path", "take_apart"]


class Framed(NamedTuple):
    """A column taken apart. What is null is neither in `groups` nor in `errors`."""

    groups: dict[int, npt.NDArray[np.int64]]
    """Rows by schema id or GUID."""
    errors: dict[int, str]
    """What is wrong, by row."""
    payloads: list[Any]
    """For each row the bytes behind the frame; None where there are none."""


def take_apart(column: pa.Array) -> Framed:
    """Frames of a binary column, all rows at once."""
    wide = column.cast(pa.large_binary())
    count = len(wide)
    _, edges_buffer, data_buffer = wide.buffers()
    if count == 0 or data_buffer is None:
        empty = {
            row: "the value has 0 bytes; the schema registry wire format needs at least 5"
            for row in range(count)
            if wide[row].is_valid
        }
        return Framed({}, empty, [None] * count)
    edges = np.frombuffer(edges_buffer, np.int64)[wide.offset : wide.offset + count + 1]
    data = np.frombuffer(data_buffer, np.uint8)
    valid = wide.is_valid().to_numpy(zero_copy_only=False)
    sizes = np.diff(edges)
    framed = np.flatnonzero(valid & (sizes >= HEAD))
    framed = framed[data[edges[framed]] == 0]
    head = data[edges[framed][:, None] + np.arange(1, HEAD)].astype(np.int64)
    ids = head[:, 0] << 24 | head[:, 1] << 16 | head[:, 2] << 8 | head[:, 3]
    payloads: list[Any] = [None] * count
    view = memoryview(data_buffer)
    for row in framed.tolist():
        payloads[row] = view[edges[row] + HEAD : edges[row + 1]].tobytes()
    errors = {}
    wrong = valid.copy()
    wrong[framed] = False
    by_guid: dict[int, list[int]] = {}
    for row in np.flatnonzero(wrong).tolist():
        if sizes[row] >= HEAD_SIZES[1] and data[edges[row]] == 1:
            guid, payloads[row] = split(view[edges[row] : edges[row + 1]].tobytes())
            by_guid.setdefault(guid, []).append(row)
        elif sizes[row] < HEAD:
            size = counted(int(sizes[row]), "byte")
            errors[row] = f"the value has {size}; the schema registry wire format needs at least {HEAD}"
        else:
            errors[row] = (
                f"the value begins with byte {data[edges[row]]}; the schema registry wire format begins with 0"
            )
    groups = {int(each): framed[ids == each] for each in np.unique(ids)}
    return Framed(groups | {guid: np.array(rows) for guid, rows in by_guid.items()}, errors, payloads)
