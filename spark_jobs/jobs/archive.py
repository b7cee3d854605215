"""Topics to Parquet or Delta Lake, partitioned by topic, date and hour (UTC of the record's timestamp), exactly once.

A micro-batch is written to a staging folder, then a manifest that lists its files is put down in one rename, then the
files move to their places. The manifest is the commit: a batch that has one is never written again, and moves that a
crash left undone are done at the next start.
`odradek.spark_jobs.jobs.backup` has what is kept beside the records.
"""

from __future__ import annotations

import functools
import json
import re
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import click

from odradek.network.inputs.directories import checked_option
from odradek.network.inputs.repeated_options import CheckedCommand
from odradek.schemas.registry.admin import RegistryAdmin
from odradek.spark_jobs.driver.batches import reported_errors, run_batches, with_defaults
from odradek.spark_jobs.driver.checkpoint import Checkpoint
from odradek.spark_jobs.driver.intervals import every_option
from odradek.spark_jobs.driver.session import F, Files, Launch, kafka_options, say, spark_options, topic_options
from odradek.spark_jobs.jobs.backup.archive_origins import correct_path, file_name, misplaced_topics
from odradek.spark_jobs.jobs.backup.keeper import Keeper, complete_schemas, keep_schemas
from odradek.spark_jobs.jobs.backup.lives import in_current_lives, surviving, with_life
from odradek.spark_jobs.jobs.backup.progress import (
    CHECKPOINT,
    STATE,
    note_position,
    noted_lives,
    noted_position,
    resume,
)
from odradek.spark_jobs.jobs.registry_options import context_option, registry_options
from odradek.spark_jobs.jobs.sizing import open_for_topics
from odradek.spark_jobs.options.read import ReadOptions
from odradek.spark_jobs.tables.formats.delta import COLUMNS, LIFE, LOG, DeltaArchive
from odradek.spark_jobs.tables.jars.selection import with_jars

STAGING = f"{STATE}/staging"
MANIFESTS = f"{STATE}/manifests"
DONE = f"{STATE}/done"
TABLE_STATE = "_odradek_table"
PARTITIONS = ("topic", "date", "hour")
PARQUET, DELTA = "parquet", "delta"
SMALL_BYTES = 32 * 1024 * 1024
# A legal topic name, which Spark reads from a directory's name as null.
_NULL_PARTITION = "__HIVE_DEFAULT_PARTITION__"
_ROLLBACK_ADVICE = {
    PARQUET: "For an archive without the records that the copy lacks, start a new one",
    DELTA: "To drop the records that the copy lacks instead, roll the archive back to a version without them",
}


class Archive:
    """The files of one archive. Every change is a manifest, applied completely or not at all."""

    def __init__(self, spark: Any, path: str, query: str = "") -> None:
        """Open the archive at a path.

        ``query`` is the id of the query that writes, within which alone a batch's number is unique.
        """
        self._spark = spark
        self._query = query
        self.files = Files(spark, path.rstrip("/"))
        self._path = self.files.uri

    @property
    def checkpoint(self) -> str:
        """Where the streaming query keeps its progress."""
        return f"{self._path}/{CHECKPOINT}"

    def recover(self) -> int:
        """Finish what a crash left undone; returns how many manifests were."""
        pending = self.files.list(MANIFESTS, ".json")
        for name, _ in pending:
            self._apply(name)
        self.files.delete(STAGING)
        return len(pending)

    def repair(self) -> int:
        """Move the files that an earlier release compacted into the wrong directory. Returns their number."""
        topics = misplaced_topics(self.files, (DONE, MANIFESTS))
        moves = [[name, correct_path(name, topics)] for name, _ in self._data_files()]
        moves = [[source, target] for source, target in moves if source != target]
        # Each rename is complete in itself, but on an object store it is a copy and a deletion.
        if moves:
            number = sum(name.startswith("repair-") for name in self.files.children(DONE))
            manifest = f"{MANIFESTS}/repair-{number:06d}.json"
            self.files.write(manifest, json.dumps({"move": moves, "delete": []}))
            self._apply(manifest)
        return len(moves)

    def is_empty(self) -> bool:
        """Whether no record has been archived yet."""
        return not any(name.startswith("topic=") for name in self.files.children(""))

    def write_batch(self, frame: Any, batch_id: int, inspect: Callable[[Any], None] | None = None) -> int:
        """Add a micro-batch, unless it is there already. Returns the number of files.

        ``inspect`` is given the records before they are committed, from the staged files, which spares the brokers.
        """
        name = f"batch-{batch_id:012d}-{self._query}"
        if self._is_committed(name):
            return 0
        stamped = frame.selectExpr(
            "*", "date_format(timestamp, 'yyyy-MM-dd') as date", "date_format(timestamp, 'HH') as hour"
        )
        return self._commit(name, stamped.repartition(*PARTITIONS), [], inspect=inspect)

    def compact(self, small_bytes: int = SMALL_BYTES) -> int:
        """Join the small files of every folder that has several. Returns how many files went."""
        self.repair()
        folders: dict[str, list[str]] = {}
        for name, size in self._data_files():
            if size < small_bytes:
                folders.setdefault(name.rpartition("/")[0], []).append(name)
        gone = 0
        for folder, names in sorted(folders.items()):
            if len(names) > 1:
                # Without the partition columns, so that Spark cannot reinterpret their values.
                paths = [_literal(f"{self._path}/{name}") for name in names]
                frame = self._spark.read.option("mergeSchema", "true").parquet(*paths)
                one = frame.coalesce(1).sortWithinPartitions("partition", "offset")
                self._commit(f"compact-{names[0].rpartition('/')[2].removesuffix('.parquet')}", one, names, folder)
                gone += len(names) - 1
        return gone

    def read(self) -> Any:
        """All archived records. Names of topics stay text, whatever they look like."""
        from pyspark.sql import functions as f

        if self.is_empty():
            return self._spark.createDataFrame([], COLUMNS)
        self._spark.conf.set("spark.sql.sources.partitionColumnTypeInference.enabled", "false")
        has_lives = bool(noted_lives(self.files))  # only some files have that column
        frame = self._spark.read.option("mergeSchema", has_lives).parquet(_literal(self._path))
        file = f.col("_metadata.file_name")
        if replaced := self._replaced_files():
            frame = frame.where(~file.isin(replaced))
        topic = f.coalesce("topic", f.lit(_NULL_PARTITION))
        if topics := misplaced_topics(self.files, (DONE, MANIFESTS)):
            by_file = f.create_map(*(f.lit(each) for pair in topics.items() for each in pair))
            topic = f.coalesce(f.try_element_at(by_file, file), topic)
        return frame.withColumns({"topic": topic, "hour": f.lpad("hour", 2, "0")})

    def _data_files(self) -> list[tuple[str, int]]:
        return [(name, size) for name, size in self.files.list("", ".parquet") if not name.startswith(STATE)]

    def _replaced_files(self) -> list[str]:
        """Files that an interrupted compaction has replaced and not yet deleted."""
        pending = [json.loads(self.files.read(name)) for name, _ in self.files.list(MANIFESTS, ".json")]
        moved = [each for each in pending if each["delete"] and all(self.files.exists(to) for _, to in each["move"])]
        return [file_name(name) for each in moved for name in each["delete"]]

    def _is_committed(self, name: str) -> bool:
        return self.files.exists(f"{MANIFESTS}/{name}.json") or self.files.exists(f"{DONE}/{name}.json")

    def _commit(
        self,
        name: str,
        frame: Any,
        replaces: list[str],
        into: str | None = None,
        inspect: Callable[[Any], None] | None = None,
    ) -> int:
        """Stage a frame's files, and move them into the archive by a manifest. Returns their number.

        ``into`` is the directory of all rows; by default the partition columns decide.
        """
        staged = f"{STAGING}/{name}"
        writer = frame.write.mode("overwrite")
        (writer if into else writer.partitionBy(*PARTITIONS)).parquet(f"{self._path}/{staged}")
        moves = []
        for number, (source, _) in enumerate(self.files.list(staged, ".parquet")):
            folder = into or source[len(staged) :].lstrip("/").rpartition("/")[0]
            moves.append([source, f"{folder}/{name}-{number:05d}.parquet"])
        if not moves and not self.files.exists(staged) and not frame.isEmpty():
            raise click.ClickException(
                f"cannot find the files that Spark wrote to {self._path}; specify the path as a full URL"
            )
        if moves and inspect is not None:
            records = self._spark.read.schema(COLUMNS).parquet(_literal(f"{self._path}/{staged}"))
            inspect(records.fillna({"topic": _NULL_PARTITION}))
        manifest = f"{MANIFESTS}/{name}.json"
        self.files.write(manifest, json.dumps({"move": moves, "delete": replaces, "in_place": into is not None}))
        self._apply(manifest)
        self.files.delete(staged)
        return len(moves)

    def _apply(self, manifest: str) -> None:
        """Make the moves and deletions of a manifest, and mark it as done.

        It may be repeated: a file that is not there has been moved or deleted already.
        """
        changes = json.loads(self.files.read(manifest))
        self.files.change(changes["move"], changes["delete"])
        self.files.change([[manifest, f"{DONE}/{file_name(manifest)}"]], [])


def _literal(path: str) -> str:
    """The path for a reader, which takes it for a glob pattern."""
    return re.sub(r"([\\*?\[\]{}])", r"\\\1", path)


def open_archive(spark: Any, path: str, kind: str | None = None) -> Archive | DeltaArchive:
    """The archive at a path: of the kind that is there, else of ``kind``, else Parquet.

    Raises click.ClickException where another kind is there, or Delta Lake is not installed.
    """
    files = Files(spark, path.rstrip("/"))
    if files.exists(TABLE_STATE):
        raise click.ClickException(
            f"{path} belongs to odradek spark table and is not an archive; specify a directory written by `odradek "
            "spark archive`"
        )
    there = DELTA if files.exists(LOG) else PARQUET if files.exists(DONE) else None
    if there is not None and kind not in (None, there):
        raise click.ClickException(f"the archive at {path} has the format {there}, not {kind}")
    if (there or kind) == DELTA:
        return DeltaArchive(spark, path, CHECKPOINT, PARTITIONS)
    return Archive(spark, path)


def with_settings(launch: Launch, path: str, kind: str | None) -> Launch:
    """Return the launch with the jars and settings of Delta Lake and S3, as far as the archive needs them.

    A Delta archive on another machine needs ``kind``.
    """
    is_delta = kind == DELTA or Path(path.removeprefix("file://"), LOG).is_dir()
    return with_jars(launch, path, DELTA if is_delta else None)


def format_option(function: F) -> F:
    """Add ``--format`` to a job, which is given it as `kind`."""
    help_text = "Archive format. Default: the format of the existing archive, or parquet for a new one."
    return click.option("--format", "kind", type=click.Choice([PARQUET, DELTA]), help=help_text)(function)


def run(
    spark: Any,
    path: str,
    source_options: dict[str, str],
    every: str | None,
    compact: bool,
    kind: str | None = None,
    registry: RegistryAdmin | None = None,
) -> dict[str, Any]:
    """Archive what is there, or with ``every`` (a Spark interval) go on for ever. Returns what was done."""
    archive = open_archive(spark, path, kind)
    recovered = archive.recover()
    if recovered:
        say(f"completed {recovered} interrupted changes to the archive")
    options, rows = ReadOptions.parse(with_defaults(source_options), streaming=True), _whole(archive.read())
    is_delta = isinstance(archive, DeltaArchive)
    resume(
        spark,
        archive.files,
        rows,
        replace(options, rollback_advice=_ROLLBACK_ADVICE[DELTA if is_delta else PARQUET]),
        is_rolled_back=isinstance(archive, DeltaArchive) and archive.is_rolled_back(),
    )
    if not archive.is_empty():
        complete_schemas(archive.files, rows, registry)

    def in_topics() -> Any:
        return surviving(_whole(archive.read()), noted_lives(archive.files))

    keep_up = Keeper(archive.files, with_defaults(source_options), in_topics, registry)
    keep_up()
    write = functools.partial(_write_batch, archive.files.uri, is_delta, registry, with_defaults(source_options))
    totals = run_batches(spark, Checkpoint(archive.files, CHECKPOINT), source_options, every, write, keep_up)
    keep_up()
    compacted = archive.compact() if compact else 0
    result = {"batches": totals["batches"], "files": totals["files"], "files_compacted": compacted}
    return result | ({"lacks": keep_up.lacks} if keep_up.lacks else {})


def _write_batch(
    path: str, is_delta: bool, registry: RegistryAdmin | None, source: dict[str, str], frame: Any, batch: int
) -> dict[str, int]:
    spark = frame.sparkSession
    files = Files(spark, path)
    checkpoint = Checkpoint(files, CHECKPOINT)
    archive = (
        DeltaArchive(spark, path, CHECKPOINT, PARTITIONS) if is_delta else Archive(spark, path, checkpoint.query_id())
    )
    end, noted = checkpoint.position(batch), noted_position(files)
    if noted is not None and noted.whole().recreated_in(end):  # a new life is noted before it has records
        starts = checkpoint.starts(batch, ReadOptions.parse(source, streaming=True))
        begin = replace(end, offsets=dict.fromkeys(end.offsets, 0) | starts)
        note_position(files, begin, noted)
        noted = begin
    frame = in_current_lives(frame, noted_lives(files))
    written = archive.write_batch(frame, batch, lambda records: keep_schemas(files, _whole(records), registry))
    note_position(files, end, noted)
    return {"files": written}


def _whole(records: Any) -> Any:
    """Return the records with nulls for the columns that the source's options have left out."""
    from pyspark.sql import functions as f

    kinds = {"key": "binary", "value": "binary", "headers": "array<struct<key:string,value:binary>>"}
    missing = sorted(kinds.keys() - set(records.columns))
    return records.select("*", *(f.lit(None).cast(kinds[name]).alias(name) for name in missing))


def summary(spark: Any, path: str) -> list[dict[str, Any]]:
    """Records and offsets by partition in an archive; ``missing`` counts offsets that are not there."""
    from pyspark.sql import functions as f

    archive = open_archive(spark, path)
    if archive.is_empty():
        return []
    frame, place = with_life(archive.read()), ["topic", "partition", *([LIFE] if noted_lives(archive.files) else [])]
    rows = (
        frame.groupBy(*place)
        .agg(f.count("*").alias("records"), f.min("offset").alias("first"), f.max("offset").alias("last"))
        .orderBy(*place)
        .collect()
    )
    return [{**row.asDict(), "missing": row["last"] - row["first"] + 1 - row["records"]} for row in rows]


@click.command("archive", cls=CheckedCommand)
@click.argument("path", callback=checked_option)
@topic_options
@format_option
@every_option
@click.option("--compact/--no-compact", default=True, help="Compact small files at the end of the run.")
@kafka_options
@registry_options
@context_option
@spark_options
def main(
    path: str,
    chosen: dict[str, str],
    kind: str | None,
    every: str | None,
    compact: bool,
    kafka: dict[str, str],
    registry: RegistryAdmin | None,
    launch: Launch,
) -> None:
    """Archive topics under PATH, with their settings, committed offsets and schemas. Run it again to continue."""
    source = {**chosen, **kafka}
    with reported_errors():
        spark = open_for_topics(with_settings(launch, path, kind), "archive", source, endless=every is not None)
        result = run(spark, path, source, every, compact, kind, registry)
        launch.show({**result, "partitions": summary(spark, path)})


if __name__ == "__main__":
    main()
