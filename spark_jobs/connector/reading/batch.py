"""Batch reads: the driver divides the work, and each task resolves its offsets when it runs.

Spark plans a Python source once for each `load()` and reuses the tasks in every later action. So a task holds only the
borders between it and the other tasks of its partition, and the first task also reads the partitions that had no
records, or did not exist, at planning time.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING

from odradek.spark_jobs.connector.cluster import ClusterMetadata, data_loss_reporter, metadata_of_task
from odradek.spark_jobs.connector.offsets.open_transactions import warn_of
from odradek.spark_jobs.connector.offsets.planning import NO_END, Offsets, Range, open_ended
from odradek.spark_jobs.connector.offsets.resolve import TopicMetadata, latest, resolve, resolve_start
from odradek.spark_jobs.connector.origins import Origins
from odradek.spark_jobs.connector.reading.packing import packed, unpacked
from odradek.spark_jobs.connector.reading.pushdown import FilteredReader
from odradek.spark_jobs.connector.reading.row_filter import RowFilter
from odradek.spark_jobs.connector.reading.tasks import RangePartition, divided, fetch_rows
from odradek.spark_jobs.options.checks import OptionError
from odradek.spark_jobs.options.read import ByOffset, Partition, ReadOptions
from odradek.spark_jobs.spark_versions import InputPartition
from odradek.spark_jobs.workers.contact import Contact
from odradek.spark_jobs.workers.task import task as worker_task
from odradek.timer.clock import SystemClock

if TYPE_CHECKING:
    import pyarrow as pa

    from odradek.spark_jobs.connector.remote.without_brokers import WithoutBrokers

logger = logging.getLogger("spark_jobs.connector.reading.batch")

OnStop = Callable[[Offsets], None]


class BatchTask(InputPartition):
    """Reads the query's offsets within `share`, then every partition outside `planned`, if that is given."""

    def __init__(self, share: Range | None, planned: frozenset[Partition] | None = None) -> None:
        super().__init__(None)
        self.share = share
        self.planned = planned
        self.told: Offsets = {}
        """The open transactions that the driver has warned of. The task warns of those that began later."""


class OdradekReader(FilteredReader):
    """The reader of batch queries.

    Filters on topic, partition, offset and timestamp narrow the ranges and are applied to the rows.
    """

    def __init__(self, options: Mapping[str, str]) -> None:
        self._options = ReadOptions.parse(options, streaming=False)
        if self._options.single_query:
            self._enable_pushdown()

    def partitions(self) -> Sequence[InputPartition]:
        options = self._options
        Contact(options.bootstrap_servers).start_query()
        stops: dict[Partition, int] = {}
        with _metadata(options) as metadata:
            ranges = plan_batch(metadata, options, on_stop=stops.update)
            parts = divided(metadata, options, self._bounds.narrow(ranges, metadata))
            if isinstance(metadata, ClusterMetadata):
                origins = Origins(metadata, SystemClock())
                origins.refresh({each.topic for each in ranges})
                origins.report_closed()
        shares = open_ended(parts)
        planned = frozenset(share.place for share in shares)
        each = [BatchTask(shares[0] if shares else None, planned), *map(BatchTask, shares[1:])]
        self._warn({}, stops)
        each[0].told = stops
        for task, share in zip(each[1:], shares[1:], strict=True):
            task.told = {place: stops[place] for place in stops.keys() & {share.place}}
        return packed(each, [part.size for part in parts] or [0], options)

    def _warn(self, told: Offsets, stops: Offsets) -> None:
        warn_of({each: at for each, at in stops.items() - told.items() if self._bounds.wants(*each)})

    def read(self, partition: InputPartition) -> Iterator[pa.RecordBatch]:
        for _, batches in self.read_by_range(partition):
            yield from batches

    def read_by_range(self, partition: InputPartition) -> Iterator[tuple[Range, Iterator[pa.RecordBatch]]]:
        """The ranges of a task with their rows, which must be consumed before the next range."""
        parts = [each for each in unpacked(partition) if isinstance(each, BatchTask)]
        assert parts
        filters = self._bounds.filters
        Contact(self._options.bootstrap_servers).set()  # the driver has planned this task
        with worker_task(), _metadata(self._options) as metadata:
            plans = (ranges_of_task(metadata, self._options, part, partial(self._warn, part.told)) for part in parts)
            for ranges in chain.from_iterable(plans):
                ids = metadata.topic_ids({each.topic for each in ranges})
                for each in self._bounds.narrow(ranges, metadata):
                    task = RangePartition(each, metadata.leader(each.topic, each.partition), ids.get(each.topic))
                    batches = fetch_rows(metadata, self._options, task)
                    yield each, RowFilter(filters).apply(batches) if filters else batches


def _metadata(options: ReadOptions) -> contextlib.AbstractContextManager[ClusterMetadata | WithoutBrokers]:
    if options.bootstrap_servers:
        return metadata_of_task(options)
    from odradek.spark_jobs.connector.remote.without_brokers import WithoutBrokers

    return contextlib.closing(WithoutBrokers(options))


def ranges_of_task(
    metadata: TopicMetadata, options: ReadOptions, task: BatchTask, on_stop: OnStop | None = None
) -> Iterator[list[Range]]:
    """What a task reads now: its own share, then the unplanned partitions. Raises as `plan_batch` does."""
    share = task.share
    # A deleted topic is no longer part of a pattern; where it is named, the first task fails below.
    if share is not None and not metadata.missing([share.place], {}):
        is_last = share.end == NO_END
        (whole,) = plan_batch(metadata, options, [share.place], on_stop if is_last else None)
        yield [Range(share.topic, share.partition, max(share.start, whole.start), min(share.end, whole.end))]
    if task.planned is not None:
        ranges = plan_batch(metadata, options, on_stop=on_stop and partial(_of_others, task.planned, on_stop))
        yield [each for each in ranges if each.place not in task.planned]


def _of_others(planned: frozenset[Partition], on_stop: OnStop, stops: Offsets) -> None:
    on_stop({partition: offset for partition, offset in stops.items() if partition not in planned})


def plan_batch(
    metadata: TopicMetadata, options: ReadOptions, only: list[Partition] | None = None, on_stop: OnStop | None = None
) -> list[Range]:
    """Ranges of a batch query over all its partitions, or `only` some of them.

    Raises OptionError for a start beyond the end, and DataLossError for an end that is not there yet, unless
    failOnDataLoss is false: then the query ends where the partition does. With `read_committed`, a range ends at the
    first open transaction, and `on_stop` gets the offsets of those that have shortened one.
    """
    subset = only is not None
    partitions = metadata.partitions(options) if only is None else only
    starts = resolve_start(metadata, partitions, options, subset=subset)
    ends = resolve(metadata, partitions, options.ending, ending=True, subset=subset)
    for (topic, partition), start in starts.items():
        if start > (end := ends[topic, partition]):
            raise OptionError(
                f"the starting offset {start} of {topic}-{partition} is after its ending offset {end}; check the "
                "starting and ending options against each other and the topic's offsets"
            )
    if isinstance(options.ending, ByOffset):
        report = data_loss_reporter(options, logger.warning)
        for place, there in metadata.log_ends(partitions).items():
            if ends[place] > there:
                report(f"{place[0]}-{place[1]} ends at {there}, before the requested ending offset {ends[place]}")
                ends[place] = there
    if options.read_committed:  # asked after the ends, so a lower offset is not just an older one
        stops = {
            place: at for place, at in latest(metadata, partitions).items() if max(at, starts[place]) < ends[place]
        }
        ends |= {place: max(at, starts[place]) for place, at in stops.items()}
        if stops and on_stop is not None:
            on_stop(stops)
    return [
        Range(topic, partition, starts[topic, partition], ends[topic, partition]) for topic, partition in partitions
    ]
