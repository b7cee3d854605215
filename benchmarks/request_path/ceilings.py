"""The most bytecodes that a request of each workload may take.

Each ceiling is about a tenth above the count. A change that raises one gives both counts in its message.
"""

from __future__ import annotations

from collections.abc import Mapping

COUNTED_ON = (3, 11)
"""The version of CPython that the ceilings hold for. Others compile to other instructions."""

CEILINGS = {
    "produce 1 record": 2400,
    "produce 100 records": 2900,
    "fetch 1 record": 5100,
    "commit 1 offset": 2450,
    "turn of 100 produces": 1650,
    "turn of 100 idempotent produces, 20 partitions": 2050,
    "turn of 100 commits": 2000,
    "turn of 100 fetches woken by a produce": 1700,
    "replicated produce, leader": 17500,
    "replicated produce, follower": 4000,
    "replicated commit, leader": 17800,
    "replicated commit, follower": 3700,
}


def exceeded(counts: Mapping[str, float]) -> list[str]:
    """Return a line for each workload that is above its ceiling, or was not counted."""
    lines = []
    for workload, ceiling in CEILINGS.items():
        if not (count := counts.get(workload)):
            lines.append(f"{workload}: not counted")
        elif count > ceiling:
            lines.append(f"{workload}: {count:,.0f} bytecodes a request, above the ceiling of {ceiling:,}")
    return lines
