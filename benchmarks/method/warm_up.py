"""Warms a target on a workload until its figures stop changing."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass

WINDOWS = 3
TOLERANCE = 0.10


@dataclass(frozen=True)
class Limits:
    """How long warm-ups take. A JVM can plateau while it is still compiling, so it has minimum times."""

    jvm_s: float = 40.0
    """A JVM's minimum in total on a family of workloads, which are those that run the same server code."""
    jvm_each_s: float = 6.0
    """A JVM's minimum on each workload."""
    extra_s: float = 20.0
    """How long one warm-up may continue beyond its minimum."""
    spare_s: float = 120.0
    """The time that all such extensions and all repeated measurements of one command share."""
    windows: int = WINDOWS
    """Every target's minimum. With fewer than `WINDOWS`, a target cannot settle in them."""


QUICK = Limits(jvm_s=0, jvm_each_s=0, extra_s=0, spare_s=0, windows=1)
NO_WARM_UP = Limits(jvm_s=0, jvm_each_s=0, extra_s=0, spare_s=0, windows=0)
"""For workloads that start new processes in each round."""


@dataclass(frozen=True)
class Warmed:
    """The result of one warm-up."""

    seconds: float
    settled: bool


def agree(values: Sequence[float]) -> bool:
    """Whether the last three values are within 10% of each other."""
    last = values[-WINDOWS:]
    return len(last) == WINDOWS and max(last) <= (1 + TOLERANCE) * min(last)


def is_jvm(target: str) -> bool:
    return target.startswith("kafka")


class Warmer:
    """The warm-ups of one command. `spare_s` is what is left of the spare time."""

    def __init__(self, limits: Limits, clock: Callable[[], float] = time.monotonic) -> None:
        self._limits = limits
        self._clock = clock
        self._spent: defaultdict[tuple[str, str], float] = defaultdict(float)
        self.spare_s = limits.spare_s

    def warm(self, target: str, family: str, window: Callable[[], float], jvms: int = 1) -> Warmed:
        """Call `window`, which runs the workload once and returns its main figure, until the figures agree.

        `jvms` share the cores and compile more slowly together: each further one adds a quarter to the minimum.
        """
        limits = self._limits
        minimum = 0.0
        if is_jvm(target):
            minimum = max(limits.jvm_s * (3 + jvms) / 4 - self._spent[target, family], limits.jvm_each_s)
        began = self._clock()
        values: list[float] = []
        while len(values) < limits.windows or self._clock() - began < minimum:
            values.append(window())
        extended = self._clock()
        while not agree(values) and self._clock() - extended < min(limits.extra_s, self.spare_s):
            values.append(window())
        ended = self._clock()
        self.spare_s -= ended - extended
        self._spent[target, family] += ended - began
        return Warmed(ended - began, agree(values))
