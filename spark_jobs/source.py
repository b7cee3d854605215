"""The ``odradek`` format: Spark's Kafka source and sink as a Python data source, Arrow all the way.

Spark finds it by itself through the top-level module ``pyspark_odradek``, as it finds ``odradek-segments``;
``register(spark)`` makes both known where Spark does not look, such as in the zip of ``--py-files``, or in an
environment that was not activated.
"""

from __future__ import annotations

import functools
import logging
import sys
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, NoReturn

from pyspark.sql.types import StructType

from odradek.spark_jobs.connector.reading.tasks import check_columns, spark_schema
from odradek.spark_jobs.options.checks import OptionError, check_definition, check_names, check_read, ignored_options
from odradek.spark_jobs.options.read import ReadOptions, columns_of
from odradek.spark_jobs.spark_versions import (
    DataSource,
    DataSourceReader,
    DataSourceStreamReader,
    SupportsTriggerAvailableNow,
    register_source,
    require_pushdown,
)
from odradek.spark_jobs.workers.garbage import freeze_imports

if TYPE_CHECKING:
    from pyspark.sql import SparkSession


logger = logging.getLogger("spark_jobs.source")
_warn_once = functools.cache(logger.warning)  # Spark creates a writer for each micro-batch, in a process that it reuses

FORMAT = "odradek"
# Spark's setting; false by default.
PUSHDOWN = "spark.sql.python.filterPushdown.enabled"


class OdradekDataSource(DataSource):
    """``spark.read.format("odradek")`` and friends. Each side is imported where it is used: Spark starts a Python
    process for each step of planning, which pays for what it imports."""

    @classmethod
    def name(cls) -> str:
        return FORMAT

    def __init__(self, options: dict[str, str]) -> None:
        super().__init__(options)
        freeze_imports()

    def schema(self) -> StructType:
        check_definition(self.options, FORMAT)
        check_names(map(str.lower, self.options), "R")
        # The columns do not depend on whether it is a stream; limits are checked by the reader.
        options = {k: v for k, v in self.options.items() if not k.lower().startswith(("starting", "ending"))}
        _warn_of_ignored(options, "R")
        return spark_schema(ReadOptions.parse(options, streaming=False).columns)

    def reader(self, schema: StructType) -> DataSourceReader:
        from odradek.spark_jobs.connector.reading.batch import OdradekReader

        freeze_imports()
        check_read(self.options, FORMAT)
        check_columns(schema, columns_of(self.options))
        return OdradekReader(dict(self.options))

    def streamReader(self, schema: StructType) -> Any:
        try:
            from odradek.spark_jobs.connector.reading.stream import OdradekStreamReader

            freeze_imports()
            check_read(self.options, FORMAT)
            check_columns(schema, columns_of(self.options))
            return OdradekStreamReader(dict(self.options))
        except Exception as error:
            if not _is_stream_runner():
                raise
            return _RefusedStream(error)

    def writer(self, schema: StructType, overwrite: bool) -> Any:
        from odradek.spark_jobs.connector.writing.sink import OdradekWriter

        _warn_of_ignored(self.options, "W")
        _warn_of_spelling(schema)
        return OdradekWriter(dict(self.options), schema, overwrite)

    def streamWriter(self, schema: StructType, overwrite: bool) -> Any:
        from odradek.spark_jobs.connector.writing.sink import OdradekStreamWriter

        _warn_of_ignored(self.options, "W")
        _warn_of_spelling(schema)
        return OdradekStreamWriter(dict(self.options), schema)


class _RefusedStream(DataSourceStreamReader, SupportsTriggerAvailableNow):
    """The reader of a stream whose options are wrong. It raises the error at Spark's first question.

    If `streamReader` raised it, PySpark would stop a reader that it does not have, and end with an UnboundLocalError.
    """

    def __init__(self, error: Exception) -> None:
        self._error = error

    def _refuse(self, *arguments: Any, **named: Any) -> NoReturn:
        raise self._error

    initialOffset = latestOffset = getDefaultReadLimit = prepareForTriggerAvailableNow = partitions = read = _refuse


def _is_stream_runner() -> bool:
    """Whether this is the process in which Spark plans a stream. Other callers get an error at once."""
    program = getattr(getattr(sys.modules["__main__"], "__spec__", None), "name", "")
    return program.endswith(".python_streaming_source_runner")


def _warn_of_ignored(options: Iterable[str], where: str) -> None:
    for warning in ignored_options(options, where):
        _warn_once(warning)


def _warn_of_spelling(schema: StructType) -> None:
    for name in schema.names:
        if (part := name.lower()) != name and part in ("key", "headers", "partition"):
            _warn_once(
                f"the column {name!r} is taken for the record's {part}, whereas Spark's Kafka connector ignores it; "
                f"rename it to {part!r}, or drop it"
            )


def register(spark: SparkSession, *, pushdown: bool = False) -> None:
    """Make the formats known to a session in all threads, and let writes without a save mode append.

    On a local master without a configured interpreter, they then run with the driver's Python.
    ``pushdown`` also turns Spark's filter pushdown on, for the reads that set the option ``odradek.single.query``.
    """
    from odradek.spark_jobs.connector.patches.column_checks import check_columns_at_once
    from odradek.spark_jobs.connector.patches.interpreter import replace_found_source, use_drivers_python
    from odradek.spark_jobs.connector.patches.jvm_log import hide_replacement_warning
    from odradek.spark_jobs.connector.patches.py_files import archive_on_python_path
    from odradek.spark_jobs.connector.patches.save_mode import append_by_default
    from odradek.spark_jobs.connector.patches.stopped_writes import abort_stopped_writes
    from odradek.spark_jobs.connector.patches.stream_start import check_streams_at_start
    from odradek.spark_jobs.connector.patches.threads import activated, write_from_any_thread
    from odradek.spark_jobs.segments import SegmentsDataSource

    use_drivers_python()
    append_by_default(FORMAT)
    abort_stopped_writes()
    check_columns_at_once()
    check_streams_at_start()
    write_from_any_thread()
    sources = (OdradekDataSource, SegmentsDataSource)
    context = vars(spark).get("_sc")
    if context is None:  # Spark Connect
        for source in sources:
            register_source(spark, source)
    else:
        hide_replacement_warning(spark)
        with activated(spark), archive_on_python_path(context) as has_archive:
            for source in sources:
                if not register_source(spark, source):
                    replace_found_source(spark, source, has_archive=has_archive)
    if pushdown:
        require_pushdown("register(pushdown=True)")
        spark.conf.set(PUSHDOWN, "true")


__all__ = ["FORMAT", "OdradekDataSource", "OptionError", "register"]
