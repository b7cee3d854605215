"""The types of JSON values without a schema: how they grow with the values, and how the values are read as them."""

from __future__ import annotations

import functools
import math
from dataclasses import dataclass
from typing import Any

import pyarrow as pa

from odradek.frames.reading.casts import TOO_LATE, is_bytes
from odradek.frames.schemas.json_schema.plan import DIGITS, Target
from odradek.frames.schemas.json_schema.readers import ArrayReader, MapReader, Reader, RecordReader
from odradek.frames.schemas.json_schema.shapes import as_text
from odradek.frames.schemas.shapes import FieldError
from odradek.network.inputs.json_text import RoundedFloat, parse_number
from odradek.schemas.exact import check_double, json_integer, to_double
from odradek.schemas.json_schema.form import NOTHING, Node


def _fraction(number: RoundedFloat) -> float | None:
    check_double(number)
    return None if math.isinf(number) else number


_INFERRED = {bool: pa.bool_(), int: pa.int64(), float: pa.float64(), RoundedFloat: pa.float64(), str: pa.string()}
_TEXTS = (pa.string(), pa.large_string(), pa.string_view())
_STRINGS: dict[type, Reader] = {str: lambda text: text.encode().decode()}  # it may have half of a surrogate pair
_WHOLE: dict[type, Reader] = {RoundedFloat: lambda number: json_integer(parse_number(number.text))}
_READERS: dict[pa.DataType, dict[type, Reader]] = {
    pa.null(): {},
    pa.bool_(): {bool: bool},
    pa.int64(): {int: lambda number: number if -(2**63) <= number < 2**63 else None},
    pa.float64(): {int: to_double, float: float, RoundedFloat: _fraction},
    pa.string(): _STRINGS,
    DIGITS: {int: str, RoundedFloat: as_text, **_STRINGS},
}
"""By the type that holds a JSON form, the reader of each class of parsed value. Only NaN and infinity are floats."""

Plan = tuple[Node, Target]
"""The schema that refuses the properties which a type lacks, and how values are read before they are `converted`."""

AS_JSON: Plan = {}, Target(pa.string(), as_text)


def grown(kind: pa.DataType, value: Any) -> pa.DataType:
    """Return the type with the fields and fractions of a parsed value. Where the two conflict, the type stays."""
    is_new = kind == pa.null()
    if isinstance(value, dict) and (is_new or pa.types.is_struct(kind)):
        fields = {} if is_new else {each.name: each.type for each in kind}
        return pa.struct(fields | {name: grown(fields.get(name, pa.null()), each) for name, each in value.items()})
    if isinstance(value, list) and (is_new or pa.types.is_list(kind)):
        return pa.list_(functools.reduce(grown, value, kind if is_new else kind.value_type))
    own = _INFERRED.get(type(value), kind)
    return own if is_new or (kind, own) == (pa.int64(), pa.float64()) else kind


def settled(kind: pa.DataType) -> pa.DataType:
    """Return a grown type without the null type and structs that have no fields, which Parquet and DuckDB lack."""
    if pa.types.is_struct(kind):
        fields = [each.with_type(settled(each.type)) for each in kind]
        return pa.struct(fields) if fields else pa.map_(pa.string(), pa.string())
    if pa.types.is_list(kind):
        return pa.list_(settled(kind.value_type))
    return pa.string() if kind == pa.null() else kind


def count_fields(kind: pa.DataType) -> int:
    return sum(1 + count_fields(kind.field(index).type) for index in range(kind.num_fields))


def plan(kind: pa.DataType, *, is_fixed: bool) -> Plan:
    """Plan the reading of a type. Raises TypeError for one that JSON cannot fill.

    An integer column that `is_fixed` takes 2.0. Any other refuses it, and so becomes a column of doubles.
    """
    if pa.types.is_struct(kind):
        return object_plan({each.name: plan(each.type, is_fixed=is_fixed) for each in kind})
    if pa.types.is_dictionary(kind):
        return plan(kind.value_type, is_fixed=is_fixed)
    if pa.types.is_map(kind):
        node, item = plan(kind.item_type, is_fixed=is_fixed)
        return {"additionalProperties": node}, Target(pa.map_(pa.string(), item.type), MapReader(item.read))
    if pa.types.is_list(kind) or pa.types.is_large_list(kind) or pa.types.is_fixed_size_list(kind):
        node, item = plan(kind.value_type, is_fixed=is_fixed)
        return {"items": node}, Target(pa.list_(item.type), ArrayReader(item.read))
    plain = _plain(kind)
    readers = _READERS[plain] | (_WHOLE if is_fixed and plain == pa.int64() else {})
    return {}, Target(plain, functools.partial(_scalar, readers, kind))


def object_plan(fields: dict[str, Plan]) -> Plan:
    """Plan the reading of objects that have these properties, and no others."""
    node = {"properties": {name: each for name, (each, _) in fields.items()}, "additionalProperties": NOTHING}
    kind = pa.struct({name: each.type for name, (_, each) in fields.items()})
    return node, Target(kind, _ClosedReader([(name, *each, None) for name, (_, each) in fields.items()]))


@dataclass(frozen=True, slots=True)
class _ClosedReader(RecordReader):
    def __call__(self, value: Any) -> Any:
        found = RecordReader.__call__(self, value)
        for name in value or ():
            if name not in found:
                raise FieldError(name, TOO_LATE)
        return found


def _plain(kind: pa.DataType) -> pa.DataType:
    """Return the type that holds the JSON form of a scalar type."""
    if kind == pa.uint64() or pa.types.is_decimal(kind):
        return DIGITS
    if pa.types.is_integer(kind) or pa.types.is_duration(kind):
        return pa.int64()
    if kind in (pa.float32(), pa.float64()):
        return pa.float64()
    if kind in _TEXTS or is_bytes(kind) or (pa.types.is_temporal(kind) and not pa.types.is_interval(kind)):
        return pa.string()
    if kind in (pa.bool_(), pa.null()):
        return kind
    raise TypeError(f"JSON cannot be read as the type {kind}")


def _scalar(readers: dict[type, Reader], kind: pa.DataType, value: Any) -> Any:
    """Read a parsed value by the reader of its class, which gives None if it does not fit."""
    read = readers.get(type(value))
    found = None if read is None else read(value)
    if found is None and value is not None:
        raise ValueError(f"{as_text(value):.80} does not fit the type {kind}")
    return found
