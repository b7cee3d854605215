"""The limit on how deeply a value may nest."""

from __future__ import annotations

from typing import Any

MAX_DEPTH = 100
"""Levels of records, arrays and maps. Protobuf's own parsers have the same limit."""

TOO_DEEP = f"the value is nested more than {MAX_DEPTH} levels deep"


def measure(value: Any) -> tuple[int, int]:
    """The levels of lists and objects in a JSON value, and the number of values in it."""
    depth, count, level = 0, 1, [value]
    while containers := [each for each in level if isinstance(each, (dict, list))]:
        level = [item for each in containers for item in (each.values() if isinstance(each, dict) else each)]
        depth += 1
        count += len(level)
    return depth, count
