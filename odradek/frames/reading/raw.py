"""Records as Arrow batches whose keys and values are still bytes."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

import numpy as np
import pyarrow as pa

from odradek.client.errors import CommandError
from odradek.frames.records.columns import Int64s, arrow_schema
from odradek.frames.records.decoder import CorruptBatchError, Decoder
from odradek.frames.schemas.columnar.arrays import integers_of, valid_of, where
from odradek.frames.schemas.framing import spans_of
from odradek.log.topic_partition import TopicPartition

_COLUMNS = ("topic", "partition", "offset", "timestamp", "key", "headers", "value")
RAW = arrow_schema(_COLUMNS)
_UNCOMPACTED_BYTES = 64 << 20


def raw_records(
    partition: TopicPartition, data: Any, first: int, end: int, aborted: Iterable[tuple[int, int]] = ()
) -> Iterator[pa.RecordBatch]:
    """Decode the bytes of record batches, from the offset `first` up to `end`. Raises CommandError if they are corrupt.

    `aborted` has the first offset and the producer id of each transaction to leave out.
    """
    decoder = Decoder(*partition, first, end, _COLUMNS)
    decoder.aborted.begin(aborted)
    try:
        yield from decoder.decode(data, read_committed=True, check_crcs=True)
    except CorruptBatchError as error:
        raise CommandError(str(error)) from error


def sizes_of(batch: pa.RecordBatch) -> Int64s:
    """The bytes in each record's key, value and headers."""
    headers = batch["headers"]
    ends = np.cumsum(np.append(0, sum(map(_lengths, headers.values.flatten()))))
    sizes: Int64s = _lengths(batch["key"]) + _lengths(batch["value"]) + np.diff(ends[integers_of(headers.offsets)])
    return sizes


def _lengths(column: pa.Array) -> Int64s:
    return np.diff(spans_of(column)[1]).ravel()


def latest_of_keys(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    """Yield the latest record of each key unless it is a tombstone, and every other record that has no key.

    The highest offset wins within a partition, and the latest timestamp across partitions. Memory follows the number
    of keys, and not that of records.
    """
    held, size, limit = [], 0, _UNCOMPACTED_BYTES
    for batch in batches:
        held.append(batch)
        if (size := size + batch.get_total_buffer_size()) > limit:
            held = _compacted(held, across_partitions=False)
            size = sum(each.get_total_buffer_size() for each in held)
            limit = 2 * size + _UNCOMPACTED_BYTES
    for batch in _compacted(held, across_partitions=True):
        yield where(batch, valid_of(batch["value"]))


def _compacted(batches: list[pa.RecordBatch], *, across_partitions: bool) -> list[pa.RecordBatch]:
    if not batches:
        return []
    keys = pa.concat_arrays([each["key"].cast(pa.large_binary()) for each in batches]).dictionary_encode().indices
    partitions = np.concatenate([integers_of(each["partition"]) for each in batches])
    times = np.concatenate([integers_of(each["timestamp"]) for each in batches])
    codes, is_kept = integers_of(keys), ~valid_of(keys)
    rows = np.flatnonzero(~is_kept)
    rows = _last_of_runs(rows[np.lexsort((partitions[rows], codes[rows]))], codes, partitions)
    if across_partitions:
        rows = _last_of_runs(rows[np.lexsort((times[rows], codes[rows]))], codes)
    is_kept[rows] = True
    masks = np.split(is_kept, np.cumsum([len(each) for each in batches[:-1]], dtype=np.int64))
    return [where(batch, mask) for batch, mask in zip(batches, masks, strict=True) if mask.any()]


def _last_of_runs(rows: Int64s, *columns: Int64s) -> Int64s:
    """Return the rows after which one of the columns changes, and the last."""
    found: Int64s = rows[np.any([np.diff(each[rows], append=-1) != 0 for each in columns], axis=0)]
    return found
