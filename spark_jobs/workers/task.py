"""What Spark's Python workers need beside the work itself: memory that stays, and cheap garbage collections."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from pyspark import TaskContext

from odradek.network.allocator import keep_freed_memory
from odradek.spark_jobs.records.loops import warmup
from odradek.spark_jobs.workers.garbage import freeze_imports

_state = {"memory": False}


@contextlib.contextmanager
def task() -> Iterator[None]:
    """Around the work of a task. What it sets up lasts as long as the worker process.

    Freed memory is kept for the next buffer, as fresh pages cost more than what is done with them.
    """
    if not _state["memory"]:
        _state["memory"] = True
        keep_freed_memory()
        warmup.allowance.rows = 0 if TaskContext.get() is None else warmup.ROWS
    try:
        yield
    finally:
        freeze_imports()
