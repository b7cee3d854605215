"""The options that a table keeps: its partitioning, its properties and its retention."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

import click

from odradek.client.times import parse_duration
from odradek.spark_jobs.tables.formats.iceberg_table import STAGING
from odradek.spark_jobs.tables.formats.partitioning import Part, parse_levels
from odradek.spark_jobs.tables.formats.table import Table
from odradek.spark_jobs.tables.jars.selection import DELTA

_DELTA_RETENTION, _ICEBERG_RETENTION = "delta.deletedFileRetentionDuration", "history.expire.max-snapshot-age-ms"
_HOUR_MS = 3_600_000
# Spark takes these for clauses of CREATE TABLE, and does not store them as properties.
_RESERVED = frozenset({"collation", "comment", "external", "location", "owner", "path", "provider"})
_REDACTED = "*********(redacted)"


@dataclass(frozen=True, slots=True)
class Settings:
    """A table's partitioning, properties and retention.

    An option that is not given leaves an existing table as it is.
    """

    partitioning: tuple[Part, ...] = ()
    properties: Mapping[str, str] = field(default_factory=dict)
    retention: Mapping[str, str] = field(default_factory=dict)
    """The format's property for ``--retention``."""

    @classmethod
    def parse(
        cls, kind: str, partition_by: Sequence[str], properties: Mapping[str, str], retention: str | None
    ) -> Settings:
        """Validate the options. Raises click.UsageError."""
        for key in properties:
            if key.lower() in (*_RESERVED, STAGING) or key.lower().startswith("odradek."):
                raise click.UsageError(f"--table-property {key} is reserved")
        kept = {} if retention is None else _retention(kind, retention)
        for key in kept:
            if key.lower() in map(str.lower, properties):
                raise click.UsageError(f"--retention sets {key}; remove that --table-property")
        return cls(parse_levels(partition_by), properties, kept)

    def create(self, table: Table, mode: str) -> None:
        """Create the table."""
        table.create(mode, self.partitioning, {**self.properties, **self.retention})

    def apply(self, table: Table) -> None:
        """Check an existing table, and give it the retention if it has none. Raises click.ClickException."""
        is_different = bool(self.partitioning) and self.partitioning != table.partitioning
        if is_different and not table.awaits_columns():  # the first records may show that a name was mistyped
            found = " ".join(f"--partition-by '{each}'" for each in table.partitioning)
            raise click.ClickException(
                f"the table was created {f'with {found}' if found else 'without --partition-by'}; "
                "run the command the same way, or use a new table"
            )
        stored = {key.lower(): value for key, value in table.properties().items()}
        for key, value in {**self.properties, **self.retention}.items():
            current = stored.get(key.lower())
            if current is None and key in self.retention:
                table.set_properties(self.retention)
            elif current is None or (current != _REDACTED and _comparable(current) != _comparable(value)):
                option = "--retention" if key in self.retention else "--table-property"
                raise click.ClickException(
                    f"{option} asks for {key}={value}, but the table has {current or 'no such property'}; "
                    "remove the option, or change the table with ALTER TABLE ... SET TBLPROPERTIES"
                )
        if is_different:
            table.await_instead(self.partitioning)


def _retention(kind: str, text: str) -> dict[str, str]:
    milliseconds = parse_duration(text)
    if milliseconds is None or milliseconds % _HOUR_MS:
        raise click.UsageError(f"--retention is {text!r}; expected hours or days, such as 12h or 7d")
    hours = milliseconds // _HOUR_MS
    return (
        {_DELTA_RETENTION: f"interval {hours} hours"} if kind == DELTA else {_ICEBERG_RETENTION: str(hours * _HOUR_MS)}
    )


def retention_ms(properties: Mapping[str, str]) -> int | None:
    """The retention in a table's properties, if it has the form that ``--retention`` gives it."""
    delta, iceberg = _comparable(properties.get(_DELTA_RETENTION, "")), properties.get(_ICEBERG_RETENTION, "")
    return delta if isinstance(delta, int) else int(iceberg) if iceberg.isdigit() else None


def _comparable(value: str) -> str | int:
    """The milliseconds of an interval, however it is written; any other value as it is."""
    milliseconds = parse_duration(value.strip().lower().removeprefix("interval "))
    return value if milliseconds is None else milliseconds
