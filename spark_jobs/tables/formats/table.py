"""What Delta Lake and Iceberg tables share: creation, new columns, and commits that carry their offsets."""

from __future__ import annotations

import functools
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from typing import Any

import click
from pyspark.sql import functions as f

from odradek.platform.chance import SystemChance, random_uuid
from odradek.spark_jobs.connector.offsets.position import Position
from odradek.spark_jobs.tables import schema as c
from odradek.spark_jobs.tables.formats.head import Head, marker
from odradek.spark_jobs.tables.formats.partitioning import Part, parse_levels, source_field
from odradek.spark_jobs.tables.formats.upsert import BY_KEY, Matching, merge
from odradek.spark_jobs.tables.sql import assignments, configured, execute, quoted

MODE_PROPERTY = "odradek.mode"
_OWN = "odradek."
_PARTITIONING, _UNPARTITIONED = "odradek.partitioning", "odradek.awaits-columns"
_PLAIN = (MODE_PROPERTY, _UNPARTITIONED)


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
        return {key: bytes.fromhex(value).decode() if is_encoded(key) else value for key, value in rows}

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


def is_encoded(key: str) -> bool:
    """Whether a property's value is stored in hexadecimal.

    Ours are, because Spark redacts a value that contains a word such as "token" or "url".
    """
    return key.startswith(_OWN) and key not in _PLAIN


def _stored(properties: Mapping[str, str]) -> str:
    return assignments({key: value.encode().hex() if is_encoded(key) else value for key, value in properties.items()})
