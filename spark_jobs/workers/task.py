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
    """Set up the worker for a task in a `with` block. What it sets up lasts as long as the worker process.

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
    """Log the `slower_notice`, if there is one, once for each job and executor.

    The worker that creates a file in the job's folder there logs it.
    """
    if (notice := slower_notice()) and TaskContext.get() is not None:
        with contextlib.suppress(OSError, AssertionError):  # PySpark asserts that there is such a folder
            Path(SparkFiles.getRootDirectory(), ".odradek-is-slower").touch(exist_ok=False)
            logger.warning("%s", notice)
