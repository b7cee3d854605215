"""Aborts an effectively-once write for which Spark has called neither `commit` nor `abort`.

`query.stop()` interrupts the query's thread. If that thread is just starting the Python process for the commit, it can
then start none for the abort either.
"""

from __future__ import annotations

import atexit
import contextlib
import functools
import os
import shutil
import tempfile
import threading
from collections.abc import Iterator, Mapping
from typing import Any

from pyspark.errors import StreamingQueryException
from pyspark.sql.readwriter import DataFrameWriter
from pyspark.sql.streaming.readwriter import DataStreamWriter

from odradek.spark_jobs._pyspark.builders import FORMAT, Builder
from odradek.spark_jobs._pyspark.patching import Call, Patch
from odradek.spark_jobs._settings.write_options import WriteOptions
from odradek.spark_jobs._writing.unfinished import RECORD_OPTION, Unfinished, new_token

_PATCH = Patch("stopped writes", "A query that is stopped just before its commit may leave transactions open.")
_DELIVERY = "odradek.delivery"
_EXIT_S = 30
_watchers: dict[threading.Thread, Any] = {}
"""Each with its query."""


@functools.cache
def abort_stopped_writes() -> None:
    """Apply to the classic PySpark writers of this process."""
    _PATCH.wrap(DataFrameWriter, "save", _watched_batch)
    _PATCH.wrap(DataStreamWriter, "start", _watched_stream)


def _watched_batch(call: Call) -> Iterator[None]:
    writer = Builder(call)
    record = _record_for(writer)
    yield
    if record is not None and record.tokens():
        _abort(record, writer.all_options())


def _watched_stream(call: Call) -> Iterator[None]:
    writer = Builder(call)
    record = _record_for(writer)
    yield
    if record is not None and call.result is not None:
        arguments = call.result, record, writer.all_options()
        watcher = threading.Thread(target=_watch, args=arguments, name="odradek-stopped-writes", daemon=True)
        _watchers[watcher] = call.result
        watcher.start()


def _record_for(writer: Builder) -> Unfinished | None:
    """Give a run that writes effectively once a record of its own."""
    if writer.format() != FORMAT or writer.options(_DELIVERY).get(_DELIVERY, "").strip().lower() != "effectively-once":
        return None
    stem = os.path.join(_directory(), new_token())
    writer.python.option(RECORD_OPTION, stem)
    return Unfinished(stem)


def _watch(query: Any, record: Unfinished, options: Mapping[str, str]) -> None:
    from py4j.protocol import Py4JError

    # Without the JVM nothing is known about the query, as after a killed driver.
    with _PATCH.guard(), contextlib.suppress(Py4JError, ConnectionError):
        with contextlib.suppress(StreamingQueryException):
            query.awaitTermination()
        if record.tokens():
            _abort(record, options)
    del _watchers[threading.current_thread()]


def _abort(record: Unfinished, options: Mapping[str, str]) -> None:
    from odradek.spark_jobs._writing.aborting import abort_write

    tokens = record.tokens()
    abort_write(WriteOptions.parse({name: text for name, text in options.items() if name != RECORD_OPTION}), tokens)
    record.remove(tokens)


@functools.cache
def _directory() -> str:
    """Spark's own scratch directory would vanish with `spark.stop()`."""
    directory = tempfile.mkdtemp(prefix="odradek-writes-")
    atexit.register(_finish, directory, os.getpid())
    return directory


def _finish(directory: str, owner: int) -> None:
    """A program usually ends right after its query."""
    if os.getpid() != owner:
        return
    for watcher, query in _watchers.copy().items():
        with _PATCH.guard():
            if not query.isActive:
                watcher.join(_EXIT_S)
    shutil.rmtree(directory, ignore_errors=True)
