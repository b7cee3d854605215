"""The ``--partition-by`` option: its syntax, and the partition columns of both table formats."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any

import click
from pyspark.sql import functions as f
from pyspark.sql import types as t

from odradek.spark_jobs.tables import schema as c
from odradek.spark_jobs.tables.sql import quoted

_IDENTITY = "identity"
_UNITS = ("hour", "day", "month")
_TIMES = ("timestamp", "timestamp_ntz")
_TYPES = {
    "hour": _TIMES,
    "day": (*_TIMES, "date"),
    "month": (*_TIMES, "date"),
    _IDENTITY: ("string", "bigint", "int", "boolean", "date"),
}
_HOUR_MICROS = 3_600_000_000
# A directory is named COLUMN=VALUE, percent-encoded, and file systems allow 255 bytes.
_NAME_BYTES = 250


@dataclass(frozen=True, slots=True)
class Part:
    """One level of partitioning."""

    transform: str
    column: str

    def __str__(self) -> str:
        return f"{self.transform}({self.column})"

    @property
    def derived(self) -> str | None:
        """The column that holds the hour, day or month in Delta Lake, which has no hidden partitioning."""
        if self.transform == _IDENTITY:
            return None
        return f"{c.PREFIX}{self.column.removeprefix(c.PREFIX)}_{self.transform}"

    def in_iceberg(self) -> str:
        """The expression for PARTITIONED BY."""
        return quoted(self.column) if self.transform == _IDENTITY else f"{self.transform}s({quoted(self.column)})"

    def period(self, kind: Any) -> Any:
        """The value of `derived`, such as 2026-01-02-03. It is in UTC whatever the session's time zone."""
        name = quoted(self.column)
        day, hour = f.col(name).cast("date"), f.hour(name)
        if isinstance(kind, t.TimestampType):
            micros = f"cast(unix_micros({name}) as decimal(20))"
            hours = f.expr(f"floor({micros} / {_HOUR_MICROS})")
            day, hour = f.date_from_unix_date(f.floor(hours / 24).cast("int")), f.pmod(hours, 24).cast("int")
        if self.transform == "hour":
            return f.concat(day.cast("string"), f.lit("-"), f.lpad(hour.cast("string"), 2, "0"))
        return day.cast("string") if self.transform == "day" else f.regexp_replace(day.cast("string"), r"-\d\d$", "")


def parse_levels(texts: Iterable[str]) -> tuple[Part, ...]:
    """The levels in the option's values. Column names are case-insensitive. Raises click.UsageError."""
    parts: list[Part] = []
    for text in texts:
        wanted = text.strip().lower()
        found = re.fullmatch(rf"({'|'.join(_TYPES)})\(\s*([\w-]+)\s*\)|([\w-]+)", wanted)
        if found is None:
            raise click.UsageError(
                f"--partition-by {text!r}: expected hour, day or month, one of them with a column as in day(COLUMN), "
                "or a top-level column whose name has only letters, digits, '_' and '-'"
            )
        part = Part(wanted, c.TIMESTAMP) if wanted in _UNITS else Part(found[1] or _IDENTITY, found[2] or wanted)
        if any(each.column == part.column for each in parts):
            raise click.UsageError(f"--partition-by names the column {part.column} twice")
        parts.append(part)
    check_levels([each for each in parts if each.column in c.RECORD.names], c.RECORD)
    return tuple(parts)


def source_field(schema: Any, part: Part) -> Any:
    """The field that a level is computed from, or None."""
    return next((each for each in schema.fields if each.name.lower() == part.column), None)


def check_levels(parts: Sequence[Part], schema: Any) -> None:
    """Raise click.UsageError unless a table with this schema can be partitioned so."""
    for part in parts:
        found = source_field(schema, part)
        if found is None:
            raise click.UsageError(
                f"--partition-by {part}: the records have no column {part.column}; they have {', '.join(schema.names)}"
            )
        if found.dataType.simpleString() not in _TYPES[part.transform]:
            raise click.UsageError(
                f"--partition-by {part}: the column is {found.dataType.simpleString()}; "
                f"expected {' or '.join(_TYPES[part.transform])}"
            )


def refusal(parts: Sequence[Part], value: Any, kind: Any, *, keeps_empty: bool) -> Any:
    """A column with the reason why the fields of a decoded value cannot name a partition, else null.

    Delta Lake would read an empty string back as null.
    """
    if not isinstance(kind, t.StructType):
        value, kind = f.struct(value.alias("value")), t.StructType([t.StructField("value", kind)])
    reasons = [f.lit(None).cast("string")]
    for part in parts:
        found = source_field(kind, part)
        if part.transform != _IDENTITY or found is None or not isinstance(found.dataType, t.StringType):
            continue
        text, start = value[found.name], f"field {found.name} cannot be a partition value: it"
        size = f.length(f.url_encode(f.concat(f.lit(f"{found.name}="), f.regexp_replace(text, "[ *]", "/"))))
        reasons.append(f.when(size > _NAME_BYTES, f"{start} is too long for a directory name"))
        if not keeps_empty:
            reasons.append(f.when(text.isin("", "__HIVE_DEFAULT_PARTITION__"), f"{start} would be read as null"))
            reasons.append(f.when(text.contains("\0"), f"{start} contains a NUL character"))
    return f.coalesce(*reasons)
