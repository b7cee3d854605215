"""What the planner and the tasks call when a query has a store."""

from __future__ import annotations

import contextlib
import math
from collections.abc import Callable, Iterable, Iterator
from itertools import pairwise

from odradek.log.remote.manifest import Manifest
from odradek.spark_jobs.connector.cluster import ClusterMetadata
from odradek.spark_jobs.connector.fetcher import NextOffset, RecordSet
from odradek.spark_jobs.connector.offsets.planning import Range
from odradek.spark_jobs.connector.remote.beside_brokers import BesideBrokers
from odradek.spark_jobs.connector.remote.record_sets import Uploads, record_sets
from odradek.spark_jobs.connector.remote.without_brokers import WithoutBrokers
from odradek.spark_jobs.options.read import ReadOptions

MAX_TASKS = 10_000
"""For one partition."""


def split_uploaded(
    metadata: ClusterMetadata | WithoutBrokers, options: ReadOptions, ranges: list[Range]
) -> list[Range]:
    """The ranges, split as `odradek.remote.split.bytes` says."""
    assert options.store is not None
    if not (split_bytes := options.store.split_bytes):
        return ranges
    with _uploads(metadata, options) as uploads:
        return [
            piece
            for each, manifest in uploads.manifests([each for each in ranges if each.size])
            for piece in ([each] if manifest is None else split_by_size(each, manifest, split_bytes))
        ]


def split_by_size(range_: Range, manifest: Manifest, split_bytes: int) -> list[Range]:
    """Ranges with equal shares of at most about `split_bytes`, then one for what is not uploaded.

    A range that needs no more than one share stays whole. Records are taken to be of equal size within a segment.
    """
    spans = []
    for segment in manifest.segments[manifest.position_of(range_.start) : manifest.position_of(range_.end - 1) + 1]:
        start, end = max(segment.base_offset, range_.start), min(segment.end_offset, range_.end)
        if start < end:
            spans.append((start, end, segment.size * (end - start) // (segment.end_offset - segment.base_offset)))
    total = sum(size for _, _, size in spans)
    count = min(math.ceil(total / split_bytes), MAX_TASKS)
    if count < 2:
        return [range_]
    borders = {range_.start, spans[-1][1], range_.end}
    before, share = 0, 1
    for start, end, size in spans:
        while share < count and (position := total * share // count) < before + size:
            borders.add(start + (end - start) * (position - before) // size)
            share += 1
        before += size
    return [Range(range_.topic, range_.partition, *ends) for ends in pairwise(sorted(borders))]


def read_tiers(
    metadata: ClusterMetadata | WithoutBrokers,
    options: ReadOptions,
    range_: Range,
    topic_id: bytes | None,
    next_offset: NextOffset,
    elsewhere: Callable[[Range], Iterable[RecordSet]],
) -> Iterator[RecordSet]:
    """Open the query's store, and yield a range's record sets as `record_sets` does."""
    with _uploads(metadata, options) as uploads:
        yield from record_sets(uploads, range_, topic_id, options.read_committed, next_offset, elsewhere)


def _uploads(
    metadata: ClusterMetadata | WithoutBrokers, options: ReadOptions
) -> contextlib.AbstractContextManager[Uploads]:
    if isinstance(metadata, WithoutBrokers):
        return contextlib.nullcontext(metadata)
    return contextlib.closing(BesideBrokers(metadata, options))
