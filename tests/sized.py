"""How much a generated test draws. `ODRADEK_TEST_SIZE` is `small` in `make test`, `medium` in CI, and otherwise `full`.

A test states its full size, and these functions reduce it in the same way in every run.
"""

import math
import os

VARIABLE = "ODRADEK_TEST_SIZE"
FIRST_SEED = "ODRADEK_TEST_FIRST_SEED"
"""`make test-release` sets it, to draw seeds that no run has had."""
DIVISORS = {"small": 10, "medium": 3, "full": 1}


def _divisor():
    size = os.environ.get(VARIABLE) or "full"
    if size not in DIVISORS:
        raise ValueError(f"{VARIABLE} is {size!r}, but must be one of {', '.join(DIVISORS)}")
    return DIVISORS[size]


def count(full):
    """The number of examples or rounds, which is at least one."""
    return math.ceil(full / _divisor())


def examples(full):
    """The number of examples for Hypothesis, whose first example is always the simplest and so proves little."""
    return 1 + count(full - 1)


def seeds(full, always=()):
    """The first of `full` seeds. A seed that has ever failed belongs in `always`, and runs at every size."""
    first = int(os.environ.get(FIRST_SEED) or 0)
    return sorted({*range(first, first + count(full)), *always})


def points(full):
    """Crash points or positions at even distances in a sequence, with its first and its last."""
    return [*full[: -1 : _divisor()], *full[-1:]]
