"""Converts the Arrow types of data frames to those of Spark, which are the ones that the encoders know.

No conversion rounds: a value that would change marks its row, as in the encoders.
"""

from __future__ import annotations

from dataclasses import replace

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from odradek.frames.schemas.columnar.arrays import assembled, integers_of, mask_of, valid_of
from odradek.frames.schemas.encoding.values import Values, in_field
from odradek.schemas.decimals import MAX_PRECISION

_SCALARS = {
    **{each: each for each in (pa.null(), pa.bool_(), pa.int8(), pa.int16(), pa.int32(), pa.int64(), pa.float64())},
    **dict.fromkeys((pa.float16(), pa.float32()), pa.float32()),
    **dict.fromkeys((pa.string(), pa.large_string(), pa.string_view()), pa.string()),
    **dict.fromkeys((pa.binary(), pa.large_binary(), pa.binary_view()), pa.binary()),
    **dict.fromkeys((pa.date32(), pa.date64()), pa.date32()),
    pa.uint8(): pa.int16(),
    pa.uint16(): pa.int32(),
    pa.uint32(): pa.int64(),
    pa.uint64(): pa.decimal128(20, 0),
}
_EXTENSIONS = {"arrow.uuid": pa.string(), "arrow.json": pa.string(), "arrow.bool8": pa.bool_()}
_LISTS = (pa.ListType, pa.LargeListType, pa.FixedSizeListType, pa.ListViewType, pa.LargeListViewType)


def plain_type(kind: pa.DataType) -> pa.DataType:
    """The type that `plain` gives. Raises ValueError, with the field, for a type that has none."""
    if isinstance(kind, pa.BaseExtensionType):
        found = _EXTENSIONS.get(kind.extension_name)
    elif pa.types.is_struct(kind):
        found = pa.struct([_plain_field(each) for each in kind])
    elif pa.types.is_map(kind):
        found = pa.map_(plain_type(kind.key_type), plain_type(kind.item_type))
    elif isinstance(kind, _LISTS):
        found = pa.list_(plain_type(kind.value_type))
    elif pa.types.is_dictionary(kind) or pa.types.is_run_end_encoded(kind):
        found = plain_type(kind.value_type)
    elif pa.types.is_timestamp(kind):
        found = pa.timestamp("us", "UTC" if kind.tz else None)
    elif pa.types.is_decimal(kind) and 0 <= kind.scale <= kind.precision <= MAX_PRECISION:
        found = pa.decimal128(kind.precision, kind.scale)
    elif pa.types.is_time(kind):
        found = pa.string()
    else:
        found = pa.binary() if pa.types.is_fixed_size_binary(kind) else _SCALARS.get(kind)
    if found is None:
        raise ValueError(f"the type {kind} cannot be written; convert it to a number or to text, or drop it")
    return found


def _plain_field(field: pa.Field) -> pa.Field:
    with in_field(field.name):
        return pa.field(field.name, plain_type(field.type))


def plain(values: Values) -> pa.Array:
    """The values in their `plain_type`. One that would change is refused, and is arbitrary in the result."""
    array, kind = values.array, values.array.type
    if kind == (target := plain_type(kind)):
        return array
    if kind == pa.uuid():
        return pa.array([None if each is None else str(each) for each in array.to_pylist()], target)
    if isinstance(kind, pa.BaseExtensionType):
        return array.storage.cast(target)
    if pa.types.is_dictionary(kind):
        if plain_type(kind.value_type) in (pa.string(), pa.binary()):  # Arrow cannot take from views
            return plain(Values(array.dictionary, np.arange(len(array.dictionary)), {})).take(array.indices)
        return plain(values.of(array.dictionary_decode()))
    if pa.types.is_run_end_encoded(kind):
        return plain(values.of(pc.run_end_decode(array)))
    if pa.types.is_struct(kind):
        # Flattening hides what lies under a null, which may be anything.
        fields = [plain(values.field(index).of(each)) for index, each in enumerate(array.flatten())]
        return assembled(target, valid_of(array), children=fields)
    if pa.types.is_map(kind) or isinstance(kind, _LISTS):
        return _plain_items(values, target)
    if pa.types.is_time(kind):  # DuckDB and PostgreSQL have 24:00:00, for which Arrow's text is a notice
        values.refuse(mask_of(pc.starts_with(array.cast(target), "<")), "is no time from 00:00 to before 24:00")
    try:
        return array.cast(target)
    except pa.ArrowInvalid:
        found = array.cast(target, safe=False)
    is_changed = mask_of(pc.not_equal(found.cast(kind, safe=False), array))
    is_too_fine = kind == pa.date64() or getattr(kind, "unit", None) == "ns"
    values.refuse(
        is_changed, f"has more digits than {target} keeps; round the column" if is_too_fine else "is out of range"
    )
    return found


def _plain_items(values: Values, target: pa.DataType) -> pa.Array:
    array, kind = values.array, values.array.type
    if pa.types.is_map(kind):
        array = array.cast(pa.list_(pa.struct([kind.key_field, kind.item_field])))
    lengths = integers_of(pc.list_value_length(array)) * valid_of(array)
    items = replace(values, array=array.flatten(), rows=np.repeat(values.rows, lengths))
    if pa.types.is_map(kind):
        parts = [plain(items.of(each)) for each in items.array.flatten()]
        child = pa.StructArray.from_arrays(parts, fields=[target.key_field, target.item_field])
    else:
        child = plain(items)
    return assembled(target, valid_of(array), [np.append(0, np.cumsum(lengths)).astype(np.int32)], [child])
