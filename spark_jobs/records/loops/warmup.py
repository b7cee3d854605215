"""Lets a new Python worker run its first small batches without compiling anything.

Spark ends a worker whose task stops early, as under ``isEmpty``, ``limit``, ``take`` and ``show``, so many workers see
only a few records. A worker therefore has an allowance of rows for plain Python, which takes about as long as
compiling would. The first large batch ends it. Other processes have none.
"""

from __future__ import annotations

import functools
import types
from collections.abc import Callable
from typing import Any, TypeVar, cast

import numpy as np

from odradek.spark_jobs.records.loops.compiled import COMPILED, compiled

F = TypeVar("F", bound=Callable[..., Any])

ROWS = 50_000
"""Every loop counts the rows that it sees, so this is for about 5,000 records."""
MAX_ROWS_AT_ONCE = 2_500
_RECORD_ROWS = 5
"""Parsing a record's value in Python takes about as long as so many rows of a loop."""


class Allowance:
    """Lock-free: it only chooses between two ways to the same result."""

    def __init__(self) -> None:
        self.rows = 0

    def take(self, rows: int) -> bool:
        """Whether so many rows should run as plain Python."""
        self.rows = self.rows - rows if rows <= MAX_ROWS_AT_ONCE else 0
        return self.rows > 0

    def take_records(self, count: int) -> bool:
        return self.take(_RECORD_ROWS * count)


allowance = Allowance()


def compiled_when_warm(function: F) -> F:
    """Like `compiled`, for a loop that gives the same results as plain Python, and has a table with a row for each
    unit of its work."""
    if not COMPILED:
        return function
    native = compiled(function)

    @functools.wraps(function)
    def call(*arguments: Any) -> Any:
        if allowance.rows > 0 and allowance.take(max(len(each) for each in arguments if np.ndim(each) == 2)):
            return _plain(function)(*(each.data if _is_bytes(each) else each for each in arguments))
        return native(*arguments)

    return cast(F, call)


def _is_bytes(argument: Any) -> bool:
    """Their elements must be read as Python's integers, since NumPy's would wrap at eight bits."""
    return isinstance(argument, np.ndarray) and argument.dtype == np.uint8


@functools.cache
def _plain(function: Callable[..., Any]) -> Callable[..., Any]:
    """A copy of the function that also calls the other loops of its module as plain Python."""
    names = dict(function.__globals__)
    for name, each in function.__globals__.items():
        if isinstance(each, types.FunctionType) and each.__module__ == function.__module__:
            names[name] = types.FunctionType(getattr(each, "__wrapped__", each).__code__, names)
    return types.FunctionType(function.__code__, names)
