"""Topics copied to another cluster, record by record: keys, values, headers, timestamps and partitions as they are, and
groups with their offsets translated.

The target's topics are made and grown as the source's. The table of offsets says what is copied. After a crash, the
job enters in it the copies that it finds in the target, and copies the other records again.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import click

from odradek.client.admin.topics import BROKER_DEFAULT
from odradek.copying.topics import bring_topics
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.inputs.repeated_options import CheckedCommand
from odradek.network.protocol.errors import ApiError
from odradek.network.socket_wrappers import ConnectionFailed
from odradek.reporting import plurals
from odradek.spark_jobs.connector.cluster import ClusterMetadata
from odradek.spark_jobs.connector.copies import on_copies
from odradek.spark_jobs.driver.batches import (
    await_open_transactions,
    reported_errors,
    start_stream,
    waking,
    with_defaults,
)
from odradek.spark_jobs.driver.checkpoint import Checkpoint
from odradek.spark_jobs.driver.intervals import every_option
from odradek.spark_jobs.driver.session import (
    SPLITTING,
    Files,
    Launch,
    kafka_options,
    pairs,
    say,
    security_options,
    spark_options,
    topic_options,
    unsplit,
)
from odradek.spark_jobs.jobs.mirroring.groups import bring_group, groups_of
from odradek.spark_jobs.jobs.mirroring.lacks import Lacks, MirroredRecords
from odradek.spark_jobs.jobs.mirroring.table import CHECKPOINT, Table
from odradek.spark_jobs.jobs.mirroring.tails import record_ends, tail_expression
from odradek.spark_jobs.jobs.mirroring.translation import Stretch
from odradek.spark_jobs.jobs.sizing import fit_mirror, open_for_topics
from odradek.spark_jobs.options.connection import BOOTSTRAP, lookup_options, open_cluster
from odradek.spark_jobs.options.read import EARLIEST, Partition, ReadOptions

# How often a mirror that goes on for ever looks after groups and configs while nothing is to copy.
SYNC_SECONDS = 10
_ROLLBACK_ADVICE = "For a target without the records that the copy lacks, delete its topic, and use a new --state"


class Mirror:
    """One run: writes batches, and keeps topics and groups of the target up."""

    def __init__(
        self,
        spark: Any,
        state: str,
        source: dict[str, str],
        target: dict[str, str],
        *,
        prefix: str = "",
        groups: str | None = None,
        replication_factor: int = BROKER_DEFAULT,
    ) -> None:
        self._spark = spark
        self._files = Files(spark, state.rstrip("/"))
        self._source, self._target = source, target
        self._prefix, self._groups = prefix, groups
        self._replication_factor = replication_factor
        self._known: set[Partition] = set()
        self._checkpoint = Checkpoint(self._files, CHECKPOINT)
        self.table = Table(self._files)
        self.lacks = Lacks(self._files, source, self.table, MirroredRecords(spark, self.table, target, prefix))
        self.totals = {"batches": 0, "records": 0, "group_offsets": 0}

    def start(self, every: str | None) -> Any:
        """The running query; without ``every`` it ends when all that is there has been copied."""
        with open_cluster(self._source) as source, open_cluster(self._target) as target:
            if not self._prefix and source.metadata([]).cluster_id == target.metadata([]).cluster_id:
                raise click.ClickException(
                    "the source and the target are the same cluster; use --prefix to name the copies differently"
                )
        columns = "key,value,headers,timestamp,topic,partition" + ("" if self._groups is None else ",offset")
        options = with_defaults({**unsplit(self._source), "includeHeaders": "true", "columns": columns})
        options = waking(fit_mirror(self._spark, options, is_repeating=every is not None), every)
        read = replace(ReadOptions.parse(options, streaming=True), rollback_advice=_ROLLBACK_ADVICE)
        if not self._checkpoint.rests_at(self.table.position):
            self._recover(read)
        elif self.table.position is not None:
            with ClusterMetadata(read) as cluster:  # the source would refuse it with advice for a user's own query
                cluster.partitions(read, tolerate_missing=True)
                on_copies(self.table.position, cluster, read)
        self.lacks.check()
        await_open_transactions(read, self._checkpoint.offsets())
        return start_stream(self._spark, self._checkpoint, options, every, self.write)

    def _recover(self, source: ReadOptions) -> None:
        """Find what is copied and continue after it, after a crash or without the right checkpoint."""
        from odradek.spark_jobs.jobs.mirroring.read_back import enter_copies

        target = ReadOptions.parse({**lookup_options(self._target), "subscribePattern": ".*"}, streaming=False)
        if found := enter_copies(self.table, source, target, self._prefix):
            say(f"skipping the records that an earlier run has copied to {plurals.counted(found, 'partition')}")
        elif self.table.position is not None:
            self.table.add(self.table.position, {}, {})  # it may be derived from the checkpoint that is replaced
        self._checkpoint.follow(self.table.position)

    def write(self, frame: Any, batch: int) -> None:
        """Copy a micro-batch, and enter it in the table."""
        from pyspark.sql import Observation
        from pyspark.sql import functions as f

        until = self._checkpoint.position(batch)
        starts, ends = self._starts(batch, until.offsets), until.offsets
        self.bring_topics(set(ends))
        before = self._target_ends(ends)
        begin = replace(until, offsets=starts, query_start=None, latest=None)
        if begin != self.table.position or not before.items() <= self.table.target_ends.items():
            self.table.add(begin, {}, before)  # where the next run looks for copies, if this one is killed
        counted = Observation()
        metrics = [f.count(f.lit(1)).alias("records")]
        if self._groups is not None:
            metrics.append(f.expr(tail_expression(ends)).alias("tails"))
        copied_topic = f.concat(f.lit(self._prefix), "topic")
        chosen = frame.observe(counted, *metrics).withColumn("topic", copied_topic).drop("offset")
        chosen.write.format("odradek").mode("append").options(**{**self._target, "includeTimestamp": "true"}).save()
        after = self._target_ends(ends)
        records = int(counted.get["records"])
        # Where more came to be than was written, a task was repeated or somebody else wrote: no place is sure then.
        alone = sum(after[place] - before[place] for place in ends) == records
        last = ends if self._groups is None else record_ends(ends, counted.get["tails"])
        copied = {}
        for place, end in ends.items():
            start = starts.get(place, 0)
            if end > start:
                stop = last[place] if last[place] > start else end
                even = alone and stop - start == after[place] - before[place]
                copied[place] = Stretch(start, stop, before[place], after[place], even)
        self.table.add(replace(begin, offsets=ends), copied, after)
        self.totals["batches"] += 1
        self.totals["records"] += records
        say(f"batch {batch}: {plurals.counted(records, 'record')}")
        self.bring_groups()

    def bring_topics(self, partitions: set[Partition]) -> None:
        """Make or grow the topics of these partitions, and set configs, unless all of them were seen to before."""
        if partitions <= self._known:
            return
        names = {topic: self._prefix + topic for topic, _ in partitions}
        with open_cluster(self._source) as source, open_cluster(self._target) as target:
            for line in bring_topics(source, target, names, self._replication_factor):
                say(line)
        self._known |= partitions

    def bring_groups(self) -> None:
        """Commit the groups' offsets in the target. What fails is said, and tried again with the next batch."""
        if self._groups is None:
            return
        try:
            with open_cluster(self._source) as source, open_cluster(self._target) as target:
                for group in groups_of(source, self._groups):
                    self._bring_group(source, target, group)
        except (ApiError, ConnectionFailed) as error:
            say(f"cannot copy consumer group offsets: {error}")

    def _bring_group(self, source: ClusterClient, target: ClusterClient, group: str) -> None:
        done = bring_group(source, target, group, self.table.stretches, lambda topic: self._prefix + topic)
        if done:
            self.totals["group_offsets"] += len(done)
            say(f"group {group}: " + ", ".join(f"{t}-{p} at {offset}" for (t, p), offset in sorted(done.items())))

    def forget(self) -> None:
        """See to topics and their configs again with the next batch."""
        self._known = set()

    def _starts(self, batch: int, ends: Mapping[Partition, int]) -> dict[Partition, int]:
        """Where a batch begins in each of its partitions, from the query's own log."""
        starts = self._checkpoint.starts(batch, ReadOptions.parse(self._source, streaming=True))
        new = [place for place in ends if place not in starts]
        if new:
            with ClusterMetadata(self._options(self._source, {topic for topic, _ in new})) as cluster:
                starts |= cluster.offsets(dict.fromkeys(new, EARLIEST))
        return starts

    def _target_ends(self, places: Mapping[Partition, int]) -> dict[Partition, int]:
        wanted = {(self._prefix + topic, partition): (topic, partition) for topic, partition in places}
        if not wanted:
            return {}
        with ClusterMetadata(self._options(self._target, {topic for topic, _ in wanted})) as cluster:
            ends = cluster.log_ends(wanted)
        return {wanted[place]: end for place, end in ends.items()}

    @staticmethod
    def _options(of: Mapping[str, str], topics: set[str]) -> ReadOptions:
        return ReadOptions.parse({**lookup_options(of), "subscribe": ",".join(sorted(topics))}, streaming=False)


def run(mirror: Mirror, every: str | None) -> dict[str, Any]:
    """Copy what is there, or with ``every`` (a Spark interval) go on for ever. Returns what was done."""
    query = mirror.start(every)
    if every is None:
        query.awaitTermination()
    else:
        while not query.awaitTermination(SYNC_SECONDS):
            mirror.forget()
            mirror.bring_groups()
            mirror.lacks.check()
    mirror.bring_groups()
    mirror.lacks.check()
    return mirror.totals | ({"lacks": mirror.lacks.found} if mirror.lacks.found else {})


@click.command("mirror", cls=CheckedCommand)
@topic_options
@click.option("--to", "to", required=True, metavar="HOST:PORT", help="Bootstrap servers of the target cluster.")
@click.option(
    "--to-option",
    "to_options",
    multiple=True,
    metavar="KEY=VALUE",
    help="Spark sink option for the target cluster; repeatable.",
)
@click.option(
    "--to-command-config",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="Properties file with TLS and SASL settings for the target cluster, like --command-config.",
)
@click.option("--state", required=True, help="Directory for the checkpoint and the offset translation table.")
@click.option("--prefix", default="", help="Prefix for topic names in the target cluster, such as 'east.'.")
@click.option("--groups", help="Regular expression for the consumer groups whose offsets are translated to the target.")
@click.option(
    "--replication-factor",
    default=BROKER_DEFAULT,
    help="Replication factor of created topics. Default: the target's default.replication.factor.",
)
@every_option
@kafka_options
@spark_options
def main(
    chosen: dict[str, str],
    to: str,
    to_options: tuple[str, ...],
    to_command_config: Path | None,
    state: str,
    prefix: str,
    groups: str | None,
    replication_factor: int,
    every: str | None,
    kafka: dict[str, str],
    launch: Launch,
) -> None:
    """Copy topics and groups to another cluster. Run it again to continue.

    Aborted transactions are left out, unless --option kafka.isolation.level=read_uncommitted is given.
    """
    source = {**chosen, **kafka}
    for name in source:
        if name.lower() in SPLITTING:
            raise click.UsageError(f"--option {name} is not supported: it would reorder records within a partition")
    target = {BOOTSTRAP: to, **security_options(to_command_config), **pairs(to_options, "--to-option")}
    spark = open_for_topics(launch, "mirror", source, endless=every is not None)
    mirror = Mirror(spark, state, source, target, prefix=prefix, groups=groups, replication_factor=replication_factor)
    with reported_errors():
        launch.show(run(mirror, every))


if __name__ == "__main__":
    main()
