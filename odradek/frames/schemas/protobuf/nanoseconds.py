"""Protobuf's timestamps before their unit is chosen. Microseconds would cut them, and nanoseconds end in 2262."""

from __future__ import annotations

import pyarrow as pa

from odradek.frames.schemas.columnar.arrays import integers_of, numbers, valid_of

UNJOINED = pa.struct([("whole seconds", pa.int64()), ("nanoseconds", pa.int32())])
"""No other message has this type, since no Protobuf name has a space."""
SECONDS = {"us": (-62_135_596_800, 253_402_300_799), "ns": (-9_223_372_036, 9_223_372_035)}
"""The first and the last second of each unit: the years 1 to 9999, and what 64 bits hold."""


def has_nanoseconds(times: pa.Array) -> bool:
    return bool((integers_of(times.field(1))[valid_of(times)] % 1000).any())


def as_timestamps(times: pa.Array, kind: pa.DataType) -> pa.Array:
    """Join the seconds and nanoseconds. Raises ValueError, which names the first value that does not fit."""
    (first, last), step = SECONDS[kind.unit], 1000 if kind.unit == "us" else 1
    seconds, nanos = (integers_of(each) * valid_of(times) for each in times.flatten())
    if (wrong := (seconds < first) | (seconds > last) | (nanos < 0) | (nanos >= 10**9) | (nanos % step != 0)).any():
        at = wrong.argmax()
        raise ValueError(f"{seconds[at]} seconds and {nanos[at]} nanoseconds since 1970 do not fit the type {kind}")
    return numbers(kind, valid_of(times), seconds * (10**9 // step) + nanos // step)
