"""Says which deleted keys the target of a mirror keeps, because their tombstones were cleaned before the job came."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from odradek.copying.groups import FAILURES
from odradek.copying.settings import read_settings
from odradek.spark_jobs.connector.cluster import ClusterMetadata, SubscriptionError
from odradek.spark_jobs.driver.session import Files, say
from odradek.spark_jobs.jobs.backup.tombstones import TombstoneWatch, missed_tombstones, read_checks
from odradek.spark_jobs.jobs.mirroring.table import Table
from odradek.spark_jobs.jobs.mirroring.translation import translated
from odradek.spark_jobs.options.connection import lookup_options
from odradek.spark_jobs.options.read import Partition, ReadOptions
from odradek.timer.clock import SystemClock

_OUTCOME = "mirrored, so the target keeps deleted keys; `odradek migrate` keeps a compacted topic as it is"


class MirroredRecords:
    """The `Copy` that the target's topics are."""

    def __init__(self, spark: Any, table: Table, target: Mapping[str, str], prefix: str) -> None:
        self._spark, self._table, self._target, self._prefix = spark, table, target, prefix

    def records(self, topic: str) -> Any:
        options = {"subscribe": self._prefix + topic, "columns": "key,value,partition,offset"}
        reader = self._spark.read.format("odradek").option("failOnDataLoss", "false")
        return reader.options(**lookup_options(self._target), **options).load()

    def offset_of(self, partition: Partition, offset: int) -> int:
        stretches = self._table.stretches.get(partition, ())
        return translated(stretches, offset) or 0

    def has_gap(self, topic: str, starts: list[int], ends: list[int]) -> bool:
        for number, end in enumerate(ends):
            start = starts[number] if number < len(starts) else 0
            even = [each for each in self._table.stretches.get((topic, number), ()) if each.even]
            if sum(max(0, min(end, each.end) - max(start, each.start)) for each in even) != end - start:
                return True
        return False


class Lacks:
    """Checks a mirror's compacted topics during one run, and warns once of each finding."""

    def __init__(self, files: Files, source: Mapping[str, str], table: Table, copy: MirroredRecords) -> None:
        self._files, self._table = files, table
        self._options = ReadOptions.parse(source, streaming=True)
        self._watch = TombstoneWatch(files, source, copy, SystemClock())
        self.found: list[str] = []

    def check(self) -> None:
        """Bring `found` up to date."""
        from pyspark.errors import PySparkException

        found = []
        try:
            with ClusterMetadata(self._options) as cluster:
                topics = {topic for topic, _ in cluster.partitions(self._options, tolerate_missing=True)}
                settings = read_settings(cluster.client, topics)[0] if topics else {}
            reached = {} if self._table.position is None else self._table.position.offsets
            self._watch.check({name: each.in_effect for name, each in settings.items()}, reached)
        except (*FAILURES, SubscriptionError, PySparkException) as error:
            reason = str(error).strip().splitlines()[-1]  # Spark puts a worker's traceback before it
            found.append(f"a check for tombstones that were cleaned before they were mirrored: {reason}")
        checks = read_checks(self._files)
        found += missed_tombstones(checks, filter(self._options.subscription.matches, checks), _OUTCOME)
        for each in found:
            if each not in self.found:
                say(f"warning: the mirror lacks {each}")
        self.found = found
