"""Refuses wrong columns in the call that names them. Spark would ask the format only when it runs the query."""

from __future__ import annotations

import functools
from collections.abc import Iterator

from pyspark.sql.readwriter import DataFrameReader, DataFrameWriter
from pyspark.sql.streaming.readwriter import DataStreamReader, DataStreamWriter

from odradek.spark_jobs.connector.patches.builders import FORMAT, Builder
from odradek.spark_jobs.connector.patches.patching import Call, Patch
from odradek.spark_jobs.connector.reading.tasks import check_columns
from odradek.spark_jobs.connector.writing.columns import check_rows
from odradek.spark_jobs.options.read import columns_of, flag

_PATCH = Patch("columns", "Wrong columns are refused only when the query runs.")


@functools.cache
def check_columns_at_once() -> None:
    """Make the classic PySpark readers and writers of this process check columns in `load`, `save` and `start`."""
    _PATCH.wrap(DataFrameReader, "load", _checked_read)
    _PATCH.wrap(DataStreamReader, "load", _checked_read)
    _PATCH.wrap(DataFrameWriter, "save", _checked_write)
    _PATCH.wrap(DataStreamWriter, "start", _checked_write)


def _checked_read(call: Call) -> Iterator[None]:
    yield
    reader = Builder(call)
    is_ours = call.result is not None and reader.format() in (FORMAT, f"{FORMAT}-segments")
    if is_ours and reader.setting("userSpecifiedSchema").isDefined():
        check_columns(call.result.schema, columns_of(reader.options("columns", "includeHeaders")))


def _checked_write(call: Call) -> Iterator[None]:
    writer = Builder(call)
    if writer.format() == FORMAT:
        options = writer.options("topic", "includeTimestamp")
        has_timestamp = flag(options, "includeTimestamp", False)
        check_rows(writer.python._df.schema, has_topic="topic" in options, has_timestamp=has_timestamp)
    yield
