"""What a query's tasks are and what they do: a range of one partition, fetched and decoded into Arrow batches."""

from __future__ import annotations

import logging
from collections.abc import Generator, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, cast

from pyspark.sql.types import (
    ArrayType,
    BinaryType,
    IntegerType,
    LongType,
    StringType,
    StructField,
    StructType,
    TimestampType,
)

from odradek.spark_jobs.connector.offsets.planning import Range, split
from odradek.spark_jobs.connector.reading.packing import packed, unpacked
from odradek.spark_jobs.options.checks import OptionError
from odradek.spark_jobs.options.read import ReadOptions
from odradek.spark_jobs.spark_versions import InputPartition
from odradek.spark_jobs.workers.contact import Contact
from odradek.spark_jobs.workers.garbage import freeze_imports
from odradek.timer.clock import SystemClock

if TYPE_CHECKING:
    import pyarrow as pa

    from odradek.network.client.cluster_metadata import BrokerAddress
    from odradek.spark_jobs.connector.cluster import ClusterMetadata
    from odradek.spark_jobs.connector.fetcher import RecordSet
    from odradek.spark_jobs.connector.remote.without_brokers import WithoutBrokers

logger = logging.getLogger("spark_jobs.connector.reading.tasks")

_FEW_TASKS = 16
"""A range with more tasks than this is worth the request that finds the gap of a copy."""

_TYPES = {
    "key": BinaryType(),
    "value": BinaryType(),
    "topic": StringType(),
    "partition": IntegerType(),
    "offset": LongType(),
    "timestamp": TimestampType(),
    "timestampType": IntegerType(),
    "headers": ArrayType(
        StructType([StructField("key", StringType()), StructField("value", BinaryType())]), containsNull=True
    ),
}


def spark_schema(columns: Sequence[str]) -> StructType:
    """Spark's types of the named columns; all nullable."""
    return StructType([StructField(name, _TYPES[name]) for name in columns])


def check_columns(schema: StructType, columns: Sequence[str]) -> None:
    """Raise OptionError unless a schema that the user has given has these columns. Nullability does not count."""
    given, own = schema.simpleString(), spark_schema(columns).simpleString()
    if given != own:
        raise OptionError(
            f"the format has the fixed schema {own}, and cannot read {given}. Remove schema(...), and use select, "
            "cast or the option columns"
        )


class RangePartition(InputPartition):
    """One task: a range of one partition and who led it when the query was planned, so that a task needs no metadata
    unless the leader has moved."""

    def __init__(self, range_: Range, leader: BrokerAddress | None, topic_id: bytes | None = None) -> None:
        super().__init__(None)
        self.range = range_
        self.leader = leader
        self.topic_id = topic_id


def tasks(
    metadata: ClusterMetadata, options: ReadOptions, ranges: list[Range], topic_ids: Mapping[str, bytes] | None = None
) -> list[InputPartition]:
    """Tasks of these ranges, split and packed as the options say."""
    parts = divided(metadata, options, ranges)
    ids = topic_ids or {}
    each = [RangePartition(part, metadata.leader(part.topic, part.partition), ids.get(part.topic)) for part in parts]
    return packed(each, [part.size for part in parts], options)


def divided(metadata: ClusterMetadata | WithoutBrokers, options: ReadOptions, ranges: list[Range]) -> list[Range]:
    """The ranges that one task each reads."""
    most = options.max_records_per_partition
    if most and options.bootstrap_servers and (wide := {it.topic for it in ranges if it.size > _FEW_TASKS * most}):
        from odradek.spark_jobs.connector.copies import around_gaps
        from odradek.spark_jobs.connector.origins import Origins

        origins = Origins(cast("ClusterMetadata", metadata), SystemClock()).refresh(wide)
        ranges = [each for each in around_gaps(ranges, origins) if each.size]
    if options.store is not None:
        from odradek.spark_jobs.connector.remote.reading import split_uploaded

        ranges = split_uploaded(metadata, options, ranges)
    return split(ranges, options.min_partitions, options.max_records_per_partition)


def read_range(options: ReadOptions, task: InputPartition) -> Generator[pa.RecordBatch, None, None]:
    """Fetch and decode the ranges of a task."""
    parts = [each for each in unpacked(task) if isinstance(each, RangePartition)]
    if not parts:  # Spark makes a task of its own where there is nothing to read
        freeze_imports()
        return
    # Imported by the tasks that need them: each new Python worker pays for what is imported at its start.
    from odradek.spark_jobs.connector.cluster import metadata_of_task
    from odradek.spark_jobs.workers.task import task as worker_task

    Contact(options.bootstrap_servers).set()  # the driver has planned this task
    with worker_task(), metadata_of_task(options) as cluster:
        for part in parts:
            yield from fetch_rows(cluster, options, part)


def fetch_rows(
    cluster: ClusterMetadata | WithoutBrokers, options: ReadOptions, task: RangePartition
) -> Iterator[pa.RecordBatch]:
    """The records of a range as Arrow batches."""
    from odradek.frames.records.decoder import Decoder, next_offset_after
    from odradek.spark_jobs.connector.cluster import ClusterMetadata, data_loss_reporter
    from odradek.spark_jobs.connector.fetcher import PartitionFetcher

    range_ = task.range
    on_data_loss = data_loss_reporter(options, logger.warning)

    def from_brokers(part: Range) -> Iterable[RecordSet]:
        if isinstance(cluster, ClusterMetadata):
            return PartitionFetcher(
                cluster, options, part, next_offset_after, SystemClock(), on_data_loss, task.leader, task.topic_id
            )
        on_data_loss(f"offsets {part.start} to {part.end - 1} of {part.topic}-{part.partition} are not in the store")
        return ()

    if options.store is None:
        answers = from_brokers(range_)
    else:
        from odradek.spark_jobs.connector.remote.reading import read_tiers

        answers = read_tiers(cluster, options, range_, task.topic_id, next_offset_after, from_brokers)
    decoder = Decoder(range_.topic, range_.partition, range_.start, range_.end, options.columns)
    for answer in answers:
        decoder.next_offset = max(decoder.next_offset, answer.offset)
        decoder.aborted.begin(answer.aborted)
        yield from decoder.decode(answer.records, read_committed=options.read_committed, check_crcs=options.check_crcs)
