"""The values of one field in all records, and the conversions that the formats share. None of them rounds."""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any

import numpy as np
import numpy.typing as npt
import pyarrow as pa
import pyarrow.compute as pc

from odradek.frames.records.columns import Int64s
from odradek.frames.schemas.columnar.arrays import (
    MISFITS,
    Mask,
    items_of,
    mask_of,
    numbers_of,
    of_values,
    valid_of,
    where,
)
from odradek.frames.schemas.encoding.pieces import BINARY, Pieces, grouped, words
from odradek.frames.schemas.shapes import FieldError
from odradek.schemas.decimals import MAX_PRECISION
from odradek.schemas.exact import to_decimal

DAY_MICROS = 86_400 * 10**6
_FIRST_DAY, _LAST_DAY = -719_162, 2_932_896
"""Of the years 1 to 9999."""
_SHOWN = 60
_SQL_NAMES = {
    "null": "void", "bool": "boolean", "int8": "tinyint", "int16": "smallint", "int32": "int", "int64": "bigint",
    "date32[day]": "date",
}  # fmt: skip


@dataclass(frozen=True, slots=True)
class Values:
    """The values of one field in all records.

    `rows` has the record of each value. `faults` is shared, and has the first fault of each record.
    """

    array: pa.Array
    rows: Int64s
    faults: dict[int, str]
    path: str = ""
    exceeded: dict[str, str] = dataclasses.field(default_factory=dict)
    """It is shared too, and has the schema's type of each field that was too narrow for a value."""

    def __len__(self) -> int:
        return len(self.rows)

    def refuse(self, wrong: Mask, reason: str) -> None:
        """Mark the records of these values. The reason follows the value, as in "is out of range"."""
        if not wrong.any():
            return
        try:
            texts = where(self.array, wrong).cast(pa.string()).to_pylist()
        except MISFITS:
            texts = ["the value"] * int(wrong.sum())
        for row, text in zip(self.rows[wrong].tolist(), texts, strict=True):
            shown = "null" if text is None else repr(text[:_SHOWN]) if is_text(self.array.type) else text
            self._fault(row, f"{shown} {reason}")

    def exceed(self, wrong: Mask, type_name: str, reason: str) -> None:
        """Refuse values because the schema's type is too narrow for them."""
        if wrong.any():
            self.exceeded[self.path] = type_name
            self.refuse(wrong, reason)

    def _fault(self, row: int, reason: str) -> None:
        self.faults.setdefault(row, f"field {self.path}: {reason}" if self.path else reason)

    def of(self, array: pa.Array) -> Values:
        return replace(self, array=array)

    def only(self, mask: Mask) -> Values:
        return replace(self, array=where(self.array, mask), rows=self.rows[mask])

    def field(self, index: int) -> Values:
        name = self.array.type[index].name
        return replace(self, array=self.array.field(index), path=f"{self.path}.{name}" if self.path else name)

    def items(self) -> tuple[Int64s, list[Values]]:
        """The lengths of arrays and their items, or of maps and their keys and values."""
        offsets, items = items_of(self.array)
        lengths = np.diff(offsets)
        parts, rows = items.flatten() if pa.types.is_map(self.array.type) else [items], np.repeat(self.rows, lengths)
        return lengths, [replace(self, array=each, rows=rows) for each in parts]

    def numbers(self) -> Int64s:
        """Return integers, dates or timestamps as 64-bit numbers."""
        return numbers_of(self.array).astype(np.int64, copy=False)

    def each(self, convert: Callable[[Any], Any], kind: pa.DataType = BINARY, instead: Any = b"") -> pa.Array:
        """Convert each value in Python. Text is given as bytes, and a value that does not fit becomes `instead`."""
        results = []
        array = self.array.cast(BINARY) if is_text(self.array.type) else self.array
        for row, value in zip(self.rows.tolist(), array.to_pylist(), strict=True):
            try:
                results.append(convert(value))
            except MISFITS as error:
                self._fault(row, str(error))
                results.append(instead)
        return pa.array(results, kind)


Write = Callable[[Values], Pieces]
"""For values other than null, unless it says otherwise."""


def among(write: Write, values: Values, mask: Mask) -> Pieces:
    """Writes the marked values, and nothing for the others."""
    if not mask.any():
        return []
    return write(values) if mask.all() else [grouped(write(values.only(mask)), mask)]


def present(write: Write, *, is_required: bool) -> Write:
    """Wrap `write` so that it writes nothing for null, and refuses null if the value `is_required`."""

    def write_present(values: Values) -> Pieces:
        if not values.array.null_count:
            return write(values) if len(values) else []
        valid = valid_of(values.array)
        if is_required:
            values.of(pa.nulls(len(values))).refuse(~valid, "is not allowed by the schema")
        return among(write, values, valid)

    return write_present


def mismatch(kind: pa.DataType, wanted: str, remedy: str = "convert it, or drop it") -> ValueError:
    return ValueError(f"the type {_sql_name(kind):.200} cannot be written as {wanted}; {remedy}")


def _sql_name(kind: pa.DataType) -> str:
    """Return a type's name as Spark SQL spells it, such as ``array<bigint>``."""
    if pa.types.is_struct(kind):
        return f"struct<{','.join(f'{each.name}:{_sql_name(each.type)}' for each in kind)}>"
    if pa.types.is_map(kind):
        return f"map<{_sql_name(kind.key_type)},{_sql_name(kind.item_type)}>"
    if pa.types.is_list(kind):
        return f"array<{_sql_name(kind.value_type)}>"
    if pa.types.is_decimal(kind):
        return f"decimal({kind.precision},{kind.scale})"
    if pa.types.is_timestamp(kind):
        return "timestamp" if kind.tz else "timestamp_ntz"
    name = str(kind).removeprefix("large_")
    return _SQL_NAMES.get(name, name)


@contextlib.contextmanager
def in_field(name: str) -> Iterator[None]:
    try:
        yield
    except ValueError as error:
        raise FieldError(name, error) from None


def matched(kind: pa.DataType, names: Iterable[str], *, is_open: bool = False) -> dict[str, int]:
    """The index in a struct for each of a schema's field names that it has. As in Spark, the case may differ.

    If the schema is open, the other fields follow under their own names.
    """
    exact, found = set(names), {}
    for index, field in enumerate(kind):
        similar = [field.name] if field.name in exact else [n for n in exact if n.lower() == field.name.lower()]
        is_clear = len(similar) == 1 and (similar[0] == field.name or not kind.get_all_field_indices(similar[0]))
        name = similar[0] if is_clear else field.name
        if name in found:
            raise FieldError(field.name, "the column has it twice")
        if not is_clear and not is_open:
            raise FieldError(field.name, "the schema lacks it; drop it from the column")
        found[name] = index
    return found


def is_text(kind: pa.DataType) -> bool:
    return kind in (pa.string(), pa.large_string())


def is_bytes(kind: pa.DataType) -> bool:
    return kind in (pa.binary(), BINARY)


def is_exact(kind: pa.DataType) -> bool:
    return bool(pa.types.is_integer(kind) or pa.types.is_decimal(kind))


def fits_float(kind: pa.DataType) -> bool:
    return bool(pa.types.is_integer(kind) or pa.types.is_floating(kind))


def texts(values: Values) -> pa.Array:
    """Return strings as bytes, refusing those that are not UTF-8. Spark's strings may hold any bytes."""
    try:
        values.array.validate(full=True)
    except pa.ArrowInvalid:
        return values.each(lambda data: data.decode().encode())
    return values.array.cast(BINARY)


def booleans(values: Values) -> Int64s:
    return mask_of(values.array).astype(np.int64)


def integers(values: Values, least: int, most: int, name: str) -> Int64s:
    """Convert integers or decimals to integers, refusing those outside `least` to `most`.

    Those beyond a signed word come as their 64 bits.
    """
    if not pa.types.is_decimal(values.array.type):
        found = values.numbers()
        values.exceed((found < least) | (found > min(most, 2**63 - 1)), name, f"is out of range for {name}")
        return found
    low, high = words(decimals(values, MAX_PRECISION, 0)).T
    fits = high == 0 if most >= 2**63 else (high == low >> 63) & (low >= least) & (low <= most)
    values.exceed(~fits, name, f"is out of range for {name}")
    return np.array(low)


def floats(values: Values, size: int) -> npt.NDArray[Any]:
    """Convert integers or floats to floats of `size` bytes, refusing those that would change."""
    given = numbers_of(values.array)
    with np.errstate(all="ignore"):
        found: npt.NDArray[Any] = given.astype(f"<f{size}", copy=False)
        if found is not given:
            back = found.astype(given.dtype)
            is_changed = (back != given) & (given == given) if given.dtype.kind == "f" else back != given
            # Some processors turn 2**63 back into the largest integer.
            is_beyond = given.dtype.kind != "f" and found >= 2.0 ** (8 * given.itemsize - 1)
            name = "float" if size == 4 else "double"
            values.exceed(is_changed | is_beyond, name, f"is not exact as a {name}")
    return found


def decimals(values: Values, precision: int, scale: int) -> pa.Array:
    """Convert integers or decimals to decimals of this precision and scale, refusing those that do not fit."""
    kind, given = pa.decimal128(precision, scale), values.array.type
    if given == kind:
        return values.array
    with contextlib.suppress(pa.ArrowInvalid):  # in 256 bits no change of scale overflows
        wide = values.array.cast(pa.decimal256(2 * MAX_PRECISION, max(scale, getattr(given, "scale", 0))))
        return wide.cast(pa.decimal256(precision, scale)).cast(kind)
    fit = to_decimal(precision, scale)

    def convert(value: Any) -> Any:
        try:
            return fit(value)
        except ValueError as error:
            values.exceeded[values.path] = f"decimal({precision},{scale})"
            raise ValueError(f"{error}; cast the column to that type, or write it to a new field") from None

    return values.each(convert, kind, 0)


def in_calendar(values: Values) -> Int64s:
    """The numbers of dates or timestamps that must lie in the years 1 to 9999."""
    found = values.numbers()
    days = found // DAY_MICROS if pa.types.is_timestamp(values.array.type) else found
    values.refuse((days < _FIRST_DAY) | (days > _LAST_DAY), "is outside the years 1 to 9999")
    return found


def positions(values: Values, symbols: Sequence[str]) -> Int64s:
    """Return the index of each string among the symbols, or -1."""
    found = pc.index_in(values.array, of_values(list(symbols), pa.string()).cast(values.array.type))
    return np.where(valid_of(found), values.of(found).numbers(), -1)
