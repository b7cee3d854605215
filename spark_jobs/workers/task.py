"""What Spark's Python workers need beside the work itself: memory that stays, and cheap garbage collections."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Iterator
from pathlib import Path

from pyspark import SparkFiles, TaskContext

from odradek.network.allocator import keep_freed_memory
from odradek.platform.compiled import slower_notice
from odradek.spark_jobs.workers.garbage import freeze_imports

logger = logging.getLogger("spark_jobs.workers.task")

_state = {"memory": False}


@contextlib.contextmanager
def task() -> Iterator[None]:
    """Around the work of a task. What it sets up lasts as long as the worker process.

    Freed memory is kept for the next buffer, as fresh pages cost more than what is done with them.
    """
    if not _state["memory"]:
        _state["memory"] = True
        keep_freed_memory()
        _say_if_slower()
    try:
        yield
    finally:
        freeze_imports()


def _say_if_slower() -> None:
    """Of all the workers of a job on an executor, the one that creates a file in the job's folder there says it."""
    if (notice := slower_notice()) and TaskContext.get() is not None:
        with contextlib.suppress(OSError, AssertionError):  # PySpark asserts that there is such a folder
            Path(SparkFiles.getRootDirectory(), ".odradek-is-slower").touch(exist_ok=False)
            logger.warning("%s", notice)
