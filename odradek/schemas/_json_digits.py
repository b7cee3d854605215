"""Reads and writes JSON without losing the digits that a double cannot hold."""

from __future__ import annotations

import json
import math
from typing import Any

from odradek.network.json_text import RoundedFloat, parse_number


def finite_number(text: str) -> float:
    number = parse_number(text)
    if math.isinf(number):
        raise ValueError(f"{text:.60} is beyond the range of a double")
    return number


parse_with_digits = json.JSONDecoder(parse_float=finite_number).decode
"""Gives a number with more digits as a `RoundedFloat`. `json.loads` would build a decoder for every text."""


def text_of(payload: bytes) -> str:
    """Decodes bytes as `json.loads` does."""
    return payload.decode(json.detect_encoding(payload), "surrogatepass")


def has_rounded(value: Any) -> bool:
    parts = [value]
    for each in parts:
        if (kind := type(each)) is RoundedFloat:
            return True
        if kind is dict or kind is list:
            parts += each.values() if kind is dict else each
    return False


def with_all_digits(value: Any, encoder: json.JSONEncoder) -> str:
    """The standard encoder has no hook for the text of a number."""
    if isinstance(value, dict):
        pairs = ((encoder.encode(key), with_all_digits(each, encoder)) for key, each in value.items())
        return "{" + encoder.item_separator.join(map(encoder.key_separator.join, pairs)) + "}"
    if isinstance(value, list):
        return "[" + encoder.item_separator.join(with_all_digits(each, encoder) for each in value) + "]"
    return value.text if isinstance(value, RoundedFloat) else encoder.encode(value)
