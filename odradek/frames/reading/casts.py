"""Converts decoded values to a wider type, or to one that JSON lacks, such as a decimal. Nothing is rounded."""

from __future__ import annotations

import base64
from collections.abc import Callable
from decimal import Decimal

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from odradek.frames.schemas.columnar.arrays import MISFITS, assembled, collection, items_of, valid_of
from odradek.frames.schemas.protobuf.nanoseconds import UNJOINED, as_timestamps
from odradek.frames.schemas.shapes import FieldError
from odradek.schemas.exact import to_decimal

Refuse = Callable[[int, str], None]
"""Takes the row of a value that does not fit, and the reason. It may raise."""
TOO_LATE = "it appears only after the columns have been fixed"


def converted(array: pa.Array, kind: pa.DataType, refuse: Refuse, first_row: int = 0) -> pa.Array:
    """Return the values as this type. Those that do not fit are found by halving the array, and become null."""
    try:
        return _cast(array, kind)
    except ValueError as error:
        if len(array) == 1:
            refuse(first_row, str(error))
            return pa.nulls(1, kind)
    half = len(array) // 2
    halves = converted(array[:half], kind, refuse, first_row), converted(array[half:], kind, refuse, first_row + half)
    return pa.concat_arrays(halves)


def is_bytes(kind: pa.DataType) -> bool:
    return kind in (pa.binary(), pa.large_binary(), pa.binary_view()) or pa.types.is_fixed_size_binary(kind)


def _cast(array: pa.Array, kind: pa.DataType) -> pa.Array:
    """Raises ValueError, which names the first value."""
    if array.type == kind:
        return array
    if array.null_count == len(array):
        return pa.nulls(len(array), kind)
    if array.type == UNJOINED:
        return as_timestamps(array, kind)
    if pa.types.is_struct(kind):
        for name in set(array.type.names) - set(kind.names):
            if pc.struct_field(array, [name]).null_count < len(array):
                raise FieldError(name, TOO_LATE)
        return assembled(kind, valid_of(array), children=[_field(array, each) for each in kind])
    if pa.types.is_struct(array.type):  # objects that have all been empty
        return collection(kind, valid_of(array), np.zeros(len(array) + 1), [pa.nulls(0, pa.string())] * 2)
    if pa.types.is_nested(kind):
        return _collection(array, kind)
    if pa.types.is_dictionary(kind):
        return _cast(array, kind.value_type).dictionary_encode().cast(kind)
    try:
        return _scalars(array, kind)
    except MISFITS:
        shown = ", ".join(map(repr, array[:5].to_pylist()))
        raise ValueError(f"{shown:.80} does not fit the type {kind} exactly") from None


def _field(structs: pa.Array, field: pa.Field) -> pa.Array:
    if (index := structs.type.get_field_index(field.name)) < 0:
        return pa.nulls(len(structs), field.type)
    try:
        return _cast(pc.struct_field(structs, [index]), field.type)  # it hides what lies under a null
    except ValueError as error:
        raise FieldError(field.name, error) from None


def _collection(array: pa.Array, kind: pa.DataType) -> pa.Array:
    offsets, items = items_of(array)
    if pa.types.is_map(kind):
        parts = [_cast(items.field(0), kind.key_type), _cast(items.field(1), kind.item_type)]
        return collection(kind, valid_of(array), offsets, parts)
    return collection(pa.list_(kind.value_field), valid_of(array), offsets, [_cast(items, kind.value_type)]).cast(kind)


def _scalars(array: pa.Array, kind: pa.DataType) -> pa.Array:
    """Arrow's own casts refuse a loss, except in the cases that are checked here."""
    if pa.types.is_floating(kind):
        found = array.cast(kind, safe=False)
        is_same = pc.or_(pc.equal(found.cast(array.type), array), pc.is_nan(array))
        if pa.types.is_floating(array.type):  # 0.1 is how the float that is nearest to it is written
            is_same = pc.or_(is_same, pc.equal(found.cast(pa.string()).cast(array.type), array))
        if is_same.false_count:
            raise ValueError
        return found
    if pa.types.is_decimal(kind) and _may_overflow(array, kind):
        exact = to_decimal(kind.precision, kind.scale)
        return pa.array([None if each is None else exact(Decimal(each)) for each in array.to_pylist()], kind)
    if is_bytes(kind):
        return pa.array([each and base64.b64decode(each, validate=True) for each in array.to_pylist()], kind)
    if pa.types.is_time(kind):
        return _scalars(pc.utf8_replace_slice(array, 0, 0, "1970-01-01T"), pa.timestamp("ns")).cast(kind)
    if pa.types.is_timestamp(kind) and kind.unit in ("s", "ms"):  # the text may end with more zeros than the unit has
        array = array.cast(pa.timestamp("us", kind.tz))
    return array.cast(pa.date32()).cast(kind) if pa.types.is_date(kind) else array.cast(kind)


def _may_overflow(texts: pa.Array, kind: pa.DataType) -> bool:
    """Whether a text may have more digits than a decimal's bits hold. Arrow wraps those around without an error."""
    digits = kind.bit_width * 3 // 10 - max(0, kind.scale)
    return bool(pc.match_substring_regex(texts, f"[eE]|.{{{max(0, digits)}}}").true_count)
