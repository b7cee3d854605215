"""The reader of a stream whose options are wrong."""

from __future__ import annotations

from typing import Any, NoReturn

from odradek.spark_jobs.spark_versions import DataSourceStreamReader, SupportsTriggerAvailableNow


class RefusedStream(DataSourceStreamReader, SupportsTriggerAvailableNow):
    """Raises the error at Spark's first question.

    If `streamReader` raised it, PySpark would stop a reader that it does not have, and end with an UnboundLocalError.
    """

    def __init__(self, error: Exception) -> None:
        self._error = error

    def _refuse(self, *arguments: Any, **named: Any) -> NoReturn:
        raise self._error

    initialOffset = latestOffset = getDefaultReadLimit = prepareForTriggerAvailableNow = partitions = read = _refuse
