"""A Delta Lake or Iceberg table: creation, new columns, and writes that a replayed micro-batch does not repeat."""

from __future__ import annotations

import hashlib
import re
from abc import ABC, abstractmethod
from typing import Any

import click
from pyspark.sql import functions as f
from pyspark.sql import types as t

from odradek.spark_jobs.jobs.delta import has_commits, optimize, require_delta
from odradek.spark_jobs.jobs.session import Files, class_is_there, is_connect
from odradek.spark_jobs.tables import columns as c
from odradek.spark_jobs.tables._upsert import merge
from odradek.spark_jobs.tables.jars import ICEBERG, format_jars
from odradek.spark_jobs.tables.sql import SUBSTITUTION, execute, quoted

MODE_PROPERTY = "odradek.mode"
_ICEBERG_CATALOG = "org.apache.iceberg.spark.SparkCatalog"
_HINT = "metadata/version-hint.text"
# Delta Lake allows these in a column's name only with column mapping, which not every reader supports.
_NEEDS_MAPPING = frozenset(" ,;{}()\n\t=")


class Table(ABC):
    """The operations that are the same SQL in both formats. ``name`` is the table's identifier in SQL."""

    def __init__(self, spark: Any, name: str) -> None:
        self._spark = spark
        self.name = name

    @abstractmethod
    def exists(self) -> bool:
        """Whether the table has been created."""

    @abstractmethod
    def create(self, mode: str) -> None:
        """Create it with the record's columns, and store the mode as a property."""

    @abstractmethod
    def read(self) -> Any:
        """Its current rows."""

    @abstractmethod
    def append(self, rows: Any, query: str, batch: int) -> None:
        """Add a micro-batch in one commit, unless that query has committed it before."""

    @abstractmethod
    def compact(self) -> int:
        """Compact small files, and return by how many their number fell."""

    @abstractmethod
    def recover(self) -> None:
        """Finish a commit that a crash interrupted."""

    def can_upsert(self, column: str) -> bool:
        """Whether the format's MERGE accepts a column of this name."""
        return True

    def mode(self) -> str | None:
        """The mode that it was created with; None for a table that something else created."""
        properties = {row[0]: row[1] for row in execute(self._spark, f"SHOW TBLPROPERTIES {self.name}")}
        return properties.get(MODE_PROPERTY)

    def add_columns(self, added: list[tuple[tuple[str, ...], Any]]) -> None:
        """Add columns and nested fields, given by path and type, in one commit."""
        columns = ", ".join(f"{'.'.join(map(quoted, path))} {c.sql_type(kind)}" for path, kind in added)
        execute(self._spark, f"ALTER TABLE {self.name} ADD COLUMNS ({columns})")

    def upsert(self, rows: Any, query: str) -> None:
        """Apply the last record of each key in one commit. Applying a micro-batch again changes no row.

        Offsets order the records of one partition; timestamps decide if a key occurs in several.
        """
        merge(self._spark, self.name, rows, query)

    def _create(self, using: str, properties: dict[str, str]) -> None:
        columns = ", ".join(f"{each.name} {c.sql_type(each.dataType)}" for each in c.RECORD)
        settings = ", ".join(f"'{key}' = '{value}'" for key, value in properties.items())
        execute(self._spark, f"CREATE TABLE {self.name} ({columns}) USING {using} TBLPROPERTIES ({settings})")


class DeltaTable(Table):
    """The Delta Lake table at a path."""

    def __init__(self, spark: Any, path: str) -> None:
        require_delta(spark)
        self._files = Files(spark, path)
        super().__init__(spark, f"delta.{quoted(self._files.uri)}")

    def exists(self) -> bool:
        return has_commits(self._files)

    def create(self, mode: str) -> None:
        self._create("delta", {MODE_PROPERTY: mode})

    def read(self) -> Any:
        return self._spark.read.format("delta").load(self._files.uri)

    def add_columns(self, added: list[tuple[tuple[str, ...], Any]]) -> None:
        inner = [each for path, kind in added for each in c.nested(kind, path[-1])]
        features = []
        if any(_NEEDS_MAPPING.intersection(name) for name, _ in inner):
            features.append("'delta.columnMapping.mode' = 'name'")
        if any(isinstance(kind, t.TimestampNTZType) for _, kind in inner):
            features.append("'delta.feature.timestampNtz' = 'supported'")
        if features:
            execute(self._spark, f"ALTER TABLE {self.name} SET TBLPROPERTIES ({', '.join(features)})")
        super().add_columns(added)

    def recover(self) -> None:
        """Nothing to do: a commit is one file."""

    def can_upsert(self, column: str) -> bool:
        return "`" not in column

    def append(self, rows: Any, query: str, batch: int) -> None:
        options = {"txnAppId": f"odradek-{query}", "txnVersion": str(batch)}
        rows.write.format("delta").mode("append").options(**options).save(self._files.uri)

    def compact(self) -> int:
        return optimize(self._spark, self._files.uri)


class IcebergTable(Table):
    """An Iceberg table in one of the session's catalogs or, without ``identifier``, the Hadoop table at a path."""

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
            parts = [catalog, directory]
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
        return bool(self._spark.catalog.tableExists(self.name))

    def create(self, mode: str) -> None:
        self._create("iceberg", {MODE_PROPERTY: mode, "write.metadata.delete-after-commit.enabled": "true"})

    def read(self) -> Any:
        return self._spark.table(self.name)

    def recover(self) -> None:
        """A Hadoop table updates its version hint after the commit. Readers other than Spark trust the hint."""
        names = (re.fullmatch(r"v(\d+)(\.gz)?\.metadata\.json", name) for name in self._files.children("metadata"))
        latest = max((int(found[1]) for found in names if found), default=None)
        if latest is not None and not (self._files.exists(_HINT) and self._files.read(_HINT).strip() == str(latest)):
            self._files.delete(_HINT)
            self._files.write(_HINT, str(latest))

    def append(self, rows: Any, query: str, batch: int) -> None:
        marker = f"odradek.batch.{query}"
        snapshots = self._spark.table(f"{self.name}.snapshots")
        summary = snapshots.agg(f.count("*"), f.max(f.try_element_at("summary", f.lit(marker)).cast("long")))
        count, last = summary.first()
        if last is not None and last >= batch:
            return
        if last is None and count:
            # Maintenance has expired the snapshots with markers, so the rows themselves show what was written.
            identity = [c.TOPIC, c.PARTITION, c.OFFSET, c.TIMESTAMP]
            rows = rows.join(self.read().select(identity), identity, "left_anti").select(*map(quoted, rows.columns))
        rows.writeTo(self.name).option(f"snapshot-property.{marker}", str(batch)).append()

    def compact(self) -> int:
        self._spark.catalog.refreshTable(self.name)  # the streaming query wrote through a catalog of its own
        literal = self.name.replace("\\", "\\\\").replace("'", "\\'")
        (row,) = execute(self._spark, f"CALL {self._catalog}.system.rewrite_data_files(table => '{literal}')")
        return int(row["rewritten_data_files_count"] - row["added_data_files_count"])
