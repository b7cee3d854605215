"""Writes one micro-batch to a table: decode, add columns, write dead letters, then append or upsert."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

import click
from pyspark.sql import functions as f

from odradek.schemas.registry import RegistryError
from odradek.spark_jobs.jobs.checkpoint import Checkpoint
from odradek.spark_jobs.jobs.session import Files
from odradek.spark_jobs.schemas.apply import ERROR
from odradek.spark_jobs.schemas.decoders import MissingPackageError
from odradek.spark_jobs.tables import columns as c
from odradek.spark_jobs.tables.decoding import DECODED, Group, Values, undecoded
from odradek.spark_jobs.tables.formats import Table

COMPACT_EVERY_BATCHES = 100
_RECORD = ("topic", "partition", "offset", "timestamp", "key", "value", "headers")


@dataclass
class BatchWriter:
    """The function that writes each micro-batch. It holds no session, so Spark Connect can send it to the server."""

    open_table: Callable[[Any], Table]
    path: str
    checkpoint: str
    values: Values
    upsert: bool
    dead_letters: Mapping[str, str] | None
    """The options of the sink for rejected records. Without them, such a record fails the batch."""
    compact: bool

    def __call__(self, frame: Any, batch_id: int) -> dict[str, int]:
        spark = frame.sparkSession
        table = self.open_table(spark)
        query = Checkpoint(Files(spark, self.path), self.checkpoint).query_id()
        with contextlib.ExitStack() as stack:

            def cached(rows: Any) -> Any:
                stack.callback(rows.unpersist)
                return rows.persist()

            records = cached(frame.select(*_RECORD))
            total = records.count()
            if not total:
                return {"records": 0, "dead_letters": 0}
            current = table.read().schema
            groups = [each._replace(records=cached(each.records)) for each in self._groups(records)]
            schema, groups = self._fit(table, current, groups)
            rejected = _union([each.records.where(f.isnotnull(ERROR)).drop(DECODED) for each in groups])
            failed = rejected.count()
            if failed:
                self._reject(rejected, failed, query, batch_id)
            if added := list(c.additions(current, schema)):
                table.add_columns(added)
            rows = _union([_rows(each, schema) for each in groups])
            if failed < total and self.upsert:
                table.upsert(rows, query)
            elif failed < total:
                table.append(
                    rows.repartition(c.TOPIC, c.PARTITION).sortWithinPartitions(*c.RECORD.names[:3]), query, batch_id
                )
        if self.compact and batch_id % COMPACT_EVERY_BATCHES == COMPACT_EVERY_BATCHES - 1:
            table.compact()
        return {"records": total - failed, "dead_letters": failed}

    def _groups(self, records: Any) -> list[Group]:
        """Every record in exactly one group."""
        is_keyless = f.isnull("key") & f.lit(self.upsert)
        is_decoded = f.isnotnull("value") & ~is_keyless
        others = undecoded(
            records.where(~is_decoded), f.when(is_keyless, "the record has no key, which --upsert needs")
        )
        try:
            return [others, *self.values.groups(records.where(is_decoded))]
        except (RegistryError, MissingPackageError) as error:
            raise click.ClickException(str(error)) from None

    def _fit(self, table: Table, schema: Any, groups: list[Group]) -> tuple[Any, list[Group]]:
        """The table's schema with the groups' new fields, and the groups; those that conflict with it are rejected."""
        fitted = []
        for group in groups:
            try:
                if group.schema is not None:
                    columns = c.value_columns(group.records.schema[DECODED].dataType)
                    for name in columns.names:
                        if self.upsert and not table.can_upsert(name):
                            raise c.SchemaConflictError(f"this table format cannot upsert a column named {name!r}")
                    schema = c.merged(schema, columns)
                fitted.append(group)
            except c.SchemaConflictError as error:
                fitted.append(undecoded(group.records, f"{group.schema} does not fit the table: {error}"))
        return schema, fitted

    def _reject(self, rejected: Any, count: int, query: str, batch_id: int) -> None:
        """Write records to the dead-letter topic in one transaction, which a replayed batch does not repeat."""
        ordered = rejected.repartition(1).sortWithinPartitions("topic", "partition", "offset")
        if self.dead_letters is None:
            first = ordered.first()
            raise click.ClickException(
                f"{first['topic']}-{first['partition']} offset {first['offset']}: {first[ERROR]}. Rejected records in "
                f"this batch: {count}; the batch was not written. To continue without them, add --dead-letter-topic"
            )
        sources = {"error": ERROR, "topic": "topic", "partition": "partition", "offset": "offset"}
        added = [
            f.struct(f.lit(name).alias("key"), f.col(column).cast("string").cast("binary").alias("value"))
            for name, column in sources.items()
        ]
        headers = f.concat(f.coalesce("headers", f.array()), f.array(*added))
        identity = {"odradek.write.id": f"dead-letters-{query}", "odradek.batch.id": str(batch_id)}
        options = {**self.dead_letters, "odradek.delivery": "effectively-once", **identity}
        letters = ordered.select("key", "value", headers.alias("headers"))
        letters.write.format("odradek").mode("append").options(**options).save()


def _rows(group: Group, schema: Any) -> Any:
    return c.table_rows(group.records.where(f.isnull(ERROR)), DECODED, schema)


def _union(frames: list[Any]) -> Any:
    return functools.reduce(lambda first, second: first.union(second), frames)
