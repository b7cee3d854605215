"""Avro's scalar types, between their JSON form and the values that fastavro reads and writes."""

from __future__ import annotations

import base64
import decimal
import json
import math
import re
import struct
import sys
from datetime import UTC, date, datetime, time, timedelta
from typing import Any

from odradek.network.inputs.json_text import RoundedFloat
from odradek.reporting.plurals import counted
from odradek.schemas.avro.tree import AvroType
from odradek.schemas.decimals import decimal_text

MAX_DECIMAL_DIGITS = 2000
"""Conversion between bytes and digits takes quadratic time."""
_FLOAT = struct.Struct("<f")
_NOT_FINITE = ("NaN", "Infinity", "-Infinity")
_BOUNDS = {"int": 2**31, "long": 2**63}
_PLAIN = {"null": type(None), "boolean": bool, "string": str}
_SHOWN = 60
_EPOCH = datetime(1970, 1, 1)
_DIGITS = {"millis": 3, "micros": 6, "nanos": 9}
_SECOND = timedelta(seconds=1)
_DAY_SECONDS = 86_400
_FRACTION = re.compile(r"(?<=\d\d:\d\d:\d\d)[.,](\d+)")


def scalar_to_json(avro: AvroType, value: Any) -> Any:
    """Convert a scalar that fastavro has read to its JSON form. Raises ValueError."""
    kind = avro.kind
    if kind in _PLAIN:
        return value
    if kind in _BOUNDS:
        _check_range(kind, value)
        return value if avro.logical is None else _time_text(avro.logical, value)
    if kind == "enum":
        if not 0 <= value < len(avro.attributes["symbols"]):
            raise ValueError(f"enum {avro.name} has no symbol with index {value}")
        return avro.attributes["symbols"][value]
    if kind in ("float", "double"):
        if not math.isfinite(value):
            return json.dumps(value)
        return value if kind == "double" else _shortest(value)
    if avro.logical is None:
        return base64.b64encode(value).decode()
    return decimal_text(value, avro.attributes.get("scale", 0))


def scalar_from_json(avro: AvroType, value: Any, *, is_default: bool) -> Any:
    """Convert a scalar from its JSON form to the value that fastavro writes.

    A default in a schema has Avro's own form, in which bytes are Latin-1 text. Raises ValueError.
    """
    if isinstance(value, RoundedFloat):
        value = value.text if avro.logical == "decimal" else float(value)
    kind, given = avro.kind, type(value)
    if given is _PLAIN.get(kind):
        if given is str:
            value.encode()  # fails for a lone surrogate
        return value
    if kind in _BOUNDS and (given is int or (given is str and avro.logical)):
        number = value if given is int else _time(str(avro.logical), value)
        _check_range(kind, number)
        return number
    if kind == "enum" and given is str:
        if value not in avro.attributes["symbols"]:
            raise ValueError(f"{shown(value)} is not one of {', '.join(avro.attributes['symbols'])}")
        return value
    if kind in ("float", "double") and (given in (int, float) or value in _NOT_FINITE):
        return _float(kind, value)
    if avro.logical == "decimal" and not is_default and given in (str, int, float):
        return _decimal(avro, value)
    if kind in ("bytes", "fixed") and given is str:
        data = value.encode("latin-1") if is_default else _base64(value)
        if kind == "fixed" and len(data) != avro.attributes["size"]:
            raise ValueError(f"expected {counted(avro.attributes['size'], 'byte')}, got {len(data)}")
        return data
    raise ValueError(f"expected {avro.logical or avro.name}, got {shown(value)}")


def shown(value: Any) -> str:
    """A short description of a JSON value for an error message."""
    if isinstance(value, (dict, list)):
        return "an object" if isinstance(value, dict) else "an array"
    text = json.dumps(value, ensure_ascii=False, default=repr)
    return text if len(text) <= _SHOWN else f"{text[:_SHOWN]}..."


def _check_range(kind: str, number: int) -> None:
    if not -_BOUNDS[kind] <= number < _BOUNDS[kind]:
        raise ValueError(f"{shown(number)} is out of range for {kind}")


def _shortest(value: float) -> float:
    """Round to the fewest digits that give the same 32 bits, such as 0.1 for 0.10000000149011612."""
    bits = _FLOAT.pack(value)
    for digits in range(6, 10):
        short = float(f"{value:.{digits}g}")
        try:
            if _FLOAT.pack(short) == bits:
                return short
        except OverflowError:
            continue
    return value


def _float(kind: str, value: int | float | str) -> float:
    try:
        number = float(value)
        if kind == "float":
            _FLOAT.pack(number)
    except OverflowError:
        raise ValueError(f"{shown(value)} is out of range for {kind}") from None
    return number


def _time(logical: str, text: str) -> int:
    try:
        return _time_number(logical, text)
    except ValueError as error:
        raise ValueError(f"{shown(text)} is not a {logical}: {error}") from None


def _time_text(logical: str, number: int) -> str | int:
    """The text; the number itself if it is outside the years 1 to 9999 or, for a time, outside the day."""
    try:
        if logical == "date":
            return (_EPOCH + timedelta(days=number)).date().isoformat()
        family, _, unit = logical.rpartition("-")
        seconds, fraction = divmod(number, 10 ** _DIGITS[unit])
        text = f"{(_EPOCH + timedelta(seconds=seconds)).isoformat()}.{fraction:0{_DIGITS[unit]}}"
    except OverflowError:
        return number
    if family == "time":
        return text.partition("T")[2] if 0 <= seconds < _DAY_SECONDS else number
    return f"{text}Z" if family == "timestamp" else text


def _time_number(logical: str, text: str) -> int:
    """The inverse of `_time_text`. A timestamp without a zone is in UTC. Raises ValueError instead of rounding."""
    if logical == "date":
        return (date.fromisoformat(text) - _EPOCH.date()).days
    family, _, unit = logical.rpartition("-")
    digits = _DIGITS[unit]
    found = _FRACTION.search(text)
    fraction = found[1].rstrip("0") if found else ""
    whole = _FRACTION.sub("", text, count=1)
    moment = datetime.combine(_EPOCH, time.fromisoformat(whole)) if family == "time" else datetime.fromisoformat(whole)
    if len(fraction) > digits or moment.microsecond:
        raise ValueError(f"write the time as HH:MM:SS with at most {digits} digits after the point")
    if moment.tzinfo is not None and family != "timestamp":
        raise ValueError("it must not have a time zone")
    seconds = (moment - (_EPOCH if moment.tzinfo is None else _EPOCH.replace(tzinfo=UTC))) // _SECOND
    return int(seconds * 10**digits + int(fraction.ljust(digits, "0")))


def _base64(text: str) -> bytes:
    try:
        return base64.b64decode(text, validate=True)
    except ValueError:
        raise ValueError(f"expected bytes in base64, got {shown(text)}") from None


def _decimal(avro: AvroType, value: str | int | float) -> bytes:
    precision, scale = avro.attributes["precision"], avro.attributes.get("scale", 0)
    if isinstance(value, float) and float(f"{value:.{sys.float_info.dig}g}") != value:
        raise ValueError(f"{shown(value)} is not exact as a JSON number; write the decimal as a string")
    traps = [decimal.Inexact, decimal.InvalidOperation]
    context = decimal.Context(prec=min(precision, MAX_DECIMAL_DIGITS), traps=traps)
    try:
        unscaled = int(context.quantize(context.scaleb(context.create_decimal(str(value)), scale), decimal.Decimal(1)))
        shortest = (~unscaled if unscaled < 0 else unscaled).bit_length() // 8 + 1
        return unscaled.to_bytes(avro.attributes["size"] if avro.kind == "fixed" else shortest, signed=True)
    except (ArithmeticError, ValueError):
        raise ValueError(f"{shown(value)} does not fit decimal({precision}, {scale})") from None
