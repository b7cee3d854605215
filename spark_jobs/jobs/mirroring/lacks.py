"""Says which deleted keys the target of a mirror keeps, because their tombstones were cleaned before the job came."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from odradek.client.admin.permissions import DESCRIBE, READ, authorized_operations
from odradek.copying.groups import FAILURES
from odradek.copying.settings import read_settings
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.spark_jobs.connector.cluster import ClusterMetadata, SubscriptionError
from odradek.spark_jobs.driver.session import Files, say
from odradek.spark_jobs.jobs.backup.tombstones import TombstoneWatch, missed_tombstones, read_checks
from odradek.spark_jobs.jobs.mirroring.table import Table
from odradek.spark_jobs.jobs.mirroring.translation import translated
from odradek.spark_jobs.options.connection import lookup_options, open_cluster
from odradek.spark_jobs.options.read import Partition, ReadOptions
from odradek.timer.clock import SystemClock

_OUTCOME = "mirrored, so the target keeps deleted keys; `odradek migrate` keeps a compacted topic as it is"
_DENIED = "the login for the target needs Read on the topics there"


class MirroredRecords:
    """The `Copy` that the target's topics are."""

    def __init__(self, spark: Any, table: Table, target: Mapping[str, str], prefix: str) -> None:
        self._spark, self._table, self._target, self._prefix = spark, table, target, prefix

    def records(self, topic: str) -> Any:
        name = self._prefix + topic
        with open_cluster(self._target) as client:
            allowed = authorized_operations(client, [name])[1][name]
        if allowed >> DESCRIBE & 1 and not allowed >> READ & 1:  # some other brokers report no operations at all
            raise ApiError(ErrorCode.TOPIC_AUTHORIZATION_FAILED, _DENIED)
        options = {"subscribe": name, "columns": "key,value,partition,offset"}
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
        self._said: set[str] = set()
        self.found: list[str] = []

    def check(self) -> None:
        """Bring `found` up to date."""
        by_cause = {}
        try:
            with ClusterMetadata(self._options) as cluster:
                topics = {topic for topic, _ in cluster.partitions(self._options, tolerate_missing=True)}
                settings = read_settings(cluster.client, topics)[0] if topics else {}
            reached = {} if self._table.position is None else self._table.position.offsets
            self._watch.check({name: each.in_effect for name, each in settings.items()}, reached)
        except (*FAILURES, SubscriptionError) as error:
            by_cause[str(error)] = f"a check for tombstones that were cleaned before they were mirrored: {error}"
        by_cause |= self._watch.failures("mirrored")
        checks = read_checks(self._files)
        missed = missed_tombstones(checks, filter(self._options.subscription.matches, checks), _OUTCOME)
        by_cause |= {each: each for each in missed}
        for cause, lack in by_cause.items():
            if cause not in self._said:
                say(f"warning: the mirror lacks {lack}")
        self._said, self.found = set(by_cause), list(by_cause.values())
