"""JSON that others have written: whatever is wrong with it is a ValueError."""

from __future__ import annotations

import json
import math
from decimal import Decimal
from typing import Any


def parse_json(text: str | bytes | bytearray) -> Any:
    """The value. Raises ValueError, also for one that is nested deeper than Python's stack lets it be read."""
    try:
        return json.loads(text)
    except RecursionError:
        raise ValueError("the JSON is nested too deeply") from None


class RoundedFloat(float):
    """A JSON number with digits that a float does not keep. `text` has all of them."""

    text: str


def parse_number(text: str) -> float:
    """A `parse_float` for `json.loads` that marks the numbers it has to round."""
    number = float(text)
    if repr(number) == text or math.isinf(number):
        return number
    # The exponent of a number that became zero may be too large for a Decimal.
    if Decimal(repr(number)) == Decimal(text if number else text.lower().partition("e")[0]):
        return number
    return as_written(text)


def as_written(text: str) -> RoundedFloat:
    """A `parse_float` for `json.loads` that keeps the text of every number, such as the last zero of 12.50."""
    number = RoundedFloat(text)
    number.text = text
    return number


def exact_json(value: Any, encoder: json.JSONEncoder) -> str:
    """What `encoder` writes, but with all digits of each `RoundedFloat`."""
    return _with_all_digits(value, encoder) if _has_rounded(value) else encoder.encode(value)


def _has_rounded(value: Any) -> bool:
    parts = [value]
    for each in parts:
        if (kind := type(each)) is RoundedFloat:
            return True
        if kind is dict or kind is list:
            parts += each.values() if kind is dict else each
    return False


def _with_all_digits(value: Any, encoder: json.JSONEncoder) -> str:
    """Encode a value as JSON, with the text of each `RoundedFloat`. The standard encoder has no hook for that."""
    if isinstance(value, dict):
        pairs = ((encoder.encode(key), _with_all_digits(each, encoder)) for key, each in value.items())
        return "{" + encoder.item_separator.join(map(encoder.key_separator.join, pairs)) + "}"
    if isinstance(value, list):
        return "[" + encoder.item_separator.join(_with_all_digits(each, encoder) for each in value) + "]"
    return value.text if isinstance(value, RoundedFloat) else encoder.encode(value)
