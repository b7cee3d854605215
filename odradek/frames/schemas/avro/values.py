"""Avro scalars and field defaults, converted to the Python values from which Arrow builds the reader's column."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from odradek.frames.schemas.avro.column_types import TIMESTAMPS, single_type
from odradek.frames.schemas.json_schema.shapes import as_text
from odradek.frames.schemas.shapes import AS_TEXT
from odradek.schemas.avro.tree import NO_DEFAULT, AvroType
from odradek.schemas.decimals import unscaled_decimal
from odradek.schemas.exact import to_decimal, to_double, to_float

Convert = Callable[[Any], Any]
ANY_SYMBOL = "odradek.any-symbol"
"""An attribute of a reader's enum that keeps the symbols which it lacks. Its column is text, so it can."""
_PER_SECOND = {"millis": 10**3, "micros": 10**6, "nanos": 10**9}
_JSON_TYPES: dict[str, tuple[type, ...]] = {
    "null": (type(None),),
    "boolean": (bool,),
    "int": (int,),
    "long": (int,),
    "float": (int, float, str),  # "NaN" and "Infinity" are strings
    "double": (int, float, str),
    "array": (list,),
    "map": (dict,),
    "record": (dict,),
}


class ResolutionError(ValueError):
    """A value of the writer schema has no counterpart in the reader schema."""


def scalar_converter(writer: AvroType, reader: AvroType) -> Convert | None:
    """Return the function from the writer's scalar to the reader's, or None if the value is used as it is.

    The underlying types must match. Raises ResolutionError.
    """
    if reader.kind == "enum":
        return _symbols(writer, reader)
    if reader.kind in ("float", "double"):
        return None if writer.kind not in ("int", "long") else to_float if reader.kind == "float" else to_double
    if (reader.logical == "decimal" and not writer.logical) or (
        writer.logical == "decimal" and reader.kind == "string"
    ):
        raise ResolutionError(f"{writer.logical or writer.name} cannot be read as {reader.logical or reader.name}")
    if reader.logical is None:
        return None
    written = writer if writer.logical else reader
    if written.logical == reader.logical == "decimal":
        scale = written.attributes.get("scale", 0)
        if reader.is_decimal:
            fit = to_decimal(reader.attributes["precision"], reader.attributes.get("scale", 0))
            return lambda value: fit(unscaled_decimal(value, scale))
        if scale != reader.attributes.get("scale", 0):
            raise ResolutionError(f"a decimal with scale {scale} cannot be read as bytes with another scale")
        return None
    if written.logical == reader.logical == "date":
        return None
    return _time_unit(str(written.logical), reader.logical)


def _time_unit(written: str, wanted: str) -> Convert | None:
    family, _, unit = written.rpartition("-")
    wanted_family, _, wanted_unit = wanted.rpartition("-")
    factor = 0
    if family == wanted_family:
        factor = _PER_SECOND["micros" if wanted in TIMESTAMPS else wanted_unit] // _PER_SECOND[unit]
    if not factor:
        raise ResolutionError(f"{written} cannot be read as {wanted}")
    return None if factor == 1 else lambda value: value * factor


def _symbols(writer: AvroType, reader: AvroType) -> Convert | None:
    known = frozenset(reader.attributes["symbols"])
    if ANY_SYMBOL in reader.attributes or known.issuperset(writer.attributes["symbols"]):
        return None
    default = reader.attributes.get("default")

    def convert(symbol: str) -> Any:
        if symbol in known:
            return symbol
        if default is None:
            raise ResolutionError(f"the reader's enum {reader.name} has no symbol {symbol} and no default")
        return default

    return convert


def default_value(avro: AvroType, default: Any) -> Any:
    """The value of a field's default, which the schema gives as JSON. Raises ValueError."""
    if default is None:  # many schemas have this default for a type without null, and every column can hold it
        return None
    if avro.kind == "union":
        return _union_default(avro, default)
    if type(default) not in _JSON_TYPES.get(avro.kind, (str,)):
        raise ResolutionError(f"the default {default!r} is not of type {avro.name}")
    if AS_TEXT in avro.attributes:
        return as_text(default)
    if avro.kind == "record":
        given = [(each, default.get(each.name, each.default)) for each in avro.fields]
        if absent := [each.name for each, value in given if value is NO_DEFAULT]:
            raise ResolutionError(f"the default of type {avro.name} lacks the field {absent[0]}")
        return {each.name: default_value(each.type, value) for each, value in given}
    if avro.kind == "array":
        return [default_value(avro.children[0], each) for each in default]
    if avro.kind == "map":
        return {key: default_value(avro.children[0], each) for key, each in default.items()}
    if avro.kind in ("float", "double"):
        return float(default)
    if avro.kind == "enum" and default not in avro.attributes["symbols"]:
        raise ResolutionError(f"the default {default!r} is not a symbol of {avro.name}")
    value = default.encode("latin-1") if avro.kind in ("bytes", "fixed") else default
    convert = scalar_converter(avro, avro)
    return value if convert is None else convert(value)


def _union_default(union: AvroType, default: Any) -> Any:
    """Convert a union's default, which belongs to the first branch that it fits."""
    for branch in union.children:
        try:
            value = default_value(branch, default)
        except ValueError:
            continue
        if single_type(union) is not None:
            return value
        return {f"member{union.members.index(branch)}": value}
    raise ResolutionError(f"the default {default!r} fits no branch of its union")
