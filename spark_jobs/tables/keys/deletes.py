"""Remembers the keys that an upsert has deleted.

After partitions were added, a key's tombstone can be read before its older records in another partition.
"""

from __future__ import annotations

import functools
from typing import Any

from pyspark.sql import functions as f

from odradek.frames.records.timestamps import milliseconds_sql
from odradek.spark_jobs.tables import schema as c
from odradek.spark_jobs.tables.formats.upsert import Matching, detached, latest
from odradek.spark_jobs.tables.keys.memory import REMEMBER_MS, Memory
from odradek.timer.clock import SystemClock

_KEY = ["topic", "rule", "identity"]


def with_deletes(rows: Any, stored: Any, memory: Memory, matching: Matching, rule: str) -> Any:
    """The batch's rows without those that would bring a deleted key back. `memory` gains the batch's tombstones.

    `stored` has the table's rows. `rule` names the way in which identities are made, which a migration changes.
    """
    outline = functools.partial(_outline, identity=matching.identity, rule=rule)
    now_ms = SystemClock().wall_ms()
    tombstones = outline(rows.where(c.TOMBSTONE)).withColumn("read_millis", f.lit(now_ms))
    earlier = memory.read(tombstones) if memory.sizes else None
    if not tombstones.isEmpty():
        memory.add(tombstones, functools.partial(_needed, outline(rows), now_ms))
    if earlier is None:
        return rows
    is_older = (
        "e.partition != d.partition AND (e.millis < d.millis OR e.millis = d.millis AND e.partition < d.partition)"
    )
    is_late = " AND ".join([*(f"e.{name} = d.{name}" for name in _KEY), is_older])
    last = outline(latest(rows, matching).where(~f.col(c.TOMBSTONE)))
    late = last.alias("e").join(earlier.alias("d"), f.expr(is_late), "left_semi")
    if late.isEmpty():
        return rows
    # A key that has a row again is ordered by that row.
    deleted = detached(late.join(outline(stored), _KEY, "left_anti"))
    is_same = (rows[c.TOPIC] == deleted["topic"]) & (f.col(matching.identity).cast("binary") == deleted["identity"])
    return rows.join(deleted, is_same, "left_anti")


def _outline(rows: Any, identity: str, rule: str) -> Any:
    return rows.select(
        f.col(c.TOPIC).alias("topic"),
        f.lit(rule).alias("rule"),
        f.col(identity).cast("binary").alias("identity"),
        f.col(c.PARTITION).alias("partition"),
        f.expr(milliseconds_sql(c.PREFIX)).alias("millis"),
    )


def _needed(batch: Any, now_ms: int, deletes: Any) -> Any:
    """Select the deletes that are recent for the clock or for the batch's oldest record.

    That record shows how far a backlog has been read.
    """
    (oldest_ms,) = batch.agg(f.min("millis")).first()
    last = deletes.groupBy(*_KEY, "partition").agg(*(f.max(name).alias(name) for name in ("millis", "read_millis")))
    return last.where(f.greatest("millis", "read_millis") >= min(oldest_ms, now_ms) - REMEMBER_MS)
