"""Applies a micro-batch to a table that has one row for each key, in one MERGE.

Delta Lake rejects upserts with a backtick in a top-level column's name.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from pyspark.sql import Window
from pyspark.sql import functions as f

from odradek.frames.records.timestamps import milliseconds_sql
from odradek.spark_jobs.tables import schema as c
from odradek.spark_jobs.tables.sql import execute


class Matching(NamedTuple):
    """How rows are matched and ordered. In the SQL expressions, ``{row}`` stands for a table's alias and a dot."""

    identity: str = c.KEY
    """The column that identifies a row within its topic."""
    order: tuple[str, ...] = (milliseconds_sql(f"{{row}}{c.PREFIX}"),)
    """What orders records of different partitions. None of them is null."""
    is_delete: str = f"{{row}}{c.TOMBSTONE}"
    is_truncated: str | None = None
    """True for the table's rows that are deleted whether or not the batch has their key."""


BY_KEY = Matching()


def merge(spark: Any, table: str, rows: Any, query: str, matching: Matching) -> None:
    """Apply the last record of each key to the table with that identifier in SQL."""
    is_newer = f"s.{c.PARTITION} = t.{c.PARTITION} OR {rank(matching, 's.')} > {rank(matching, 't.')}"
    truncate = ""
    if matching.is_truncated is not None:
        is_truncated = matching.is_truncated.format(row="t.")
        is_newer += f" OR {is_truncated}"
        truncate = f" WHEN NOT MATCHED BY SOURCE AND {is_truncated} THEN DELETE"
    is_delete = matching.is_delete.format(row="s.")
    merge_view(
        spark,
        table,
        latest(rows, matching),
        query,
        f"t.{c.TOPIC} = s.{c.TOPIC} AND t.{matching.identity} = s.{matching.identity} "
        f"WHEN MATCHED AND ({is_newer}) AND {is_delete} THEN DELETE "
        f"WHEN MATCHED AND ({is_newer}) THEN UPDATE SET * "
        f"WHEN NOT MATCHED AND NOT {is_delete} THEN INSERT *{truncate}",
    )


def latest(rows: Any, matching: Matching) -> Any:
    """The last row of each identity. Offsets order the rows of one partition, and `Matching.order` the rest."""
    in_partition = Window.partitionBy(c.TOPIC, matching.identity, c.PARTITION).orderBy(f.desc(c.OFFSET))
    across = Window.partitionBy(c.TOPIC, matching.identity).orderBy(f.expr(rank(matching, "")).desc())
    rows = rows.repartition(c.TOPIC, matching.identity)
    number = "_" * max(map(len, rows.columns)) + "rank"
    for window in (in_partition, across):
        rows = rows.withColumn(number, f.row_number().over(window)).where(f.col(number) == 1).drop(number)
    return rows


def detached(rows: Any) -> Any:
    """Rows that were computed from the table, as the source of a MERGE.

    Spark 4.1 cannot plan a MERGE from a temporary view that reads an Iceberg table.
    """
    return rows.localCheckpoint()


def merge_view(spark: Any, table: str, rows: Any, name: str, clauses: str) -> None:
    """Run a MERGE of the rows, as ``s``, into the table, as ``t``. `clauses` is all that follows ON."""
    view = f"odradek_{name.replace('-', '_')}"
    rows.createOrReplaceTempView(view)
    try:
        execute(spark, f"MERGE INTO {table} t USING {view} s ON {clauses}")
    finally:
        spark.catalog.dropTempView(view)


def rank(matching: Matching, row: str) -> str:
    """SQL for what orders rows of different partitions."""
    parts = [*(each.format(row=row) for each in matching.order), f"{row}{c.PARTITION}"]
    return "named_struct(" + ", ".join(f"'_{at}', {each}" for at, each in enumerate(parts)) + ")"
