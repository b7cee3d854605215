"""Reads JSON without losing the digits that a double cannot hold."""

from __future__ import annotations

import json
import math

from odradek.network.inputs.json_text import parse_number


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
