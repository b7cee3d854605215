"""A Delta Lake or Iceberg table: creation, new columns, and commits that carry their offsets.

Delta Lake's column mapping and `timestampNtz`, which some readers lack, are enabled only if a field's name or type
needs them. pyiceberg 0.12 reads a null array of structs as an empty one.
"""

from __future__ import annotations

import functools
import hashlib
import re
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from typing import Any

import click
from pyspark.sql import functions as f
from pyspark.sql import types as t

from odradek.platform.chance import SystemChance, random_uuid
from odradek.spark_jobs.connector.offsets.position import Position
from odradek.spark_jobs.driver.session import Files, class_is_there, is_connect
from odradek.spark_jobs.tables import schema as c
from odradek.spark_jobs.tables.formats.compaction import MIN_FILES, size_limit
from odradek.spark_jobs.tables.formats.delta import commit_file, has_commits, optimize, require_delta
from odradek.spark_jobs.tables.formats.head import LOST, Head, delta_head, iceberg_head, marker
from odradek.spark_jobs.tables.formats.partitioning import Part, parse_levels, source_field
from odradek.spark_jobs.tables.formats.upsert import BY_KEY, Matching, merge
from odradek.spark_jobs.tables.jars.selection import ICEBERG, format_jars
from odradek.spark_jobs.tables.sql import SUBSTITUTION, assignments, configured, execute, quoted, sql_literal, unglobbed

MODE_PROPERTY = "odradek.mode"
_OWN = "odradek."
_PARTITIONING, _UNPARTITIONED, _NOTE = "odradek.partitioning", "odradek.awaits-columns", "odradek.progress"
_PLAIN = (MODE_PROPERTY, _UNPARTITIONED)
_NOTES, _NOTE_STEPS = "_odradek_offsets", 2**24
_SUMMARY_KEY = "odradek.commit"
_ICEBERG_CATALOG = "org.apache.iceberg.spark.SparkCatalog"
_HINT = "metadata/version-hint.text"
# Delta Lake allows these in a column's name only with column mapping, which not every reader supports.
_NEEDS_MAPPING = frozenset(" ,;{}()\n\t=")
STAGING, _STAGE_PREFIX = "write.wap.enabled", "odradek-after-"
_ICEBERG_COLUMNS = ("_file", "_pos", "_deleted", "_spec_id", "_partition", "_row_id", "_last_updated_sequence_number")
_SPARK_MERGE_COLUMNS = ("__row_operation", "__row_from_source", "__row_from_target", "__row_id")
_DELTA_MERGE_COLUMNS = ("_source_row_present_", "_target_row_present_", "_row_dropped_", "_row_id_", "_file_name_")
_CHANGE_FEED_COLUMNS = ("_change_type", "_commit_version", "_commit_timestamp")
_SMALL_BYTES = "spark.databricks.delta.optimize.minFileSize"
# Where no table has such a name yet, a catalog takes it for a part of another table.
_METADATA_TABLE = re.compile(
    r"(all_)?((data_|delete_)?files|manifests|entries)|history|snapshots|refs|partitions|position_deletes|"
    r"metadata_log_entries",
    re.IGNORECASE,
)


class Table(ABC):
    """The operations that are the same SQL in both formats. ``name`` is the table's identifier in SQL.

    The methods from `head` to `expire` are not abstract, so that subclasses without them can be instantiated.
    """

    has_hidden_partitioning = False
    _USING: str
    _MARKER_SETTING: str
    _WRITE_SETTINGS: Mapping[str, str] = {}

    def __init__(self, spark: Any, name: str) -> None:
        self.spark = spark
        self.name = name

    @abstractmethod
    def exists(self) -> bool:
        """Whether the table has been created."""

    @abstractmethod
    def read(self) -> Any:
        """Its current rows."""

    @abstractmethod
    def append(self, rows: Any, query: str, batch: int) -> None:
        """Add a micro-batch in one commit, unless that query has committed it before."""

    def head(self) -> Head:
        """Its current version, with the offsets of the latest commit made in `marked`."""
        raise NotImplementedError

    def read_at(self, head: Head) -> Any:
        """The rows of one version."""
        raise NotImplementedError

    def add_rows(self, rows: Any, head: Head) -> None:
        """Add rows in one commit, which is made even if there are none."""
        raise NotImplementedError

    def note(self) -> str | None:
        """The text that `save_note` stored last. Maintenance does not remove it."""
        raise NotImplementedError

    def save_note(self, text: str) -> None:
        """Replace the note atomically."""
        raise NotImplementedError

    def expire(self) -> None:
        """Delete the files that only versions older than the retention in the table's properties need."""
        raise NotImplementedError

    @abstractmethod
    def compact(self) -> int:
        """Compact small files, and return by how many their number fell."""

    @abstractmethod
    def recover(self) -> None:
        """Finish a commit that a crash interrupted."""

    def can_upsert(self, column: str) -> bool:
        """Whether the format's MERGE accepts a column of this name."""
        return True

    def avoided(self, properties: Mapping[str, str]) -> frozenset[str]:
        """The names that the format uses for top-level columns of its own, in a table with these properties."""
        return frozenset()

    def mode(self) -> str | None:
        """The mode that it was created with; None for a table that something else created."""
        return self.properties().get(MODE_PROPERTY)

    def properties(self) -> dict[str, str]:
        """The table's properties."""
        rows = execute(self.spark, f"SHOW TBLPROPERTIES {self.name}")
        return {key: bytes.fromhex(value).decode() if _is_encoded(key) else value for key, value in rows}

    def set_properties(self, properties: Mapping[str, str]) -> None:
        """Set properties in one commit."""
        execute(self.spark, f"ALTER TABLE {self.name} SET TBLPROPERTIES {_stored(properties)}")

    def create(self, mode: str, parts: Sequence[Part] = (), properties: Mapping[str, str] | None = None) -> None:
        """Create it with the record's columns. Partitioning by other columns is left to `partition`."""
        is_ready = all(each.column in c.RECORD.names for each in parts)
        own = {_PARTITIONING: " ".join(map(str, parts)), _UNPARTITIONED: str(not is_ready).lower()} if parts else {}
        ready = parts if is_ready else ()
        columns = [f"{each.name} {c.sql_type(each.dataType)}" for each in c.RECORD]
        columns += [f"{quoted(name)} string" for name in self._derived(ready)]
        clauses = self._clauses(ready, c.RECORD, {**(properties or {}), MODE_PROPERTY: mode, **own})
        execute(self.spark, f"CREATE TABLE {self.name} ({', '.join(columns)}) {clauses}")

    @functools.cached_property
    def partitioning(self) -> tuple[Part, ...]:
        """The partitioning that it was created with."""
        return parse_levels(self.properties().get(_PARTITIONING, "").split())

    def awaits_columns(self) -> bool:
        """Whether it is not yet partitioned, because no record has supplied the columns."""
        return bool(self.partitioning) and self.properties().get(_UNPARTITIONED) == "true"

    def await_instead(self, parts: tuple[Part, ...]) -> None:
        """Change the partitioning of a table that `awaits_columns`."""
        self.set_properties({_PARTITIONING: " ".join(map(str, parts))})
        self.partitioning = parts

    def partition(self) -> None:
        """Replace a table that has the awaited columns now with a partitioned one. Its rows are only tombstones."""
        periods = [f.lit(None).alias(name) for name in self._derived(self.partitioning)]
        self._replace(
            self.with_periods(self.read().select("*", *periods)), self.partitioning, {_UNPARTITIONED: "false"}
        )

    def widen(self, schema: Any) -> None:
        """Rewrite all rows with the types of this schema. Neither format can turn a bigint into a double in place."""
        parts = () if self.awaits_columns() else self.partitioning
        self._replace(c.conformed(self.read(), schema), parts, {MODE_PROPERTY: self.properties()[MODE_PROPERTY]})

    def _replace(self, rows: Any, parts: Sequence[Part], properties: Mapping[str, str]) -> None:
        clauses, view = self._clauses(parts, rows.schema, {**self._restated(), **properties}), "odradek_replacement"
        rows.createOrReplaceTempView(view)
        execute(self.spark, f"REPLACE TABLE {self.name} {clauses} AS SELECT * FROM {view}")
        self.spark.catalog.dropTempView(view)

    def with_periods(self, rows: Any) -> Any:
        """The rows with values in those of their columns that hold the hour, day or month of a partition."""
        for name, part in self._derived(self.partitioning).items():
            if name in rows.columns:
                rows = rows.withColumn(name, part.period(source_field(rows.schema, part).dataType))
        return rows

    def writing(self) -> AbstractContextManager[None]:
        """A block in which the session writes data files that every reader of the format accepts."""
        return configured(self.spark, self._WRITE_SETTINGS)

    def marked(self, position: Position, state: Mapping[str, Any]) -> AbstractContextManager[None]:
        """A block in which every commit of the session carries these offsets and this state."""
        return configured(self.spark, {**self._WRITE_SETTINGS, self._MARKER_SETTING: marker(position, state)})

    def commit_marked(
        self, head: Head, position: Position, state: Mapping[str, Any], write: Callable[[], None] | None = None
    ) -> None:
        """Commit what `write` writes, with these offsets, if the table's offsets are still those of `head`.

        Raises click.ClickException if they have become others.
        """
        text = marker(position, state, head, str(random_uuid(SystemChance())))
        for step in filter(None, (write, lambda: self.add_rows(self.read().limit(0), head))):
            try:
                with configured(self.spark, {**self._WRITE_SETTINGS, self._MARKER_SETTING: text}):
                    self._write_after(head, step)
            except Exception:  # each format has several exceptions for a conflict
                if self.head().base == head.base:
                    raise
            found = require_sound(self.head())
            if found.base != head.base:  # a MERGE that changes no row need not commit
                break
        if found.position != position:
            raise overtaken_error()

    def _write_after(self, head: Head, write: Callable[[], None]) -> None:
        """Run `write` as the successor of `head`.

        Of all writes after one `Head.base`, only the first takes effect. The others fail or do nothing.
        """
        raise NotImplementedError

    def require_base(self, head: Head) -> None:
        """Raise click.ClickException unless the table's offsets are still those of `head`."""
        if not self._is_at(head.version) and self.head().base != head.base:
            raise overtaken_error()

    def _is_at(self, version: int | None) -> bool:
        """Whether this is known to be the current version. Unlike `head`, this does not read the history."""
        return False

    def add_columns(self, added: list[tuple[tuple[str, ...], Any]]) -> None:
        """Add columns and nested fields, given by path and type, in one commit."""
        columns = ", ".join(f"{'.'.join(map(quoted, path))} {c.sql_type(kind)}" for path, kind in added)
        execute(self.spark, f"ALTER TABLE {self.name} ADD COLUMNS ({columns})")

    def upsert(self, rows: Any, query: str, matching: Matching = BY_KEY) -> None:
        """Apply the last record of each key in one commit. Applying a micro-batch again changes no row.

        Offsets order the records of one partition; timestamps decide if a key occurs in several.
        """
        merge(self.spark, self.name, rows, query, matching)

    def _derived(self, parts: Sequence[Part]) -> dict[str, Part]:
        return {} if self.has_hidden_partitioning else {each.derived: each for each in parts if each.derived}

    def _restated(self) -> dict[str, str]:
        """The properties that have to be given again when the table is replaced."""
        return {}

    def _clauses(self, parts: Sequence[Part], schema: Any, properties: Mapping[str, str]) -> str:
        named = [Part(each.transform, source_field(schema, each).name) for each in parts]
        if self.has_hidden_partitioning:
            levels = [each.in_iceberg() for each in named]
        else:
            levels = [quoted(part.derived or each.column) for part, each in zip(parts, named, strict=True)]
        partitioned = f"PARTITIONED BY ({', '.join(levels)}) " if levels else ""
        return f"USING {self._USING} {partitioned}TBLPROPERTIES {_stored(properties)}"


def overtaken_error() -> click.ClickException:
    return click.ClickException(
        "the table's offsets changed while the job ran: another job writes to it, or it was rolled back. "
        "Run one job per table, and start it again to continue from the table's offsets"
    )


def require_sound(head: Head) -> Head:
    """Raises click.ClickException for a table that lacks records or has some twice."""
    if head.stray is not None:
        raise click.ClickException(
            f"the job's commit {head.stray} does not continue the one before it: the table was rolled back or written "
            "to at that moment. Roll the table back to the version before that commit, and start the job again"
        )
    return head


def _is_encoded(key: str) -> bool:
    """Whether a property's value is stored in hexadecimal.

    Ours are, because Spark redacts a value that contains a word such as "token" or "url".
    """
    return key.startswith(_OWN) and key not in _PLAIN


def _stored(properties: Mapping[str, str]) -> str:
    return assignments({key: value.encode().hex() if _is_encoded(key) else value for key, value in properties.items()})


class DeltaTable(Table):
    """The Delta Lake table at a path."""

    _USING = "delta"
    _MARKER_SETTING = "spark.databricks.delta.commitInfo.userMetadata"
    # Spark's default, INT96, is read as nanoseconds, which end in the year 2262.
    _WRITE_SETTINGS: Mapping[str, str] = {
        "spark.sql.parquet.outputTimestampType": "TIMESTAMP_MICROS",
        "spark.databricks.delta.skipRecordingEmptyCommits": "false",
    }

    def __init__(self, spark: Any, path: str) -> None:
        require_delta(spark)
        self._files = Files(spark, path)
        super().__init__(spark, f"delta.{quoted(self._files.uri)}")

    def exists(self) -> bool:
        return has_commits(self._files)

    def read(self) -> Any:
        return self.spark.read.format("delta").load(self._files.uri)

    def add_columns(self, added: list[tuple[tuple[str, ...], Any]]) -> None:
        inner = [each for path, kind in added for each in c.nested(kind, path[-1])]
        features = []
        if any(_NEEDS_MAPPING.intersection(name) for name, _ in inner):
            features.append("'delta.columnMapping.mode' = 'name'")
        if any(isinstance(kind, t.TimestampNTZType) for _, kind in inner):
            features.append("'delta.feature.timestampNtz' = 'supported'")
        if features:
            execute(self.spark, f"ALTER TABLE {self.name} SET TBLPROPERTIES ({', '.join(features)})")
        super().add_columns(added)

    def recover(self) -> None:
        """Nothing to do: a commit is one file."""

    def can_upsert(self, column: str) -> bool:
        return "`" not in column

    def avoided(self, properties: Mapping[str, str]) -> frozenset[str]:
        has_feed = properties.get("delta.enableChangeDataFeed", "").lower() == "true"
        return frozenset(
            _CHANGE_FEED_COLUMNS * has_feed + _DELTA_MERGE_COLUMNS * (properties[MODE_PROPERTY] == "upsert")
        )

    def append(self, rows: Any, query: str, batch: int) -> None:
        options = {"txnAppId": f"odradek-{query}", "txnVersion": str(batch)}
        rows.write.format("delta").mode("append").options(**options).save(self._files.uri)

    def head(self) -> Head:
        def latest(limit: int) -> list[Any]:
            with configured(self.spark, {SUBSTITUTION: "false"}):
                history = self.spark.sql(f"DESCRIBE HISTORY {self.name} LIMIT {limit}")
            restored = f.try_element_at("operationParameters", f.lit("timestamp")).try_cast("timestamp")
            times = [f.unix_millis("timestamp").alias("millis"), f.unix_millis(restored).alias("restored_millis")]
            return list(history.select("version", "operation", "operationParameters", "userMetadata", *times).collect())

        return delta_head(latest)

    def _is_at(self, version: int | None) -> bool:
        assert version is not None
        # In this order, because Delta Lake deletes the oldest commits first.
        return not self._files.exists(commit_file(version + 1)) and self._files.exists(commit_file(version))

    def read_at(self, head: Head) -> Any:
        return self.spark.read.format("delta").option("versionAsOf", head.version).load(self._files.uri)

    def add_rows(self, rows: Any, head: Head) -> None:
        self.append(rows, "table", (head.version or 0) if head.base is None else head.base)

    def _write_after(self, head: Head, write: Callable[[], None]) -> None:
        """Run `write` as a transaction that has `head.base` as its number.

        Delta Lake skips a transaction unless its number exceeds all earlier ones, and fails a concurrent one.
        """
        self.require_base(head)
        prefix = "spark.databricks.delta.write"
        with configured(self.spark, {f"{prefix}.txnAppId": "odradek-table", f"{prefix}.txnVersion": str(head.base)}):
            write()

    def note(self) -> str | None:
        numbers = self._note_numbers()
        return self._files.read(f"{_NOTES}/{numbers[-1]}") if numbers else None

    def save_note(self, text: str) -> None:
        """Store the note in a file, because a change of properties would fail the concurrent commits of others."""
        numbers = self._note_numbers()
        step = SystemChance().randrange(1, _NOTE_STEPS)  # two runs must not write the same file
        self._files.write(f"{_NOTES}/{max(numbers, default=0) + step}", text)
        self._files.change([], [f"{_NOTES}/{each}" for each in numbers[:-3]])  # a reader may have listed the others

    def compact(self) -> int:
        # With column mapping, directories have random names.
        is_by_directory = self.partitioning and "delta.columnMapping.mode" not in self.properties()

        def partition(path: str) -> str:
            return path.rpartition("/")[0] if is_by_directory else ""

        every = self.read().inputFiles()
        counts = Counter(map(partition, every))
        paths = [unglobbed(each) for each in every if counts[partition(each)] >= MIN_FILES]
        files = self.spark.read.format("binaryFile").load(paths).select("path", "length").collect() if paths else []
        sizes = [(partition(path), length) for path, length in files]
        limit = size_limit(sizes, int(self.spark.conf.get(_SMALL_BYTES, None) or 2**30))
        if limit is None:
            return 0
        with self.writing(), configured(self.spark, {_SMALL_BYTES: str(limit)}):
            return optimize(self.spark, self._files.uri)

    def expire(self) -> None:
        # By default the listing has 10,000 tasks, however small the table is.
        tasks = self.spark.conf.get("spark.sql.shuffle.partitions")
        with configured(self.spark, {"spark.sql.sources.parallelPartitionDiscovery.parallelism": tasks}):
            execute(self.spark, f"VACUUM {self.name}")

    def _note_numbers(self) -> list[int]:
        return sorted(int(name) for name in self._files.children(_NOTES) if name.isdigit())

    def _restated(self) -> dict[str, str]:
        (detail,) = execute(self.spark, f"DESCRIBE DETAIL {self.name}")  # unlike SHOW TBLPROPERTIES, not redacted
        found = self.properties() | {key: value for key, value in detail["properties"].items() if not _is_encoded(key)}
        return {key: value for key, value in found.items() if key != "delta.columnMapping.maxColumnId"}


class IcebergTable(Table):
    """An Iceberg table in one of the session's catalogs or, without ``identifier``, the Hadoop table at a path."""

    has_hidden_partitioning = True
    _USING = "iceberg"
    _MARKER_SETTING = f"spark.sql.iceberg.snapshot-property.{_SUMMARY_KEY}"

    def __init__(self, spark: Any, path: str, identifier: str | None = None) -> None:
        if not is_connect(spark) and not class_is_there(spark, _ICEBERG_CATALOG):
            package = format_jars(ICEBERG, spark.version)[0]
            raise click.ClickException(
                f"Iceberg is not loaded in this Spark session; start it with --packages {package}"
            )
        self._files = Files(spark, path)
        if identifier is None:
            warehouse, _, directory = self._files.uri.rpartition("/")
            catalog = f"odradek_{hashlib.sha256(warehouse.encode()).hexdigest()[:16]}"
            settings = {
                "": _ICEBERG_CATALOG,
                ".type": "hadoop",
                ".warehouse": f"{warehouse}/",
                ".cache-enabled": "false",
            }
            for key, value in settings.items():
                spark.conf.set(f"spark.sql.catalog.{catalog}{key}", value)
            parts = [catalog, f"{directory}/" if _METADATA_TABLE.fullmatch(directory) else directory]
        else:
            parts = identifier.split(".")
            if len(parts) < 2 or not spark.conf.get(f"spark.sql.catalog.{parts[0]}", None):
                raise click.ClickException(
                    f"--iceberg-table {identifier}: expected CATALOG.NAMESPACE.TABLE, with the catalog configured by "
                    f"--conf spark.sql.catalog.CATALOG={_ICEBERG_CATALOG} and its settings"
                )
        # The DataFrame methods that take the table's name parse it as SQL too.
        spark.conf.set(SUBSTITUTION, "false")
        self._catalog = quoted(parts[0])
        super().__init__(spark, ".".join(map(quoted, parts)))

    def exists(self) -> bool:
        return bool(self.spark.catalog.tableExists(self.name))

    def create(self, mode: str, parts: Sequence[Part] = (), properties: Mapping[str, str] | None = None) -> None:
        own = {"write.metadata.delete-after-commit.enabled": "true", STAGING: "true"}
        super().create(mode, parts, {**own, **(properties or {})})

    def properties(self) -> dict[str, str]:
        self.spark.catalog.refreshTable(self.name)  # a catalog caches its tables, and each session has its own
        return super().properties()

    def head(self) -> Head:
        current = self.properties()["current-snapshot-id"]
        return Head(None) if current == "none" else _head_among(int(current), self._snapshots())

    def _is_at(self, version: int | None) -> bool:
        return self.properties()["current-snapshot-id"] == str(version).lower()

    def _snapshots(self) -> list[Any]:
        keys = {
            "text": _SUMMARY_KEY,
            "published": "published-wap-id",
            "source": "source-snapshot-id",
        }
        summary = [f.try_element_at("summary", f.lit(key)).alias(name) for name, key in keys.items()]
        return list(self.spark.table(f"{self.name}.snapshots").select("snapshot_id", "parent_id", *summary).collect())

    def _write_after(self, head: Head, write: Callable[[], None]) -> None:
        """Run `write` as a staged snapshot, and then publish it.

        Iceberg publishes only one of those that have the same id.
        """
        if self.properties().get(STAGING) != "true":
            self.set_properties({STAGING: "true"})
        with configured(self.spark, {"spark.wap.id": f"{_STAGE_PREFIX}{head.base}"}):
            write()
        current, snapshots = self.properties()["current-snapshot-id"], self._snapshots()
        if current != "none" and _head_among(int(current), snapshots).base != head.base:
            return
        text = self.spark.conf.get(self._MARKER_SETTING)
        if (own := next((each["snapshot_id"] for each in snapshots if each["text"] == text), None)) is None:
            raise click.ClickException(
                "the batch was not written: its snapshot expired before it was published, or this Iceberg runtime is "
                "too old to store offsets with a MERGE"
            )
        self._call("cherrypick_snapshot", f", snapshot_id => {own}")

    def read_at(self, head: Head) -> Any:
        if head.version is None:
            return self.read().limit(0)
        return self.spark.read.option("versionAsOf", head.version).table(self.name)

    def add_rows(self, rows: Any, head: Head) -> None:
        # Older runtimes take a snapshot's properties only as options.
        text = self.spark.conf.get(self._MARKER_SETTING)
        rows.writeTo(self.name).option(f"snapshot-property.{_SUMMARY_KEY}", text).append()

    def note(self) -> str | None:
        return self.properties().get(_NOTE)

    def save_note(self, text: str) -> None:
        self.set_properties({_NOTE: text})

    def expire(self) -> None:
        self._call("expire_snapshots")

    def read(self) -> Any:
        return self.spark.table(self.name)

    def avoided(self, properties: Mapping[str, str]) -> frozenset[str]:
        return frozenset(_ICEBERG_COLUMNS + _SPARK_MERGE_COLUMNS * (properties[MODE_PROPERTY] == "upsert"))

    def recover(self) -> None:
        """Repair an outdated version hint, and rename columns that have the names of Iceberg's own.

        A Hadoop table updates its hint after the commit, and readers other than Spark trust it. Earlier releases gave
        columns such names, after which Spark could not read the table.
        """
        for name in sorted(set(self.read().columns).intersection(_ICEBERG_COLUMNS)):
            execute(self.spark, f"ALTER TABLE {self.name} RENAME COLUMN {name} TO {name}_")
        names = (re.fullmatch(r"v(\d+)(\.gz)?\.metadata\.json", name) for name in self._files.children("metadata"))
        latest = max((int(found[1]) for found in names if found), default=None)
        if latest is not None and not (self._files.exists(_HINT) and self._files.read(_HINT).strip() == str(latest)):
            self._files.delete(_HINT)
            self._files.write(_HINT, str(latest))

    def append(self, rows: Any, query: str, batch: int) -> None:
        key = f"odradek.batch.{query}"
        snapshots = self.spark.table(f"{self.name}.snapshots")
        summary = snapshots.agg(f.count("*"), f.max(f.try_element_at("summary", f.lit(key)).cast("long")))
        count, last = summary.first()
        if last is not None and last >= batch:
            return
        if last is None and count:
            # Maintenance has expired the snapshots with markers, so the rows themselves show what was written.
            is_same = " AND ".join(f"s.{name} <=> t.{name}" for name in (c.TOPIC, c.PARTITION, c.OFFSET, c.TIMESTAMP))
            rows = rows.alias("s").join(self.read().alias("t"), f.expr(is_same), "left_anti")
        rows.writeTo(self.name).option(f"snapshot-property.{key}", str(batch)).append()

    def compact(self) -> int:
        row = self._call("rewrite_data_files")
        return int(row["rewritten_data_files_count"] - row["added_data_files_count"])

    def _call(self, procedure: str, arguments: str = "") -> Any:
        self.spark.catalog.refreshTable(self.name)  # batches are written through a catalog of their own
        call = f"CALL {self._catalog}.system.{procedure}(table => {sql_literal(self.name)}{arguments})"
        (row,) = execute(self.spark, call)
        return row


def _head_among(current: int, snapshots: Sequence[Any]) -> Head:
    """Find the head among an Iceberg table's snapshots.

    A staged snapshot that another's commit has overtaken is published as a copy, which lacks the marker.
    """
    texts = {str(each["snapshot_id"]): each["text"] for each in snapshots}

    def text(snapshot: Any) -> Any:
        is_copy = (snapshot["published"] or "").startswith(_STAGE_PREFIX)
        return texts.get(snapshot["source"], LOST) if is_copy else snapshot["text"]

    return iceberg_head(current, [(each["snapshot_id"], each["parent_id"], text(each)) for each in snapshots])
