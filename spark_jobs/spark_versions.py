"""The differences between the Python data source APIs of Spark 4.0 to 4.3. No other module tests Spark's version.

| from | Spark has |
|---|---|
| 4.0 | Python data sources, Arrow batches for reads and batch writes |
| 4.1 | filter pushdown, a base class for streaming Arrow writers, `arrow_udf` |
| 4.2 | admission control: read limits, `Trigger.AvailableNow` and the start offset in `latestOffset` |

A class that the installed release lacks is replaced by one that Spark never instantiates or tests for.
"""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Any

import pyspark
from pyspark.errors import AnalysisException

from odradek.spark_jobs.options.checks import OptionError

VERSION = tuple(int(part) for part in pyspark.__version__.split(".")[:2])

if VERSION < (4, 0):
    raise ImportError(
        f'the odradek format needs PySpark 4.0 or newer, and this is {pyspark.__version__}. Use format("kafka") with '
        f"--packages org.apache.spark:spark-sql-kafka-0-10_2.12:{pyspark.__version__}; it works with Odradek's brokers"
    )

# These imports follow the check, because Spark 3 lacks the module.
from pyspark.sql.datasource import DataSourceArrowWriter as DataSourceArrowWriter  # noqa: E402
from pyspark.sql.datasource import DataSourceStreamReader as DataSourceStreamReader  # noqa: E402
from pyspark.sql.datasource import InputPartition as InputPartition  # noqa: E402
from pyspark.sql.datasource import WriterCommitMessage as WriterCommitMessage  # noqa: E402

HAS_ADMISSION_CONTROL = VERSION >= (4, 2)
HAS_ARROW_FUNCTIONS = VERSION >= (4, 1)
REPEATING_TRIGGER = "odradek.internal.repeating.trigger"
"""The option by which a checked start tells a source that its query does not end after one batch."""


def check_rate_limits(limiting_option: str | None, minimum: int | None, is_repeating: bool) -> None:
    """Raise OptionError for a stream's limits that this Spark cannot honour.

    Without admission control, `availableNow` and `once` end a query after one batch, however little it was allowed. So
    a maximum is taken only where the trigger is known to repeat.
    """
    if minimum is not None and not HAS_ADMISSION_CONTROL:
        raise OptionError(
            f"option minOffsetsPerTrigger needs Spark 4.2 or newer, and this is {pyspark.__version__}. Remove the "
            'option, upgrade Spark, or use format("kafka")'
        )
    if limiting_option is not None and not is_repeating and not HAS_ADMISSION_CONTROL:
        raise OptionError(
            f"option {limiting_option} needs Spark 4.2 or newer, and this is {pyspark.__version__}, where it works "
            "only with the default or a processingTime trigger, after register(spark), and without Spark Connect. Use "
            'such a trigger (--every for a built-in job), remove the option, upgrade Spark, or use format("kafka")'
        )


def require_pushdown(setting: str) -> None:
    """Raise OptionError where Spark passes no filters to a Python source."""
    if VERSION < (4, 1):
        raise OptionError(
            f"{setting} needs Spark 4.1 or newer, and this is {pyspark.__version__}. Remove it, and limit the read "
            "with the options assign, startingOffsets and endingOffsets"
        )


def register_source(spark: Any, source: type[Any]) -> bool:
    """Register a data source. Return False if Spark 4.0 keeps one that it has already found on the path."""
    try:
        spark.dataSource.register(source)
    except AnalysisException as error:
        if error.getCondition() != "DATA_SOURCE_ALREADY_EXISTS":
            raise
        return False
    return True


def arrow_type(kind: Any) -> Any:
    """The Arrow type of a Spark type, with timestamps in UTC."""
    from pyspark.sql.pandas.types import to_arrow_type

    zone: dict[str, Any] = {"timezone": "UTC"} if VERSION >= (4, 2) else {}
    return to_arrow_type(kind, **zone)


def simple_reader_class() -> type:
    """Return the class of the stream readers whose rows Spark takes from the driver."""
    from pyspark.sql.datasource_internal import _SimpleStreamReaderWrapper

    return _SimpleStreamReaderWrapper


def _classes(module: str, since: tuple[int, int], names: str) -> list[Any]:
    if since > VERSION:
        return [type(name, (), {"__module__": __name__}) for name in names.split()]
    return [getattr(importlib.import_module(module), name) for name in names.split()]


if TYPE_CHECKING:
    from pyspark.sql.datasource import (
        DataSource,
        DataSourceReader,
        DataSourceStreamArrowWriter,
        EqualNullSafe,
        EqualTo,
        Filter,
        GreaterThan,
        GreaterThanOrEqual,
        In,
        IsNotNull,
        IsNull,
        LessThan,
        LessThanOrEqual,
        Not,
    )
    from pyspark.sql.streaming.datasource import ReadAllAvailable, ReadLimit, ReadMaxRows, SupportsTriggerAvailableNow
else:
    from pyspark.sql import datasource
    from pyspark.sql.datasource import DataSource, DataSourceReader

    Filter, Not, In, IsNull, IsNotNull, EqualTo, EqualNullSafe = _classes(
        datasource.__name__, (4, 1), "Filter Not In IsNull IsNotNull EqualTo EqualNullSafe"
    )
    GreaterThan, GreaterThanOrEqual, LessThan, LessThanOrEqual = _classes(
        datasource.__name__, (4, 1), "GreaterThan GreaterThanOrEqual LessThan LessThanOrEqual"
    )
    ReadLimit, ReadAllAvailable, ReadMaxRows, SupportsTriggerAvailableNow = _classes(
        "pyspark.sql.streaming.datasource", (4, 2), "ReadLimit ReadAllAvailable ReadMaxRows SupportsTriggerAvailableNow"
    )

    if VERSION >= (4, 1):
        DataSourceStreamArrowWriter = datasource.DataSourceStreamArrowWriter
    else:

        class DataSourceStreamArrowWriter(datasource.DataSourceStreamWriter, datasource.DataSourceArrowWriter):
            """A stand-in for the stream writer of Arrow batches that Spark 4.0 lacks.

            Spark 4.0 passes Arrow batches to every DataSourceArrowWriter, in a stream too.
            """


__all__ = [
    "HAS_ADMISSION_CONTROL",
    "VERSION",
    "DataSource",
    "DataSourceReader",
    "DataSourceStreamArrowWriter",
    "EqualNullSafe",
    "EqualTo",
    "Filter",
    "GreaterThan",
    "GreaterThanOrEqual",
    "In",
    "IsNotNull",
    "IsNull",
    "LessThan",
    "LessThanOrEqual",
    "Not",
    "ReadAllAvailable",
    "ReadLimit",
    "ReadMaxRows",
    "SupportsTriggerAvailableNow",
    "register_source",
    "require_pushdown",
]
