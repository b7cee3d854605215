"""Which scalars a column can hold without changing their value or meaning."""

from __future__ import annotations

import math
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any, NamedTuple

import pyarrow as pa

from odradek.frames.schemas.shapes import TIMESTAMP
from odradek.schemas.decimals import MAX_PRECISION
from odradek.schemas.exact import json_double, to_decimal

Convert = Callable[[Any], Any]
MISFIT: Any = object()
"""The result of converting a value that the column cannot hold."""
DIGITS = "digits"
"""The unit of a string that holds a number."""
EXACT_IN_DOUBLE = 2**53
_LONG_DIGITS = 19


class Conversion(NamedTuple):
    """How values get into a column."""

    convert: Convert | None = None
    is_total: bool = True
    """Whether the column holds every value of the type. Otherwise `convert` may return `MISFIT`."""


def stored(kind: pa.DataType) -> pa.DataType:
    """The type of a new column: the widest of its kind, so that a schema can widen it."""
    if pa.types.is_decimal(kind):
        return pa.decimal128(MAX_PRECISION, kind.scale)
    return {pa.int32(): pa.int64(), pa.float32(): pa.float64()}.get(kind, kind)


def conversion(given: pa.DataType, column: pa.DataType, *, is_json: bool) -> Conversion | None:
    """Return how values of the given type get into a column, or None if it can hold none of them."""
    if is_json and given in (pa.string(), TIMESTAMP):
        if column == TIMESTAMP:
            return Conversion(_timestamp) if given == TIMESTAMP else Conversion(_timestamp_if_any, False)
        return Conversion() if column == pa.string() else None
    if pa.types.is_decimal(column):
        return _to_decimal(given, column)
    if stored(given) == column:
        return Conversion(json_double if is_json and column == pa.float64() else None)
    if column == pa.int64() and (pa.types.is_floating(given) or pa.types.is_decimal(given)):
        return Conversion(_whole, False)
    if column == pa.float64() and pa.types.is_integer(given):
        return Conversion(float) if given == pa.int32() else Conversion(_exact_float, False)
    if (given, column) == (pa.string(), pa.binary()):
        return Conversion(str.encode)
    return Conversion(_text, False) if (given, column) == (pa.binary(), pa.string()) else None


def are_related(one: pa.DataType, other: pa.DataType) -> bool:
    """Whether a schema can change one type to the other compatibly, as by adding a logical type."""
    families = (
        (pa.types.is_integer, pa.types.is_floating, pa.types.is_decimal, pa.types.is_temporal),
        (pa.types.is_binary, pa.types.is_decimal),
    )
    return any(all(any(is_in(each) for is_in in family) for each in (one, other)) for family in families)


def _to_decimal(given: pa.DataType, column: pa.DataType) -> Conversion | None:
    if not (pa.types.is_decimal(given) or pa.types.is_integer(given)):
        return None
    precision, scale = (given.precision, given.scale) if pa.types.is_decimal(given) else (_LONG_DIGITS, 0)
    if scale <= column.scale and precision - scale <= column.precision - column.scale:
        return Conversion()
    fit = to_decimal(column.precision, column.scale)

    def convert(value: Any) -> Any:
        try:
            return fit(value)
        except ValueError:
            return MISFIT

    return Conversion(convert, False)


def _whole(value: Any) -> Any:
    is_whole = -(2**63) <= value < 2**63 and value == int(value)
    return int(value) if is_whole and (value != 0 or math.copysign(1, value) > 0) else MISFIT


def _exact_float(value: int) -> Any:
    return float(value) if abs(value) <= EXACT_IN_DOUBLE else MISFIT


def _text(value: bytes) -> Any:
    try:
        return value.decode()
    except UnicodeDecodeError:
        return MISFIT


def _timestamp(text: str) -> datetime:
    found: datetime = _timestamp_if_any(text)
    if found is MISFIT:
        raise ValueError(f"{text!r} is not a valid date and time with a time zone")
    return found


def _timestamp_if_any(text: str) -> Any:
    """Parse an ISO timestamp with a time zone, or return `MISFIT`.

    Digits below a microsecond are dropped. A leap second becomes the last microsecond before it.
    """
    is_leap = text[16:19] == ":60"
    try:
        found = datetime.fromisoformat((f"{text[:17]}59{text[19:]}" if is_leap else text).upper())
        if found.tzinfo is None:
            return MISFIT
        return found.astimezone(UTC).replace(microsecond=999_999 if is_leap else found.microsecond)
    except (ValueError, OverflowError):
        return MISFIT
