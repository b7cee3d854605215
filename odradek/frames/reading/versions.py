"""Lets the columns of a reader schema grow by what only the records of other versions have."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from odradek.frames.schemas.columnar.arrays import assembled, items_of, valid_of
from odradek.frames.schemas.encoding.values import fits_float, in_field
from odradek.frames.schemas.protobuf.nanoseconds import UNJOINED, has_nanoseconds

_RESHAPED = "the versions differ in its shape, and the chosen one lacks a field within it"


def with_field(read: pa.Array, written: pa.Array, path: Sequence[str]) -> pa.Array:
    """Add a field to values that were read as the reader's type, from the same values in their writer's type.

    The path passes through lists without a step, and through maps by "value". Raises ValueError.
    """
    valid = valid_of(read)
    if read.type.id != written.type.id or not pa.types.is_nested(read.type) or (valid != valid_of(written)).any():
        raise ValueError(_RESHAPED)
    if pa.types.is_struct(read.type):
        fields, (name, *rest) = _fields(read), path
        with in_field(name):
            own = pc.struct_field(written, [name])
            fields[name] = with_field(fields[name], own, rest) if rest and name in fields else own
        return assembled(pa.struct({name: each.type for name, each in fields.items()}), valid, (), [*fields.values()])
    (offsets, items), (own_offsets, own) = items_of(read), items_of(written)
    if not np.array_equal(offsets, own_offsets) or (pa.types.is_map(read.type) and items.field(0) != own.field(0)):
        raise ValueError(_RESHAPED)
    items = with_field(items, own, path)
    kind = _collection_type(read.type, items.type)
    return assembled(kind, valid, [offsets.astype(np.int32)], [items.cast(kind.field(0).type)])


def widened(kind: pa.DataType, array: pa.Array) -> pa.DataType:
    """Return the type that holds these values too. Raises ValueError if there is none."""
    own, is_new = array.type, kind == pa.null()
    if own in (kind, pa.null()):
        return kind
    if own == UNJOINED and (is_new or pa.types.is_timestamp(kind)):
        return pa.timestamp("ns" if has_nanoseconds(array) else "us" if is_new else kind.unit, "UTC")
    if pa.types.is_struct(own) and own != UNJOINED and (is_new or pa.types.is_struct(kind)):
        fields = {} if is_new else {each.name: each.type for each in kind}
        for name, each in _fields(array).items():
            with in_field(name):
                fields[name] = widened(fields.get(name, pa.null()), each)
        return pa.struct(fields)
    if own.num_fields and (is_new or kind.id == own.id) and own != UNJOINED:
        return _collection_type(own, widened(kind if is_new else kind.field(0).type, items_of(array)[1]))
    if fits_float(kind) and fits_float(own):  # the conversion refuses an integer that a double cannot hold
        return pa.int64() if pa.types.is_integer(kind) and pa.types.is_integer(own) else pa.float64()
    if not is_new:
        raise ValueError(f"one version gives it the type {kind}, and another {own}")
    return own


def _fields(structs: pa.Array) -> dict[str, pa.Array]:
    return dict(zip(structs.type.names, structs.flatten(), strict=True))


def _collection_type(like: pa.DataType, item: pa.DataType) -> pa.DataType:
    return pa.map_(item[0].type, item[1].type) if pa.types.is_map(like) else pa.list_(item)
