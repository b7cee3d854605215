"""Turns a micro-batch of Debezium's change events into the rows that one MERGE applies.

Offsets order the events of a key within a partition. Across partitions the database's time does, and then its log
position, which starts again after a restore. Kafka's timestamps say only when the connector ran.
"""

from __future__ import annotations

import functools
import json
import pickle
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar

import click
import pyarrow as pa
from pyspark.sql import Window
from pyspark.sql import functions as f
from pyspark.sql import types as t

from odradek.frames.schemas.shapes import RECORD, Branch, Shape
from odradek.reporting.plurals import counted
from odradek.schemas.errors import RecordError
from odradek.schemas.identity import Headers
from odradek.spark_jobs.driver.session import Files, say
from odradek.spark_jobs.schemas.decoding import ERROR, spark_type
from odradek.spark_jobs.tables import schema as c
from odradek.spark_jobs.tables.columns.decoding import DECODED, Group, undecoded
from odradek.spark_jobs.tables.columns.layout import Column, Layout, layout_of
from odradek.spark_jobs.tables.columns.placement import place
from odradek.spark_jobs.tables.columns.stores import Store
from odradek.spark_jobs.tables.debezium.change_events import (
    CREATE,
    DELETE,
    PLACEHOLDER,
    REJECTED,
    TRUNCATE,
    EventReader,
)
from odradek.spark_jobs.tables.debezium.connect_columns import shape
from odradek.spark_jobs.tables.debezium.unavailable import (
    CHANGE,
    EVENT,
    KEPT,
    MOVED,
    MOVING,
    REFUSED,
    REMEMBERED,
    ROLE,
    STORED,
    fill,
)
from odradek.spark_jobs.tables.formats.table import Table
from odradek.spark_jobs.tables.formats.upsert import Matching, detached, rank
from odradek.spark_jobs.tables.keys.identities import ID, NEWS, IdentityFacts, Keep, Keyed, News, Reading, State
from odradek.spark_jobs.tables.keys.memory import REMEMBER_MS, Memory
from odradek.spark_jobs.tables.sql import quoted
from odradek.timer.clock import SystemClock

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
_SUBJECT = "the change event"
_BUCKET, _BUCKETS = f"{ID}_bucket", 256
_TRUNCATES = "truncates"
_HAD_PLACEHOLDERS = "placeholders"
_NEW_KEY_HEADER = "__debezium.newkey"
# Positions start again in a database that was restored or replaced, so beyond such a distance the time decides.
# PostgreSQL gives the time of the commit, and MySQL that at which the statement began, perhaps to wait for a lock.
_NEAR_MS, _NEAR_COMMIT_MS = 3_600_000, 1_000
_MATCHING = Matching(
    ID,
    (f"coalesce({{row}}{_TIME}, timestamp_millis(-1))", f"coalesce({{row}}{_POSITION}, '')"),
    f"({{row}}{_OP} = '{DELETE}')",
)


@dataclass(frozen=True)
class Debezium(Keyed):
    """An upsert of change events. Of the rule, only the registry and the id columns apply."""

    placeholder: str = PLACEHOLDER
    fields: ClassVar[tuple[pa.Field, ...]] = (
        pa.field(ID, pa.string()),
        pa.field(CHANGE, _CHANGE_TYPE),
        pa.field(KEPT, pa.map_(pa.string(), pa.string())),
    )
    _passing: ClassVar[tuple[pa.Field, ...]] = (pa.field(_TYPES, pa.string()), pa.field(_ROW, pa.binary()))

    @property
    def options(self) -> str:
        return f"--debezium{self._id_option}"

    def groups(
        self, records: Any, table: Table, keep: Keep, layout: Layout, decode: Callable[[Any], list[Group]]
    ) -> list[Group]:
        events = self._checked(records, table, keep)
        first = f.min(f.struct("topic", "partition", "offset"))
        found = sorted(events.dropna(subset=_TYPES).groupBy(_TYPES).agg(first).collect(), key=lambda each: each[1])
        rows = RowMapper(layout, [each[0] for each in found])
        others = undecoded(events.where(f.isnull(_TYPES)).drop(_TYPES, _ROW), f.col(ERROR))
        return [others, Group(_typed(events.dropna(subset=_TYPES), rows), _SUBJECT)] if found else [others]

    def resolve(
        self, table: Table, files: Files, rows: Any, rejected: Any, state: State
    ) -> tuple[Any, Matching, State]:
        """Return the rows to merge, how they match the table's, and the state for the commit.

        A truncate or a delete goes to one partition, so events from before it may come in later batches.
        """
        is_truncate = f.col(_OP) == TRUNCATE
        is_delete = (f.col(_OP) == DELETE) & f.isnotnull(_TIME)
        last = f.max(f.when(is_truncate, f.struct(f.unix_millis(_TIME), _POSITION)))
        found = (
            rows.groupBy(c.TOPIC, _TABLE).agg(last, f.bool_or(_lacks() | _is_moving()), f.bool_or(is_delete)).collect()
        )
        new = {(topic, name): tuple(at) for topic, name, at, *_ in found if at is not None}
        truncates = {(topic, name): tuple(at) for topic, name, *at in state.get(_TRUNCATES, ())}
        truncates |= {source: max(at, truncates.get(source, at)) for source, at in new.items()}
        is_current = ~f.expr(_is_truncated(truncates).format(row=""))
        memory = Memory(files, state, may_be_lost=self.is_migrating)
        stored = table.read()
        earlier, rows = memory.read(stored).where(is_current), rows.where(~is_truncate & is_current)
        has_earlier = bool(memory.sizes)
        needs_values, has_deletes = (any(each[at] for each in found) for at in (3, 4))
        refused = earlier.limit(0) if rejected is None else _as_versions(rejected, rows.schema)
        current = stored.where(is_current)
        late = _late_keys(rows.union(refused), earlier, current) if state.get(_HAD_PLACEHOLDERS) else None
        is_filled = needs_values or late is not None
        if is_filled:
            rows = detached(rows)  # its plan would be repeated for each use
        kept = [refused] * (rejected is not None) + [rows.where(is_delete)] * has_deletes
        if is_filled:
            fields = layout_of(table).root.fields_of_columns()
            rows, halves = _sorted_out(detached(_completed(rows, refused, earlier, current, late, fields)))
            kept += halves
        if has_earlier:
            rows = _not_deleted(rows, earlier)
        if kept:
            versions = functools.reduce(lambda one, other: one.union(other), kept)
            memory.add(versions, functools.partial(_needed, stored))
        own = {
            _TRUNCATES: [[*source, *at] for source, at in sorted(truncates.items())],
            **memory.state(),
            _HAD_PLACEHOLDERS: is_filled or state.get(_HAD_PLACEHOLDERS, False),
        }
        return _dated(rows), _MATCHING._replace(is_truncated=_is_truncated(new) if new else None), {**state, **own}

    def widened(self, files: Files, stored: Any, schema: Any, state: State) -> State:
        memory = Memory(files, state, may_be_lost=self.is_migrating)
        memory.convert(stored, lambda versions: c.conformed(versions, schema))
        return {**state, **memory.state()}

    def _identify_rows(self, rows: Any, keep: Keep, known: IdentityFacts) -> tuple[Any, IdentityFacts]:
        raise click.ClickException("the table has rows that were written without --debezium; use a new table")

    def _reading(self, known: IdentityFacts) -> Reading:
        reader = EventReader(self.rule.registry, self.rule.id_columns, self.placeholder, known.keys.renames)
        as_text, first = functools.lru_cache(maxsize=64)(json.dumps), News()

        def read(topic: str, key: bytes | None, value: bytes | None, headers: Headers) -> Mapping[str, Any]:
            try:
                event = reader.read(key, value, headers)
                more = {_TYPES: as_text(event.types), _ROW: pickle.dumps(event.row)} if event.types else {}
            except RecordError as error:
                event, more = reader.outline(error, key, headers), {ERROR: str(error)}
            time = None if event.time_ms is None else event.time_ms * 1000
            change = (event.op, event.table, event.position, time, event.unavailable)
            return {ID: event.identity, CHANGE: change, NEWS: first(topic, event.key_shape, None, {}), **more}

        return read


class RowMapper:
    """Puts the rows of events into the table's columns, by the rules for all values. It travels to the executors.

    `types` has each `Event.types` of the batch as JSON, in the order of their first events. The layout gains their
    columns. Without schemas, every combination of nulls is another one.
    """

    def __init__(self, layout: Layout, types: Sequence[str]) -> None:
        root = self._columns = layout.root
        own = {name.lower(): each.type for name, each in root.children.items()}
        # A field has doubles if its column has or, before it has a column, if any event has.
        self._doubles = {
            name.lower()
            for each in types
            for name, kind in json.loads(each)
            if own.get(root.name_for(name).lower(), pa.float64() if kind == "double" else None) == pa.float64()
        }
        self._conflicts: dict[str, str] = {}
        self._stores: dict[str, Store] = {}
        for each in types:
            try:
                for name, _ in json.loads(each):
                    layout.check_name(name)
                self._columns = self._placed(each)[0]
            except c.SchemaConflictError as error:
                self._conflicts[each] = f"{_SUBJECT} does not fit the table: {error}"
        layout.root = self._columns.unused()
        is_used = len(self._conflicts) < len(types)
        self.arrow_type = self._columns.arrow_type() if is_used else pa.struct([("none", pa.bool_())])

    def row(self, types: str, values: Mapping[str, Any]) -> dict[str, Any]:
        """Put an event's values into the table's columns. Raises RecordError."""
        if types in self._conflicts:
            raise RecordError(self._conflicts[types])
        if types not in self._stores:
            self._stores[types] = self._placed(types)[1]
        row: dict[str, Any] = {}
        try:
            self._stores[types](values, row)
        except (ValueError, OverflowError, TypeError) as error:
            raise RecordError(str(error)) from None
        return row

    def _placed(self, types: str) -> tuple[Column, Store]:
        fields = {name: shape(kind, is_double=name.lower() in self._doubles) for name, kind in json.loads(types)}
        return place(self._columns, Shape((Branch(RECORD, fields=fields),)), lambda _: False)


def _typed(events: Any, mapper: RowMapper) -> Any:
    """The events with their rows as the column `DECODED`, or with an error."""

    def work(batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        for batch in batches:
            rows: list[Any] = [None] * batch.num_rows
            errors: list[str | None] = [None] * batch.num_rows
            for at, (types, row) in enumerate(zip(*(batch[name].to_pylist() for name in (_TYPES, _ROW)), strict=True)):
                try:
                    rows[at] = mapper.row(types, pickle.loads(row))
                except RecordError as error:
                    errors[at] = str(error)
            kept = batch.drop_columns([_TYPES, _ROW]).append_column(DECODED, pa.array(rows, mapper.arrow_type))
            yield kept.append_column(ERROR, pa.array(errors, pa.string()))

    events = events.drop(ERROR)
    added = [t.StructField(DECODED, spark_type(mapper.arrow_type)), t.StructField(ERROR, t.StringType())]
    return events.mapInArrow(work, t.StructType([*events.drop(_TYPES, _ROW).schema, *added]).toNullable())


def _is_truncated(truncates: Mapping[tuple[str, str], tuple[Any, ...]]) -> str:
    """SQL that is true for a row from before its table's truncate, and otherwise false."""
    cases = ["false"]
    for (topic, table), (time_ms, position) in truncates.items():
        later_ms = f"unix_millis({{row}}{_TIME}) - {time_ms}"
        limit_ms = _NEAR_MS if "." in position else _NEAR_COMMIT_MS
        cases.append(
            f"{{row}}{c.TOPIC} = {_text(topic)} AND {{row}}{_TABLE} = {_text(table)} AND "
            f"if({{row}}{_POSITION} IS NOT NULL AND {later_ms} BETWEEN {-limit_ms} AND {limit_ms}, "
            f"{{row}}{_POSITION} < {_text(position)}, {later_ms} < 0)"
        )
    return f"coalesce({' OR '.join(cases)}, false)"


def _text(value: str) -> str:
    return f"CAST(X'{value.encode().hex()}' AS string)"


def _lacks() -> Any:
    return f.size(_UNAVAILABLE) > 0


def _is_incomplete_create() -> Any:
    """Return the condition for a create event that lacks values.

    Only the event for the new key of a row is one.
    """
    return (f.col(_OP) == CREATE) & _lacks()


def _kept_names() -> Any:
    return f.coalesce(f.map_keys(KEPT), f.array())


def _is_moving() -> Any:
    """Whether an event deletes the old key of a row whose key changes."""
    return (f.col(_OP) == DELETE) & f.coalesce(f.array_contains(f"{c.HEADERS}.key", _NEW_KEY_HEADER), f.lit(False))


def _as_versions(rejected: Any, schema: Any) -> Any:
    """The rejected records whose keys are known, with the table's columns."""
    known = rejected.dropna(subset=ID).withColumn(CHANGE, f.col(CHANGE).withField("op", f.lit(REJECTED)))
    return c.table_rows(undecoded(known).records, DECODED, schema)


def _not_deleted(rows: Any, earlier: Any) -> Any:
    """Drop the events that precede a delete which an earlier batch has read from another partition."""
    deletes = earlier.where(f.col(_OP) == DELETE).select(c.TOPIC, ID, c.PARTITION, CHANGE)
    is_late = (
        f"e.{c.TOPIC} = d.{c.TOPIC} AND e.{ID} = d.{ID} AND e.{c.PARTITION} != d.{c.PARTITION} AND "
        f"e.{_TIME} IS NOT NULL AND {rank(_MATCHING, 'e.')} < {rank(_MATCHING, 'd.')}"
    )
    return rows.alias("e").join(deletes.alias("d"), f.expr(is_late), "left_anti")


def _dated(rows: Any) -> Any:
    """Give each tombstone the time and position of the event before it. Without one, it affects only its partition."""
    before = Window.partitionBy(c.TOPIC, ID, c.PARTITION).orderBy(c.OFFSET)
    last = f.last(f.when(f.isnotnull(_TIME), f.col(CHANGE)), ignorenulls=True).over(before)
    dated = f.coalesce(last.withField("op", f.col(_OP)), CHANGE)
    return rows.repartition(c.TOPIC, ID).withColumn(CHANGE, dated)


def _late_keys(events: Any, earlier: Any, stored: Any) -> Any:
    """The keys of events that a placeholder in another partition may have overtaken; None if there are none."""
    own = [c.TOPIC, ID, c.PARTITION, CHANGE]
    ahead = stored.where(_lacks() | f.isnotnull(KEPT)).select(own).union(earlier.where(_is_moving()).select(own))
    is_late = (
        f"e.{c.TOPIC} = a.{c.TOPIC} AND e.{ID} = a.{ID} AND e.{c.PARTITION} != a.{c.PARTITION} AND "
        f"{rank(_MATCHING, 'e.')} < {rank(_MATCHING, 'a.')}"
    )
    found = detached(events.select(own).alias("e").join(ahead.alias("a"), f.expr(is_late), "left_semi").select(own[:2]))
    return None if found.isEmpty() else found


def _completed(rows: Any, refused: Any, earlier: Any, stored: Any, late: Any, fields: Mapping[str, str]) -> Any:
    """The result of `fill` for the keys that need it, and the other events."""
    names, key = list(map(quoted, rows.columns)), [c.TOPIC, ID]
    known = rows.union(earlier)
    creates, needy = known.where(_is_incomplete_create()), rows.where(_lacks()).select(key)
    if late is None:  # only a late event changes the values that a new key has found
        creates = creates.where(f.size(_UNAVAILABLE) > f.size(_kept_names()))
    else:
        needy = needy.union(late)
    places = rows.where(_is_moving()).union(creates).select(c.TOPIC, f.col(_POSITION).alias("position"))
    every = known.select(*key, f.col(_POSITION).alias("position"))
    # Both rows of a change of the primary key must be in one bucket.
    moved = every.join(places, [c.TOPIC, "position"], "left_semi").select(*key, f.lit(-1).alias(_BUCKET))
    buckets = moved.union(needy.select(*key, f.pmod(f.hash(ID), f.lit(_BUCKETS))))
    buckets = buckets.groupBy(key).agg(f.min(_BUCKET).alias(_BUCKET))
    both = rows.withColumn(ROLE, f.when(_is_moving(), MOVING).otherwise(EVENT))
    remembered = f.when(_is_moving(), MOVED).otherwise(REMEMBERED)
    for versions, role in ((refused, REFUSED), (earlier, remembered), (stored, STORED)):
        both = both.union(versions.select(*names, f.lit(role)))
    involved = both.join(buckets, key).select(*names, ROLE, _BUCKET)
    # applyInArrow takes a dot in a column's name for a nested field, so the columns travel by position.
    own, numbered = involved.columns, [f"_{at}" for at in range(len(involved.columns))]
    groups = involved.toDF(*numbered).groupBy(numbered[own.index(c.TOPIC)], numbered[-1])
    filled = groups.applyInArrow(
        lambda versions: fill(versions.rename_columns(own).drop_columns([_BUCKET]), fields), both.schema.toNullable()
    )
    return rows.join(buckets, key, "left_anti").select(*names, f.lit(EVENT).alias(ROLE)).union(filled)


def _sorted_out(completed: Any) -> tuple[Any, list[Any]]:
    """The rows to merge, and the halves of changes of keys, if there are any to remember.

    The event for a new key is remembered without the values that it has found, which later events make obsolete.
    """
    is_row = f.col(ROLE) != REMEMBERED
    is_new_key = (f.col(ROLE) == EVENT) & (f.col(_OP) == CREATE) & (_lacks() | f.isnotnull(KEPT))
    lacking, count = completed.agg(f.count_if(is_row & _lacks()), f.count_if(~is_row | is_new_key)).first()
    _warn_of_unavailable(lacking)
    bare = f.col(CHANGE).withField("unavailable", f.concat(_UNAVAILABLE, _kept_names()))
    halves = completed.where(~is_row | is_new_key).withColumn(CHANGE, f.when(is_row, bare).otherwise(f.col(CHANGE)))
    return completed.where(is_row).drop(ROLE), [halves.drop(ROLE)] * bool(count)


def _warn_of_unavailable(count: int) -> None:
    if count:
        say(
            f"{counted(count, 'change event')} had unavailable values that no earlier row has. They are null, "
            f"and {_UNAVAILABLE} names their columns; REPLICA IDENTITY FULL prevents this"
        )


def _needed(stored: Any, versions: Any) -> Any:
    """Select the remembered versions that are still needed.

    A rejected event matters until its row is complete again; the rest for `REMEMBER_MS` of source time.
    """
    is_delete, millis = f.col(_OP) == DELETE, f.unix_millis(_TIME)
    (newest,) = versions.agg(f.max(f.when(is_delete, millis))).first()
    # An old row that awaits its new key remains as long as the key's delete.
    of_key = f.max(millis).over(Window.partitionBy(c.TOPIC, ID))
    is_recent = (f.col(_OP) == REJECTED) | (of_key >= min(newest or 0, SystemClock().wall_ms()) - REMEMBER_MS)
    recent = versions.withColumn(ROLE, is_recent).where(ROLE).drop(ROLE)
    complete = stored.where(~_lacks()).select(c.TOPIC, ID, c.PARTITION, c.OFFSET)
    same = " AND ".join(f"v.{name} = s.{name}" for name in (c.TOPIC, ID, c.PARTITION))
    is_overwritten = f"{same} AND v.{c.OFFSET} < s.{c.OFFSET}"
    return recent.alias("v").join(
        complete.alias("s"), f.expr(f"v.{_OP} = '{REJECTED}' AND {is_overwritten}"), "left_anti"
    )
