"""Lets any thread use the formats of any session.

Spark's writers, and its registration of a format, look the format up in the active session of the JVM's thread, not in
their own. Each Python thread has its own thread in the JVM, which starts without an active session. Readers activate
their session themselves.
"""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Iterator
from typing import Any

from pyspark.sql.readwriter import DataFrameWriter
from pyspark.sql.streaming.readwriter import DataStreamWriter


@functools.cache
def write_from_any_thread() -> None:
    """Make the classic PySpark writers of this process activate their session."""
    DataFrameWriter.save = _in_session(DataFrameWriter.save)  # type: ignore[method-assign]
    DataStreamWriter.start = _in_session(DataStreamWriter.start)  # type: ignore[method-assign]


@contextlib.contextmanager
def activated(spark: Any) -> Iterator[None]:
    """The classic session is this thread's active one in the block, and afterwards too if the thread had none."""
    sessions = getattr(spark._jvm, "org.apache.spark.sql.SparkSession")
    before = sessions.getActiveSession()
    sessions.setActiveSession(spark._jsparkSession)
    try:
        yield
    finally:
        if before.isDefined():
            sessions.setActiveSession(before.get())


def _in_session(method: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(method)
    def call(writer: Any, *arguments: Any, **options: Any) -> Any:
        with activated(writer._spark):
            return method(writer, *arguments, **options)

    return call
