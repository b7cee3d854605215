"""Finds the keys whose tombstones were cleaned before an archive or a mirror read them. The copy keeps those keys.

A tombstone stays for `delete.retention.ms`, and leaves a gap in the offsets. Only if the job has taken longer than that
and has met a gap does it compare the copy's keys with the topic's, which reads the whole topic. Whether that
succeeds or fails, a run then leaves the topic alone for a while.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any, NamedTuple, Protocol

from odradek.cluster_file.translation import translated
from odradek.copying.groups import FAILURES
from odradek.copying.settings import POLICY, TOMBSTONE_MS
from odradek.reporting.plurals import counted, first_few
from odradek.spark_jobs.connector.cluster import ClusterMetadata
from odradek.spark_jobs.connector.offsets.planning import Offsets
from odradek.spark_jobs.connector.offsets.resolve import earliest, latest
from odradek.spark_jobs.driver.notes import Notes
from odradek.spark_jobs.driver.session import Files
from odradek.spark_jobs.jobs.backup.lives import of_partition
from odradek.spark_jobs.jobs.backup.progress import STATE
from odradek.spark_jobs.options.connection import lookup_options
from odradek.spark_jobs.options.read import Partition, ReadOptions
from odradek.spark_jobs.tables.sql import caching
from odradek.timer.clock import Clock

NOTES = f"{STATE}/tombstones"
IN_AN_ARCHIVE = "archived, so a restore revives deleted keys; `odradek backup create` keeps a compacted topic as it is"
# Of `delete.retention.ms`. A check that is not noted only makes the next one come earlier.
_NOTED_AFTER = 0.1
_REST_MS = 600_000


class Checked(NamedTuple):
    """At a time, a topic's partitions had these ends. Before them, the copy lacks the tombstones of `keys` keys."""

    at_ms: int
    ends: list[int]
    keys: int = 0


class Copy(Protocol):
    """What a job has copied."""

    def records(self, topic: str) -> Any:
        """Return the records of a topic, with offsets that have the source's order. Raises ApiError and OSError."""

    def offset_of(self, partition: Partition, offset: int) -> int:
        """Return the offset in `records` before which all records precede this offset of the source."""

    def has_gap(self, topic: str, starts: list[int], ends: list[int]) -> bool:
        """Return whether an offset between these may have had no record when it was read."""


class ArchivedRows:
    """The `Copy` that an archive is. ``rows`` returns its records."""

    def __init__(self, rows: Callable[[], Any]) -> None:
        self._rows = rows

    def records(self, topic: str) -> Any:
        rows = self._rows()
        return rows.where(rows["topic"] == topic)

    def offset_of(self, partition: Partition, offset: int) -> int:
        return offset

    def has_gap(self, topic: str, starts: list[int], ends: list[int]) -> bool:
        from pyspark.sql import functions as f

        offset = f.col("offset")
        between = (offset >= f.coalesce(of_partition(starts), f.lit(0))) & (offset < of_partition(ends))
        return bool(self.records(topic).where(between).count() != sum(ends) - sum(starts))


def read_checks(files: Files) -> dict[str, Checked]:
    """Return the last check of each compacted topic."""
    return {topic: Checked(*row) for topic, row in Notes(files, NOTES).read().items()}


def missed_tombstones(checks: Mapping[str, Checked], topics: Iterable[str], outcome: str = IN_AN_ARCHIVE) -> list[str]:
    """Return what the copy lacks of these topics."""
    return [
        f"the tombstones of {counted(checks[topic].keys, 'key')} of topic {topic}, which were cleaned before they were "
        + outcome
        for topic in sorted(topics)
        if topic in checks and checks[topic].keys
    ]


class TombstoneWatch:
    """Checks the compacted topics of one run, each time that the copy has reached the ends that they had before."""

    def __init__(self, files: Files, source: Mapping[str, str], copy: Copy, clock: Clock) -> None:
        self._files, self._source, self._copy, self._clock = files, source, copy, clock
        self._options = ReadOptions.parse(source, streaming=True)
        self._awaited: dict[str, Checked] = {}
        self._resting_until_ms: dict[str, int] = {}
        self._reasons: dict[str, str] = {}
        """Why the last comparison of each of these topics has failed."""

    def failures(self, copied: str) -> dict[str, str]:
        """Return the checks that the copy lacks, by their reasons. `copied` is a word such as "mirrored"."""
        topics: dict[str, list[str]] = {}
        for topic, reason in sorted(self._reasons.items()):
            topics.setdefault(reason, []).append(topic)
        return {
            reason: f"a check of {'topics' if names[1:] else 'topic'} {first_few(names)} for tombstones that were "
            f"cleaned before they were {copied}: {reason}"
            for reason, names in topics.items()
        }

    def check(self, settings: Mapping[str, Mapping[str, str]], reached: Offsets) -> None:
        """Note what the copy lacks before the offsets that it has `reached`, given the settings of its topics.

        Raises ApiError and OSError, but the failure of one topic's comparison goes to `failures`.
        """
        compacted = {name: each for name, each in settings.items() if "compact" in each.get(POLICY, "")}
        periods = {name: int(translated(each).get(TOMBSTONE_MS, 0)) for name, each in compacted.items()}
        self._reasons = {topic: reason for topic, reason in self._reasons.items() if topic in periods}
        if not periods:
            return
        old = read_checks(self._files)
        new = dict(old)
        with ClusterMetadata(self._options) as cluster:
            for topic, current in self._ends_now(cluster, periods).items():
                awaited = self._awaited.setdefault(topic, current)
                if not any(name == topic for name, _ in reached):
                    new.setdefault(topic, Checked(current.at_ms, []))
                elif all(reached.get((topic, number), 0) >= end for number, end in enumerate(awaited.ends)):
                    if found := self._checked(cluster, topic, old.get(topic, Checked(0, [])), awaited, periods[topic]):
                        new[topic] = found
                        self._reasons.pop(topic, None)
                    self._awaited[topic] = current
        if new != old:
            Notes(self._files, NOTES).write(new)

    def _ends_now(self, cluster: ClusterMetadata, topics: Mapping[str, int]) -> dict[str, Checked]:
        found: dict[str, Checked] = {}
        now_ms = self._clock.wall_ms()
        partitions = [each for each in cluster.partitions(self._options, tolerate_missing=True) if each[0] in topics]
        for (topic, _), end in sorted(latest(cluster, partitions, tolerate_missing=True).items()):
            found.setdefault(topic, Checked(now_ms, [])).ends.append(end)
        return found

    def _checked(
        self, cluster: ClusterMetadata, topic: str, last: Checked, awaited: Checked, period_ms: int
    ) -> Checked | None:
        """Return the check that is to be noted, if any, now that the copy has the records before the `awaited` ends."""
        from pyspark.errors import PySparkException

        elapsed_ms = self._clock.wall_ms() - last.at_ms
        if elapsed_ms < period_ms * _NOTED_AFTER:
            return None
        if elapsed_ms < period_ms or last.ends == awaited.ends:
            return awaited._replace(keys=last.keys)
        if topic in self._resting_until_ms and self._clock.monotonic_ms() < self._resting_until_ms[topic]:
            return None
        try:
            if not self._copy.has_gap(topic, last.ends, awaited.ends):
                return awaited._replace(keys=last.keys)
            return awaited._replace(keys=self._revived_keys(cluster, topic, len(awaited.ends)))
        except (*FAILURES, PySparkException) as error:
            self._reasons[topic] = str(error).strip().rpartition("\n")[2]  # Spark puts a worker's traceback before it
            return None
        finally:
            self._resting_until_ms[topic] = self._clock.monotonic_ms() + _REST_MS

    def _revived_keys(self, cluster: ClusterMetadata, topic: str, partitions: int) -> int:
        """Count the keys that end with a value in the copy, and that compaction has removed from the topic."""
        from pyspark.sql import functions as f

        rows = self._copy.records(topic).where(f.col("key").isNotNull())
        is_alive = f.max_by(f.col("value").isNotNull(), "offset")
        copied = rows.groupBy("partition", "key").agg(f.max("offset").alias("offset"), is_alive.alias("is_alive"))
        options = {"subscribe": topic, "columns": "key,partition", "failOnDataLoss": "false"}
        present = rows.sparkSession.read.format("odradek").options(**lookup_options(self._source), **options).load()
        with caching() as cached:
            absent = cached(copied.where("is_alive").join(present, ["partition", "key"], "left_anti"))
            if not absent.count():
                return 0
            # Afterwards, so that no key which retention has removed meanwhile is counted.
            starts = earliest(cluster, [(topic, number) for number in range(partitions)])
            firsts = [self._copy.offset_of(*each) for each in sorted(starts.items())]
            return int(absent.where(f.col("offset") >= of_partition(firsts)).count())
