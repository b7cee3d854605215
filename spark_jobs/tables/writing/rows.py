"""Turns records into the rows of a table and the records that it rejects. Nothing is written."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

import click
from pyspark.sql import functions as f
from pyspark.sql import types as t

from odradek.schemas.errors import MissingPackageError, RegistryError
from odradek.spark_jobs.schemas.decoding import ERROR, spark_type
from odradek.spark_jobs.tables import schema as c
from odradek.spark_jobs.tables.columns import widening as w
from odradek.spark_jobs.tables.columns.decoding import DECODED, Group, Values, undecoded
from odradek.spark_jobs.tables.columns.layout import Layout, layout_of, split_columns
from odradek.spark_jobs.tables.columns.stores import Path
from odradek.spark_jobs.tables.formats.partitioning import refusal
from odradek.spark_jobs.tables.formats.table import Table
from odradek.spark_jobs.tables.keys.decoder import NO_KEY
from odradek.spark_jobs.tables.keys.identities import Keyed
from odradek.spark_jobs.tables.writing.dead_letters import REASON_CHARACTERS, record_bytes

RECORD = ("topic", "partition", "offset", "timestamp", "key", "value", "headers")
_BYTES = "_record_bytes"


@dataclass(frozen=True, slots=True)
class Batch:
    """A decoded micro-batch: its rows and its rejected records.

    ``schema`` is the table's with the new fields of the ``accepted`` records, which ``rows`` has.
    """

    schema: Any
    rows: Any
    accepted: int
    rejected: Any
    failed: int
    largest: int
    """The size of the largest rejected record."""
    properties: Mapping[str, str]
    """The table's properties that need new values."""
    first: tuple[str, int, int] | None
    """The topic, partition and offset of an accepted record, if possible of one that is no tombstone."""
    warnings: tuple[str, ...] = ()
    widened: Mapping[Path, Any] = field(default_factory=dict)
    """The table's columns that have another type in ``schema``."""


def decode_batch(
    records: Any,
    values: Values,
    table: Table,
    schema: Any,
    keep: Callable[[Any], Any],
    keyed: Keyed | None,
    consent: w.Consent,
) -> Batch:
    """Decode records for a table with this schema. ``keep`` caches a DataFrame. Raises click.ClickException.

    Schemas add their columns in the order of their first decoded records, so batch boundaries do not change the result
    within a partition.
    """
    own = [each.name for each in keyed.fields] if keyed and keyed.options else []
    layout = layout_of(table, own, upsert=keyed is not None)
    if layout.has_schema_columns:
        schema = c.merged(schema, t.StructType([t.StructField(name, t.StringType()) for name in c.SCHEMA_COLUMNS]))
    decode = functools.partial(_decoded, records, values, table, keep, keyed, own, layout)
    batch = decode(schema)
    if not (siblings := w.new_siblings(layout)) or (consent.to_siblings and not consent.to_rewrite):
        return batch
    overflows = w.overflows(siblings, batch.rows)
    widened = _without_siblings(batch, overflows, table, layout, decode)
    if widened is not None and (consent.to_rewrite or not widened.widened):
        return widened
    if consent.to_siblings:
        return batch
    choices = w.choices([each.sibling for each in overflows], can_widen=widened is not None)
    raise click.ClickException(f"{overflows[0]}; the batch was not written. {choices}")


def _without_siblings(
    batch: Batch, overflows: list[w.Overflow], table: Table, layout: Layout, decode: Callable[[Any], Batch]
) -> Batch | None:
    """The batch with each value in its field's own column, which is widened for that. None if no type has them all."""
    stored, fixed, types = table.read(), {(each.column,) for each in table.partitioning}, {}
    while overflows:
        schema = w.drop(w.new_siblings(layout), layout, batch.schema)
        for sibling, _ in overflows:
            if not sibling.can_replace_own() or tuple(map(str.lower, sibling.own_path)) in fixed:
                return None
            schema = w.widen(sibling, layout, schema)
            if w.has_column(stored, sibling.own_path):
                types[sibling.own_path] = spark_type(sibling.column.type)
        batch = decode(schema)
        overflows = w.overflows(w.new_siblings(layout), batch.rows)
    if not w.is_exact(stored, types):
        return None
    schema = w.drop(w.new_siblings(layout), layout, batch.schema)
    rows, changed, warnings = c.conformed(batch.rows, schema), layout.changed_properties(), split_columns(layout.root)
    return replace(batch, schema=schema, rows=rows, properties=changed, warnings=tuple(warnings), widened=types)


def _decoded(
    records: Any,
    values: Values,
    table: Table,
    keep: Callable[[Any], Any],
    keyed: Keyed | None,
    own: list[str],
    layout: Layout,
    schema: Any,
) -> Batch:
    """Decode records into a `Batch`, with the sibling columns that the schemas may need.

    `own` has the columns that identify rows, unless the key does.
    """
    decode = functools.partial(_groups, values=values, upsert=keyed is not None and not own, layout=layout)
    decoded = keyed.groups(records, table, keep, layout, decode) if keyed and own else decode(records)
    whole = [_checked(table, each) for each in decoded]
    groups = [each._replace(records=keep(_without_values(rows))) for each, rows in zip(decoded, whole, strict=True)]
    usable: list[Group] = []
    firsts = []
    accepted = failed = largest = 0
    for found in sorted(_summaries(groups), key=lambda each: tuple(each["first"] or ())):
        group, good = groups[found["group"]], found["records"] - found["failed"]
        try:
            if good and group.schema is not None:
                schema = layout.fitted(schema, group.records.schema[DECODED].dataType)
        except c.SchemaConflictError as error:
            reason = f.coalesce(ERROR, f.lit(f"{group.schema} does not fit the table: {error}"))
            groups[found["group"]] = Group(whole[found["group"]].withColumn(ERROR, reason), None)
            good = 0
        accepted, failed = accepted + good, failed + found["records"] - good
        largest = max(largest, (found["largest_failed"] or 0) if good else found["largest"])
        if good:
            usable.append(group)
            firsts.append((group.schema is None, tuple(found["first"])))
    usable = usable or [undecoded(records.limit(0))]
    rows = [c.table_rows(each.records.where(f.isnull(ERROR)), DECODED, schema) for each in usable]
    reason = f.substring(ERROR, 1, REASON_CHARACTERS).alias(ERROR)
    rejected = _union([each.records.where(f.isnotnull(ERROR)).select(*RECORD, *own, reason) for each in groups])
    first = min(firsts)[1] if firsts else None
    changed, warnings = layout.changed_properties(), tuple(split_columns(layout.root))
    return Batch(schema, _union(rows), accepted, rejected, failed, largest, changed, first, warnings)


def _groups(records: Any, values: Values, upsert: bool, layout: Layout) -> list[Group]:
    """Every record in exactly one group."""
    is_keyless = f.isnull("key") & f.lit(upsert)
    is_decoded = f.isnotnull("value") & ~is_keyless
    others = undecoded(records.where(~is_decoded), f.when(is_keyless, NO_KEY))
    try:
        return [others, *groups_of(values, records.where(is_decoded), layout)]
    except (RegistryError, MissingPackageError) as error:
        raise click.ClickException(str(error)) from None


def groups_of(values: Values, records: Any, layout: Layout) -> Iterator[Group]:
    """The groups of any `Values`, also of a caller's class that was written for a release without layouts."""
    takes_layout = "layout" in inspect.signature(values.groups).parameters
    return values.groups(records, layout) if takes_layout else values.groups(records)


def _checked(table: Table, group: Group) -> Any:
    """The group's records, with an error for those whose values cannot name a partition."""
    if group.schema is None or not table.partitioning:
        return group.records
    kind = group.records.schema[DECODED].dataType
    reason = refusal(table.partitioning, f.col(DECODED), kind, keeps_empty=table.has_hidden_partitioning)
    return group.records.withColumn(ERROR, f.coalesce(ERROR, reason))


def _without_values(records: Any) -> Any:
    """The records with their sizes, and with an empty value in place of each that is decoded."""
    is_needless = f.isnull(ERROR) & f.isnotnull("value")
    value = f.when(is_needless, f.lit(b"")).otherwise(f.col("value"))
    return records.withColumn(_BYTES, record_bytes()).withColumn("value", value)


def _summaries(groups: list[Group]) -> list[Any]:
    """The counts and sizes of each group that has records, and the place of its first decoded record."""
    place, is_failed = f.struct("topic", "partition", "offset"), f.isnotnull(ERROR)
    columns = [f.when(~is_failed, place).alias("place"), is_failed.alias("is_failed"), f.col(_BYTES).alias("bytes")]
    parts = [each.records.select(f.lit(number).alias("group"), *columns) for number, each in enumerate(groups)]
    summary = (
        _union(parts)
        .groupBy("group")
        .agg(
            f.count("*").alias("records"),
            f.count_if("is_failed").alias("failed"),
            f.min("place").alias("first"),
            f.max("bytes").alias("largest"),
            f.max(f.when(f.col("is_failed"), f.col("bytes"))).alias("largest_failed"),
        )
    )
    return list(summary.collect())


def _union(frames: list[Any]) -> Any:
    return functools.reduce(lambda first, second: first.union(second), frames)
