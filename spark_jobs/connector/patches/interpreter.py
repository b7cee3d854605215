"""Runs Odradek's formats and functions with the driver's Python on a local master.

By default Spark starts the `python3` on the PATH, which lacks Odradek unless its environment was activated. PySpark
stores an interpreter with each function that it hands to the JVM, so the user's own functions can keep theirs.
"""

from __future__ import annotations

import functools
import os
import sys
from collections.abc import Iterator
from typing import Any

from pyspark.sql import udf

from odradek.spark_jobs.connector.patches.patching import Call, Patch

_PATCH = Patch("interpreter", "Set PYSPARK_PYTHON to a Python that has Odradek.")
_SPARKS_DEFAULT = "python3"


@functools.cache
def use_drivers_python() -> None:
    """Make the classic PySpark sessions of this process run Odradek's code with the driver's Python.

    A Spark Connect server chooses its own interpreter.
    """
    _PATCH.wrap(udf, "_wrap_function", _with_drivers_python)


def _with_drivers_python(call: Call) -> Iterator[None]:
    context, function, *_ = call.arguments
    if _is_ours(function) and has_default_python(context):
        call.arguments[0] = _WithPython(context)
    yield


def replace_found_source(spark: Any, source: type[Any], *, has_archive: bool) -> None:
    """Replace a source that Spark has found by itself, and refuses to register again.

    The found one has neither the driver's Python nor the archives of `--py-files`. The entry is changed in place,
    because every session shares it, including the copy in which a stream runs.
    """
    with _PATCH.guard():
        if not has_archive and not has_default_python(spark.sparkContext):
            return
        found = spark._jsparkSession.sessionState().dataSourceManager().lookupDataSource(source.name())
        field = found.getClass().getDeclaredField("dataSourceCls")
        field.setAccessible(True)
        field.set(found, udf._wrap_function(spark.sparkContext, source))


def _is_ours(function: Any) -> bool:
    inner = function.func if isinstance(function, functools.partial) else function
    return str(getattr(inner, "__module__", "")).startswith("odradek.spark_jobs.")


def has_default_python(context: Any) -> bool:
    """Whether the master is local and no Python interpreter is configured.

    Only a setting that PySpark has applied counts. One that it ignores may name a Python without Odradek.
    """
    is_configured = context.pythonExec != _SPARKS_DEFAULT or os.environ.get("PYSPARK_PYTHON") == _SPARKS_DEFAULT
    return is_local(context) and not is_configured


def is_local(context: Any) -> bool:
    """Whether the tasks run in the driver's JVM."""
    return bool(context.master.partition("[")[0] == "local")


class _WithPython:
    """A view of a SparkContext. The context itself stays unchanged, because other threads may be using it."""

    def __init__(self, context: Any) -> None:
        self._context = context
        self.pythonExec = sys.executable

    def __getattr__(self, name: str) -> Any:
        return getattr(self._context, name)
