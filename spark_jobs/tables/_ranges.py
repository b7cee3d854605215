"""Reads exact offset ranges as a DataFrame."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from odradek.spark_jobs.cluster import ClusterMetadata
from odradek.spark_jobs.options import ReadOptions
from odradek.spark_jobs.planning import Range
from odradek.spark_jobs.position import Position
from odradek.spark_jobs.resolve import earliest, latest
from odradek.spark_jobs.tasks import read_range, spark_schema, tasks


def log_edges(metadata: ClusterMetadata, options: ReadOptions) -> tuple[Position, Position]:
    """The start and end offsets of the subscribed partitions that exist now."""
    partitions = metadata.partitions(options, tolerate_missing=True)
    ids = metadata.topic_ids({topic for topic, _ in partitions}) if options.track_topic_ids else {}
    starts = earliest(metadata, partitions, tolerate_missing=True)
    return Position(starts, ids), Position(latest(metadata, starts, tolerate_missing=True), ids)


def retained(start: Position, first: Position, end: Position) -> list[Range]:
    """The ranges from ``start`` to ``end`` that the log, which begins at ``first``, still has."""
    begin = start.offsets_valid_in(end)
    found = [Range(*each, max(begin.get(each, 0), first.offsets[each]), last) for each, last in end.offsets.items()]
    return [each for each in found if each.size]


def read_ranges(spark: Any, metadata: ClusterMetadata, options: ReadOptions, ranges: list[Range], end: Position) -> Any:
    """The source's rows of these ranges. Unlike a batch query, the read is tied to the topic ids of ``end``."""
    work = tasks(metadata, options, ranges, end.topic_ids)

    def read(batches: Iterator[Any]) -> Iterator[Any]:
        for batch in batches:
            for number in batch.column(0).to_pylist():
                yield from read_range(options, work[number])

    return spark.range(0, len(work), 1, max(1, len(work))).mapInArrow(read, spark_schema(options.columns))
