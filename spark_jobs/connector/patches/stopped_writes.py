"""Aborts an effectively-once write for which Spark has called neither `commit` nor `abort`.

`query.stop()` interrupts the query's thread. If that thread is just starting the Python process for the commit, it can
then start none for the abort either. The same holds when the JVM ends, by itself or with its program.
"""

from __future__ import annotations

import atexit
import contextlib
import functools
import os
import threading
from collections.abc import Iterator
from typing import Any

from pyspark.errors import StreamingQueryException
from pyspark.sql.readwriter import DataFrameWriter
from pyspark.sql.streaming.query import StreamingQuery, StreamingQueryManager
from pyspark.sql.streaming.readwriter import DataStreamWriter

from odradek.spark_jobs.connector.patches.builders import FORMAT, Builder
from odradek.spark_jobs.connector.patches.patching import Call, Patch
from odradek.spark_jobs.connector.patches.program import Program, Run
from odradek.spark_jobs.connector.writing.runs import SPECULATION, is_speculative, warn_of_speculation

_PATCH = Patch("stopped writes", "A query that is stopped, or a program that ends, may leave transactions open.")
_DELIVERY = "odradek.delivery"
_programs: dict[int, Program] = {}
"""By process id, so that a forked child leaves its parent's writes alone."""
_warn_once_of_speculation = functools.cache(warn_of_speculation)


def abort_stopped_writes() -> None:
    """Make the classic PySpark writers of this process abort effectively-once writes that are stopped.

    Only the main thread can take over SIGTERM.
    """
    _patch_writers()
    _program().sigterm.install()


def _program() -> Program:
    return _programs.setdefault(os.getpid(), Program())


@functools.cache
def _patch_writers() -> None:
    _PATCH.wrap(DataFrameWriter, "save", _watched_batch)
    _PATCH.wrap(DataStreamWriter, "start", _watched_stream)
    _PATCH.wrap(StreamingQuery, "awaitTermination", _held)
    _PATCH.wrap(StreamingQuery, "processAllAvailable", _held)
    _PATCH.wrap(StreamingQueryManager, "awaitAnyTermination", _held)
    atexit.register(_exit)  # now, so that the handlers which the program adds later run before it


def _watched_batch(call: Call) -> Iterator[None]:
    run = _begin(call)
    yield
    if run is not None:
        run.end()
        run.wait()
        _hold()


def _watched_stream(call: Call) -> Iterator[None]:
    run = _begin(call)
    yield
    if run is not None and call.result is None:
        run.end()
    elif run is not None:
        threading.Thread(target=_watch, args=(call.result, run), name="odradek-stopped-writes", daemon=True).start()


def _held(_: Call) -> Iterator[None]:
    yield
    _hold()


def _hold() -> None:
    """Keep the calling thread from going on after SIGTERM.

    The abort after SIGTERM fails the write, which the program must not take for a failure of its own.
    """
    if (program := _programs.get(os.getpid())) is not None:
        program.sigterm.hold()


def _exit() -> None:
    if (program := _programs.get(os.getpid())) is not None:
        program.exit()


def _begin(call: Call) -> Run | None:
    """Give a run that writes effectively once a record of its own. Its abort will need nothing from the JVM."""
    writer = Builder(call)
    if writer.format() != FORMAT or writer.options(_DELIVERY).get(_DELIVERY, "").strip().lower() != "effectively-once":
        return None
    from pyspark import SparkFiles

    if is_speculative(writer.python._spark.sparkContext.getConf().get(SPECULATION)):
        _warn_once_of_speculation()
    run = _program().begin(writer.all_options(), SparkFiles.getRootDirectory())
    writer.python.options(**run.internal_options)
    return run


def _watch(query: Any, run: Run) -> None:
    from py4j.protocol import Py4JError

    with _PATCH.guard():
        # One broken connection does not prove that the JVM is lost, so `isActive` must fail too.
        with contextlib.suppress(Py4JError, ConnectionError):
            while True:
                with contextlib.suppress(StreamingQueryException, Py4JError, ConnectionError):
                    query.awaitTermination()
                if not query.isActive:
                    break
        run.end()
