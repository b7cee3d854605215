"""Lets any thread use the formats of any session.

Spark's writers, and its registration of a format, look the format up in the active session of the JVM's thread, not in
their own. Each Python thread has its own thread in the JVM, which starts without an active session. Readers activate
their session themselves.

Such a thread also lacks the batch number of a `foreachBatch` that has started it. So its tasks are told whether any
stream is active, in which case their write may be a new micro-batch rather than a repeated job.
"""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Iterator
from typing import Any

from pyspark.sql.readwriter import DataFrameWriter
from pyspark.sql.streaming.readwriter import DataStreamWriter

from odradek.spark_jobs.connector.patches.patching import Call, Patch
from odradek.spark_jobs.connector.writing.runs import BESIDE_STREAM

_PATCH = Patch("threads", "Register and write to Odradek's formats in the thread that created the session.")


@functools.cache
def write_from_any_thread() -> None:
    """Make the classic PySpark writers of this process activate their session."""
    _PATCH.wrap(DataFrameWriter, "save", _in_session)
    _PATCH.wrap(DataStreamWriter, "start", _in_session)
    _PATCH.wrap(DataFrameWriter, "save", _beside_streams)


@contextlib.contextmanager
def activated(spark: Any) -> Iterator[None]:
    """Make a classic session this thread's active one in the block, and afterwards too if the thread had none."""
    before = None
    with _PATCH.guard():
        sessions = getattr(spark._jvm, "org.apache.spark.sql.SparkSession")
        before = sessions.getActiveSession()
        sessions.setActiveSession(spark._jsparkSession)
    try:
        yield
    finally:
        with _PATCH.guard():
            if before is not None and before.isDefined():
                sessions.setActiveSession(before.get())


def _in_session(call: Call) -> Iterator[None]:
    writer = call.arguments[0]
    with activated(writer._spark):
        yield


def _beside_streams(call: Call) -> Iterator[None]:
    writer = call.arguments[0]
    spark = writer._spark
    # `spark.streams` would be empty in the copy of the session to which a micro-batch belongs.
    if not spark._jsparkSession.sharedState().activeStreamingQueries().isEmpty():
        spark.sparkContext.setLocalProperty(BESIDE_STREAM, "true")
        yield
        spark.sparkContext.setLocalProperty(BESIDE_STREAM, None)
