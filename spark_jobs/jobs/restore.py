"""Archived records back to topics: keys, values, headers and timestamps as they were, in the order of their offsets.

At least once, as all writes: a task that is repeated repeats its records. So what was written is read back and compared
by number and checksum, unless that is switched off. The archived schemas come before the records, and the settings and
the groups' committed offsets after them.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Collection, Mapping
from typing import Any

import click

from odradek.copying.settings import Extent
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.inputs.repeated_options import CheckedCommand
from odradek.schemas.registry.admin import RegistryAdmin
from odradek.spark_jobs.connector.cluster import ClusterMetadata
from odradek.spark_jobs.driver.batches import reported_errors
from odradek.spark_jobs.driver.checkpoint import Checkpoint
from odradek.spark_jobs.driver.session import Launch, kafka_options, say, spark_options
from odradek.spark_jobs.jobs.archive import format_option, open_archive, with_settings
from odradek.spark_jobs.jobs.backup import target as steps
from odradek.spark_jobs.jobs.backup.archive_origins import MIXED
from odradek.spark_jobs.jobs.backup.catalog import Catalog, read_catalog
from odradek.spark_jobs.jobs.backup.lives import Lives, with_life
from odradek.spark_jobs.jobs.backup.progress import CHECKPOINT, STATE, noted_lives
from odradek.spark_jobs.jobs.backup.restored_topics import TargetTopics
from odradek.spark_jobs.jobs.backup.tombstones import missed_tombstones, read_checks
from odradek.spark_jobs.jobs.registry_options import registry_options
from odradek.spark_jobs.jobs.sizing import fit_shuffle, fitted_arrow, local_bytes, open_fitted
from odradek.spark_jobs.options.connection import connection_options, open_cluster
from odradek.spark_jobs.options.read import Partition, ReadOptions
from odradek.spark_jobs.tables.formats.delta import LIFE

# Where the number and the checksum of a group of records stand: by target topic, and partition where it is kept.
Place = tuple[str, int]
ANY_PARTITION = -1
# The open transaction of another producer must not hide what was written.
_UNCOMMITTED = {"kafka.isolation.level": "read_uncommitted"}
_IDENTITY = "xxhash64(key, value, timestamp) AS identity"
# The most that a batch adds to its only record, and that a header adds to its key and value.
_BATCH_BYTES, _HEADER_BYTES = 100, 10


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
    registry: RegistryAdmin | None = None,
    with_schemas: bool = True,
    records_only: bool = False,
) -> dict[str, Any]:
    """Write archived records that match to their topics, or all to ``target``.

    Returns the number of records, with ``verify`` a row for each place where what was written is not what was
    archived, and the settings, positions and schemas that could not be restored.
    """
    if target is None:
        target = next((value for name, value in sink_options.items() if name.lower() == "topic"), None)
    archive = open_archive(spark, path)
    if archive.is_empty() and not archive.files.exists(STATE):
        raise click.ClickException(f"there is no archive at {path}")
    frame, catalog = with_life(archive.read()), {} if records_only else read_catalog(archive.files)
    counts = {row[0]: row[1] + 1 for row in frame.groupBy("topic").max("partition").collect()}
    partitions = _partition_counts(counts, Checkpoint(archive.files, CHECKPOINT), catalog)
    selected = list(partitions) if topics is None else _select_topics(topics, partitions)
    frame = frame if topics is None else frame.where(frame.topic.isin(selected))
    frame = frame if where is None else frame.where(where)
    by_source, extents = _measure(frame, keep_partitions)
    # A topic without records is restored too, unless only records are asked for.
    sources = set(extents) if where or (target and len(selected) > 1) else set(selected)
    _check_mixed(partitions, sources, target)
    reason = f"no archived record matches --where {where}" if where else "no record is selected"
    nothing = f"warning: nothing was restored: {reason if counts else 'the archive is empty'}"
    if not sources:
        say(nothing)
        return {"records": 0}
    wanted, server = _by_target(by_source, target), connection_options(sink_options)
    for each in missed_tombstones(read_checks(archive.files), sources):
        say(f"warning: the archive lacks {each}")
    lives = {name: each for name, each in noted_lives(archive.files).items() if name in sources}
    _say_of_lives(frame, lives)
    names = {name: target or name for name in sorted(sources & catalog.keys())}
    # The settings and positions of one topic do not fit the merged records of several.
    unmerged = names if target is None or len(sources) == 1 else {}
    with open_cluster(server) as client:
        plan = TargetTopics(client, sink_options, {name: partitions[name] for name in sources}, extents, target)
        plan.check(wanted)
        if verify and target is None and where is None:
            _check_absent(frame, server, sorted(extents.keys() & catalog.keys()))
        refused = []
        if with_schemas and not records_only:
            homes = {name for name, each in catalog.items() if each.cluster_id == plan.cluster_id}
            refused += steps.bring_schemas(archive.files, sources, registry, homes)
        created = plan.create({new: catalog[name] for name, new in unmerged.items()})
        filled = _filled(server, sorted(set(names.values()) - created))
        own = created | (plan.unfinished - _in_use(frame, server, plan.unfinished.intersection(filled)))
        if not wanted and not own:
            say(nothing)
            return {"records": 0} | ({"not_restored": refused} if refused else {})
        _say_what_stays(set(names.values()), own, filled)
        rows = _in_order(frame, by_key=bool(lives) and not keep_partitions)
        with fitted_arrow(frame.sparkSession, max((each.largest_bytes for each in extents.values()), default=0)):
            result = _write(rows, sink_options, wanted, target, keep_partitions, verify) if wanted else {"records": 0}
        if not result.get("mismatches"):
            for name, new in unmerged.items():
                if new in own and (new in plan.unfinished or catalog[name].settings is None):
                    refused += steps.bring_settings(client, new, catalog[name], extents.get(name))
            if fresh := {name: new for name, new in unmerged.items() if new not in filled}:
                kept = wanted if keep_partitions else None
                refused += _move_groups(client, server, frame, catalog, lives, fresh, kept)
    return result | ({"not_restored": refused} if refused else {})


def _say_of_lives(frame: Any, lives: Lives) -> None:
    """Name the topics that have used offsets twice. Release 0.13 and earlier did not note where they did."""
    for name, rebirths in sorted(lives.items()):
        say(
            f"topic {name} was replaced while it was archived, so its lives 0 to {len(rebirths)} are restored in turn; "
            f"--where '{LIFE} = {len(rebirths)}' selects the records since the last replacement"
        )
    repeated = frame.groupBy("topic", "partition", LIFE, "offset").count().where("count > 1")
    for (name,) in sorted(repeated.select("topic").distinct().collect()):
        say(
            f"warning: an earlier release has archived offsets of topic {name} twice. If the topic was recreated, keys "
            "may end with old values; restore the records before and after that time in turn, with --where"
        )


def _in_order(frame: Any, *, by_key: bool) -> Any:
    """Return the records in the order of writing. ``by_key`` is for keys that may have been in several partitions."""
    from pyspark.sql import functions as f

    together = f.coalesce("key", f.col("partition").cast("string").cast("binary")) if by_key else "partition"
    return frame.repartition("topic", together).sortWithinPartitions("topic", LIFE, "partition", "offset")


def _say_what_stays(topics: set[str], own: Collection[str], filled: Collection[str]) -> None:
    """Name the topics that do not get their settings or groups. Those that a restore has created are its ``own``."""
    for name in sorted(topics):
        if name in filled:
            what = "does not get the groups" if name in own else "gets neither the archived settings nor the groups"
            say(f"warning: topic {name} has had records, so it {what}")
        elif name not in own:
            say(f"topic {name} exists, and keeps its own settings")


def _check_absent(frame: Any, server: Mapping[str, str], topics: list[str]) -> None:
    """Raise click.ClickException if one of these topics has an archived record, as after an earlier restore."""
    if not (filled := _filled(server, topics)):
        return
    both = _identities(frame.sparkSession, server, filled).intersect(frame.selectExpr("topic", _IDENTITY))
    if doubled := sorted(row.topic for row in both.select("topic").distinct().collect()):
        raise click.ClickException(
            f"archived records are in {', '.join(doubled)} already, and would be doubled. Nothing was restored. After "
            "an interrupted restore, delete the topics that it has created; otherwise use --topics, --where or --to"
        )


def _in_use(frame: Any, server: Mapping[str, str], topics: Collection[str]) -> set[str]:
    """Return those of the topics that have other records than these, which the archived settings could delete."""
    if not topics:
        return set()
    others = _identities(frame.sparkSession, server, topics).join(frame.selectExpr(_IDENTITY), "identity", "left_anti")
    return {row.topic for row in others.select("topic").distinct().collect()}


def _identities(spark: Any, server: Mapping[str, str], topics: Collection[str]) -> Any:
    """Return the topic and a hash of each record that these topics have."""
    reader = spark.read.format("odradek").options(**server, columns="topic,key,value,timestamp")
    return reader.load(subscribe=",".join(topics)).selectExpr("topic", _IDENTITY)


def _write(
    ordered: Any,
    sink_options: Mapping[str, str],
    wanted: Mapping[Place, tuple[int, int]],
    target: str | None,
    keep_partitions: bool,
    verify: bool,
) -> dict[str, Any]:
    server, names = connection_options(sink_options), sorted({topic for topic, _ in wanted})
    before = _ends(server, names) if verify else {}
    columns = ["key", "value", "headers", "timestamp", "topic", "partition"]
    chosen = ordered.select(*(columns if keep_partitions else columns[:-1]))
    options = {"includeTimestamp": "true", **sink_options}
    if target is not None:
        options["topic"] = target
    chosen.write.format("odradek").mode("append").options(**options).save()
    result: dict[str, Any] = {"records": sum(count for count, _ in wanted.values())}
    if verify:
        written = _written(ordered.sparkSession, server, before, _ends(server, names))
        result["mismatches"] = differences(wanted, _measure(written, keep_partitions)[0])
    return result


def _move_groups(
    client: ClusterClient,
    server: Mapping[str, str],
    frame: Any,
    catalog: Catalog,
    lives: Lives,
    names: Mapping[str, str],
    wanted: Mapping[Place, tuple[int, int]] | None,
) -> list[str]:
    """Commit the archived groups' positions in the restored topics, and return what could not be moved.

    ``wanted`` is None if the records have left their partitions.
    """
    names = {name: new for name, new in names.items() if catalog[name].commits}
    if wanted is None:
        for new in names.values():
            say(f"warning: no group was moved on topic {new}, because --by-key changes the order of the records")
        return []
    ends = _ends(server, list(names.values()))
    disturbed = {topic for (topic, number), end in ends.items() if end != wanted.get((topic, number), (0, 0))[0]}
    exact = {name: new for name, new in names.items() if new not in disturbed}
    refused = [
        f"the groups of topic {topic}: it has other records than the restored ones" for topic in sorted(disturbed)
    ]
    return refused + steps.bring_groups(client, steps.new_positions(frame, catalog, lives, exact))


def _partition_counts(of_records: Mapping[str, int], checkpoint: Checkpoint, catalog: Catalog) -> dict[str, int]:
    """The number of partitions of each archived topic, including those that had no records."""
    counts = dict(of_records)
    for topic, each in catalog.items():
        counts[topic] = max(counts.get(topic, 0), each.partitions)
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


def _measure(frame: Any, keep_partitions: bool) -> tuple[dict[Place, tuple[int, int]], dict[str, Extent]]:
    """Number and checksum of the records of each place, whatever their order, and the extent of each topic."""
    from pyspark.sql import functions as f

    # Spark's hash passes over nulls, so what is null is hashed too.
    def parts(of: Any) -> list[Any]:
        return [f.isnull(of), of]

    headers = f.transform("headers", lambda each: f.struct(*parts(each["key"]), *parts(each["value"])))
    hashed = f.xxhash64(*parts(f.col("key")), *parts(f.col("value")), headers, f.unix_millis("timestamp"))
    lengths = "coalesce(octet_length({0}key), 0) + coalesce(octet_length({0}value), 0)"
    of_headers = f"aggregate(headers, 0L, (sum, each) -> sum + {lengths.format('each.')} + {_HEADER_BYTES})"
    size = f.expr(f"{lengths.format('')} + coalesce({of_headers}, 0) + {_BATCH_BYTES}")
    partition = f.col("partition") if keep_partitions else f.lit(ANY_PARTITION)
    rows = frame.groupBy("topic", partition.alias("place")).agg(
        f.count("*").alias("records"),
        f.sum(hashed.cast("decimal(20,0)")).alias("checksum"),
        f.min(f.coalesce(f.unix_millis("timestamp"), f.lit(sys.maxsize))).alias("oldest"),
        f.max(size).alias("largest"),
        f.sum(size).alias("bytes"),
    )
    sums: dict[Place, tuple[int, int]] = {}
    extents: dict[str, list[Extent]] = {}
    for row in rows.collect():
        sums[row.topic, row.place] = (row.records, int(row.checksum))
        extents.setdefault(row.topic, []).append(Extent(row.oldest, row.largest, row.bytes))
    return sums, {topic: Extent.covering(each) for topic, each in extents.items()}


def _ends(server: Mapping[str, str], topics: list[str]) -> dict[Partition, int]:
    """Where the partitions of these topics end; those that are not there yet are left out."""
    if not topics:
        return {}
    options = ReadOptions.parse({**server, "subscribe": ",".join(topics)}, streaming=False)
    with ClusterMetadata(options) as cluster:
        found = cluster.partitions(options, tolerate_missing=True)
        return cluster.log_ends(found)


def _filled(server: Mapping[str, str], topics: list[str]) -> list[str]:
    """Those of the topics that have ever had a record."""
    return sorted({topic for (topic, _), end in _ends(server, topics).items() if end})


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
    options["columns"] = "key,value,headers,timestamp,topic,partition"
    return spark.read.format("odradek").options(**server, **options, **_UNCOMMITTED, subscribe=",".join(starts)).load()


@click.command("restore", cls=CheckedCommand)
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
@click.option("--no-schemas", is_flag=True, help="Leave the registry alone. The records may then decode wrongly.")
@click.option("--records-only", is_flag=True, help="Restore neither schemas, nor settings, nor committed offsets.")
@kafka_options
@registry_options
@spark_options
def main(
    path: str,
    kind: str | None,
    topics: str | None,
    target: str | None,
    where: str | None,
    keep_partitions: bool,
    verify: bool,
    no_schemas: bool,
    records_only: bool,
    kafka: dict[str, str],
    registry: RegistryAdmin | None,
    launch: Launch,
) -> None:
    """Restore the archive at PATH: schemas, records, and for the topics that it creates, settings and groups.

    Exits with 1 if the restored records differ from the archive, or if without --to the cluster refuses a setting, a
    group's position or a schema.
    """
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
            registry=registry,
            with_schemas=not no_schemas,
            records_only=records_only,
        )
    launch.show(result)
    if result.get("mismatches"):
        say(
            "verification failed: the restored records differ from the archive. A task was retried, another producer "
            "wrote to the topic, or the topic uses LogAppendTime. No settings or groups were restored"
        )
        sys.exit(1)
    if result.get("not_restored"):
        say("warning: the records are restored, so do not repeat the command. Set by hand what not_restored lists")
        sys.exit(1 if target is None else 0)  # a copy beside a topic that is in use cannot have its groups


if __name__ == "__main__":
    main()
