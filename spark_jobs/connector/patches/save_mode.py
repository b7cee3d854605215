"""``frame.write.format("odradek").save()`` without a save mode appends, as with Spark's Kafka connector.

Spark's own default, ``errorifexists``, is refused by Spark for every Python source before the source is asked. So the
mode is set where PySpark's writer hands over to Spark, for this format only.
"""

from __future__ import annotations

import functools
from collections.abc import Iterator

from pyspark.sql.readwriter import DataFrameWriter

from odradek.spark_jobs.connector.patches.builders import Builder
from odradek.spark_jobs.connector.patches.patching import Call, Patch

_PATCH = Patch("save mode", 'Writes to the format odradek need mode("append").')


@functools.cache
def append_by_default(format_name: str) -> None:
    """Let the classic PySpark writer of this process append to the format when no mode is named."""

    def appending(call: Call) -> Iterator[None]:
        writer = Builder(call)
        is_open = call.argument("mode") is None and writer.format() == format_name
        if is_open and writer.setting("curmode").name() == "ErrorIfExists":
            writer.python.mode("append")
        yield

    _PATCH.wrap(DataFrameWriter, "save", appending)
