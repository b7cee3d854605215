"""Keeps needless lines out of the log of a classic session's JVM."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from odradek.spark_jobs.connector.patches.patching import Patch

_PATCH = Patch("log", "Spark's log may have needless warnings.")
_LOG4J = "org.apache.logging.log4j"
_REGISTRY = "org.apache.spark.sql.execution.datasources.DataSourceManager"
_REPLACED = "The data source odradek(-segments)? replaced a (previously|statically) registered data source.*"


def hide_replacement_warning(spark: Any) -> None:
    """Filter out Spark's warning that one of Odradek's formats was replaced.

    Spark warns when it has found a format that is then registered, and again whenever a stream copies the session. The
    same warning about other formats stays.
    """
    with _PATCH.guard():
        config = _logger(spark, _REGISTRY).get()
        if _REPLACED not in str(config.getFilter()):
            result = getattr(spark._jvm, f"{_LOG4J}.core.Filter$Result")
            filters = getattr(spark._jvm, f"{_LOG4J}.core.filter.RegexFilter")
            config.addFilter(filters.createFilter(_REPLACED, None, False, result.DENY, result.NEUTRAL))


def hide_warnings(spark: Any, name: str) -> None:
    """Let a logger report only errors, unless the user has asked for its details."""
    with _PATCH.guard():
        if _logger(spark, name).getLevel().name() in ("INFO", "WARN"):  # the console filters the default, INFO
            _set_level(spark, name, "ERROR")


def mute(spark: Any, name: str) -> Callable[[], None]:
    """Silence a logger and those below it. Returns the function that undoes this.

    An inherited level is restored by inheriting it again. Spark's console would print all INFO lines of a logger that
    has its own level.
    """
    own_level = None

    def restore() -> None:
        with _PATCH.guard():
            if own_level is not None:
                _set_level(spark, name, own_level)
            else:
                context = _logger(spark, name).getContext()
                context.getConfiguration().removeLogger(name)
                context.updateLoggers()

    with _PATCH.guard():
        config = _logger(spark, name).get()
        own_level = config.getLevel().name() if config.getName() == name else None
        _set_level(spark, name, "OFF")
        return restore
    return lambda: None


def _logger(spark: Any, name: str) -> Any:
    return getattr(spark._jvm, f"{_LOG4J}.LogManager").getLogger(name)


def _set_level(spark: Any, name: str, level: str) -> None:
    getattr(spark._jvm, f"{_LOG4J}.core.config.Configurator").setLevel(name, level)
