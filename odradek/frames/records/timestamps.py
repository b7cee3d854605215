"""Record timestamps beyond Spark's range, such as nanoseconds.

The column ``timestamp`` is then null, and the record's last header has the number. So it passes through every job that
keeps headers, and the sink turns it back into the timestamp.
"""

from __future__ import annotations

import numpy as np
import numpy.typing as npt
import pyarrow as pa

HEADER = "odradek.timestamp"


def with_header(batch: pa.RecordBatch, milliseconds: npt.NDArray[np.int64]) -> pa.RecordBatch:
    """The records, with the header where their timestamps are null."""
    if not {"timestamp", "headers"} <= set(batch.schema.names) or not batch["timestamp"].null_count:
        return batch
    headers, is_null = batch["headers"], batch["timestamp"].is_null().to_numpy(zero_copy_only=False)
    texts = pa.array(milliseconds[is_null]).cast(pa.string()).cast(pa.binary())
    added = pa.StructArray.from_arrays([pa.repeat(HEADER, len(texts)), texts], fields=list(headers.type.value_type))
    own, lengths = headers.flatten(), headers.value_lengths().fill_null(0).to_numpy()
    ends = np.cumsum(lengths)
    order = np.insert(np.arange(len(own)), ends[is_null], len(own) + np.arange(len(added)))
    offsets = pa.array(np.append(0, ends + np.cumsum(is_null)), pa.int32())
    pairs, is_empty = pa.concat_arrays([own, added]).take(order), pa.array(lengths + is_null == 0)
    joined = pa.ListArray.from_arrays(offsets, pairs, headers.type, mask=is_empty)
    return batch.set_column(batch.schema.get_field_index("headers"), "headers", joined)


def in_headers(timestamps: pa.Array, headers: pa.Array) -> tuple[npt.NDArray[np.int64], npt.NDArray[np.int64]]:
    """The rows that have the header instead of a timestamp, and its numbers. Raises ValueError for other text."""
    import pyarrow.compute as pc

    is_possible = pc.and_(timestamps.is_null(), pc.greater(headers.value_lengths(), 0)).fill_null(False)
    rows = np.flatnonzero(is_possible.to_numpy(zero_copy_only=False))
    names, texts = headers.values.take(headers.offsets.to_numpy()[rows + 1] - 1).flatten()
    is_named = pc.equal(names, HEADER).fill_null(False).to_numpy(zero_copy_only=False)
    return rows[is_named], texts.filter(is_named).fill_null(b"").cast(pa.string()).cast(pa.int64()).to_numpy()


def milliseconds_sql(prefix: str = "") -> str:
    """Kafka's timestamp of a row whose columns' names have this prefix."""
    last = f"try_element_at({prefix}headers, -1).value"
    return f"coalesce(unix_millis({prefix}timestamp), try_cast(string({last}) AS bigint))"
