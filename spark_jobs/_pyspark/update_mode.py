"""Explains that a stream cannot write to the ``odradek`` format in update mode, and what to do instead.

Spark refuses that mode for every Python sink, after the query has started and without asking the sink. So the check is
where PySpark's writer hands over to Spark.
"""

from __future__ import annotations

import functools
from typing import Any

from pyspark.sql.streaming.readwriter import DataStreamWriter

from odradek.spark_jobs.option_table import OptionError

_ADVICE = (
    "Spark does not support the output mode update for Python sinks, such as odradek. Write each batch instead: "
    'frame.writeStream.outputMode("update").foreachBatch(lambda batch, _: '
    'batch.write.format("odradek").options(**options).mode("append").save()). '
    "If the batches are small, also set odradek.records.per.task on the source"
)


@functools.cache
def explain_update_mode() -> None:
    """For the classic PySpark writers of this process."""
    start = DataStreamWriter.start

    @functools.wraps(start)
    def checked_start(
        writer: Any, path: Any = None, format: Any = None, outputMode: Any = None, *more: Any, **options: Any
    ) -> Any:
        is_ours = (format or _setting(writer, "source")).lower() == "odradek"
        is_update = is_ours and (outputMode or _setting(writer, "outputMode")).lower() == "update"
        # The real-time trigger needs this mode, and the advice would not help it. Spark refuses the trigger itself.
        if is_update and "RealTime" not in _setting(writer, "trigger"):
            raise OptionError(_ADVICE)
        return start(writer, path, format, outputMode, *more, **options)

    DataStreamWriter.start = checked_start  # type: ignore[method-assign, assignment]


def _setting(writer: Any, name: str) -> str:
    """Spark has no getters for them. Empty if this release keeps it elsewhere."""
    from py4j.protocol import Py4JError

    try:
        field = writer._jwrite.getClass().getDeclaredField(name)
        field.setAccessible(True)
        return str(field.get(writer._jwrite))
    except Py4JError:
        return ""
