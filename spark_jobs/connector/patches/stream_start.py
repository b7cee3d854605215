"""Checks a stream where PySpark's writer hands it over to Spark, which is the only place that sees the whole query.

Spark tells a Python source nothing of the trigger, and a Python sink nothing of the output mode. It also reports their
errors only after the query has started, above a listing of its plan.
"""

from __future__ import annotations

import functools
import logging
from collections.abc import Iterator, Mapping
from typing import Any

from pyspark.sql.streaming.readwriter import DataStreamWriter

from odradek.spark_jobs.connector.patches.builders import FORMAT, Builder, items
from odradek.spark_jobs.connector.patches.patching import Call, Patch
from odradek.spark_jobs.options.checks import OptionError, check_names
from odradek.spark_jobs.options.read import StreamBounds
from odradek.spark_jobs.spark_versions import HAS_ADMISSION_CONTROL, REPEATING_TRIGGER, check_rate_limits

logger = logging.getLogger("spark_jobs.connector.patches.stream_start")

_PATCH = Patch(
    "stream start",
    "Wrong options are refused only when a stream runs. Before Spark 4.2, so is a maximum for batches.",
)
_PYTHON_SOURCES = "org.apache.spark.sql.execution.datasources.v2.python"
_UPDATE_MODE = (
    "Spark does not support the output mode update for Python sinks, such as odradek. Write each batch instead: "
    'frame.writeStream.outputMode("update").foreachBatch(lambda batch, _: '
    'batch.write.format("odradek").options(**options).mode("append").save()). '
    "If the batches are small, also set odradek.records.per.task on the source"
)
_JVM_TRIGGERS = (
    "Spark does not support the continuous and real-time triggers for Python formats, such as odradek. Use Spark's "
    'connector, format("kafka"), which works with Odradek\'s brokers'
)
_LATE_WINDOWS = (
    "windows come a run late: before Spark 4.2, an availableNow query on the format odradek ends after one batch, so "
    "only its next run writes what the new watermark has closed. Use Spark 4.2 or newer, or the connector, "
    'format("kafka")'
)


@functools.cache
def check_streams_at_start() -> None:
    """Make the classic PySpark writers of this process check a stream in `start` and `toTable`."""
    _PATCH.wrap(DataStreamWriter, "start", _checked)
    _PATCH.wrap(DataStreamWriter, "toTable", _checked)


def _checked(call: Call) -> Iterator[None]:
    writer = Builder(call)
    trigger = str(writer.setting("trigger"))
    mode = str(call.argument("outputMode") or writer.setting("outputMode")).lower()
    frame = writer.setting("ds")
    plan = frame.queryExecution().analyzed()
    sources = [leaf for leaf in items(plan.collectLeaves()) if _is_ours(leaf)]
    if trigger.startswith(("Continuous", "RealTime")) and (sources or writer.format() == FORMAT):
        raise OptionError(_JVM_TRIGGERS)
    if mode == "update" and writer.format() == FORMAT:
        raise OptionError(_UPDATE_MODE)
    is_repeating = trigger.startswith("ProcessingTimeTrigger")
    limited = [each.table() for each in sources if _is_limited(dict(each.extraOptions()), is_repeating)]
    if HAS_ADMISSION_CONTROL or not sources:
        return
    if limited:
        # All queries of a DataFrame share its table's Python source. Only a copy keeps the option from another query,
        # which may have another trigger or may be started without this check.
        field = writer.field("ds")
        field.set(writer.java, _marked_frame(writer.python._spark._jvm, frame, limited))
        yield
        field.set(writer.java, frame)
    elif trigger.startswith("AvailableNow") and mode == "append" and _has_watermark(plan):
        logger.warning(_LATE_WINDOWS)


def _has_watermark(node: Any) -> bool:
    return node.nodeName() == "EventTimeWatermark" or any(map(_has_watermark, items(node.children())))


def _is_limited(options: Mapping[str, str], is_repeating: bool) -> bool:
    """Whether a source limits its batches. Raises OptionError for options that this stream cannot have."""
    check_names(options, "S")
    bounds = StreamBounds.parse(options)
    check_rate_limits(bounds.limiting_option, bounds.min_offsets, is_repeating)
    return bounds.limiting_option is not None


def _is_ours(node: Any) -> bool:
    return bool(node.nodeName() == "StreamingRelationV2" and node.sourceName().lower() == FORMAT)


def _marked_frame(jvm: Any, frame: Any, tables: list[Any]) -> Any:
    """A copy of a query in which these tables have the option `REPEATING_TRIGGER`."""
    copies = [(table, _unused_copy(jvm, table)) for table in tables]

    def marked(node: Any) -> Any:
        if _is_ours(node):
            # A source that the query reads twice gets the first copy both times, and so remains one source.
            table = next((copy for original, copy in copies if original.equals(node.table())), None)
            return node if table is None else _marked_relation(jvm, node, table)
        if node.children().isEmpty():
            return node
        return node.withNewChildren(jvm.PythonUtils.toSeq([marked(child) for child in items(node.children())]))

    datasets = getattr(jvm, "org.apache.spark.sql.classic.Dataset")
    return datasets.ofRows(frame.sparkSession(), marked(frame.queryExecution().analyzed()))


def _unused_copy(jvm: Any, table: Any) -> Any:
    """A table whose Python source is yet to be created, with the options that its relation then has."""
    provider = getattr(jvm, f"{_PYTHON_SOURCES}.PythonDataSourceV2")()
    provider.setShortName(table.name())
    return provider.getTable(table.schema(), None, None)


def _marked_relation(jvm: Any, node: Any, table: Any) -> Any:
    options = {**node.extraOptions().asCaseSensitiveMap(), REPEATING_TRIGGER: "true"}
    changed = {
        "table": table,
        "extraOptions": getattr(jvm, "org.apache.spark.sql.util.CaseInsensitiveStringMap")(options),
    }
    names = [node.productElementName(index) for index in range(node.productArity())]
    return node.copy(*(changed[name] if name in changed else getattr(node, name)() for name in names))
