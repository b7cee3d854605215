"""Applies a micro-batch to a table that has one row for each key, in one MERGE."""

from __future__ import annotations

from typing import Any

from pyspark.sql import Window
from pyspark.sql import functions as f

from odradek.spark_jobs.tables import columns as c
from odradek.spark_jobs.tables.sql import execute


def merge(spark: Any, table: str, rows: Any, query: str) -> None:
    """Apply the last record of each key to the table with that identifier in SQL."""
    in_partition = Window.partitionBy(c.TOPIC, c.KEY, c.PARTITION).orderBy(f.desc(c.OFFSET))
    across = Window.partitionBy(c.TOPIC, c.KEY).orderBy(f.desc(c.TIMESTAMP), f.desc(c.PARTITION))
    rows = rows.repartition(c.TOPIC, c.KEY)
    rank = "_" * max(map(len, rows.columns)) + "rank"
    for window in (in_partition, across):
        rows = rows.withColumn(rank, f.row_number().over(window)).where(f.col(rank) == 1).drop(rank)
    view = f"odradek_{query.replace('-', '_')}"
    is_newer = (
        f"(s.{c.PARTITION} = t.{c.PARTITION} OR s.{c.TIMESTAMP} > t.{c.TIMESTAMP} "
        f"OR (s.{c.TIMESTAMP} = t.{c.TIMESTAMP} AND s.{c.PARTITION} > t.{c.PARTITION}))"
    )
    rows.createOrReplaceTempView(view)
    execute(
        spark,
        f"MERGE INTO {table} t USING {view} s ON t.{c.TOPIC} = s.{c.TOPIC} AND t.{c.KEY} = s.{c.KEY} "
        f"WHEN MATCHED AND {is_newer} AND s.{c.TOMBSTONE} THEN DELETE "
        f"WHEN MATCHED AND {is_newer} THEN UPDATE SET * "
        f"WHEN NOT MATCHED AND NOT s.{c.TOMBSTONE} THEN INSERT *",
    )
    spark.catalog.dropTempView(view)
