"""Spreads rows over the partitions of a topic, in pieces that are worth sending."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

import numpy as np
import pyarrow as pa

from odradek.frames.records.columns import Int64s
from odradek.frames.records.encoder import Columns
from odradek.platform.chance import SystemChance

GATHER_BYTES = 8 * 1024 * 1024
GATHER_BATCHES = 64
_RECORD_OVERHEAD = 36
"""The most that a record without headers takes beside its key and its value."""


def gathered(batches: Iterable[pa.RecordBatch], least_bytes: int = 0) -> Iterator[pa.RecordBatch]:
    """Join small batches, up to `least_bytes` (default: `GATHER_BYTES`) or `GATHER_BATCHES`."""
    waiting, size = [], 0
    for batch in filter(len, batches):
        waiting.append(batch)
        size += batch.get_total_buffer_size()
        if size >= (least_bytes or GATHER_BYTES) or len(waiting) >= GATHER_BATCHES:
            yield from pa.Table.from_batches(waiting).combine_chunks().to_batches()
            waiting, size = [], 0
    if waiting:
        yield from pa.Table.from_batches(waiting).combine_chunks().to_batches()


class Placement:
    """Chooses partitions: by the key's hash, or else in runs that change partition with each batch."""

    def __init__(self, batch_bytes: int) -> None:
        self._batch_bytes = batch_bytes
        self._turn = SystemChance().randrange(1 << 30)

    def partitions(self, columns: Columns, rows: Int64s, hashes: Int64s, count: int) -> Int64s:
        """The partition of each of these rows, whose keys have these hashes. A row without a key has the hash -1."""
        targets, keyless = hashes % count, np.flatnonzero(hashes < 0)
        if len(keyless):
            edges = columns.values.edges[rows[keyless]]
            run = np.cumsum(np.maximum(edges[:, 1] - edges[:, 0], 0) + _RECORD_OVERHEAD) // self._batch_bytes
            targets[keyless] = (self._turn + run) % count
            self._turn += int(run[-1]) + 1
        return targets


def by_partition(rows: Int64s, targets: Int64s, count: int) -> Iterator[tuple[int, Int64s]]:
    """Each partition that is a target, with its rows in their order."""
    order = np.argsort(targets.astype(np.min_scalar_type(count)), kind="stable")  # narrow integers get a radix sort
    edges = np.searchsorted(targets[order], np.arange(count + 1))
    for partition in np.flatnonzero(np.diff(edges)).tolist():
        yield partition, rows[order[edges[partition] : edges[partition + 1]]]
