"""Columns as Avro payloads. It takes the types that `column_types` gives, and others whose values can be exact."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from odradek.frames.records.columns import Int64s
from odradek.frames.schemas.avro.column_types import SCALARS, column_type
from odradek.frames.schemas.avro.values import default_value
from odradek.frames.schemas.columnar.arrays import MISFITS, Mask, mask_of, valid_of
from odradek.frames.schemas.encoding import pieces as p
from odradek.frames.schemas.encoding import values as v
from odradek.frames.schemas.encoding.pieces import Pieces
from odradek.frames.schemas.encoding.values import Values, Write
from odradek.frames.schemas.shapes import FieldError
from odradek.schemas.avro.codec import AvroCodec
from odradek.schemas.avro.hazards import endless
from odradek.schemas.avro.schema import parse_avro
from odradek.schemas.avro.tree import NO_DEFAULT, AvroType, Field, avro_type
from odradek.schemas.decimals import MAX_PRECISION
from odradek.schemas.json_schema.digits import parse_with_digits, text_of
from odradek.schemas.registry.client import Schema

_UUID = "^[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}$"
_TIMES_OF_DAY = {"time-millis": v.DAY_MICROS // 1000, "time-micros": v.DAY_MICROS}
_BOUNDS = {"int": 2**31, "long": 2**63}


def avro_writer(schema: Schema, kind: pa.DataType) -> Write:
    parsed, named = parse_avro(schema)
    root = avro_type(parsed, named)
    if root.kind == "bytes":  # Confluent's serializers leave out its length
        return _bytes(root, kind)
    return _StrictPlanner(schema if endless(parsed, named) else None).value(root, kind)


class _Planner:
    """Plans the functions that write columns as Avro. Only in a `recursive` schema may a record be JSON text."""

    def __init__(self, recursive: Schema | None) -> None:
        self._recursive = recursive

    def value(self, avro: AvroType, kind: pa.DataType) -> Write:
        """Return the function that writes a column as this Avro type. Its values may be null."""
        if avro.kind == "union":
            return self._union(avro, kind)
        if avro.kind == "null" and kind == pa.null():
            return lambda _: []
        return v.present(self._plain(avro, kind), is_required=True)

    def _plain(self, avro: AvroType, kind: pa.DataType) -> Write:
        if avro.kind == "record" and pa.types.is_struct(kind):
            return self._record(avro, kind)
        if avro.kind == "record" and v.is_text(kind) and self._recursive:
            codec = AvroCodec(self._recursive, avro)
            return lambda values: [values.each(lambda text: codec.encode(parse_with_digits(text_of(text))))]
        if avro.kind == "array" and pa.types.is_list(kind):
            return _blocks([self.value(avro.children[0], kind.value_type)])
        if avro.kind == "map" and pa.types.is_map(kind) and v.is_text(kind.key_type):
            return _blocks([self.value(_STRING, kind.key_type), self.value(avro.children[0], kind.item_type)])
        return _scalar(avro, kind)

    def _record(self, avro: AvroType, kind: pa.DataType) -> Write:
        indexes = v.matched(kind, (each.name for each in avro.fields))

        def plan(field: Field) -> Write:
            if (index := indexes.get(field.name)) is None:
                constant = self._default(field)
                return lambda _: [constant]
            write = self.value(field.type, kind[index].type)
            return lambda values: write(values.field(index))

        writes = []
        for field in avro.fields:
            with v.in_field(field.name):
                writes.append(plan(field))
        return lambda values: [piece for write in writes for piece in write(values)]

    def _default(self, field: Field) -> bytes:
        """Encode the default of a field that the column lacks, or null if it has none."""
        avro, faults = field.type, dict[int, str]()
        if avro.kind in ("array", "map") and field.default in ([], {}):
            return b"\0"
        with contextlib.suppress(*MISFITS):
            is_null = field.default in (None, NO_DEFAULT)
            array = pa.nulls(1) if is_null else pa.array([default_value(avro, field.default)], column_type(avro))
            pieces = self.value(avro, array.type)(Values(array, np.zeros(1, np.int64), faults))
            if not faults:
                return bytes(p.joined(pieces, 1)[0].as_py())
        raise ValueError("the column lacks it, and the schema has no valid default")

    def _union(self, union: AvroType, kind: pa.DataType) -> Write:
        null = next((n for n, each in enumerate(union.children) if each.kind == "null"), None)
        if null is not None and (kind == pa.null() or (not union.members and kind == pa.struct([]))):
            return lambda _: [_index(null)]
        members = {f"member{n}": each for n, each in enumerate(union.members)}
        if len(members) > 1 and pa.types.is_struct(kind) and kind.num_fields and all(e.name in members for e in kind):
            write = self._members(union, members, kind)
        else:
            write = self._first_fitting(union, kind)
        write = v.present(write, is_required=null is None)
        if null is None:
            return write
        return lambda values: [*_marks(~valid_of(values.array), null), *write(values)]

    def _branch(self, union: AvroType, branch: AvroType, kind: pa.DataType) -> Write:
        index, write = _index(union.children.index(branch)), self._plain(branch, kind)
        return lambda values: [index, *write(values)]

    def _first_fitting(self, union: AvroType, kind: pa.DataType) -> Write:
        return next(self.fitting(union, kind))[1]

    def fitting(self, union: AvroType, kind: pa.DataType) -> Iterator[tuple[AvroType, Write]]:
        """Yield the branches that the column fits, the nearest first. Raises ValueError if there is none."""
        misfits = 0
        for branch in sorted(union.members, key=lambda each: _distance(each, kind)):
            try:
                yield branch, self._branch(union, branch, kind)
            except ValueError:
                if len(union.members) == 1:
                    raise
                misfits += 1
        if misfits == len(union.members):
            raise v.mismatch(kind, " or ".join(each.name for each in union.children))

    def _members(self, union: AvroType, members: dict[str, AvroType], kind: pa.DataType) -> Write:
        writes = {}
        for name, index in v.matched(kind, members).items():
            if kind[index].type != pa.null():
                try:
                    writes[index] = v.present(self._branch(union, members[name], kind[index].type), is_required=False)
                except ValueError as error:
                    raise FieldError(name, error) from None

        def write(values: Values) -> Pieces:
            counts = np.sum([valid_of(each) for each in values.array.flatten()], axis=0)
            values.refuse(counts != 1, "must have exactly one member of the union")
            return [piece for index, each in writes.items() for piece in each(values.field(index))]

        return write


class _StrictPlanner(_Planner):
    """Plans like `_Planner`, but raises ValueError if a column may mean either of two branches of a union.

    The lenient planner finds the branches that fit. Otherwise an ambiguous union nested in the right branch would make
    that branch look unfit, and the column would silently be written to another one.
    """

    def _first_fitting(self, union: AvroType, kind: pa.DataType) -> Write:
        if len(union.members) == 1:
            return super()._first_fitting(union, kind)
        first, *others = dict(_Planner(self._recursive).fitting(union, kind))
        if rivals := [each for each in others if _is_rival(first, each, kind)]:
            names = " and ".join(f"{each.name} (member{union.members.index(each)})" for each in (first, *rivals))
            raise ValueError(f"it fits the union's branches {names}; choose one, as in named_struct('member0', ...)")
        return self._branch(union, first, kind)


_STRING = AvroType("string")


def _distance(avro: AvroType, kind: pa.DataType) -> tuple[bool, ...]:
    """Return the sort key of an Avro type for a column: its own type is the nearest, then one of its family."""
    if avro.kind == "union":
        return min((_distance(each, kind) for each in avro.members), default=())
    own = column_type(avro) if avro.kind in SCALARS else pa.null()
    return own != kind, pa.types.is_floating(own) != pa.types.is_floating(kind), avro.kind == "enum"


def _record_distance(record: AvroType, kind: pa.DataType) -> tuple[bool, list[tuple[bool, ...]]]:
    """Return the sort key of an Avro record for a struct.

    A record with exactly the struct's fields is the nearest, and then one with nearer types.
    """
    types = {each.name: each.type for each in record.fields}
    fields = [_distance(types[name], kind[index].type) for name, index in v.matched(kind, types).items()]
    return len(types) > len(fields), sorted(fields)


def _is_rival(chosen: AvroType, other: AvroType, kind: pa.DataType) -> bool:
    """Whether a column that fits two named branches may mean the other one, and would never fail if it did."""
    if chosen.kind != other.kind:
        return False
    if chosen.kind == "record" and pa.types.is_struct(kind):
        return _record_distance(other, kind) <= _record_distance(chosen, kind)
    if chosen.kind == "record":
        return {each.name for each in other.fields} <= {each.name for each in chosen.fields}
    if chosen.kind == "enum":
        return set(other.attributes["symbols"]) <= set(chosen.attributes["symbols"])
    return chosen.kind == "fixed" and chosen.attributes["size"] == other.attributes["size"]


def _index(number: int) -> bytes:
    return bytes(p.zigzags(np.array([number], np.int64))[0].as_py())


def _marks(mask: Mask, number: int) -> Pieces:
    return [p.where(mask, _index(number))] if mask.any() else []


def _blocks(parts: list[Write]) -> Write:
    def write(values: Values) -> Pieces:
        lengths, items = values.items()
        pieces = [piece for part, each in zip(parts, items, strict=True) for piece in part(each)]
        return [p.zigzags(lengths), p.grouped(pieces, lengths), b"\0" if lengths.all() else p.where(lengths > 0, b"\0")]

    return write


def _scalar(avro: AvroType, kind: pa.DataType) -> Write:
    name, logical = avro.kind, avro.logical or ""
    if name == "boolean" and kind == pa.bool_():
        return lambda values: [p.varints(v.booleans(values))]
    if name in _BOUNDS and (pa.types.is_integer(kind) or (v.is_exact(kind) and not logical)):
        least, end = (0, _TIMES_OF_DAY[logical]) if logical in _TIMES_OF_DAY else (-_BOUNDS[name], _BOUNDS[name])
        return lambda values: [p.zigzags(v.integers(values, least, end - 1, logical or name))]
    if logical == "date" and kind == pa.date32():
        return lambda values: [p.zigzags(values.numbers())]
    if "timestamp" in logical and pa.types.is_timestamp(kind) and (kind.tz is None) == logical.startswith("local"):
        return lambda values: [p.zigzags(_in_unit(values, logical))]
    if name in ("float", "double") and v.fits_float(kind):
        return lambda values: [p.fixed(v.floats(values, 4 if name == "float" else 8))]
    if name == "enum" and v.is_text(kind):
        return lambda values: [p.zigzags(_symbols(values, avro))]
    if name == "string" and v.is_text(kind):
        return _sized(_uuids if avro.attributes.get("logicalType") == "uuid" else lambda values: [v.texts(values)])
    if name in ("bytes", "fixed"):
        return _bytes(avro, kind) if name == "fixed" else _sized(_bytes(avro, kind))
    raise v.mismatch(kind, logical or avro.name)


def _sized(write: Write) -> Write:
    def write_sized(values: Values) -> Pieces:
        pieces = write(values)
        return [p.zigzags(p.sizes(pieces, len(values))), *pieces]

    return write_sized


def _in_unit(values: Values, logical: str) -> Int64s:
    micros = values.numbers()
    if logical.endswith("millis"):
        values.exceed(micros % 1000 != 0, logical, f"has more digits than {logical}; truncate it to milliseconds")
        return micros // 1000
    if logical.endswith("nanos"):
        values.refuse((micros > 2**63 // 1000) | (micros < -(2**63 // 1000)), f"is out of range for {logical}")
        return micros * 1000
    return micros


def _symbols(values: Values, avro: AvroType) -> Int64s:
    found = v.positions(values, avro.attributes["symbols"])
    values.refuse(found < 0, f"is not a symbol of {avro.name}")
    return found


def _uuids(values: Values) -> Pieces:
    found = v.texts(values)
    values.refuse(~mask_of(pc.match_substring_regex(found, _UUID)), "is not a UUID")
    return [found]


def _bytes(avro: AvroType, kind: pa.DataType) -> Write:
    """Return the function that writes a column as ``bytes`` or ``fixed``, without a length."""
    size = avro.attributes["size"] if avro.kind == "fixed" else None
    precision, scale = avro.attributes.get("precision", 0), avro.attributes.get("scale", 0)

    def write_bytes(values: Values) -> Pieces:
        found = [values.array.cast(p.BINARY)]
        if size is not None:
            values.refuse(p.sizes(found, len(values)) != size, f"does not have the {size} bytes of {avro.name}")
        return found

    def write_decimals(values: Values) -> Pieces:
        found = v.decimals(values, min(precision, MAX_PRECISION), scale)
        if size is None:
            return [p.shortest_integers(found)]
        table, lengths = p.twos_complements(found)
        values.refuse(lengths > size, f"does not fit the {size} bytes of {avro.name}")
        signs = np.repeat((table[:, :1] >> 7) * np.uint8(0xFF), max(0, size - 16), axis=1)
        return [p.fixed(np.hstack([signs, table[:, max(0, 16 - size) :]]))]

    if avro.logical == "decimal" and v.is_exact(kind) and scale <= MAX_PRECISION:
        return write_decimals
    if not avro.is_decimal and (v.is_bytes(kind) or (v.is_text(kind) and avro.logical is None)):
        return write_bytes
    raise v.mismatch(kind, avro.logical or avro.name)
