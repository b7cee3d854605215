"""Turns a micro-batch of Debezium's change events into the rows that one MERGE applies."""

from __future__ import annotations

import functools
import itertools
import json
import pickle
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar, NamedTuple

import click
import pyarrow as pa
from pyspark.sql import functions as f
from pyspark.sql import types as t

from odradek.schemas._identity import Headers
from odradek.spark_jobs._driver.session import say
from odradek.spark_jobs.schemas.apply import ERROR, spark_type
from odradek.spark_jobs.tables import columns as c
from odradek.spark_jobs.tables._change_events import CREATE, DELETE, PLACEHOLDER, SNAPSHOT, TRUNCATE, EventReader
from odradek.spark_jobs.tables._connect_columns import MAYBE_DOUBLE, Type, arrow_type
from odradek.spark_jobs.tables._identities import ID, Keep, Keyed, Reading, State, collected, extended
from odradek.spark_jobs.tables._upsert import Matching, detached
from odradek.spark_jobs.tables.decoding import DECODED, Group, undecoded
from odradek.spark_jobs.tables.formats import Table
from odradek.spark_jobs.tables.sql import quoted
from odradek.timer.plurals import counted

CHANGE = f"{c.PREFIX}change"
_CHANGE_TYPE = pa.struct(
    [
        ("op", pa.string()),
        ("table", pa.string()),
        ("position", pa.string()),
        ("time", pa.timestamp("us", tz="UTC")),
        ("unavailable", pa.list_(pa.string())),
    ]
)
_OP, _TABLE, _POSITION, _TIME, _UNAVAILABLE = (f"{CHANGE}.{each.name}" for each in _CHANGE_TYPE)
_TYPES, _ROW = "_types", "_row"
_BUCKET, _IS_STORED = f"{ID}_bucket", f"{ID}_is_stored"
_BUCKETS = 256
_TRUNCATES = "truncates"
# Positions start again in a database that was restored or replaced, so beyond this distance the time decides.
_NEAR_MS = 3_600_000
_MATCHING = Matching(
    ID,
    (f"coalesce({{row}}{_TIME}, {{row}}{c.TIMESTAMP})", f"coalesce({{row}}{_POSITION}, '')"),
    f"({{row}}{_OP} = '{DELETE}')",
)


@dataclass(frozen=True)
class Debezium(Keyed):
    """An upsert of change events. Of the rule, only the registry and the id columns apply."""

    placeholder: str = PLACEHOLDER
    fields: ClassVar[tuple[pa.Field, ...]] = (pa.field(ID, pa.string()), pa.field(CHANGE, _CHANGE_TYPE))

    @property
    def options(self) -> str:
        return f"--debezium{self._id_option}"

    def groups(self, records: Any, table: Table, keep: Keep, decode: Callable[[Any], list[Group]]) -> list[Group]:
        added = [*self.fields, pa.field(_TYPES, pa.string()), pa.field(_ROW, pa.binary()), pa.field(ERROR, pa.string())]
        events = keep(extended(records, added, self._reading))
        first = f.min(f.struct("topic", "partition", "offset")).alias("first")
        shapes = sorted(collected(events.dropna(subset=_TYPES).groupBy(_TYPES).agg(first)), key=lambda each: each[1])
        groups = [undecoded(events.where(f.isnull(_TYPES)).drop(_TYPES, _ROW), f.col(ERROR))]
        for texts, types in _compatible([each[0] for each in shapes], table.read().schema):
            groups.append(Group(_typed(events.where(f.col(_TYPES).isin(texts)), types), "the change event"))
        return groups

    def resolve(self, table: Table, rows: Any, state: State) -> tuple[Any, Matching, State]:
        """A truncate goes to one partition, so rows from before it may come in later batches. The state has it."""
        is_truncate = f.col(_OP) == TRUNCATE
        last = f.max(f.when(is_truncate, f.struct(f.unix_millis(_TIME), _POSITION)))
        found = rows.groupBy(c.TOPIC, _TABLE).agg(last, f.max(f.size(_UNAVAILABLE))).collect()
        new = {(topic, name): tuple(at) for topic, name, at, _ in found if at is not None}
        truncates = {(topic, name): tuple(at) for topic, name, *at in state.get(_TRUNCATES, ())}
        truncates |= {source: max(at, truncates.get(source, at)) for source, at in new.items()}
        is_current = ~f.expr(_is_truncated(truncates).format(row=""))
        rows = rows.where(~is_truncate & is_current)
        if any((each[3] or 0) > 0 for each in found):
            rows = detached(_completed(rows, table.read().where(is_current)))
            if count := rows.where(f.size(_UNAVAILABLE) > 0).count():
                say(
                    f"{counted(count, 'change event')} had unavailable values that no earlier row has. They are null, "
                    f"and {_UNAVAILABLE} names their columns; REPLICA IDENTITY FULL prevents this"
                )
        if truncates:
            state = {**state, _TRUNCATES: [[*source, *at] for source, at in sorted(truncates.items())]}
        return rows, _MATCHING._replace(is_truncated=_is_truncated(new) if new else None), state

    def _identify_rows(self, table: Table, unidentified: Any, extend: Callable[[], None]) -> None:
        raise click.ClickException("the table has rows that were written without --debezium; use a new table")

    def _reading(self) -> Reading:
        reader = EventReader(self.rule.registry, self.rule.id_columns, self.placeholder)
        as_text = functools.lru_cache(maxsize=64)(json.dumps)

        def read(key: bytes | None, value: bytes | None, headers: Headers) -> Mapping[str, Any]:
            event = reader.read(key, value, headers)
            time = None if event.time_ms is None else event.time_ms * 1000
            change = (event.op, event.table, event.position, time, event.unavailable)
            row = {_TYPES: as_text(event.types), _ROW: pickle.dumps(event.row)} if event.types else {}
            return {ID: event.identity, CHANGE: change, **row}

        return read


def _compatible(shapes: Sequence[str], schema: Any) -> list[tuple[list[str], dict[str, Type]]]:
    """Lists of events' types, in sets that become one group, each with its columns.

    Without schemas, every combination of nulls is another list. Those that differ in the same way from the table's
    types, or else from the first ones, are one set, so a column that conflicts rejects only the events that have it.
    """
    parsed = [json.loads(each) for each in shapes]
    text_of = functools.cache(lambda kind: spark_type(arrow_type(json.loads(kind))).simpleString())
    expected = {each.name.lower(): (each.name, each.dataType.simpleString()) for each in schema}
    for name, kind in (pair for each in parsed for pair in each):
        if str(kind) not in MAYBE_DOUBLE:
            expected.setdefault(name.lower(), (name, text_of(json.dumps(kind))))
    sets: dict[frozenset[Any], tuple[list[str], dict[str, Type]]] = {}
    for shape, pairs in zip(shapes, parsed, strict=True):
        types, differences = {}, set()
        for name, kind in pairs:
            is_double = str(kind) in MAYBE_DOUBLE and expected.get(name.lower(), ("", ""))[1] == "double"
            types[name] = "double" if is_double else MAYBE_DOUBLE.get(str(kind), kind)
            own = (name, text_of(json.dumps(types[name])))
            if expected.setdefault(name.lower(), own) != own or name.lower().startswith(c.PREFIX) or "`" in name:
                differences.add(own)
        members, columns = sets.setdefault(frozenset(differences), ([], {}))
        members.append(shape)
        columns |= types
    return list(sets.values())


def _typed(events: Any, types: Mapping[str, Type]) -> Any:
    """The events with their rows as the column `DECODED`."""
    kind = arrow_type(("struct", *types.items()))
    doubles = [name for name, each in types.items() if each == "double"]

    def work(batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        for batch in batches:
            rows = [pickle.loads(each) for each in batch.column(_ROW).to_pylist()]
            for row in rows:
                row.update({name: float(row[name]) for name in doubles if row.get(name) is not None})
            yield batch.drop_columns([_ROW]).append_column(DECODED, pa.array(rows, kind))

    events = events.drop(_TYPES)
    schema = t.StructType([*events.drop(_ROW).schema, t.StructField(DECODED, spark_type(kind))])
    return events.mapInArrow(work, schema.toNullable())


def _is_truncated(truncates: Mapping[tuple[str, str], tuple[Any, ...]]) -> str:
    """SQL that is true for a row from before its table's truncate, and otherwise false."""
    cases = ["false"]
    for (topic, table), (time_ms, position) in truncates.items():
        later_ms = f"unix_millis({{row}}{_TIME}) - {time_ms}"
        cases.append(
            f"{{row}}{c.TOPIC} = {_text(topic)} AND {{row}}{_TABLE} = {_text(table)} AND "
            f"if({{row}}{_POSITION} IS NULL OR abs({later_ms}) > {_NEAR_MS}, {later_ms} < 0, "
            f"{{row}}{_POSITION} < {_text(position)})"
        )
    return f"coalesce({' OR '.join(cases)}, false)"


def _text(value: str) -> str:
    return f"CAST(X'{value.encode().hex()}' AS string)"


def _completed(rows: Any, stored: Any) -> Any:
    """The events with the values that they lack, taken from earlier events and from the stored rows."""
    names, key = list(map(quoted, rows.columns)), [c.TOPIC, ID]
    lacking = rows.where(f.size(_UNAVAILABLE) > 0)
    places = lacking.where(f.col(_OP) == CREATE).select(c.TOPIC, f.col(_POSITION).alias("position"))
    every = rows.select(*key, f.col(_POSITION).alias("position"))
    # Both rows of a change of the primary key must be in one bucket.
    moved = every.join(places, [c.TOPIC, "position"], "left_semi").select(*key, f.lit(-1).alias(_BUCKET))
    buckets = moved.union(lacking.select(*key, f.pmod(f.hash(ID), f.lit(_BUCKETS))))
    buckets = buckets.groupBy(key).agg(f.min(_BUCKET).alias(_BUCKET))
    both = rows.withColumn(_IS_STORED, f.lit(False)).union(stored.select(*names, f.lit(True)))
    involved = both.join(buckets, key).select(*names, _IS_STORED, _BUCKET)
    # applyInArrow takes a dot in a column's name for a nested field, so the columns travel by position.
    own, numbered = involved.columns, [f"_{at}" for at in range(len(involved.columns))]
    groups = involved.toDF(*numbered).groupBy(numbered[own.index(c.TOPIC)], numbered[-1])
    filled = groups.applyInArrow(lambda versions: _fill(versions.rename_columns(own)), rows.schema.toNullable())
    return rows.join(buckets, key, "left_anti").select(names).union(filled)


def _fill(versions: pa.Table) -> pa.Table:
    """The events of one bucket, complete as far as possible."""
    versions = versions.take(_order(versions))
    changes = versions.column(CHANGE).to_pylist()
    pairs = zip(versions.column(ID).to_pylist(), changes, strict=True)
    lacks = [{name.lower() for name in each["unavailable"]} for each in changes]
    found = origins(
        [Version(each, it["op"], it["position"], names) for (each, it), names in zip(pairs, lacks, strict=True)]
    )
    columns = {name: versions.column(name) for name in versions.column_names if name not in (_IS_STORED, _BUCKET)}
    for name, values in columns.items():
        if name.lower() in found:
            columns[name] = values.take(pa.array(found[name.lower()], pa.int64()))
    for at, each in enumerate(changes):
        each["unavailable"] = [name for name in each["unavailable"] if found[name.lower()][at] is None]
    columns[CHANGE] = pa.array(changes, versions.schema.field(CHANGE).type)
    is_event = pa.array([not each for each in versions.column(_IS_STORED).to_pylist()])
    return pa.table(columns).filter(is_event)


def _order(versions: pa.Table) -> list[int]:
    """For each identity the stored row, then the events by offset. A partition ranks by its first event."""
    columns = (versions.column(name).to_pylist() for name in (ID, _IS_STORED, c.PARTITION, c.OFFSET, CHANGE))
    rows = list(zip(*columns, strict=True))
    starts: dict[tuple[str, int], tuple[float, str]] = {}
    for identity, is_stored, partition, _, change in rows:
        if not is_stored and change["time"] is not None:
            start = (change["time"].timestamp(), change["position"] or "")
            starts[identity, partition] = min(start, starts.get((identity, partition), start))
    ranks = [(each[0], not each[1], starts.get((each[0], each[2]), ()), each[2], each[3]) for each in rows]
    return sorted(range(len(rows)), key=ranks.__getitem__)


class Version(NamedTuple):
    """A stored row or an event."""

    identity: str
    op: str
    position: str | None
    unavailable: Collection[str]


def origins(versions: Sequence[Version]) -> dict[str, list[int | None]]:
    """For each column that a version lacks, the index of the version with each one's value; None if there is none.

    The versions of one identity must be adjacent and in order.
    """
    previous = _previous(versions)
    found: dict[str, list[int | None]] = {}
    for name in {name for each in versions for name in each.unavailable}:
        known: dict[int | None, int | None] = {None: None}
        known |= {at: at for at, each in enumerate(versions) if name not in each.unavailable}
        for start in range(len(versions)):
            chain: list[int] = []
            at: int | None = start
            while at is not None and at not in known:
                known[at] = None  # ends a cycle
                chain.append(at)
                at = previous[at]
            known |= dict.fromkeys(chain, known[at])
        found[name] = [known[at] for at in range(len(versions))]
    return found


def _previous(versions: Sequence[Version]) -> list[int | None]:
    """The version that each one changes.

    A change of the primary key is a delete and a create at the same position, so that create continues the deleted
    row. A connector that restarts may send both again; the deleted row is then gone or newer than the change.
    """
    previous: list[int | None] = [None]
    for at, (first, second) in enumerate(itertools.pairwise(versions)):
        previous.append(at if first.identity == second.identity and first.op != DELETE else None)
    deleted: dict[str, dict[str, int]] = {}
    for each, old in zip(versions, previous, strict=False):
        if each.op == DELETE and each.position and old is not None and not _is_from(versions[old], each.position):
            deleted.setdefault(each.position, {}).setdefault(each.identity, old)
    for at, each in enumerate(versions):
        if each.op == CREATE:
            own, rows = previous[at], list(deleted.get(each.position or "", {}).values())
            is_repeated = own is not None and _is_from(versions[own], each.position)
            previous[at] = rows[0] if len(rows) == 1 else own if is_repeated else None
    return previous


def _is_from(version: Version, position: str | None) -> bool:
    """Whether a version is from that position or a later one. A snapshot's may be ahead of later changes."""
    return bool(version.op != SNAPSHOT and version.position and position and version.position >= position)
