"""The size and depth limits of files that users supply."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from typing import IO, Any

MAX_DEPTH = 300
"""Levels of arrays and objects. An Avro schema takes three for each level of records."""

_TOO_DEEP = f"it is nested too deeply (more than {MAX_DEPTH} levels)"
_TOML_TEXT = re.compile(r'"(?:[^"\\\n]++|\\.)*+"?|\'[^\'\n]*+\'?|#.*')


class LimitError(ValueError):
    """The input is too large or too deep. The message holds none of it."""


def read_at_most(file: IO[bytes], max_bytes: int) -> bytes:
    """The rest of a file or pipe. Raises `LimitError` after reading one byte too many."""
    data = file.read(max_bytes + 1)
    if len(data) > max_bytes:
        size = f"{max_bytes} bytes" if max_bytes % (1 << 20) else f"{max_bytes >> 20} MiB"
        raise LimitError(f"it is larger than {size}")
    return data


def load_json(text: str | bytes, parse_float: Callable[[str], Any] | None = None) -> Any:
    """Parse JSON text. Raises ValueError, which is a `LimitError` beyond `MAX_DEPTH`."""
    try:
        value = json.loads(text, parse_float=parse_float)
    except RecursionError:
        raise LimitError(_TOO_DEEP) from None
    return value if len(text) <= 2 * MAX_DEPTH else _shallow(value)


def load_toml(text: str) -> dict[str, Any]:
    """Parse TOML text. Raises ValueError, which is a `LimitError` beyond `MAX_DEPTH`."""
    import tomllib

    # The parser's time and memory are quadratic in the parts of a dotted key.
    if any(line.count(".") > MAX_DEPTH for line in _TOML_TEXT.sub("", text).split("\n")):
        raise LimitError(_TOO_DEEP)
    try:
        return dict(_shallow(tomllib.loads(text)))
    except RecursionError:
        raise LimitError(_TOO_DEEP) from None


def _shallow(value: Any) -> Any:
    if measure(value)[0] > MAX_DEPTH:
        raise LimitError(_TOO_DEEP)
    return value


def measure(value: Any) -> tuple[int, int]:
    """The levels of lists and objects in a JSON value, and the number of values in it."""
    depth, count, level = 0, 1, [value]
    while containers := [each for each in level if isinstance(each, (dict, list))]:
        level = [item for each in containers for item in (each.values() if isinstance(each, dict) else each)]
        depth += 1
        count += len(level)
    return depth, count
