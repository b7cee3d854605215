"""The search for the highest rate that keeps the 99th percentile within its limit."""

from __future__ import annotations

import math
from collections.abc import Callable

from benchmarks.latency.ordinary.results import Figures

_LOWEST, _FIRST, _HIGHEST = 50, 1000, 256_000
_PRECISION = 1.2
_STEPS_DOWN = (1, 0.85, 0.7, 0.5, 0.25, 0.1)

Trial = Callable[[int], Figures | None]
"""Runs a rate, and returns None if it misses the limit."""


def highest_rate(short: Trial, long: Trial) -> Figures:
    """Bisects with short windows, and then steps down until a long one passes. The rate is 0 if none does."""
    passed, missed, rate = _LOWEST, _HIGHEST, _FIRST
    while missed > passed * _PRECISION:
        if short(rate) or short(rate):  # a single pause fails a short window, but need not fail a long one
            passed = rate
        else:
            missed = rate
        rate = min(4 * passed, math.isqrt(passed * missed))
    for share in _STEPS_DOWN:
        rate = int(passed * share)
        if found := long(rate):
            return {"a second": rate, "upper bound": missed, **found}
        missed = rate
    return {"a second": 0, "upper bound": missed}
