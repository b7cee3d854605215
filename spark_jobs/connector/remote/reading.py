"""What the planner and the tasks call when a query has a store."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable, Iterator

from odradek.spark_jobs.connector.cluster import ClusterMetadata
from odradek.spark_jobs.connector.fetcher import NextOffset, RecordSet
from odradek.spark_jobs.connector.offsets.planning import Range
from odradek.spark_jobs.connector.remote.beside_brokers import BesideBrokers
from odradek.spark_jobs.connector.remote.record_sets import Uploads, record_sets
from odradek.spark_jobs.connector.remote.splitting import split_by_size
from odradek.spark_jobs.connector.remote.without_brokers import WithoutBrokers
from odradek.spark_jobs.options.read import ReadOptions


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


def read_tiers(
    metadata: ClusterMetadata | WithoutBrokers,
    options: ReadOptions,
    range_: Range,
    topic_id: bytes | None,
    next_offset: NextOffset,
    elsewhere: Callable[[Range], Iterable[RecordSet]],
) -> Iterator[RecordSet]:
    """See `record_sets`."""
    with _uploads(metadata, options) as uploads:
        yield from record_sets(uploads, range_, topic_id, options.read_committed, next_offset, elsewhere)


def _uploads(
    metadata: ClusterMetadata | WithoutBrokers, options: ReadOptions
) -> contextlib.AbstractContextManager[Uploads]:
    if isinstance(metadata, WithoutBrokers):
        return contextlib.nullcontext(metadata)
    return contextlib.closing(BesideBrokers(metadata, options))
