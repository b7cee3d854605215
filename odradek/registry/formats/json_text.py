"""The JSON of Avro and JSON schemas: read within limits, and written as Java's Jackson library writes it."""

from __future__ import annotations

import json
import math
import re
from collections.abc import Callable
from decimal import Decimal
from typing import Any

from odradek.network.inputs.limits import measure
from odradek.registry.formats.values import MAX_NESTING, TOO_DEEP, InvalidSchemaError

_ESCAPE = re.compile(r"\\(?:u(....)|.)")
_SURROGATE = re.compile("[\ud800-\udfff]")


def read(text: str, parse_float: Callable[[str], Any] = float) -> Any:
    """The value of a JSON text. Raises InvalidSchemaError."""
    try:
        value = json.loads(text.removeprefix("\ufeff"), parse_float=parse_float, parse_constant=_refuse_constant)
    except RecursionError:
        raise InvalidSchemaError(TOO_DEEP) from None
    except (ValueError, ArithmeticError) as error:
        raise InvalidSchemaError(f"the schema is not valid JSON: {error}") from None
    if measure(value)[0] > MAX_NESTING:
        raise InvalidSchemaError(TOO_DEEP)
    return value


def write(value: Any) -> str:
    """A value without white space. Raises InvalidSchemaError for a string that has no UTF-8 form."""
    if isinstance(value, dict):
        return "{" + ",".join([f"{_string(key)}:{write(each)}" for key, each in value.items()]) + "}"
    if isinstance(value, list):
        return "[" + ",".join([write(each) for each in value]) + "]"
    if isinstance(value, str):
        return _string(value)
    if isinstance(value, float):
        return _double(value)
    return str(value) if isinstance(value, Decimal) else json.dumps(value)


def with_sorted_keys(value: Any) -> Any:
    """A copy of a value in which the keys of every object are sorted."""
    if isinstance(value, dict):
        return {key: with_sorted_keys(value[key]) for key in sorted(value)}
    return [with_sorted_keys(each) for each in value] if isinstance(value, list) else value


def _refuse_constant(name: str) -> None:
    raise ValueError(f"{name} is not a JSON value")


def _string(text: str) -> str:
    if _SURROGATE.search(text):
        raise InvalidSchemaError("the schema contains an unpaired surrogate character")
    quoted = json.dumps(text, ensure_ascii=False)
    return _ESCAPE.sub(lambda found: f"\\u{found[1].upper()}" if found[1] else found[0], quoted)


def _double(number: float) -> str:
    if not math.isfinite(number):
        return f'"{json.dumps(number)}"'
    if number == 0 or 1e-3 <= abs(number) < 1e7:
        return repr(number)
    exact = Decimal(repr(number))
    first, *rest = exact.as_tuple().digits
    fraction = "".join(map(str, rest)).rstrip("0") or "0"
    return f"{'-' if number < 0 else ''}{first}.{fraction}E{exact.adjusted()}"
