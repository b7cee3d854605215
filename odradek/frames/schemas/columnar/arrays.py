"""Builds and converts Arrow arrays. A value that does not fit raises `RefusedError`, which finds its record.

`pa.array`, `pa.scalar`, `to_numpy` and `take` with NumPy's indices import pandas, which costs each worker 36 MB and
0.3 s. The usual way of a record therefore keeps to the functions here.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any, TypeVar

import numpy as np
import numpy.typing as npt
import pyarrow as pa
import pyarrow.compute as pc

from odradek.frames.records.columns import Int64s

Mask = npt.NDArray[np.bool_]
MISFITS = (pa.ArrowException, TypeError, ValueError, ArithmeticError, RecursionError)
"""What converting a Python value, or making an array of it, can raise."""
T = TypeVar("T")


class RefusedError(Exception):
    """The records with the values at these positions are left to the row decoder."""

    def __init__(self, positions: Int64s) -> None:
        super().__init__()
        self.positions = positions


def refuse(wrong: Mask) -> None:
    """Refuse the marked values, if there are any."""
    if wrong.any():
        raise RefusedError(np.flatnonzero(wrong))


def valid_of(array: pa.Array) -> Mask:
    if array.null_count in (0, len(array)):
        return np.full(len(array), not array.null_count)
    return _bits(array, 0)


def mask_of(booleans: pa.Array) -> Mask:
    """Where an array of booleans is true. A null is not."""
    return _bits(booleans, 1) & valid_of(booleans)


def _bits(array: pa.Array, buffer: int) -> Mask:
    packed = np.frombuffer(array.buffers()[buffer] or b"", np.uint8)
    bits = np.unpackbits(packed, count=array.offset + len(array), bitorder="little")
    return bits[array.offset :].view(np.bool_)


def integers_of(array: pa.Array) -> Int64s:
    """The values of an array of integers, of which a null is arbitrary."""
    return numbers_of(array.cast(pa.int64()))


def numbers_of(array: pa.Array) -> npt.NDArray[Any]:
    """The values of an array of floats, or of signed integers of any meaning. A null is arbitrary."""
    kind = np.dtype(f"{'f' if pa.types.is_floating(array.type) else 'i'}{array.type.byte_width}")
    return np.frombuffer(array.buffers()[1] or b"", kind, len(array), kind.itemsize * array.offset)


def items_of(array: pa.Array) -> tuple[Int64s, pa.Array]:
    """The offsets of lists or maps, from 0, and their items or entries."""
    offsets = integers_of(array.offsets)
    return offsets - offsets[0], array.values[offsets[0] : offsets[-1]]


def assembled(
    kind: pa.DataType, valid: Mask, buffers: Sequence[Any] = (), children: Sequence[pa.Array] | None = None
) -> pa.Array:
    """An array over NumPy buffers, which are not copied."""
    nulls = len(valid) - int(np.count_nonzero(valid))
    bitmap = pa.py_buffer(np.packbits(valid, bitorder="little")) if nulls else None
    return pa.Array.from_buffers(kind, len(valid), [bitmap, *map(pa.py_buffer, buffers)], nulls, children=children)


def numbers(kind: pa.DataType, valid: Mask, values: npt.NDArray[Any]) -> pa.Array:
    """Build an array of booleans, floats, or integers of any meaning. Integers lose their high bits."""
    if kind == pa.bool_():
        return assembled(kind, valid, [np.packbits(values != 0, bitorder="little")])
    with np.errstate(invalid="ignore"):  # a signalling NaN
        return assembled(kind, valid, [values.astype(f"{'f' if pa.types.is_floating(kind) else 'i'}{kind.byte_width}")])


def of_values(values: list[Any], kind: pa.DataType) -> pa.Array:
    """Python's values as an array, without pandas if they are text. Raises MISFITS."""
    if kind == pa.string() and all(isinstance(each, str | None) for each in values):
        encoded = [(each or "").encode() for each in values]
        if (offsets := np.cumsum([0, *map(len, encoded)]))[-1] < 2**31:
            valid = np.array([each is not None for each in values], np.bool_)
            return assembled(kind, valid, [offsets.astype(np.int32), b"".join(encoded)])
    return pa.array(values, kind)


def taken(array: pa.Array, positions: Int64s) -> pa.Array:
    """The values at these positions, and null for a negative one."""
    return array.take(numbers(pa.int64(), positions >= 0, positions))


def where(data: Any, is_kept: Mask) -> Any:
    """The values of an array, or the rows of a batch, that a NumPy mask marks."""
    return data if is_kept.all() else data.filter(numbers(pa.bool_(), is_kept, is_kept))


def nulled(array: pa.Array, valid: Mask) -> pa.Array:
    """The array with null wherever the mask is not set."""
    return array if valid.all() else taken(array, np.where(valid, np.arange(len(array)), -1))


def floats(bits: Int64s, size: int) -> npt.NDArray[Any]:
    """The floats of `size` bytes that have these bits."""
    return bits.astype(f"i{size}").view(f"f{size}")


def exact_floats(integers: pa.Array, kind: pa.DataType) -> pa.Array:
    """Cast integers to floats, refusing those beyond the range that the type holds without a gap."""
    values, limit = integers_of(integers), 2 ** (24 if kind == pa.float32() else 53)
    refuse(((values > limit) | (values < -limit)) & valid_of(integers))
    return integers.cast(kind)


def each_built(builds: Iterable[Callable[[Any], T]], given: Any) -> list[T]:
    """Run the builders of the parts of the same values, and return their results.

    What any of them refuses is refused at once, so one more run is enough.
    """
    built, refused = [], []
    for build in builds:
        try:
            built.append(build(given))
        except RefusedError as error:
            refused.append(error.positions)
    if refused:
        raise RefusedError(np.concatenate(refused))
    return built


def within(offsets: npt.NDArray[Any], build: Callable[[], T]) -> T:
    """Build the items of arrays or maps. Refusing an item refuses what contains it."""
    try:
        return build()
    except RefusedError as error:
        raise RefusedError(np.searchsorted(offsets, error.positions, "right") - 1) from None


def collection(kind: pa.DataType, valid: Mask, offsets: npt.NDArray[Any], parts: Sequence[pa.Array]) -> pa.Array:
    """Arrays of the one part, or maps of the two."""
    if pa.types.is_map(kind):
        parts = [pa.StructArray.from_arrays(parts, fields=[kind.key_field, kind.item_field])]
    return assembled(kind, valid, [offsets.astype(np.int32)], parts)


def chosen(arrays: Sequence[pa.Array], choices: Int64s) -> pa.Array:
    """At each position, the value that the chosen array has there."""
    return taken(pa.concat_arrays(arrays), choices * len(choices) + np.arange(len(choices)))


def constant(value: Any, kind: pa.DataType) -> pa.Array | None:
    """An array of this one value; None if it does not fit."""
    try:
        return of_values([value], kind)
    except MISFITS:
        return None


def each_value(array: pa.Array, convert: Callable[[Any], Any], kind: pa.DataType | None) -> pa.Array | None:
    """Convert the values other than null in Python, each distinct one once. Without a type they are only checked."""
    if pa.types.is_floating(array.type) or pa.types.is_nested(array.type):
        distinct, indices = array, numbers(pa.int64(), valid_of(array), np.arange(len(array)))
    else:
        encoded = array.dictionary_encode()
        distinct, indices = encoded.dictionary, encoded.indices
    results, wrong = [], []
    for value in distinct.to_pylist():
        try:
            results.append(None if value is None else convert(value))
        except MISFITS:
            wrong.append(len(results))
            results.append(None)
    if not wrong:
        try:
            return None if kind is None else of_values(results, kind).take(indices)
        except MISFITS:
            wrong = [n for n, each in enumerate(results) if constant(each, kind) is None] or list(range(len(results)))
    is_wrong = pc.is_in(indices, pa.array(wrong, indices.type))
    raise RefusedError(np.flatnonzero(is_wrong.to_numpy(zero_copy_only=False)))
