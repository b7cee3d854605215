"""Reads the records after a table's offsets as the rows that the job will make of them, and keeps those on executors.

A task fetches its records, decodes each by its schema, and returns table rows and a report of the schemas that it met.
Spark must know the columns before that, so a job assumes that the table has them all. The driver then places the
schemas as `decode_batch` does, and repeats the job if that disproves the assumption.
"""

from __future__ import annotations

import contextlib
import pickle
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

import click
import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from pyspark.sql import functions as f
from pyspark.sql import types as t

from odradek.frames.schemas.decoders import Decoder
from odradek.frames.schemas.decoding import with_headers
from odradek.frames.schemas.framing import frames_of
from odradek.schemas.errors import MissingPackageError, RegistryError, UnknownSchemaError, UnsupportedSchemaError
from odradek.schemas.framing import frame_head
from odradek.schemas.registry.client import PROTOBUF, Registry, Schema
from odradek.spark_jobs.connector.reading.tasks import read_range
from odradek.spark_jobs.options.read import ReadOptions
from odradek.spark_jobs.schemas.decoding import NULL, Decode, spark_type
from odradek.spark_jobs.spark_versions import arrow_type
from odradek.spark_jobs.tables import schema as c
from odradek.spark_jobs.tables.columns import widening as w
from odradek.spark_jobs.tables.columns.decoder import DecodeForTable, grown, placed
from odradek.spark_jobs.tables.columns.decoding import FILE_SCHEMA_ID, JsonValues, RawValues, RegistryValues, type_name
from odradek.spark_jobs.tables.columns.layout import Column, Layout, layout_of
from odradek.spark_jobs.tables.formats.partitioning import refusal
from odradek.spark_jobs.tables.formats.table import Table

Decoding = RawValues | JsonValues | RegistryValues
_RECORDS_PER_TASK = 10_000
"""A smaller task costs more to start than to run."""


class Tail(NamedTuple):
    """The records after a table's offsets, as its rows.

    ``schema`` is the table's with the new fields of the accepted records, which ``rows`` has.
    """

    schema: Any
    rows: Any
    rejected: int


def read_tail(spark: Any, options: ReadOptions, work: list[Any], values: Decoding, table: Table, schema: Any) -> Tail:
    """Read the source's tasks `work` as rows of a table with this schema. Raises click.ClickException."""
    layout = layout_of(table)
    if layout.has_schema_columns:
        schema = c.merged(schema, t.StructType([t.StructField(name, t.StringType()) for name in c.SCHEMA_COLUMNS]))
    count = min(len(work), 1 + sum(each.range.size for each in work) // _RECORDS_PER_TASK)
    shares = [work[number::count] for number in range(count)]
    run = _Run(spark, table, _Job(options, shares, values, layout.root, layout.has_schema_columns, schema))
    try:
        numbers = sorted({each.number for each in run.groups})
        plans: _Plans = {number: _plan(values, number, layout) for number in numbers}
        run = run.corrected(plans, schema)
        plans = _placed(values, layout, plans, run.decoded)
    except (RegistryError, MissingPackageError) as error:
        raise click.ClickException(str(error)) from None
    plans, widest = _fitted(layout, schema, plans, run.decoded)
    run = run.corrected(plans, widest)
    run = run.corrected(*_fitted(layout, schema, plans, run.accepted))  # only an accepted record adds columns
    rejected = sum(each.values for each in run.reports) - sum(each.size for each in run.accepted)
    rows, schema = run.rows.selectExpr("row.*"), run.job.schema
    if siblings := w.new_siblings(layout):
        if overflows := w.overflows(siblings, rows):
            raise click.ClickException(f"{overflows[0]}. Run `odradek spark table` first, which names the choices")
        rows = c.conformed(rows, schema := w.drop(siblings, layout, schema))
    return Tail(schema, table.with_periods(rows), rejected)


class _Plan(NamedTuple):
    """The table's columns with those that one schema needs, and the type of its decoded values."""

    columns: Column
    kind: pa.DataType


_Plans = Mapping[int, _Plan | None]
"""By schema id or GUID. None rejects the records."""


class _Records(NamedTuple):
    """Some records of one schema."""

    first: tuple[str, int, int]
    number: int
    size: int


def _in_order(records: Sequence[_Records]) -> list[int]:
    """Return the records' schema ids, in the order of each one's first record."""
    return list(dict.fromkeys(each.number for each in sorted(records)))


def _work(values: JsonValues | RegistryValues, number: int, layout: Layout | None = None) -> Decode:
    registry: Registry
    if isinstance(values, JsonValues):
        registry, schema, message = values.registry, values.schema, None
    else:
        registry, schema = values.registry, values.schema_of(number, layout)
        message = values.message if schema.kind == PROTOBUF else None
    is_decimal = values.has_decimal_integers
    return Decode(registry, schema, message, "value", "value", NULL, None, has_decimal_integers=is_decimal)


def _plan(values: Decoding, number: int, layout: Layout) -> _Plan | None:
    """Plan the columns for one schema id, or return None if it is unknown or cannot be stored.

    Raises RegistryError, MissingPackageError and click.ClickException.
    """
    if isinstance(values, RawValues):
        return _Plan(layout.root, pa.struct([("value", pa.binary())]))
    try:
        work = _work(values, number, layout)
        columns = grown(layout, work)
        kind = DecodeForTable(**vars(work), columns=columns).arrow_type()
        c.value_columns(spark_type(kind))
    except MissingPackageError:
        raise
    except (UnknownSchemaError, UnsupportedSchemaError, c.SchemaConflictError):
        return None
    return _Plan(columns, kind)


def _placed(values: Decoding, layout: Layout, alone: _Plans, decoded: Sequence[_Records]) -> _Plans:
    """The plans of schemas that arrive together, from those that each would have alone."""
    root, firsts = layout.root, {each.number: each.first for each in sorted(decoded, reverse=True)}

    def plan(number: int) -> tuple[_Plan | None, Column]:
        found = alone[number] if layout.root is root else _plan(values, number, layout)
        return found, found.columns if found else layout.root

    return {number: found for number, found, _ in placed(layout, alone, plan, lambda number, _: firsts.get(number))}


def _fitted(layout: Layout, schema: Any, plans: _Plans, records: Sequence[_Records]) -> tuple[_Plans, Any]:
    """The plans without those that the table cannot store, and its schema with the new fields of these records."""
    plans = dict(plans)
    for number in _in_order(records):
        if (plan := plans[number]) is not None:
            try:
                schema = layout.fitted(schema, spark_type(plan.kind))
            except c.SchemaConflictError:
                plans[number] = None
    return plans, schema


@dataclass
class _Group:
    """The records of one schema in one task."""

    number: int
    plan: _Plan | None
    has_columns: bool = False
    """Whether the job's rows have a column for each field. Otherwise the records are only decoded and counted."""
    decoded: _Records | None = None


@dataclass
class _Report:
    """What one task has read. ``values`` counts the records other than tombstones."""

    groups: dict[int, _Group] = field(default_factory=dict)
    values: int = 0


@dataclass(frozen=True)
class _Job:
    """Reads the tail on the executors. It is given to ``mapInArrow``, over the numbers of the ``shares``."""

    options: ReadOptions
    shares: list[list[Any]]
    values: Decoding
    root: Column
    has_schema_columns: bool
    schema: Any
    plans: _Plans | None = None
    """The driver's. Without them, a task plans each schema as if it were the only new one."""

    def result(self) -> Any:
        """Return the Spark schema of the job's result.

        Each row has either a row of the table and the number of its schema, or a pickled `_Report`.
        """
        fields = {"row": self.schema.toNullable(), "number": t.StringType(), "report": t.BinaryType()}
        return t.StructType([t.StructField(*each) for each in fields.items()])

    def __call__(self, batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        task = _Task(self)
        for share in (self.shares[number] for batch in batches for number in batch.column(0).to_pylist()):
            for records in (batch for each in share for batch in read_range(self.options, each)):
                yield from task.rows(records)
        yield task.batch(report=pa.array([pickle.dumps(task.report)]))


class _Run:
    """A job that has run. Its rows stay on the executors."""

    def __init__(self, spark: Any, table: Table, job: _Job) -> None:
        self._spark, self._table, self.job = spark, table, job
        tasks = spark.range(0, len(job.shares), 1, len(job.shares))
        result = tasks.mapInArrow(job, job.result()).localCheckpoint(eager=False)
        found = result.selectExpr("report").where("report IS NOT NULL").collect()  # this also stores the rows
        self.reports: list[_Report] = [pickle.loads(each) for (each,) in found]
        self.groups = [each for report in self.reports for each in report.groups.values()]
        self.decoded = [each.decoded for each in self.groups if each.decoded]
        self.accepted = [each.decoded for each in self.groups if each.decoded and each.has_columns]
        self.rows = result.where("report IS NULL")
        if parts := [each for each in table.partitioning if not each.derived and each.column not in c.RECORD.names]:
            reason = refusal(parts, f.col("row"), job.schema, keeps_empty=table.has_hidden_partitioning)
            self.rows = self.rows.where(f.isnull(reason))
            first = f.expr(f"min(struct(row.{c.TOPIC}, row.{c.PARTITION}, row.{c.OFFSET}))")
            found = self.rows.where("number IS NOT NULL").groupBy("number").agg(first, f.count("*")).collect()
            self.accepted = [_Records(tuple(place), int(number), size) for number, place, size in found]

    def corrected(self, plans: _Plans, schema: Any) -> _Run:
        """Return this run if it has had these plans and columns, and otherwise a new run with them."""
        is_same = all(each.plan == plans.get(each.number) for each in self.groups)
        if is_same and c.sql_type(schema) == c.sql_type(self.job.schema):
            return self
        return _Run(self._spark, self._table, replace(self.job, plans=dict(plans), schema=schema))


class _AssumedLayout(Layout):
    """The layout on an executor, which cannot consult the table. The driver checks what it has led to."""

    def __init__(self, root: Column) -> None:
        self.root = root

    def pin(self, number: int, schema: Schema | None) -> None:
        pass

    def holds_json(self, path: tuple[str, ...]) -> bool:
        return False


class _Task:
    """Makes rows of one task's records."""

    def __init__(self, job: _Job) -> None:
        self._job, self._result = job, arrow_type(job.result())
        self._decoders: dict[int, tuple[Decode, Decoder]] = {}
        self.report = _Report()

    def rows(self, records: pa.RecordBatch) -> Iterator[pa.RecordBatch]:
        value, values = records.column("value"), self._job.values
        self.report.values += len(value) - value.null_count
        if value.null_count:
            yield self.batch(row=_row(records.filter(value.is_null()), {}))
        if isinstance(values, RegistryValues):
            value = with_headers(records, "value", "value")[0]
        else:
            value = pc.binary_join_element_wise(pa.scalar(frame_head(FILE_SCHEMA_ID)), value, pa.scalar(b""))
        for number, rows in frames_of(value).groups.items():
            if (group := self._group(number)).plan is not None:
                yield from self._decoded(group, group.plan, records.take(rows), value.take(rows))

    def _group(self, number: int) -> _Group:
        if number not in self.report.groups:
            job, group = self._job, self.report.groups.setdefault(number, _Group(number, None))
            if job.plans is not None:
                group.plan = job.plans.get(number)
            else:
                with contextlib.suppress(RegistryError, MissingPackageError):  # the driver plans again, and raises
                    group.plan = _plan(job.values, number, _AssumedLayout(job.root))
            if group.plan is not None:
                with contextlib.suppress(c.SchemaConflictError):
                    wanted = c.merged(job.schema, c.value_columns(spark_type(group.plan.kind)))
                    group.has_columns = not any(c.additions(job.schema, wanted))
        return self.report.groups[number]

    def _decoded(self, group: _Group, plan: _Plan, records: pa.RecordBatch, framed: pa.Array) -> Iterator[Any]:
        values, number = self._job.values, group.number
        fields = {"value": records.column("value")}
        if not isinstance(values, RawValues):
            if number not in self._decoders:
                for_table = DecodeForTable(**vars(_work(values, number)), columns=plan.columns)
                self._decoders[number] = for_table, for_table.new_decoder()
            work, decoder = self._decoders[number]
            decoded, errors = work.decode(decoder, framed)
            if errors:
                kept = np.delete(np.arange(len(decoded)), list(errors))
                records, decoded = records.take(kept), decoded.take(kept)
            fields = dict(zip((each.name for each in plan.kind), decoded.flatten(), strict=True))
            if self._job.has_schema_columns and isinstance(values, RegistryValues):
                texts = str(work.reader.id), type_name(work.reader, work.message)
                fields |= {
                    name: _repeated(text, len(decoded)) for name, text in zip(c.SCHEMA_COLUMNS, texts, strict=True)
                }
        if not (size := records.num_rows):
            return
        topic, partition, offset = (records.column(name)[0].as_py() for name in ("topic", "partition", "offset"))
        before = group.decoded or _Records((topic, partition, offset), number, 0)
        group.decoded = _Records(min(before.first, (topic, partition, offset)), number, before.size + size)
        if group.has_columns:
            yield self.batch(row=_row(records, fields), number=_repeated(str(number), size))

    def batch(self, **columns: pa.Array) -> pa.RecordBatch:
        """Build a batch of the job's result from these columns, with null in the others."""
        return pa.RecordBatch.from_struct_array(_padded(_struct(columns), self._result))


def _repeated(text: str | None, size: int) -> pa.Array:
    return pa.repeat(pa.scalar(text, pa.string()), size)


def _struct(fields: Mapping[str, pa.Array]) -> pa.Array:
    return pa.StructArray.from_arrays(list(fields.values()), list(fields))


def _row(records: pa.RecordBatch, fields: Mapping[str, pa.Array]) -> pa.Array:
    own = {name: records.column(name.removeprefix(c.PREFIX)) for name in c.RECORD.names if name != c.TOMBSTONE}
    return _struct({**fields, **own, c.TOMBSTONE: records.column("value").is_null()})


def _padded(array: pa.Array, kind: pa.DataType) -> pa.Array:
    """The values in a type that may have more fields, which are null. Names match in any case."""
    if array.type == kind:
        return array
    if array.type == pa.null():
        return pa.nulls(len(array), kind)
    if pa.types.is_struct(kind):
        given = {each.name.lower(): array.field(at) for at, each in enumerate(array.type)}
        fields = [_padded(given.get(each.name.lower(), pa.nulls(len(array))), each.type) for each in kind]
        return pa.StructArray.from_arrays(fields, fields=list(kind), mask=array.is_null() if array.null_count else None)
    if pa.types.is_nested(kind):
        items = [_padded(array.values, kind.field(0).type)]
        return pa.Array.from_buffers(kind, len(array), array.buffers()[:2], offset=array.offset, children=items)
    return array.cast(kind)
