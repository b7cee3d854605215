"""Streaming reads: where a micro-batch begins and ends.

Spark does not store the initial offset of a Python source. So the start of a query is resolved together with the end of
batch 0 and stored in it (`offsets.position`): a replay of that batch reads the same offsets.
"""

from __future__ import annotations

import dataclasses
import logging
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Protocol

from odradek.spark_jobs.connector.cluster import ClusterMetadata, data_loss_reporter
from odradek.spark_jobs.connector.copies import CopyMetadata, on_copies, past_gaps, warn_of_untracked
from odradek.spark_jobs.connector.offsets.open_transactions import StreamWatch
from odradek.spark_jobs.connector.offsets.planning import (
    GROUP_REPORT,
    NO_END,
    OffsetJson,
    Offsets,
    Range,
    rate_limit,
    to_json,
)
from odradek.spark_jobs.connector.offsets.position import INITIAL, Position
from odradek.spark_jobs.connector.offsets.resolve import earliest, latest, named_in, resolve, resolve_start
from odradek.spark_jobs.connector.offsets.sizes import ByteLimit, SampleSource
from odradek.spark_jobs.connector.origins import Origins
from odradek.spark_jobs.connector.reading.packing import DRIVER_TIMEOUT_MS, PackingHint, is_for_driver, read_on_driver
from odradek.spark_jobs.connector.reading.tasks import read_range, tasks
from odradek.spark_jobs.options.read import EARLIEST, LATEST, ByOffset, Edge, Partition, ReadOptions, StreamBounds
from odradek.spark_jobs.spark_versions import (
    REPEATING_TRIGGER,
    DataSourceStreamReader,
    InputPartition,
    ReadAllAvailable,
    ReadLimit,
    ReadMaxRows,
    SupportsTriggerAvailableNow,
    check_rate_limits,
    simple_reader_class,
)
from odradek.timer.clock import Clock, SystemClock, pause

if TYPE_CHECKING:
    import pyarrow as pa

    from odradek.spark_jobs.connector.offsets.group_offsets import GroupCommits

logger = logging.getLogger("spark_jobs.connector.reading.stream")

# How long data that seems lost is looked for before that is reported, and how often.
SUSPICION_MS = 3_000
SUSPICION_STEP_MS = 100
_NAP_MS = 1_000  # Spark cannot stop a query while the source plans


class StreamMetadata(CopyMetadata, SampleSource, Protocol):
    """What a stream asks the cluster."""


class StreamPlanner:
    """The decisions of a stream, without Spark: testable with a made-up cluster and clock."""

    def __init__(self, options: ReadOptions, metadata: StreamMetadata, clock: Clock, *, is_batch: bool = False) -> None:
        self._options = options
        self._metadata = metadata
        self._clock = clock
        self._report = data_loss_reporter(options, logger.warning)
        self._is_available_now = False
        self._target: Position | None = None
        self._last_batch_ms: int | None = None
        self._wake_ms = clock.monotonic_ms()
        """When the stream woke to work off its backlog, or will wake next."""
        self._hint = PackingHint(options)
        self._watch = StreamWatch(metadata, clock)
        self._may_leave_topics = options.subscription.pattern is not None and not options.fail_on_deleted_topics
        limit = options.max_bytes_per_trigger
        self._bytes = ByteLimit(limit, metadata, options.min_bytes_per_partition) if limit else None
        self._origins = Origins(metadata, clock)
        self._fails_when_closed = options.fail_on_data_loss and not is_batch
        self.last_known: dict[Partition, int] = {}

    def prepare_available_now(self) -> None:
        """End the query where the topics end when its first new batch is planned, as the connector does."""
        self._is_available_now = True

    def latest_offset(self, start: OffsetJson, limit: ReadLimit | None) -> OffsetJson:
        """Where the next batch ends; the start itself when there is nothing to do yet.

        The options limit the batch unless ``limit`` is ReadAllAvailable. Spark passes none before 4.2, and then does
        not ask for the log ends either, so the result has them. Until the stream wakes, a call waits for a moment.
        """
        if (asleep_ms := self._wake_ms - self._clock.monotonic_ms()) > 0:
            pause(self._clock, min(asleep_ms, _NAP_MS))
            return start
        is_first = start == INITIAL
        stored = self._initial() if is_first else Position.parse(start)
        end = self._end_after(stored)
        begin = self.on_copies(stored)
        valid = begin.offsets_valid_in(end)
        topics = {topic for topic, _ in end.offsets}
        finished = topics - {each[0] for each, at in end.offsets.items() if at > valid.get(each, 0)}
        new = self._origins.refresh(topics, is_idle=bool(finished))
        self._origins.report_closed(finished if self._fails_when_closed else (), self._report)
        if not self._options.track_topic_ids:
            warn_of_untracked({} if is_first else valid, new)
        offsets = end.offsets
        if not isinstance(limit, ReadAllAvailable):
            if self._must_wait(valid, offsets):
                self._fall_asleep()
                return start
            self._last_batch_ms = self._clock.monotonic_ms()
            offsets = self._limited(valid, end)
        if offsets == end.offsets:
            self._fall_asleep()
        unreached = (
            {each: at for each, at in end.offsets.items() if at > offsets.get(each, at)} if limit is None else {}
        )
        following = Position(offsets, end.topic_ids, valid if is_first else None, latest=unreached or None)
        following = following.leaving(begin, self._options.subscription.matches)
        return start if following == stored and not is_first else following.to_json()

    def _fall_asleep(self) -> None:
        self._wake_ms = max(self._wake_ms + self._options.wake_interval_ms, self._clock.monotonic_ms())

    def initial_offset(self) -> OffsetJson:
        """The start of batch 0, which stands for the starting options."""
        return INITIAL

    def on_copies(self, position: Position) -> Position:
        """Return a stored position as it stands in the topics of the last plan, which may be copies of its own."""
        return on_copies(position, self._metadata, self._options)

    def _initial(self) -> Position:
        partitions = self._metadata.partitions(self._options)
        return Position(resolve_start(self._metadata, partitions, self._options), self._topic_ids(partitions))

    def _latest(self, begin: Position) -> Position:
        """The readable ends. A partition stays at `begin` while that lies inside an open transaction."""
        partitions = self._metadata.partitions(self._options, tolerate_missing=True)
        ids = self._topic_ids(partitions)
        ends = latest(self._metadata, partitions, tolerate_missing=True)
        ids = {topic: ids[topic] for topic, _ in ends if topic in ids}
        if self._options.read_committed:
            self._watch.check(ends)
            reached = begin.offsets_valid_in(Position(ends, ids))
            if ahead := [each for each, end in ends.items() if reached.get(each, 0) > end]:
                ends |= {each: min(reached[each], end) for each, end in self._metadata.log_ends(ahead).items()}
        self.last_known = ends
        return Position(ends, ids)

    def _topic_ids(self, partitions: Sequence[Partition]) -> dict[str, bytes]:
        return self._metadata.topic_ids({topic for topic, _ in partitions}) if self._options.track_topic_ids else {}

    def _end_after(self, begin: Position) -> Position:
        """The end of what is there. An end before the start, or a partition that is gone, is asked for again, as a new
        leader may lag for a moment and a broker that has just started knows no topic; if it stays, records are gone:
        report it, and read on from the new end as Spark's connector does, or from the start of a recreated topic."""
        seen = {**(begin.latest or {}), **self.last_known}
        if self._target is not None and self._target.offsets != begin.offsets:
            self._latest(begin)  # the lag includes what has arrived since
        end = self._target if self._target is not None else self._latest(begin)
        deadline = self._clock.monotonic_ms() + SUSPICION_MS
        attempts = 0
        while losses := _losses(self.on_copies(begin), end, with_left=self._may_leave_topics):
            if attempts >= self._options.fetch_retries and self._clock.monotonic_ms() >= deadline:
                break
            attempts += 1
            pause(self._clock, max(self._options.fetch_retry_interval_ms, SUSPICION_STEP_MS))
            end = self._latest(begin)
        deleted = self._deleted(begin, end, seen)
        for topic, loss in losses:
            if topic not in deleted:
                self._report(loss)
        for topic in sorted(deleted):
            logger.warning("topic %s was deleted, with any records that it got after the last batch", topic)
        if self._is_available_now:
            self._target = end
        return end

    def _deleted(self, begin: Position, end: Position, seen: Offsets) -> set[str]:
        """The topics that are gone, and that the query may leave: it has their ids, and has read to the ends `seen`."""
        if not self._may_leave_topics:
            return set()
        unread = {each[0] for each, at in begin.offsets.items() if seen.get(each, at) > at}
        gone = begin.topic_ids.keys() - {topic for topic, _ in end.offsets}
        return set(filter(self._options.subscription.matches, gone - unread))

    def _must_wait(self, begin: Mapping[Partition, int], end: Mapping[Partition, int]) -> bool:
        minimum = self._options.min_offsets_per_trigger
        if minimum is None or self._target is not None:
            return False
        available = sum(max(0, offset - begin.get(partition, 0)) for partition, offset in end.items())
        if available >= minimum or self._last_batch_ms is None:
            return False  # the first batch of a run waits for nothing, as in Spark's connector
        return self._clock.monotonic_ms() - self._last_batch_ms < self._options.max_trigger_delay_ms

    def _limited(self, begin: Offsets, end: Position) -> Offsets:
        maximum = self._options.max_offsets_per_trigger
        if maximum is None and self._bytes is None:
            return end.offsets
        new = [partition for partition in end.offsets if partition not in begin]
        since = earliest(self._metadata, new, tolerate_missing=True) if new else {}
        # The offsets of a gap would fill one empty batch after another.
        starts = past_gaps({**since, **begin}, self._origins.known)
        ranges = [Range(*each, starts.get(each, last), last) for each, last in end.offsets.items()]
        ids = self._metadata.topic_ids({each.topic for each in ranges})
        ends = self._bytes.ends(ranges, ids, maximum) if self._bytes else rate_limit(maximum or NO_END, ranges)
        return {each.place: ends.get(each, each.end) for each in ranges}

    def ranges(self, start: OffsetJson, end: OffsetJson) -> list[Range]:
        """What a batch reads. New partitions begin at their earliest offset, whatever startingOffsets said."""
        since, until = self._bounds(start, end)
        begin = until.query_start if start == INITIAL else since.offsets_valid_in(until)
        unread = [
            partition for partition, last in sorted(until.offsets.items()) if last > (begin or {}).get(partition, 0)
        ]
        gone = self._metadata.missing(unread, until.topic_ids) if unread else set()
        for topic, partition in sorted(gone):
            self._report(
                f"{topic}-{partition} was deleted before it was read to offset {until.offsets[topic, partition]}"
            )
        ends = {partition: until.offsets[partition] for partition in unread if partition not in gone}
        begin = dict(self._unrecorded_start(ends) if begin is None else begin)
        new = [partition for partition in ends if partition not in begin]
        for (topic, partition), first in (earliest(self._metadata, new) if new else {}).items():
            begin[topic, partition] = first
            if first > 0:
                self._report(
                    f"{topic}-{partition} appeared while the query ran and its first offset is already {first}"
                )
        ranges = [
            Range(*partition, begin[partition], last) for partition, last in ends.items() if last > begin[partition]
        ]
        self._hint.note(ranges)
        return ranges

    def _bounds(self, start: OffsetJson, end: OffsetJson) -> tuple[Position, Position]:
        """Return the start and end of a batch, which an earlier run may have planned on the origins of copies."""
        since, until = Position.parse(start), Position.parse(end)
        if not self.last_known:
            self._metadata.partitions(self._options, tolerate_missing=True)  # a replay comes before any plan
        first, last = self.on_copies(since), self.on_copies(until)
        # A start that cannot follow its end to the copy would pass for that of a recreated topic.
        return first, until if first.recreated_in(last) & until.recreated_in(last) else last

    def _unrecorded_start(self, ends: Offsets) -> Offsets:
        """The start of an uncommitted batch 0 that Spark's connector or an earlier release planned.

        The connector keeps it in a file that a Python source cannot reach, so the starting options are resolved again.
        """
        starting = self._options.starting
        if starting in (Edge.LATEST, Edge.GROUP):
            return ends  # earlier releases read nothing in such a batch; the connector a few milliseconds of records
        partitions = named_in(starting, ends)
        found = resolve(self._metadata, partitions, starting, ending=False, strategy="latest", subset=True)
        log_starts = earliest(self._metadata, partitions)
        for partition in partitions:
            given = starting.offsets[partition] if isinstance(starting, ByOffset) else EARLIEST
            if given == LATEST:
                found[partition] = ends[partition]
            elif given == EARLIEST and found[partition] == log_starts[partition] > 0:
                self._report(
                    f"batch 0 is replayed from a checkpoint that does not give its start, and {partition[0]}-"
                    f"{partition[1]} has no records before offset {log_starts[partition]}, so some may be missing. "
                    "Set startingOffsets to the JSON in the checkpoint's file sources/0/0, or to offsets of your choice"
                )
        return found


def _losses(begin: Position, end: Position, *, with_left: bool) -> list[tuple[str, str]]:
    """Each topic with what it had at the start of a batch and lacks at the end.

    `with_left` also counts the recreation of a topic that the query has left, because its deletion was not reported.
    """
    recreation = (
        "was deleted and created again, so its unread records are gone, and going on would repeat any records that "
        "were restored into it"
    )
    recreated = (begin.whole() if with_left else begin).recreated_in(end)
    found = [(topic, f"topic {topic} {recreation}") for topic in sorted(recreated)]
    for (topic, partition), offset in sorted(begin.offsets_valid_in(end).items()):
        last = end.offsets.get((topic, partition))
        if last is None:
            found.append((topic, f"{topic}-{partition} is gone"))
        elif last < offset:
            found.append((topic, f"{topic}-{partition} ended at {offset} and now ends at {last}"))
    return found


class OdradekStreamReader(DataSourceStreamReader, SupportsTriggerAvailableNow):
    """Spark's view of a :class:`StreamPlanner`; connections are made on first use, on the driver only."""

    _rows: list[pa.RecordBatch] | None = None
    """Of a small batch that the driver has read, from `partitions` until Spark takes them."""

    def __init__(self, options: Mapping[str, str]) -> None:
        given = dict(options)
        is_repeating = given.pop(REPEATING_TRIGGER, None) is not None
        self._options = ReadOptions.parse(given, streaming=True)
        bounds = StreamBounds.parse({name.lower(): value for name, value in given.items()})
        check_rate_limits(bounds.limiting_option, bounds.min_offsets, is_repeating)
        self._last_end = INITIAL
        self._metadata: ClusterMetadata | None = None
        self._planner: StreamPlanner | None = None
        self._commits: GroupCommits | None = None

    def __getstate__(self) -> dict[str, Any]:
        # Executors get the options only.
        return {"_options": self._options, "_metadata": None, "_planner": None, "_commits": None}

    @property
    def planner(self) -> StreamPlanner:
        """The planner of this query."""
        if self._planner is None:
            self._metadata = ClusterMetadata(self._options)
            self._planner = StreamPlanner(self._options, self._metadata, SystemClock())
            self._commits = self._metadata.group_commits()
        return self._planner

    def initialOffset(self) -> dict[str, Any]:
        return self.planner.initial_offset()

    def getDefaultReadLimit(self) -> ReadLimit:
        """Spark only hands this back, or ReadAllAvailable for the trigger `once`. The options have the limits."""
        options = self._options
        is_limited = options.min_offsets_per_trigger or options.max_offsets_per_trigger or options.max_bytes_per_trigger
        return ReadMaxRows(options.max_offsets_per_trigger or NO_END) if is_limited else ReadAllAvailable()

    def prepareForTriggerAvailableNow(self) -> None:
        self.planner.prepare_available_now()

    def latestOffset(self, start: dict[str, Any] | None = None, limit: ReadLimit | None = None) -> dict[str, Any]:
        # Without admission control Spark passes no arguments, and at a restart calls `partitions` with the last end.
        start = self._last_end if start is None else start
        # Spark asks for the next end when it has committed the batch that ended here; it calls `commit` for that one
        # only when there is a next batch.
        self._last_end = self.planner.latest_offset(start, limit)
        self.commit(start)
        return self._last_end

    def reportLatestOffset(self) -> dict[str, Any] | None:
        known = self.planner.last_known
        if not known:
            return None
        report = to_json(known)
        if self._commits is not None:
            report[GROUP_REPORT] = {"commits": self._commits.commits, "failures": self._commits.failures}
        return report

    def commit(self, end: dict[str, Any]) -> None:
        if self._commits is not None:
            self._commits.commit(self.planner.on_copies(Position.parse(end)).offsets)

    def partitions(self, start: dict[str, Any], end: dict[str, Any]) -> Sequence[InputPartition]:
        self._last_end, self._rows = end, None
        ranges = self.planner.ranges(start, end)
        assert self._metadata is not None
        planned = tasks(self._metadata, self._options, ranges, self.planner.on_copies(Position.parse(end)).topic_ids)
        # A batch that an earlier run has planned may have to wait for a transaction, which only a task may do.
        known = self.planner.last_known
        if is_for_driver(planned) and all(each.end <= known.get(each.place, 0) for each in ranges):
            timeout_ms = min(self._options.poll_timeout_ms, DRIVER_TIMEOUT_MS)
            options = dataclasses.replace(self._options, poll_timeout_ms=timeout_ms)
            self._rows = read_on_driver(read_range(options, planned[0]))
        return planned

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        """Pass for Spark's "simple" stream reader while the driver has a batch's rows.

        Right after `partitions`, Spark takes the rows of a reader of its "simple" class and keeps them in the JVM, so
        that the task needs no Python worker. At other times it would not ask such a reader for the latest offsets.
        """
        return type(self) if self._rows is None else simple_reader_class()

    def getCache(self, start: dict[str, Any], end: dict[str, Any]) -> Iterator[pa.RecordBatch]:
        rows, self._rows = self._rows, None
        return iter(rows or ())

    def read(self, partition: InputPartition) -> Iterator[pa.RecordBatch]:
        return read_range(self._options, partition)

    def stop(self) -> None:
        if self._metadata is not None:
            self._metadata.close()
