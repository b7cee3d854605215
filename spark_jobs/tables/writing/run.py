"""Takes a table through its topics, batch by batch.

This is no streaming query: the table's commits say where each batch starts, so two runs share no state but the table.
"""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Iterator
from typing import Any

from odradek.network.protocol.errors import ApiError
from odradek.spark_jobs.connector.cluster import ClusterMetadata, SubscriptionError
from odradek.spark_jobs.connector.offsets.position import INITIAL, Position
from odradek.spark_jobs.connector.reading.stream import StreamPlanner
from odradek.spark_jobs.driver.batches import await_open_transactions, say_counts
from odradek.spark_jobs.driver.checkpoint import Checkpoint
from odradek.spark_jobs.driver.session import is_connect
from odradek.spark_jobs.options.read import ReadOptions
from odradek.spark_jobs.tables.progress import read_ranges
from odradek.spark_jobs.tables.writing.writer import BatchWriter
from odradek.timer.clock import SystemClock, pause

_IDLE_MS = 10


def write_batches(
    spark: Any,
    writer: BatchWriter,
    checkpoint: Checkpoint,
    options: ReadOptions,
    at: Position | None,
    is_endless: bool,
) -> Counter[str]:
    """Write the records after ``at`` until caught up, or forever. Returns the summed counts.

    ``spark`` must be an `own_session`.
    """
    totals: Counter[str] = Counter()
    clock = SystemClock()
    await_open_transactions(options, at.offsets if at else {})
    with ClusterMetadata(options) as metadata:
        planner, group = StreamPlanner(options, metadata, clock), metadata.group_commits()
        if not is_endless:
            planner.prepare_available_now()
        while True:
            start = INITIAL if at is None else at.to_json()
            try:
                following = planner.latest_offset(start, None)
                end = Position.parse(following)
                is_due = following != start
                records = is_due and read_ranges(spark, metadata, options, planner.ranges(start, following), end)
            except (ApiError, OSError) as error:
                raise SubscriptionError(str(error)) from None
            if is_due:
                counts = writer.write_between(records, at, end)
                say_counts(totals["batches"], counts)
                totals.update({"batches": 1, **counts})
                at = Position(end.offsets, end.topic_ids, left=end.left)
                checkpoint.move_to(at)  # earlier releases continue from it
            if group is not None and at is not None:
                group.commit(at.offsets)
            if not is_due:
                if not is_endless:
                    return totals
                pause(clock, _IDLE_MS)


@contextlib.contextmanager
def own_session(spark: Any) -> Iterator[Any]:
    """A copy of the session. A commit's offsets are among its settings, which no other thread's write may see."""
    if not is_connect(spark):
        yield type(spark)(spark.sparkContext, spark._jsparkSession.cloneSession())
    elif hasattr(type(spark), "cloneSession"):
        # PySpark binds the result of `localCheckpoint` to the thread's active session, and has no setter for that.
        clone, active = spark.cloneSession(), spark._active_session
        with contextlib.closing(clone.client):
            active.session, before = clone, getattr(active, "session", None)
            try:
                yield clone
            finally:
                active.session = before
            clone.client.release_session()
    else:
        yield spark
