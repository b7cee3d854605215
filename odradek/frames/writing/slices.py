"""A data frame as Arrow batches of bounded size."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterator
from typing import Any

import pyarrow as pa

_BYTES = 8 * 1024 * 1024
_LEAST_ROWS = 256
_UNNAMED_INDEX = re.compile(r"__index_level_\d+__")


def sliced(frame: Any) -> tuple[pa.RecordBatchReader, int | None]:
    """The rows in batches of about 8 MiB at most, and their number if it is known without running a query.

    Of pandas' index, only the named levels are columns. Raises TypeError for an object that is no frame.
    """
    if (pandas := sys.modules.get("pandas")) is not None and isinstance(frame, pandas.DataFrame):
        # Its own stream would leave out a named RangeIndex.
        frame = pa.Table.from_pandas(frame, preserve_index=any(each is not None for each in frame.index.names))
    if not hasattr(frame, "__arrow_c_stream__"):
        raise TypeError(
            "expected a data frame of pandas, Polars, DuckDB or pyarrow, or another object with __arrow_c_stream__, "
            f"not {type(frame).__name__}"
        )
    try:
        reader = frame if isinstance(frame, pa.RecordBatchReader) else pa.RecordBatchReader.from_stream(frame)
    except pa.ArrowInvalid as error:
        raise TypeError(f"it is no table of Arrow's types, as a Series or Polars' Int128 is not: {error}") from None
    kept = [index for index, name in enumerate(reader.schema.names) if not _UNNAMED_INDEX.fullmatch(name)]

    def slices() -> Iterator[pa.RecordBatch]:
        for batch in reader:
            rows = max(_LEAST_ROWS, _BYTES * len(batch) // max(1, batch.get_total_buffer_size()))
            yield from (batch.slice(start, rows).select(kept) for start in range(0, len(batch), rows))

    total = getattr(frame, "num_rows" if isinstance(frame, pa.Table) else "height", None)
    schema = pa.schema(map(reader.schema.field, kept))
    return pa.RecordBatchReader.from_batches(schema, slices()), total if isinstance(total, int) else None
