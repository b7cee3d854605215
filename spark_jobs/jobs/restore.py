"""Archived records back to topics: keys, values, headers and timestamps as they were, in the order of their offsets.

At least once, as all writes: a task that is repeated repeats its records. So what was written is read back and compared
by number and checksum, unless that is switched off.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Collection, Mapping
from typing import Any

import click

from odradek.spark_jobs._driver.batches import reported_errors
from odradek.spark_jobs._driver.checkpoint import Checkpoint
from odradek.spark_jobs._driver.session import Launch, kafka_options, say, spark_options
from odradek.spark_jobs._settings.connection import connection_options
from odradek.spark_jobs._settings.options import LATEST, Partition, ReadOptions
from odradek.spark_jobs.cluster import ClusterMetadata
from odradek.spark_jobs.jobs.archive import CHECKPOINT, STATE, format_option, open_archive, with_settings
from odradek.spark_jobs.jobs.archive_origins import MIXED
from odradek.spark_jobs.jobs.sizing import fit_shuffle, local_bytes, open_fitted
from odradek.spark_jobs.jobs.target_topics import ensure_topics
from odradek.timer.plurals import counted

# Where the number and the checksum of a group of records stand: by target topic, and partition where it is kept.
Place = tuple[str, int]
ANY_PARTITION = -1
# Restored records keep their timestamps, so the default retention would delete old ones within minutes.
NEW_TOPIC_CONFIGS = {"retention.ms": "-1", "message.timestamp.type": "CreateTime"}


def run(
    spark: Any,
    path: str,
    sink_options: dict[str, str],
    *,
    topics: list[str] | None = None,
    target: str | None = None,
    where: str | None = None,
    keep_partitions: bool = True,
    verify: bool = True,
) -> dict[str, Any]:
    """Write archived records that match to their topics, or all to ``target``.

    Returns the number of records, and with ``verify`` a row for each place where what was written is not what was
    archived.
    """
    if target is None:
        target = next((value for name, value in sink_options.items() if name.lower() == "topic"), None)
    archive = open_archive(spark, path)
    if archive.is_empty() and not archive.files.exists(STATE):
        raise click.ClickException(f"there is no archive at {path}")
    frame = archive.read()
    partitions = _partition_counts(frame, Checkpoint(archive.files, CHECKPOINT))
    if topics is not None:
        frame = frame.where(frame.topic.isin(_select_topics(topics, partitions)))
    if where is not None:
        frame = frame.where(where)
    by_source = _sums(_placed(frame, None, keep_partitions))
    sources = {topic for topic, _ in by_source}
    _check_mixed(partitions, sources, target)
    if not by_source:
        reason = f"no archived record matches --where {where}" if where and partitions else "no record is selected"
        say(f"warning: nothing was restored: {reason if partitions else 'the archive is empty'}")
        return {"records": 0}
    wanted = _by_target(by_source, target)
    server = connection_options(sink_options)
    _prepare_topics(server, wanted, {name: partitions[name] for name in sources}, target)
    names = sorted({topic for topic, _ in wanted})
    before = _ends(server, names) if verify else {}
    columns = ["key", "value", "headers", "timestamp", "topic", "partition"]
    ordered = frame.repartition("topic", "partition").sortWithinPartitions("topic", "partition", "offset")
    chosen = ordered.select(*(columns if keep_partitions else columns[:-1]))
    options = {"includeTimestamp": "true", **sink_options}
    if target is not None:
        options["topic"] = target
    chosen.write.format("odradek").mode("append").options(**options).save()
    result: dict[str, Any] = {"records": sum(count for count, _ in wanted.values())}
    if verify and names:
        written = _written(spark, server, before, _ends(server, names))
        result["mismatches"] = differences(wanted, _sums(_placed(written, None, keep_partitions)))
    return result


def _partition_counts(frame: Any, checkpoint: Checkpoint) -> dict[str, int]:
    """The number of partitions of each archived topic. The checkpoint also knows those that had no records."""
    counts = {row[0]: row[1] + 1 for row in frame.groupBy("topic").max("partition").collect()}
    for topic, partition in checkpoint.offsets():
        if topic in counts:
            counts[topic] = max(counts[topic], partition + 1)
    return counts


def _select_topics(topics: list[str], archived: Collection[str]) -> list[str]:
    """The archived topics that ``--topics`` selects. Raises click.ClickException if it would split merged topics."""
    selected = []
    for name in sorted(archived):
        members = set(name.split(MIXED))
        if name in topics or members <= set(topics):
            selected.append(name)
        elif members & set(topics):
            raise click.ClickException(f"{_mixed(name)}; list all of them in --topics, and add --to")
    found = {*selected, *(member for name in selected for member in name.split(MIXED))}
    if unknown := [name for name in topics if name not in found]:
        say(f"warning: --topics: no records of {', '.join(unknown)}; archived: {', '.join(sorted(archived)) or 'none'}")
    return selected


def _check_mixed(archived: Collection[str], selected: Collection[str], target: str | None) -> None:
    for name in sorted(archived):
        if MIXED in name and name in selected and target is None:
            raise click.ClickException(f"{_mixed(name)}; add --to, or exclude them with --where")
        if MIXED in name:
            say(f"warning: {_mixed(name)}")


def _mixed(name: str) -> str:
    return (
        f"an earlier release merged records of the topics {' and '.join(name.split(MIXED))} when it compacted this "
        f"archive; they cannot be told apart, and are listed as topic {name!r}"
    )


def _by_target(by_source: Mapping[Place, tuple[int, int]], target: str | None) -> dict[Place, tuple[int, int]]:
    found: dict[Place, tuple[int, int]] = {}
    for (topic, partition), (count, checksum) in by_source.items():
        before = found.get((target or topic, partition), (0, 0))
        found[target or topic, partition] = (before[0] + count, before[1] + checksum)
    return found


def _prepare_topics(
    server: Mapping[str, str], places: Collection[Place], partitions: Mapping[str, int], target: str | None
) -> None:
    """Create the missing topics. Raises click.ClickException if an existing one has too few partitions."""
    wanted = partitions if target is None else {target: max(partitions.values())}
    existing = ensure_topics(server, wanted, NEW_TOPIC_CONFIGS)
    for topic, partition in sorted(places):
        if partition >= existing.get(topic, wanted[topic]):
            raise click.ClickException(
                f"topic {topic} has {counted(existing[topic], 'partition')} and the archive has {wanted[topic]}; "
                "add partitions, or use --by-key"
            )


def differences(
    wanted: Mapping[Place, tuple[int, int]], found: Mapping[Place, tuple[int, int]]
) -> list[dict[str, Any]]:
    """Where numbers or checksums are not equal; (number, checksum) by place."""
    rows = []
    for place in sorted(wanted.keys() | found.keys()):
        archived, restored = wanted.get(place, (0, 0)), found.get(place, (0, 0))
        if archived != restored:
            what = "number" if archived[0] != restored[0] else "checksum"
            topic, partition = place
            at = {"topic": topic} | ({} if partition == ANY_PARTITION else {"partition": partition})
            rows.append({**at, "differs": what, "archived": archived[0], "written": restored[0]})
    return rows


def _placed(frame: Any, target: str | None, keep_partitions: bool) -> Any:
    """The frame with the columns ``to_topic`` and ``to_partition`` by which it is summed up."""
    from pyspark.sql import functions as f

    topic = f.col("topic") if target is None else f.lit(target)
    partition = f.col("partition") if keep_partitions else f.lit(ANY_PARTITION)
    return frame.withColumn("to_topic", topic).withColumn("to_partition", partition)


def _sums(frame: Any) -> dict[Place, tuple[int, int]]:
    """Number and checksum of the records of each place, whatever their order."""
    from pyspark.sql import functions as f

    # Spark's hash passes over nulls, so what is null is hashed too.
    def parts(of: Any) -> list[Any]:
        return [f.isnull(of), of]

    headers = f.transform("headers", lambda each: f.struct(*parts(each["key"]), *parts(each["value"])))
    hashed = f.xxhash64(*parts(f.col("key")), *parts(f.col("value")), headers, f.unix_millis("timestamp"))
    rows = frame.groupBy("to_topic", "to_partition").agg(
        f.count("*").alias("records"), f.sum(hashed.cast("decimal(20,0)")).alias("checksum")
    )
    return {(row["to_topic"], row["to_partition"]): (row["records"], int(row["checksum"])) for row in rows.collect()}


def _ends(server: Mapping[str, str], topics: list[str]) -> dict[Partition, int]:
    """Where the partitions of these topics end; those that are not there yet are left out."""
    if not topics:
        return {}
    options = ReadOptions.parse({**server, "subscribe": ",".join(topics)}, streaming=False)
    with ClusterMetadata(options) as cluster:
        found = cluster.partitions(options, tolerate_missing=True)
        return cluster.offsets(dict.fromkeys(found, LATEST))


def _written(
    spark: Any, server: Mapping[str, str], before: Mapping[Partition, int], after: Mapping[Partition, int]
) -> Any:
    """The records between two ends; a partition that was not there before is read from its beginning."""
    starts: dict[str, dict[str, int]] = {}
    ends: dict[str, dict[str, int]] = {}
    for (topic, partition), end in after.items():
        starts.setdefault(topic, {})[str(partition)] = before.get((topic, partition), 0)
        ends.setdefault(topic, {})[str(partition)] = end
    options = {"startingOffsets": json.dumps(starts), "endingOffsets": json.dumps(ends), "includeHeaders": "true"}
    return spark.read.format("odradek").options(**server, **options, subscribe=",".join(starts)).load()


@click.command("restore")
@click.argument("path")
@format_option
@click.option("--topics", help="Comma-separated topics to restore. Default: all archived topics.")
@click.option("--to", "target", help="Write all records to this topic. A missing topic is created.")
@click.option("--where", help="Restore only records that match this SQL condition, such as \"date >= '2026-01-01'\".")
@click.option(
    "--keep-partitions/--by-key",
    default=True,
    help="Keep the archived partition numbers (default), or repartition by key.",
)
@click.option(
    "--verify/--no-verify",
    default=True,
    help="Read the restored records back and compare their count and checksum with the archive.",
)
@kafka_options
@spark_options
def main(
    path: str,
    kind: str | None,
    topics: str | None,
    target: str | None,
    where: str | None,
    keep_partitions: bool,
    verify: bool,
    kafka: dict[str, str],
    launch: Launch,
) -> None:
    """Restore the archive at PATH to topics. Exits with 1 if the restored records differ from the archive."""
    total = local_bytes(path)
    with reported_errors():
        spark = open_fitted(with_settings(launch, path, kind), "restore", total)
        if total is None:
            fit_shuffle(spark, sum(size for _, size in open_archive(spark, path, kind).files.list("", ".parquet")))
        result = run(
            spark,
            path,
            kafka,
            topics=None if topics is None else [name.strip() for name in topics.split(",")],
            target=target,
            where=where,
            keep_partitions=keep_partitions,
            verify=verify,
        )
    launch.show(result)
    if result.get("mismatches"):
        say(
            "verification failed: the restored records differ from the archive. A task was retried, another producer "
            "wrote to the topic, or the topic uses LogAppendTime"
        )
        sys.exit(1)


if __name__ == "__main__":
    main()
