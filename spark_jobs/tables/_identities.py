"""Gives the records and the rows of an upsert table the column that identifies them."""

from __future__ import annotations

import functools
import json
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar

import click
import pyarrow as pa
from pyspark.errors import PySparkException
from pyspark.sql import functions as f
from pyspark.sql import types as t

from odradek.schemas._identity import Headers
from odradek.schemas.errors import RecordError
from odradek.spark_jobs.schemas.apply import ERROR, spark_type
from odradek.spark_jobs.tables import columns as c
from odradek.spark_jobs.tables._keys import AUTO, LONG_BYTES, KeyReader, KeyRule
from odradek.spark_jobs.tables._upsert import Matching, detached, latest, merge_view
from odradek.spark_jobs.tables.decoding import Group, undecoded
from odradek.spark_jobs.tables.formats import Table

ID, KEY_JSON = f"{c.PREFIX}id", f"{c.PREFIX}key_json"
_OPTIONS, _DEFAULTS = "odradek.identity", "odradek.identity.defaults"
_UNSEEN, _IS_LATEST = "_unseen", "_is_latest"

Keep = Callable[[Any], Any]
"""Caches a DataFrame until the batch ends."""
State = Mapping[str, Any]


@dataclass(frozen=True)
class Keyed:
    """An upsert whose rows are identified by `rule`. It holds no session."""

    rule: KeyRule
    fields: ClassVar[tuple[pa.Field, ...]] = (pa.field(ID, pa.string()), pa.field(KEY_JSON, pa.string()))
    """The columns that it adds to the table."""

    @property
    def options(self) -> str:
        """The options that decide identities, which a table keeps for good. Empty if the key's bytes do."""
        return "" if self.rule.is_bytes else f"--key-format {self.rule.key_format}{self._id_option}"

    @property
    def _id_option(self) -> str:
        return f" --id-columns {','.join(sorted(self.rule.id_columns))}" if self.rule.id_columns else ""

    def prepare(self, table: Table) -> None:
        """Tie the table to the options, and identify the rows that have no identity. Raises click.ClickException."""
        stored = table.properties().get(_OPTIONS)
        if stored not in (None, self.options):
            needs = " and --registry" if stored == "--key-format auto" else ""
            raise click.ClickException(
                f"the table's rows are identified by {stored}{needs}; run the command that way, or use a new table"
            )
        if not self.options:
            return
        rows = table.read()
        present = {name.lower() for name in rows.columns}
        missing = [each for each in self.fields if each.name not in present]
        if stored is None and len(missing) < len(self.fields):
            name = next(each.name for each in self.fields if each not in missing)
            raise click.ClickException(f"the table has a column {name} of its own; use --key-format bytes")

        def extend() -> None:
            if stored is None:
                table.set_properties({_OPTIONS: self.options})
            if missing:
                table.add_columns([((each.name,), spark_type(each.type)) for each in missing])

        unidentified = rows if missing else rows.where(f.isnull(ID))
        if unidentified.isEmpty():
            extend()
        else:
            with table.writing():
                self._identify_rows(table, unidentified, extend)

    def groups(self, records: Any, table: Table, keep: Keep, decode: Callable[[Any], list[Group]]) -> list[Group]:
        """Every record in exactly one group. `decode` makes the groups of those that have an identity."""
        identified = self._identified(records, table, keep)
        refused = undecoded(identified.where(f.isnotnull(ERROR)), f.col(ERROR))
        return [refused, *decode(identified.where(f.isnull(ERROR)).drop(ERROR))]

    def resolve(self, table: Table, rows: Any, state: State) -> tuple[Any, Matching, State]:
        """The rows to merge, how they match the table's, and the state for the commit."""
        return rows, Matching(ID), state

    def _identified(self, records: Any, table: Table, keep: Keep) -> Any:
        """The records with `fields` and an error. The defaults of new key fields are stored before they are used."""
        added = [*self.fields, pa.field(ERROR, pa.string()), pa.field(_UNSEEN, pa.string())]
        defaults = json.loads(table.properties().get(_DEFAULTS, "{}"))
        while True:
            found = keep(extended(records, added, functools.partial(_key_reading, self.rule, dict(defaults))))
            unseen = [json.loads(each) for (each,) in sorted(collected(found.select(_UNSEEN).dropna().distinct()))]
            if not unseen:
                return found.drop(_UNSEEN)
            news = {path: default for each in unseen for path, default in each.items()}
            defaults |= news
            table.set_properties({_DEFAULTS: json.dumps(defaults)})
            if all(default is None for default in news.values()):  # as the reader assumed
                return found.drop(_UNSEEN)

    def _identify_rows(self, table: Table, unidentified: Any, extend: Callable[[], None]) -> None:
        """Identify rows that were matched by their key's bytes, and keep the latest of each identity, in one commit."""
        own = [c.TOPIC, c.PARTITION, c.OFFSET, c.TIMESTAMP, c.KEY]
        records = unidentified.select(
            *own,
            f.col(c.KEY).alias("key"),
            f.lit(None).cast("binary").alias("value"),
            f.col(c.HEADERS).alias("headers"),
        )
        kept: list[Any] = []

        def keep(rows: Any) -> Any:
            kept.append(rows.persist())
            return rows

        try:
            found = self._identified(records, table, keep)
            if (failed := found.where(f.isnotnull(ERROR)).select(*own, ERROR).first()) is not None:
                raise click.ClickException(
                    f"the table has rows that {self.options} cannot identify by their keys, such as that of "
                    f"{failed[c.TOPIC]}-{failed[c.PARTITION]} offset {failed[c.OFFSET]}: {failed[ERROR]}. "
                    "Run the command as before, or use a new table"
                )
            if self.rule.key_format == AUTO and _may_be_numbers(found):
                raise click.ClickException(
                    "the table's keys look like 64-bit numbers, of which only some decode with the registry; choose "
                    "with --key-format bytes or --key-format registry"
                )
            extend()
            names = [*own, ID, KEY_JSON]
            rows = found.select(names).union(table.read().where(f.isnotnull(ID)).select(names))
            winners = latest(rows, Matching(ID)).select(*own, f.lit(True).alias(_IS_LATEST))
            ranked = rows.alias("r").join(winners.alias("w"), f.expr(_same(own, "r", "w")), "left")
            merge_view(
                rows.sparkSession,
                table.name,
                detached(ranked.select("r.*", _IS_LATEST)),
                "identities",
                f"{_same(own, 't', 's')} WHEN MATCHED AND s.{_IS_LATEST} IS NULL THEN DELETE WHEN MATCHED AND "
                f"t.{ID} IS NULL THEN UPDATE SET {ID} = s.{ID}, {KEY_JSON} = s.{KEY_JSON}",
            )
        finally:
            for each in kept:
                each.unpersist()


def _may_be_numbers(identified: Any) -> bool:
    """Whether, of the 8-byte keys that begin like a schema id, some were decoded and others were not."""
    suspects = identified.where((f.octet_length(c.KEY) == LONG_BYTES) & f.hex(c.KEY).startswith("00"))
    return bool(suspects.select(f.isnull(KEY_JSON)).distinct().count() > 1)


def _same(names: Sequence[str], first: str, second: str) -> str:
    return " AND ".join(f"{first}.{name} <=> {second}.{name}" for name in names)


Reading = Callable[[bytes | None, bytes | None, Headers], Mapping[str, Any]]
"""From a record's key, value and headers to the values of added columns. It may raise RecordError."""


def extended(records: Any, fields: Sequence[pa.Field], start: Callable[[], Reading]) -> Any:
    """The records with more columns, among them ``ERROR``. `start` is called once in each task."""

    def work(batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        read = start()
        for batch in batches:
            results: list[Mapping[str, Any]] = []
            parts = (batch.column(name).to_pylist() for name in ("key", "value", "headers"))
            for key, value, headers in zip(*parts, strict=True):
                try:
                    results.append(read(key, value, [(each["key"], each["value"]) for each in headers or ()]))
                except RecordError as error:
                    results.append({ERROR: str(error)})
            added = [pa.array([each.get(field.name) for each in results], field.type) for field in fields]
            names = [*batch.schema.names, *(field.name for field in fields)]
            yield pa.RecordBatch.from_arrays([*batch.columns, *added], names)

    schema = t.StructType([*records.schema, *(t.StructField(each.name, spark_type(each.type)) for each in fields)])
    return records.mapInArrow(work, schema.toNullable())


def collected(summary: Any) -> list[Any]:
    """The rows of the first query on `extended` records. Raises click.ClickException if the registry fails."""
    try:
        return list(summary.collect())
    except PySparkException as error:
        found = re.search(r"errors\.(?:RegistryError|MissingPackageError): (.*)", str(error))
        if found is None:
            raise
        raise click.ClickException(found[1]) from None


def _key_reading(rule: KeyRule, defaults: Mapping[str, Any]) -> Reading:
    reader = KeyReader(rule, defaults)
    reported = 0

    def read(key: bytes | None, value: bytes | None, headers: Headers) -> Mapping[str, Any]:
        nonlocal reported
        identity, text = reader.read(key, value, headers)
        unseen = json.dumps(reader.unseen) if len(reader.unseen) > reported else None
        reported = len(reader.unseen)
        return {ID: identity, KEY_JSON: text, _UNSEEN: unseen}

    return read
