"""The column for each of Connect's and Debezium's types, and the conversion of their values."""

from __future__ import annotations

import base64
import decimal
import json
import math
import re
import struct
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from typing import Any

import pyarrow as pa

from odradek.frames.schemas.shapes import ARRAY, MAP, RECORD, SCALAR, Branch, Shape
from odradek.schemas.avro.scalars import MAX_DECIMAL_DIGITS
from odradek.schemas.decimals import MAX_PRECISION, unscaled_decimal
from odradek.spark_jobs.tables.columns.scalars import DIGITS
from odradek.spark_jobs.tables.debezium.connect_schemas import DECIMAL, PRECISION, ConnectSchema

Type = str | tuple[Any, ...]
"""A scalar's name in Spark SQL, or a tuple that starts with ``decimal``, ``array``, ``map`` or ``struct``."""

_SMALL_INTEGER, _WORD, _JSON_STRING = "integer or double", "word or double", "JSON string"
"""The types of values without a schema. The first two also fit a ``double`` column."""

_NOT_FINITE = ("NaN", "Infinity", "-Infinity")
_DOUBLE_DIGITS = 17
_MAX_DEPTH = 20
_EPOCH = datetime(1970, 1, 1)
_NANOS = 10**9
# What Debezium sends for PostgreSQL's -infinity and infinity. The days have overflowed, and differ in a snapshot.
_INFINITE_TEXTS = {"-infinity"}, {"infinity"}
_INFINITE_TIMES = {-9223372036832400000, -(2**63)}, {9223372036825200000, 2**63 - 1}
_INFINITE_MILLIS = {*_INFINITE_TIMES[0], -9223372036832400}, {*_INFINITE_TIMES[1], 9223372036825200}
_INFINITE_DAYS = {-2147472691, -625821272}, {-2147472692, -622191234, -622191233, 2146033979}
_TIME, _CONNECT = "io.debezium.time.", "org.apache.kafka.connect.data."
_ARROW = {
    "bigint": pa.int64(),
    "double": pa.float64(),
    "boolean": pa.bool_(),
    "string": pa.string(),
    **dict.fromkeys((DIGITS, _WORD, _JSON_STRING), pa.string()),
    _SMALL_INTEGER: pa.int64(),
    "binary": pa.binary(),
    "date": pa.date32(),
    "timestamp": pa.timestamp("us", tz="UTC"),
    "timestamp_ntz": pa.timestamp("us"),
}


@dataclass(frozen=True, slots=True)
class Column:
    """A column's type, with the conversion of its values.

    `convert` takes a value other than null from JSON or Avro. It raises ValueError if the column cannot hold it.
    """

    type: Type
    convert: Callable[[Any], Any]
    rest: Callable[[Any], int] = lambda _: 0
    """The nanoseconds of a valid value that `convert` cuts off. They still tell keys apart."""

    def __call__(self, value: Any) -> Any:
        return None if value is None else self.convert(value)


def column_name(name: Any) -> str:
    """The name of a column or a nested field. Raises ValueError."""
    if not _text(name) or "\0" in name:
        raise ValueError("a name must not be empty or contain NUL")
    return str(name)


def column(schema: ConnectSchema, depth: int = 0) -> Column:
    """The column for a type. Raises ValueError."""
    if depth > _MAX_DEPTH:
        raise ValueError(f"the type is nested more than {_MAX_DEPTH} deep")
    name = schema.name or ""
    if name == DECIMAL:
        return _decimal(int(schema.parameters["scale"]), int(schema.parameters.get(PRECISION, MAX_PRECISION)))
    if name in _LOGICAL:
        return _LOGICAL[name]
    if name.startswith(_TIME) and name.removeprefix(_TIME) not in _STORED_AS_WRITTEN:
        raise ValueError(f"the type {name} is not supported; change time.precision.mode")
    parts = {column_name(part): column(each, depth + 1) for part, each in schema.children.items()}
    if schema.type == "array":
        return Column(("array", parts["items"].type), lambda value: list(map(parts["items"], _of(list, value))))
    if schema.type == "map":
        return _map(parts["keys"], parts["values"])
    if schema.type == "struct" and parts:
        kind = ("struct", *((part, each.type) for part, each in parts.items()))
        return Column(kind, lambda value: {part: each(_of(dict, value).get(part)) for part, each in parts.items()})
    if schema.type not in _PLAIN:
        raise ValueError(f"the type {schema.type} is not supported")
    return _PLAIN[schema.type]


def inferred(value: Any) -> Column:
    """The column for a JSON value that has no schema."""
    if isinstance(value, bool):
        return _PLAIN["boolean"]
    if isinstance(value, int):
        return Column(_SMALL_INTEGER if abs(value) <= 2**53 else "bigint", _integer)
    if isinstance(value, float | decimal.Decimal):
        return Column("double", _exact_double)
    if isinstance(value, str):
        return Column(_WORD if value in _NOT_FINITE else _JSON_STRING, _text)
    return Column(_JSON_STRING, lambda value: _text(_json_text(value)))


def arrow_type(kind: Type) -> pa.DataType:
    """The Arrow type of a column."""
    if isinstance(kind, str):
        return _ARROW[kind]
    name, *parts = kind
    if name == "decimal":
        return pa.decimal128(MAX_PRECISION, parts[0])
    if name == "struct":
        return pa.struct([(part, arrow_type(each)) for part, each in parts])
    return pa.list_(arrow_type(parts[0])) if name == "array" else pa.map_(*map(arrow_type, parts))


def shape(kind: Type, *, is_double: bool = False) -> Shape:
    """What `place` needs to know of a type. `is_double` says that the field has other values that are doubles."""
    if kind == _WORD and is_double:
        return Shape((Branch(SCALAR, pa.float64()),), lambda value: (0, float(value)))
    if kind == _SMALL_INTEGER:  # like a 32-bit integer, it is exact in a double
        return Shape((Branch(SCALAR, pa.float64() if is_double else pa.int32()),), is_json=True)
    if isinstance(kind, str) or kind[0] == "decimal":
        branch = Branch(SCALAR, arrow_type(kind), unit=DIGITS if kind == DIGITS else "")
        return Shape((branch,), is_json=kind in (_WORD, _JSON_STRING))
    name, *parts = kind
    if name == "struct":
        return Shape((Branch(RECORD, fields={part: shape(each) for part, each in parts}),))
    keys = None if name == "array" else arrow_type(parts[0])
    return Shape((Branch(ARRAY if name == "array" else MAP, keys, item=shape(parts[-1])),))


def _of(kind: type, value: Any) -> Any:
    if type(value) is not kind:
        raise ValueError(f"expected {kind.__name__}, got {type(value).__name__}")
    return value


def _integer(value: Any) -> int:
    if not -(2**63) <= _of(int, value) < 2**63:
        raise ValueError("the integer has more than 64 bits")
    return int(value)


def _double(value: Any) -> float:
    return float(value if type(value) in (int, decimal.Decimal) or value in _NOT_FINITE else _of(float, value))


def _float(value: Any) -> float:
    """Round a value to a 32-bit float.

    JSON has the shortest digits of a 32-bit number, and Avro its bits. Both give the same ``double``.
    """
    return float(struct.unpack("f", struct.pack("f", _double(value)))[0])


def _exact_double(value: Any) -> float:
    """Convert a number to a double, or raise ValueError if that loses digits.

    The digits that Java writes for a double are not always the nearest, but less than one in the last place off.
    """
    if (nearest := float(value)) == value or isinstance(value, float):
        return nearest
    digits = len("".join(map(str, value.as_tuple().digits)).rstrip("0"))
    is_held = abs(nearest) not in (0, math.inf) and digits <= _DOUBLE_DIGITS
    if not is_held or abs(decimal.Decimal(nearest) - value).adjusted() > value.adjusted() - digits:
        raise ValueError("a double cannot hold all digits of the number; set decimal.handling.mode=string")
    return nearest


def _text(value: Any) -> str:
    _of(str, value).encode()  # fails for a lone surrogate
    return str(value)


def _json_text(value: Any) -> str:
    """Write a value as compact JSON, with the digits of a Decimal, which the standard encoder cannot write."""
    if isinstance(value, dict):
        return "{" + ",".join(f"{_json_text(key)}:{_json_text(each)}" for key, each in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ",".join(map(_json_text, value)) + "]"
    return str(value) if isinstance(value, decimal.Decimal) else json.dumps(value, ensure_ascii=False)


def _bytes(value: Any) -> bytes:
    return value if isinstance(value, bytes) else base64.b64decode(_of(str, value), validate=True)


def _map(keys: Column, values: Column) -> Column:
    def convert(value: Any) -> list[tuple[Any, Any]]:
        pairs = value.items() if isinstance(value, dict) else _of(list, value)
        return [(keys.convert(key), values(each)) for key, each in pairs]

    return Column(("map", keys.type, values.type), convert)


def _number(value: Any, scale: int) -> decimal.Decimal:
    """Read a decimal from its unscaled bytes, or from the number that ``decimal.format=NUMERIC`` writes."""
    if type(value) in (int, decimal.Decimal):
        return decimal.Decimal(value)
    unscaled = _bytes(value)
    if max(2 * len(unscaled), abs(scale)) > MAX_DECIMAL_DIGITS:
        raise ValueError("the decimal has too many digits")
    return unscaled_decimal(unscaled, scale)


def _digits(number: decimal.Decimal) -> str:
    if abs(number.adjusted()) > 2 * MAX_DECIMAL_DIGITS:
        raise ValueError("the decimal has too many digits")
    return format(number, "f")


def _decimal(scale: int, precision: int) -> Column:
    stored = max(scale, 0)
    if max(precision + stored - scale, scale) > MAX_PRECISION:
        return Column(DIGITS, lambda value: _digits(_number(value, scale)))
    exact = decimal.Context(prec=MAX_PRECISION, traps=[decimal.Inexact, decimal.InvalidOperation])

    def convert(value: Any) -> decimal.Decimal:
        try:
            return exact.quantize(_number(value, scale), decimal.Decimal(f"1E-{stored}"))
        except decimal.DecimalException:
            raise ValueError(f"the number does not fit decimal({MAX_PRECISION},{stored})") from None

    return Column(("decimal", stored), convert)


def _variable_decimal(value: Any) -> str:
    return _digits(_number(_of(dict, value).get("value"), _integer(value.get("scale"))))


def _in_range(
    convert: Callable[[Any], Any], infinities: tuple[Any, Any], first: Any, last: Any
) -> Callable[[Any], Any]:
    """Wrap `convert` so that a time outside the years 1 to 9999 raises ValueError.

    The two sets of `infinities` become the `first` and the `last` time that Python has.
    """

    def checked(value: Any) -> Any:
        if type(value) in (int, str) and any(value in each for each in infinities):
            return first if value in infinities[0] else last
        try:
            return convert(value)
        except (OverflowError, ValueError):
            raise ValueError(f"{value!r:.60} is not a time in the years 1 to 9999") from None

    return checked


def _timestamp(per_second: int) -> Column:
    def convert(value: Any) -> datetime:
        return _EPOCH + timedelta(microseconds=_of(int, value) * 10**6 // per_second)

    infinities = _INFINITE_MILLIS if per_second == 10**3 else _INFINITE_TIMES
    checked = _in_range(convert, infinities, datetime.min, datetime.max)
    return Column("timestamp_ntz", checked, lambda value: int(value * (_NANOS // per_second) % 1000))


def _instant(value: Any) -> datetime:
    parsed = datetime.fromisoformat(_of(str, value))
    if parsed.tzinfo is None:
        raise ValueError
    return parsed.astimezone(UTC)


def _nanos(value: str) -> int:
    found = re.search(r"\.[0-9]{6}([0-9]{1,3})", value)
    return int(found[1].ljust(3, "0")) if found else 0


def _time(per_second: int) -> Column:
    """Return the column for a time of day in units of which a second has `per_second`.

    It is text, since neither table format has a time of day in Spark. MySQL's may be negative or exceed a day.
    """

    def convert(value: Any) -> str:
        seconds, nanos = divmod(abs(_integer(value)) * (_NANOS // per_second), _NANOS)
        fraction = f".{nanos:09}".rstrip("0").rstrip(".")
        return f"{'-' * (value < 0)}{seconds // 3600:02}:{seconds // 60 % 60:02}:{seconds % 60:02}{fraction}"

    return Column("string", convert)


_PLAIN = {
    **dict.fromkeys(("int8", "int16", "int32", "int64"), Column("bigint", _integer)),
    "float": Column("double", _float),
    "double": Column("double", _double),
    "boolean": Column("boolean", lambda value: _of(bool, value)),
    "string": Column("string", _text),
    "bytes": Column("binary", _bytes),
}
_DATE = Column(
    "date", _in_range(lambda value: _EPOCH.date() + timedelta(days=_of(int, value)), _INFINITE_DAYS, date.min, date.max)
)
_UNITS = {_CONNECT: 10**3, _TIME: 10**3, f"{_TIME}Micro": 10**6, f"{_TIME}Nano": _NANOS}
_LOGICAL = {
    **{f"{prefix}Timestamp": _timestamp(per_second) for prefix, per_second in _UNITS.items()},
    **{f"{prefix}Time": _time(per_second) for prefix, per_second in _UNITS.items()},
    f"{_CONNECT}Date": _DATE,
    f"{_TIME}Date": _DATE,
    f"{_TIME}ZonedTimestamp": Column(
        "timestamp",
        _in_range(_instant, _INFINITE_TEXTS, *(each.replace(tzinfo=UTC) for each in (datetime.min, datetime.max))),
        _nanos,
    ),
    f"{_TIME}IsoDate": Column(
        "date",
        _in_range(
            lambda value: date.fromisoformat(_text(value).removesuffix("Z")), _INFINITE_TEXTS, date.min, date.max
        ),
    ),
    f"{_TIME}IsoTime": Column("string", lambda value: _text(value).removesuffix("Z")),
    f"{_TIME}IsoTimestamp": Column(
        "timestamp_ntz",
        _in_range(lambda value: _instant(value).replace(tzinfo=None), _INFINITE_TEXTS, datetime.min, datetime.max),
        _nanos,
    ),
    "io.debezium.data.VariableScaleDecimal": Column(DIGITS, _variable_decimal),
}
_STORED_AS_WRITTEN = ("ZonedTime", "Interval", "MicroDuration", "NanoDuration", "Year")
