"""A table in Iceberg's format.

pyiceberg 0.12 reads a null array of structs as an empty one.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import click
from pyspark.sql import functions as f

from odradek.spark_jobs.driver.session import Files, class_is_there, is_connect
from odradek.spark_jobs.tables import schema as c
from odradek.spark_jobs.tables.formats.head import LOST, Head, iceberg_head
from odradek.spark_jobs.tables.formats.partitioning import Part
from odradek.spark_jobs.tables.formats.table import MODE_PROPERTY, Table
from odradek.spark_jobs.tables.jars.selection import ICEBERG, format_jars
from odradek.spark_jobs.tables.sql import SUBSTITUTION, configured, execute, quoted, sql_literal

_NOTE = "odradek.progress"
_SUMMARY_KEY = "odradek.commit"
_ICEBERG_CATALOG = "org.apache.iceberg.spark.SparkCatalog"
_HINT = "metadata/version-hint.text"
STAGING, _STAGE_PREFIX = "write.wap.enabled", "odradek-after-"
_ICEBERG_COLUMNS = ("_file", "_pos", "_deleted", "_spec_id", "_partition", "_row_id", "_last_updated_sequence_number")
_SPARK_MERGE_COLUMNS = ("__row_operation", "__row_from_source", "__row_from_target", "__row_id")
# Where no table has such a name yet, a catalog takes it for a part of another table.
_METADATA_TABLE = re.compile(
    r"(all_)?((data_|delete_)?files|manifests|entries)|history|snapshots|refs|partitions|position_deletes|"
    r"metadata_log_entries",
    re.IGNORECASE,
)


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
