"""Conversions of numbers that raise ValueError instead of rounding."""

from __future__ import annotations

import decimal
import math
import re
import struct
from collections.abc import Callable
from typing import Any

from odradek.network.inputs.json_text import RoundedFloat

_SAFE = 2**53
_FLOAT = struct.Struct("f")
LONG_NUMBER = re.compile(r"[1-9](?:\.?[0-9]){16,}\.?[1-9]|[0-9]{14}\.")
"""Finds a JSON number with more than 17 significant digits, or with so many before its point that cents may be lost."""


def to_decimal(precision: int, scale: int) -> Callable[[Any], decimal.Decimal]:
    """Return a function that converts an integer or a Decimal to this precision and scale, without rounding."""
    context = decimal.Context(prec=precision, traps=[decimal.Inexact, decimal.InvalidOperation])
    step = decimal.Decimal(f"1E-{scale}")

    def convert(value: Any) -> decimal.Decimal:
        try:
            return context.quantize(value, step)
        except decimal.DecimalException:
            raise ValueError(f"{value!s:.60} does not fit decimal({precision},{scale})") from None

    return convert


def to_double(value: int) -> float:
    if float(value) != value:
        raise ValueError(f"{value} is not exact as a double")
    return float(value)


def to_float(value: int) -> float:
    if _FLOAT.unpack(_FLOAT.pack(value))[0] != value:
        raise ValueError(f"{value} is not exact as a float")
    return float(value)


def json_double(value: int | float) -> float:
    """Convert a JSON number to a double, or raise ValueError if no double stands for it.

    JavaScript writes a large double as its shortest digits, filled up with zeros.
    """
    if isinstance(value, float) or abs(value) <= _SAFE or decimal.Decimal(repr(float(value))) == value:
        return float(value)
    return to_double(value)


def check_double(number: RoundedFloat) -> None:
    """Raise ValueError for a `LONG_NUMBER` whose digits its double does not give back.

    Any other number stands for its double, since libraries differ in the last of the 17 digits that they print.
    """
    if LONG_NUMBER.search(number.text) and number and math.isfinite(number):
        written = decimal.Decimal(number.text)
        printed = f"{number:.{len(written.as_tuple().digits) - 1}e}"
        if written not in (decimal.Decimal(repr(number)), decimal.Decimal(printed)):
            raise ValueError(f"{number.text:.60} is not exact as a double")


def json_integer(value: int | float) -> int:
    """Convert a JSON number to an integer, or raise ValueError if it may not be exact.

    A number with a point or an exponent was parsed as a double, which may have changed a large one.
    """
    if isinstance(value, float) and not value.is_integer():
        raise ValueError(f"{value} is not an integer")
    if isinstance(value, float) and abs(value) >= _SAFE:
        raise ValueError(f"{value} may not be exact; write so large an integer without a point or an exponent")
    if isinstance(value, RoundedFloat):
        raise ValueError(f"{value.text:.60} is not an integer")
    return int(value)
