"""Reads topics from the table that ``odradek spark table`` keeps of them, and only the newest records from Kafka."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Literal

import click
from pyspark.sql import functions as f
from pyspark.sql import types as t

from odradek.frames.schemas.decoding import asks_for_decimals
from odradek.reporting.plurals import counted
from odradek.spark_jobs.connector.cluster import ClusterMetadata, data_loss_reporter
from odradek.spark_jobs.connector.offsets.position import INITIAL, Position
from odradek.spark_jobs.connector.offsets.resolve import earliest
from odradek.spark_jobs.connector.patches.interpreter import use_drivers_python
from odradek.spark_jobs.connector.reading.packing import unpacked
from odradek.spark_jobs.connector.reading.stream import StreamPlanner
from odradek.spark_jobs.connector.reading.tasks import tasks
from odradek.spark_jobs.driver.batches import with_defaults
from odradek.spark_jobs.driver.checkpoint import Checkpoint
from odradek.spark_jobs.driver.session import Files
from odradek.spark_jobs.jobs.table import ROLLBACK_ADVICE, checkpoint_name
from odradek.spark_jobs.options.checks import OptionError
from odradek.spark_jobs.options.read import ReadOptions
from odradek.spark_jobs.schemas.outages import open_for_query
from odradek.spark_jobs.spark_versions import ReadAllAvailable
from odradek.spark_jobs.tables import schema as c
from odradek.spark_jobs.tables.columns.decoding import JsonValues, RawValues, RegistryValues
from odradek.spark_jobs.tables.columns.layout import layout_of, split_columns
from odradek.spark_jobs.tables.formats.table import Table
from odradek.spark_jobs.tables.jars.selection import DELTA, ICEBERG
from odradek.spark_jobs.tables.progress import locate
from odradek.spark_jobs.tables.sql import SUBSTITUTION, configured, quoted
from odradek.spark_jobs.tables.tail import Decoding, read_tail
from odradek.spark_jobs.tables.views import open_view
from odradek.spark_jobs.tables.writing.contract import check_values
from odradek.timer.clock import SystemClock

if TYPE_CHECKING:
    from pyspark.sql import DataFrame, SparkSession

logger = logging.getLogger("spark_jobs.history")

_NOT_ALLOWED = ("assign", "columns", "includeheaders", "starting", "ending", "odradek.group.")


def read_history(
    spark: SparkSession,
    path: str,
    options: Mapping[str, str],
    *,
    format: Literal["delta", "iceberg"],
    iceberg_table: str | None = None,
    registry: str | None = None,
    json_schema: str | None = None,
    message: str | None = None,
    user: str | None = None,
    password: str | None = None,
    ca: str | None = None,
    context: str | None = None,
    json_integers: str = "bigint",
) -> DataFrame:
    """The current version of the append table at ``path``, followed by the records that its topics have received since.

    ``options`` are those of the source, with the brokers and ``subscribe`` or ``subscribePattern``. The other arguments
    are those that the table is written with; ``json_schema`` is the schema's text. The newest records are read and
    decoded by this call, so every query on the result sees the same rows. Those that the job would reject are left out.

    Raises ValueError (also as OptionError), RegistryError, SubscriptionError, and DataLossError if records after the
    table are gone.
    """
    if format not in (DELTA, ICEBERG) or (iceberg_table is not None and format != ICEBERG):
        raise ValueError(f"format is {format!r}; expected 'delta' or 'iceberg', and the latter with iceberg_table")
    if registry is not None and json_schema is not None:
        raise ValueError("registry and json_schema cannot be combined")
    for name in options:
        if name.lower().startswith(_NOT_ALLOWED):
            raise OptionError(f"option {name} is not valid in read_history; filter the DataFrame instead")
    read = replace(ReadOptions.parse(with_defaults(options), streaming=False), rollback_advice=ROLLBACK_ADVICE)
    is_decimal = asks_for_decimals(json_integers)
    values: Decoding = RawValues() if json_schema is None else JsonValues(json_schema, is_decimal)
    if registry is not None:
        found = open_for_query(registry, user=user, password=password, ca=ca, context=context)
        values = RegistryValues(found, message, is_decimal)
    use_drivers_python()
    try:
        with configured(spark, {SUBSTITUTION: "false"}):
            files = Files(spark, path.rstrip("/"))
            opened = open_view(format, files.uri, iceberg_table, spark, Checkpoint(files, checkpoint_name(format)))
            name = iceberg_table or path
            if opened is None:
                raise ValueError(f"there is no {format} table at {name}; `odradek spark table` creates one")
            if (mode := opened.table.mode()) == "upsert":
                raise ValueError(f"{name} is an upsert table, which has no history of records; read it directly")
            if mode != "append":
                raise ValueError(f"{name} is not a table of `odradek spark table`")
            return _joined(spark, opened.table, opened.reached, read, values)
    except click.ClickException as error:
        raise ValueError(error.message) from None


def _joined(spark: Any, table: Table, reached: Position | None, options: ReadOptions, values: Decoding) -> DataFrame:
    head, note = locate(spark, table, options, reached)
    stored: DataFrame = table.read_at(head)
    typed = [each for each in stored.schema if not each.name.startswith(c.PREFIX)]
    if isinstance(values, RawValues) and any((each.name, each.dataType) != ("value", t.BinaryType()) for each in typed):
        raise ValueError("the table has decoded columns; pass the registry or json_schema that it is written with")
    check_values(table, values)
    for warning in split_columns(layout_of(table).root):
        logger.warning("%s", warning)
    start = note.position
    if start is not None:
        wanted = {each: at for each, at in start.offsets.items() if options.subscription.matches(each[0])}
        if others := {topic for topic, _ in start.whole().offsets if not options.subscription.matches(topic)}:
            stored = stored.where(~f.col(c.TOPIC).isin(sorted(others)))
        ids = {topic: known for topic, known in start.topic_ids.items() if topic not in others}
        start = Position(wanted, ids, left=start.left)
    if not (work := _tasks(options, start)):
        return stored
    tail = read_tail(spark, options, work, values, table, stored.schema)
    if tail.rejected:
        logger.warning("left out %s after the table's offsets", counted(tail.rejected, "rejected record"))
    return _widened(stored, tail.schema).union(tail.rows)


def _tasks(options: ReadOptions, start: Position | None) -> list[Any]:
    """Return the tasks that would read the job's next batch."""
    with ClusterMetadata(options) as metadata:
        if start is None or not start.offsets:
            metadata.partitions(options)  # a topic that neither the table nor the cluster has is an error
        planner = StreamPlanner(options, metadata, SystemClock(), is_batch=True)
        begin = INITIAL if start is None else start.to_json()
        end = planner.latest_offset(begin, ReadAllAvailable())
        ranges = planner.ranges(begin, end)
        if not ranges:
            return []
        firsts = earliest(metadata, [each.place for each in ranges])
        for each in ranges:
            if (first := firsts[each.topic, each.partition]) > each.start:
                data_loss_reporter(options, logger.warning)(
                    f"the table ends at offset {each.start} of {each.topic}-{each.partition}, and the topic now starts "
                    f"at {first}"
                )
        return [
            part for each in tasks(metadata, options, ranges, Position.parse(end).topic_ids) for part in unpacked(each)
        ]


def _widened(rows: DataFrame, schema: Any) -> DataFrame:
    """The table's rows with null in the fields that only newer records have."""
    if not any(c.additions(rows.schema, schema)):
        return rows
    own = [f.col(name).alias(name.removeprefix(c.PREFIX)) for name in c.RECORD.names]
    value = f.when(~f.col(c.TOMBSTONE), True).alias("value")
    records = rows.select(*own, value, f.struct(*map(quoted, rows.columns)).alias("row"))
    widened: DataFrame = c.table_rows(records, "row", schema)
    return widened


__all__ = ["read_history"]
