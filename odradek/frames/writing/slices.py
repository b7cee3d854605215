"""A data frame as Arrow batches of bounded size."""

from __future__ import annotations

import itertools
import re
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from typing import Any

import numpy as np
import pyarrow as pa

_BYTES = 8 * 1024 * 1024
_LEAST_ROWS = 256
_COMPARED_ROWS = 500
_UNMIXED = ("string", "bytes", "boolean", "integer", "floating", "decimal", "empty")
"""What pandas calls the columns of objects that all have one such type."""
_UNNAMED_INDEX = re.compile(r"__index_level_\d+__")
_GARBLED = re.compile(r"(Object|UHUGEINT|BIT|TIME WITH TIME ZONE)(\[\d*\])*")
"""The types that Polars and DuckDB export as other values: an object as its address, and a time without its zone."""


def sliced(frame: Any, stack: ExitStack | None = None) -> tuple[pa.RecordBatchReader, int | None]:
    """The rows in batches of about 8 MiB at most, and their number if it is known without running a query.

    Of pandas' index, only the named levels are columns. Raises TypeError for an object that is no frame, and
    ValueError for one whose values Arrow would change. The `stack` closes the frame's stream, which blocks DuckDB's
    connection while it is open.
    """
    if (pandas := sys.modules.get("pandas")) is not None and isinstance(frame, pandas.DataFrame):
        frame = _of_pandas(frame)
    if not hasattr(frame, "__arrow_c_stream__"):
        raise TypeError(
            "expected a data frame of pandas, Polars, DuckDB or pyarrow, or another object with __arrow_c_stream__, "
            f"not {type(frame).__name__}"
        )
    for name, kind in zip(getattr(frame, "columns", ()), getattr(frame, "dtypes", ()), strict=False):
        if _GARBLED.fullmatch(str(kind)):
            raise ValueError(f"field {name}: the type {kind} cannot be written; convert it to text, or drop it")
    try:
        reader = frame if isinstance(frame, pa.RecordBatchReader) else pa.RecordBatchReader.from_stream(frame)
    except pa.ArrowInvalid as error:
        raise TypeError(f"it is no table of Arrow's types, as a Series or Polars' Int128 is not: {error}") from None
    if stack is not None:
        stack.callback(reader.close)
    kept = [index for index, name in enumerate(reader.schema.names) if not _UNNAMED_INDEX.fullmatch(name)]

    def slices() -> Iterator[pa.RecordBatch]:
        for batch in reader:
            rows = max(_LEAST_ROWS, _BYTES * len(batch) // max(1, batch.get_total_buffer_size()))
            yield from (batch.slice(start, rows).select(kept) for start in range(0, len(batch), rows))

    total = getattr(frame, "num_rows" if isinstance(frame, pa.Table) else "height", None)
    schema = pa.schema(map(reader.schema.field, kept))
    return pa.RecordBatchReader.from_batches(schema, slices()), total if isinstance(total, int) else None


def _of_pandas(frame: Any) -> pa.Table:
    for name in {*frame.index.names} & {*frame.columns} - {None}:  # Arrow takes such a level for an unnamed one
        if not frame.index.get_level_values(name).equals(sys.modules["pandas"].Index(frame[name])):
            raise ValueError(f"the index and a column are both named {name!r}, and differ; rename one")
    # The frame's own stream would leave out a named RangeIndex.
    table = pa.Table.from_pandas(frame, preserve_index=any(each is not None for each in frame.index.names))
    levels = [frame.index.get_level_values(at) for at in range(table.num_columns - frame.shape[1])]
    for name, given, column in zip(
        table.column_names, [*(each for _, each in frame.items()), *levels], table.columns, strict=True
    ):
        _check_objects(name, given, column)
    return table


def _check_objects(name: str, given: Any, column: pa.ChunkedArray) -> None:
    """Refuse a column that has changed. Arrow gives all its objects one type, even if that cuts a time."""
    pandas = sys.modules["pandas"]
    objects = given.dtype.categories if given.dtype == "category" else given
    if objects.dtype != "object" or pandas.api.types.infer_dtype(objects) in _UNMIXED:
        return
    pieces = (column.slice(start, _COMPARED_ROWS).to_pylist() for start in range(0, len(column), _COMPARED_ROWS))
    for row, pair in enumerate(zip(given, itertools.chain.from_iterable(pieces), strict=True)):
        for before, after in _changes(*pair):
            raise ValueError(f"row {row}: field {name}: {before!r:.80} would become {after!r:.80}; convert the column")


def _changes(before: Any, after: Any) -> Iterator[tuple[Any, Any]]:
    """Yield the values that differ, at any depth. Arrow makes a null only of None, NaN, NaT and NA."""
    if isinstance(after, dict):
        for name, each in before.items() if isinstance(before, dict) else zip(after, before, strict=False):
            yield from _changes(each, after[name]) if name in after else [(before, after)]
    elif isinstance(after, list) and not isinstance(before, str | bytes | dict):
        kind = sys.modules["pandas"].api.types.infer_dtype(before)
        if kind in ("integer", "floating") and after and isinstance(after[0], int | float):
            return  # Arrow itself refuses to change a number, and vectors are long
        for pair in zip(before, after, strict=True):
            yield from _changes(*pair)
    elif after is not None and not _is_same(before, after):
        yield before, after


def _is_same(before: Any, after: Any) -> bool:
    if isinstance(before, bool | np.bool_) != isinstance(after, bool):
        return False
    try:
        # For ==, NaN equals nothing, and a time in a repeated hour equals none of another zone.
        return bool(before == after or (before != before and after != after) or before <= after <= before)
    except TypeError:
        return False
