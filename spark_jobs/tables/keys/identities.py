"""Gives the records and the rows of an upsert table the column that identifies them."""

from __future__ import annotations

import functools
import json
import re
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, ClassVar, NamedTuple

import click
import pyarrow as pa
from pyspark.errors import PySparkException
from pyspark.sql import functions as f
from pyspark.sql import types as t

from odradek.schemas.errors import RecordError, RegistryError, UnknownSchemaError
from odradek.schemas.identity import Headers
from odradek.spark_jobs.driver.session import Files, say
from odradek.spark_jobs.schemas.decoding import ERROR, spark_type
from odradek.spark_jobs.tables import schema as c
from odradek.spark_jobs.tables.columns.decoding import Group, undecoded
from odradek.spark_jobs.tables.columns.layout import Layout
from odradek.spark_jobs.tables.formats.table import Table, overtaken_error
from odradek.spark_jobs.tables.formats.upsert import BY_KEY, Matching, detached, latest, merge_view
from odradek.spark_jobs.tables.keys.contract import KEYS_PROPERTY, MAX_SHAPES, KeyContract, KeyShape, Seen
from odradek.spark_jobs.tables.keys.decoder import KeyReader, KeyRule
from odradek.spark_jobs.tables.keys.deletes import with_deletes
from odradek.spark_jobs.tables.keys.memory import Memory
from odradek.spark_jobs.tables.sql import caching, execute

ID, KEY_JSON = f"{c.PREFIX}id", f"{c.PREFIX}key_json"
OPTIONS, _DEFAULTS = "odradek.identity", "odradek.identity.defaults"
NEWS, _IS_LATEST = "_news", "_is_latest"
_BY_BYTES = "--key-format bytes"
_OWN = (c.TOPIC, c.PARTITION, c.OFFSET, c.TIMESTAMP, c.KEY)

Keep = Callable[[Any], Any]
"""Caches a DataFrame until the batch ends."""
State = Mapping[str, Any]
Reading = Callable[[str, bytes | None, bytes | None, Headers], Mapping[str, Any]]
"""From a record's topic, key, value and headers to the values of added columns. It may raise RecordError."""


@dataclass(frozen=True)
class Keyed:
    """An upsert whose rows are identified by `rule`. It holds no session."""

    rule: KeyRule
    renames: Mapping[str, str] = field(default_factory=dict, kw_only=True)
    """From the old name of a key's field to its new one."""
    is_migrating: bool = field(default=False, kw_only=True)
    fields: ClassVar[tuple[pa.Field, ...]] = (pa.field(ID, pa.string()), pa.field(KEY_JSON, pa.string()))
    """The columns that it adds to the table."""
    _passing: ClassVar[tuple[pa.Field, ...]] = ()
    """Further columns of `_reading`."""

    @property
    def options(self) -> str:
        """The options that decide identities, which a table keeps. Empty if the key's bytes do."""
        return "" if self.rule.is_bytes else f"--key-format {self.rule.key_format}{self._id_option}"

    @property
    def _id_option(self) -> str:
        return f" --id-columns {','.join(sorted(self.rule.id_columns))}" if self.rule.id_columns else ""

    def prepare(self, table: Table) -> None:
        """Tie the table to the options, and identify the rows that have no identity. Raises click.ClickException."""
        with caching() as keep, table.writing():
            properties = table.properties()
            stored = properties.get(OPTIONS)
            if stored not in (None, self.options):
                self._forget_identities(table, stored or "", keep)
            if not self.options:
                return
            rows = table.read()
            present = {name.lower() for name in rows.columns}
            missing = [each for each in self.fields if each.name not in present]
            if stored is None and len(missing) < len(self.fields):
                name = next(each.name for each in self.fields if each not in missing)
                raise click.ClickException(f"the table has a column {name} of its own; use --key-format bytes")
            if stored == self.options and KEYS_PROPERTY not in properties:  # an earlier release has decoded them all
                self._learn(
                    table, self._identified(_as_records(rows), keep, IdentityFacts.of(table), lambda _: True)[1]
                )
            known = IdentityFacts.of(table)
            known = known._replace(keys=known.keys.renamed(self.renames))
            unidentified, found = rows.where(f.isnull(ID)) if ID in present else rows, None
            if not unidentified.isEmpty():
                found, known = self._identify_rows(unidentified, keep, known)
            self._learn(table, known)
            if missing:
                table.add_columns([((each.name,), spark_type(each.type)) for each in missing])
            if found is not None:
                _store_identities(table, found)

    def groups(
        self, records: Any, table: Table, keep: Keep, layout: Layout, decode: Callable[[Any], list[Group]]
    ) -> list[Group]:
        """Every record in exactly one group. `decode` makes the groups of those that have an identity."""
        identified = self._checked(records, table, keep)
        refused = undecoded(identified.where(f.isnotnull(ERROR)), f.col(ERROR))
        return [refused, *decode(identified.where(f.isnull(ERROR)).drop(ERROR))]

    def resolve(
        self, table: Table, files: Files, rows: Any, rejected: Any, state: State
    ) -> tuple[Any, Matching, State]:
        """The rows to merge, how they match the table's, and the state for the commit. `rejected` may be None."""
        matching, memory = Matching(ID) if self.options else BY_KEY, Memory(files, state, may_be_lost=self.is_migrating)
        rows = with_deletes(rows, table.read(), memory, matching, self.options)
        return rows, matching, {**state, **memory.state()}

    def widened(self, files: Files, stored: Any, schema: Any, state: State) -> State:
        """The state for the commit that gives the table's rows, `stored`, the types of this schema."""
        return state

    def _checked(self, records: Any, table: Table, keep: Keep) -> Any:
        """The records with `fields` and an error. What they teach about the keys is stored before it is used."""
        known = IdentityFacts.of(table)
        found, learnt = self._identified(records, keep, known)
        if learnt != known:
            if IdentityFacts.of(table) not in (known, learnt):
                raise overtaken_error()
            self._learn(table, learnt)
        return found

    def _learn(self, table: Table, known: IdentityFacts) -> None:
        wanted = {OPTIONS: self.options, _DEFAULTS: json.dumps(known.defaults), KEYS_PROPERTY: known.keys.text()}
        if not wanted.items() <= table.properties().items():
            table.set_properties(wanted)

    def _identified(
        self, records: Any, keep: Keep, known: IdentityFacts, is_registered: Callable[[str], bool] | None = None
    ) -> tuple[Any, IdentityFacts]:
        """Return the records with their identities, and the facts with what these records add.

        With `is_registered`, the records are those of rows, and have whatever shapes the table has accepted.
        """
        added = [*self.fields, *self._passing, pa.field(ERROR, pa.string()), pa.field(NEWS, pa.string())]
        while True:
            found = keep(extended(records, added, functools.partial(self._reading, known)))
            firsts = sorted(collected(found.dropna(subset=NEWS).select("topic", "partition", "offset", NEWS)))
            news = [(*each[:3], *json.loads(each[3])) for each in firsts]
            seen = [
                Seen(topic, number, at, shape and KeyShape.parse(shape), certainty)
                for topic, number, at, shape, certainty, _ in news
            ]
            keys = known.keys.with_formats(seen, is_registered or self._is_registered)
            if any(each and topic not in known.keys.are_numbers for topic, each in keys.are_numbers.items()):
                known = known._replace(keys=keys)
                continue
            defaults = {path: default for *_, unseen in reversed(news) for path, default in unseen.items()}
            known = IdentityFacts({**known.defaults, **defaults}, keys)
            if all(default is None for default in defaults.values()):  # as the reader assumed
                keys = keys.with_shapes(seen, accepts_any=self.is_migrating or is_registered is not None)
                return found.drop(NEWS), known._replace(keys=keys)

    def _is_registered(self, topic: str) -> bool:
        assert self.rule.registry is not None
        try:
            self.rule.registry.by_subject(f"{topic}-key", "latest")
        except UnknownSchemaError:
            say(
                f"the registry has no subject {topic}-key, so the topic's 8-byte keys are compared as bytes, although "
                "some would decode. If they have a schema, add --key-format registry --migrate"
            )
            return False
        except RegistryError as error:
            raise click.ClickException(str(error)) from None
        return True

    def _reading(self, known: IdentityFacts) -> Reading:
        reader, first = KeyReader(self.rule, known.defaults, known.keys.renames), News()

        def read(topic: str, key: bytes | None, value: bytes | None, headers: Headers) -> Mapping[str, Any]:
            found = reader.read(key, value, headers, has_numbers=known.keys.are_numbers.get(topic, False))
            news = first(topic, found.shape, found.certainty, reader.unseen)
            return {ID: found.identity, KEY_JSON: found.json, NEWS: news}

        return read

    def _forget_identities(self, table: Table, stored: str, keep: Keep) -> None:
        """Prepare for other options. After a crash, a run with either options identifies the rows again."""
        if not self.is_migrating or any(each.startswith("--debezium") for each in (stored, self.options)):
            raise other_identity(stored, self.options)
        known = IdentityFacts({}, KeyContract())
        found, _ = self._identify_rows(table.read(), keep, known)  # changes nothing, but stops if that is impossible
        execute(table.spark, f"UPDATE {table.name} SET {ID} = NULL, {KEY_JSON} = NULL")
        if not self.options:  # rows with different id columns may have the same key
            _store_identities(table, found, is_by_bytes=True)
        self._learn(table, known)

    def _identify_rows(self, rows: Any, keep: Keep, known: IdentityFacts) -> tuple[Any, IdentityFacts]:
        """The identities of rows, from their keys alone."""
        found, known = self._identified(_as_records(rows), keep, known, self._is_registered)
        if (failed := found.where(f.isnotnull(ERROR)).select(*_OWN, ERROR).first()) is not None:
            raise click.ClickException(
                f"the table has rows that {self.options or _BY_BYTES} cannot identify by their keys, such as that of "
                f"{failed[c.TOPIC]}-{failed[c.PARTITION]} offset {failed[c.OFFSET]}: {failed[ERROR]}. "
                "Run the command as before, or use a new table"
            )
        return found, known


class IdentityFacts(NamedTuple):
    """What identities depend on, beside the options."""

    defaults: Mapping[str, Any]
    keys: KeyContract

    @classmethod
    def of(cls, table: Table) -> IdentityFacts:
        properties = table.properties()
        return cls(json.loads(properties.get(_DEFAULTS, "{}")), KeyContract.parse(properties.get(KEYS_PROPERTY)))


class News:
    """Gives the column `NEWS`, which is null for a record that says nothing new about the keys within its task."""

    def __init__(self) -> None:
        self._told: set[tuple[Any, ...]] = set()
        self._counts: Counter[str] = Counter()

    def __call__(self, topic: str, shape: KeyShape | None, certainty: str | None, unseen: State) -> str | None:
        news = (topic, shape if self._counts[topic] <= 2 * MAX_SHAPES else None, certainty, len(unseen))
        if news in self._told:
            return None
        self._told.add(news)
        self._counts[topic] += 1
        return json.dumps([*news[1:3], unseen])


def other_identity(stored: str, given: str) -> click.ClickException:
    """The error for a run whose options identify rows in another way than the table's."""
    needs = " and --registry" if stored == "--key-format auto" else ""
    is_fixed = any(each.startswith("--debezium") for each in (stored, given))
    return click.ClickException(
        f"the table's rows are identified by {stored or _BY_BYTES}{needs}; run the command that way, "
        f"{'' if is_fixed else 'add --migrate to identify them again and keep the latest row of each identity, '}"
        "or use a new table"
    )


def _as_records(rows: Any) -> Any:
    parts = (f.col(name).alias(name.removeprefix(c.PREFIX)) for name in (*_OWN, c.HEADERS))
    return rows.select(*_OWN, c.HEADERS, *parts, f.lit(None).cast("binary").alias("value"))


def _store_identities(table: Table, found: Any, *, is_by_bytes: bool = False) -> None:
    """Keep the latest row of each identity that was found, and store that unless it is the key, in one commit."""
    update = f" WHEN MATCHED AND t.{ID} IS NULL THEN UPDATE SET {ID} = s.{ID}, {KEY_JSON} = s.{KEY_JSON}"
    names = [*_OWN, c.HEADERS, ID, KEY_JSON]
    rows = found.select(names).union(table.read().where(f.isnotnull(ID)).select(names))
    winners = latest(rows, Matching(ID)).select(*_OWN, f.lit(True).alias(_IS_LATEST))
    ranked = rows.alias("r").join(winners.alias("w"), f.expr(_same("r", "w")), "left")
    merge_view(
        rows.sparkSession,
        table.name,
        detached(ranked.select("r.*", _IS_LATEST)),
        "identities",
        f"{_same('t', 's')} WHEN MATCHED AND s.{_IS_LATEST} IS NULL THEN DELETE{'' if is_by_bytes else update}",
    )


def _same(first: str, second: str) -> str:
    return " AND ".join(f"{first}.{name} <=> {second}.{name}" for name in _OWN)


def extended(records: Any, fields: Sequence[pa.Field], start: Callable[[], Reading]) -> Any:
    """The records with more columns, among them ``ERROR``. `start` is called once in each task."""

    def work(batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        read = start()
        for batch in batches:
            results: list[Mapping[str, Any]] = []
            parts = (batch.column(name).to_pylist() for name in ("topic", "key", "value", "headers"))
            for topic, key, value, headers in zip(*parts, strict=True):
                try:
                    results.append(read(topic, key, value, [(each["key"], each["value"]) for each in headers or ()]))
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
