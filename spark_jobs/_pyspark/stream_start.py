"""Checks a stream where PySpark's writer hands it over to Spark, which is the only place that sees the whole query.

Spark tells a Python source nothing of the trigger, and a Python sink nothing of the output mode. It also reports their
errors only after the query has started, above a listing of its plan.
"""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from pyspark.sql.streaming.readwriter import DataStreamWriter

from odradek.spark_jobs._settings.options import StreamBounds
from odradek.spark_jobs.compat import HAS_ADMISSION_CONTROL, REPEATING_TRIGGER, check_rate_limits
from odradek.spark_jobs.option_table import OptionError, check_names

_FORMAT = "odradek"
_PYTHON_SOURCES = "org.apache.spark.sql.execution.datasources.v2.python"
_UPDATE_MODE = (
    "Spark does not support the output mode update for Python sinks, such as odradek. Write each batch instead: "
    'frame.writeStream.outputMode("update").foreachBatch(lambda batch, _: '
    'batch.write.format("odradek").options(**options).mode("append").save()). '
    "If the batches are small, also set odradek.records.per.task on the source"
)


@functools.cache
def check_streams_at_start() -> None:
    """Apply to the classic PySpark writers of this process."""
    DataStreamWriter.start = _checked(DataStreamWriter.start)  # type: ignore[method-assign]
    DataStreamWriter.toTable = _checked(DataStreamWriter.toTable)  # type: ignore[method-assign]


def _checked(method: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(method)
    def start(writer: Any, *arguments: Any, **options: Any) -> Any:
        given = dict(zip(("destination", "format", "outputMode"), arguments, strict=False)) | options
        trigger = _setting(writer, "trigger")
        is_ours = (given.get("format") or _setting(writer, "source")).lower() == _FORMAT
        is_update = is_ours and (given.get("outputMode") or _setting(writer, "outputMode")).lower() == "update"
        # The real-time trigger needs this mode, and the advice would not help it. Spark refuses the trigger itself.
        if is_update and "RealTime" not in trigger:
            raise OptionError(_UPDATE_MODE)
        is_repeating = trigger.startswith("ProcessingTimeTrigger")
        limited = [table for table, source in _sources(writer) if _is_limited(source, is_repeating)]
        with _told_of_repetition(writer, [] if HAS_ADMISSION_CONTROL else limited):
            return method(writer, *arguments, **options)

    return start


def _is_limited(options: Mapping[str, str], is_repeating: bool) -> bool:
    """Whether a source has `maxOffsetsPerTrigger`. Raises OptionError for options that this stream cannot have."""
    check_names(options, "S")
    bounds = StreamBounds.parse(options)
    check_rate_limits(bounds.max_offsets, bounds.min_offsets, is_repeating)
    return bounds.max_offsets is not None


def _sources(writer: Any) -> list[tuple[Any, dict[str, str]]]:
    """Spark's table and the lower-cased options of each of our sources in the query."""
    from py4j.protocol import Py4JError

    try:
        leaves = _items(_field(writer, "ds").get(writer._jwrite).queryExecution().analyzed().collectLeaves())
        return [(leaf.table(), dict(leaf.extraOptions())) for leaf in leaves if _is_ours(leaf)]
    except Py4JError:
        return []  # a vendor's build may differ; the source then checks its own options


def _is_ours(node: Any) -> bool:
    return bool(node.nodeName() == "StreamingRelationV2" and node.sourceName().lower() == _FORMAT)


@contextlib.contextmanager
def _told_of_repetition(writer: Any, tables: list[Any]) -> Iterator[None]:
    """In the block, the writer has a copy of its query in which these tables have the option `REPEATING_TRIGGER`.

    All queries of a DataFrame share its table's Python source. Only a copy keeps the option from another query, which
    may have another trigger or may be started without this check.
    """
    from py4j.protocol import Py4JError

    with contextlib.ExitStack() as stack:
        if tables:
            with contextlib.suppress(Py4JError):  # on a build that differs, the source refuses the limit
                field = _field(writer, "ds")
                frame = field.get(writer._jwrite)
                field.set(writer._jwrite, _marked_frame(writer._spark._jvm, frame, tables))
                stack.callback(field.set, writer._jwrite, frame)
        yield


def _marked_frame(jvm: Any, frame: Any, tables: list[Any]) -> Any:
    copies = [(table, _unused_copy(jvm, table)) for table in tables]

    def marked(node: Any) -> Any:
        if _is_ours(node):
            # A source that the query reads twice gets the first copy both times, and so remains one source.
            table = next((copy for original, copy in copies if original.equals(node.table())), None)
            return node if table is None else _marked_relation(jvm, node, table)
        if node.children().isEmpty():
            return node
        return node.withNewChildren(jvm.PythonUtils.toSeq([marked(child) for child in _items(node.children())]))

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


def _items(sequence: Any) -> list[Any]:
    return [sequence.apply(index) for index in range(sequence.size())]


def _setting(writer: Any, name: str) -> str:
    """Empty if this release of Spark keeps it elsewhere."""
    from py4j.protocol import Py4JError

    try:
        return str(_field(writer, name).get(writer._jwrite))
    except Py4JError:
        return ""


def _field(writer: Any, name: str) -> Any:
    """Spark's writer has no getters."""
    field = writer._jwrite.getClass().getDeclaredField(name)
    field.setAccessible(True)
    return field
