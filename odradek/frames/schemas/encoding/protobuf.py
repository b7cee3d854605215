"""Columns as Protobuf messages, in the bytes that Protobuf's own libraries write, so that equal keys hash alike."""

from __future__ import annotations

import decimal
import json
from collections.abc import Callable
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from odradek.frames.records.columns import Int64s, integer_column
from odradek.frames.schemas.columnar.arrays import valid_of, where
from odradek.frames.schemas.encoding import pieces as p
from odradek.frames.schemas.encoding import values as v
from odradek.frames.schemas.encoding.pieces import Pieces
from odradek.frames.schemas.encoding.values import Values, Write
from odradek.frames.schemas.protobuf.decimals import decimal_type, is_decimal
from odradek.frames.schemas.protobuf.decoder import TIMESTAMP, WRAPPERS, is_json, is_map
from odradek.network.protocol.codec.primitives import encode_unsigned_varint
from odradek.schemas.avro.scalars import MAX_DECIMAL_DIGITS
from odradek.schemas.exact import json_double
from odradek.schemas.framing import path_bytes
from odradek.schemas.json_schema.digits import finite_number, text_of
from odradek.schemas.protobuf.schema import chosen_message, compile_schema, message_paths
from odradek.schemas.protobuf.values import serialized
from odradek.schemas.registry.client import Schema

_VARINT, _FIXED64, _SIZED, _FIXED32 = 0, 1, 2, 5
_DATE = "google.type.Date"


def protobuf_writer(schema: Schema, kind: pa.DataType, message: str | None) -> Write:
    file = compile_schema(schema)
    name = chosen_message(schema, file, message)
    path, write = path_bytes(message_paths(schema, file)[name]), _message(file.pool.FindMessageTypeByName(name), kind)
    return lambda values: [path, *write(values)]


def _message(message: Any, kind: pa.DataType) -> Write:
    if not pa.types.is_struct(kind):
        raise v.mismatch(kind, message.full_name)
    indexes, writes = v.matched(kind, (each.name for each in message.fields)), {}
    for field in sorted(message.fields, key=lambda each: each.number):
        with v.in_field(field.name):
            if field.name in indexes:
                writes[indexes[field.name]] = _field(field, kind[indexes[field.name]].type)
            elif field.is_required:
                raise ValueError("the column lacks it, and the schema requires it")
    oneofs = {each.name: [indexes[f.name] for f in each.fields if f.name in indexes] for each in message.oneofs}

    def write(values: Values) -> Pieces:
        for name, members in oneofs.items():
            if len(members) > 1:
                counts = np.sum([valid_of(values.array.field(index)) for index in members], axis=0)
                values.refuse(counts > 1, f"has several fields of the oneof {name}")
        return [piece for index, each in writes.items() for piece in each(values.field(index))]

    return write


def _field(field: Any, kind: pa.DataType) -> Write:
    """Return the function that writes a column as a Protobuf field. Its values may be null.

    A field without presence cannot hold null, which would be read as zero or empty.
    """
    is_required = field.is_required or not field.has_presence
    if kind == pa.null() and not is_required:
        return lambda _: []
    write = _repeated(field, kind) if field.is_repeated else _tagged(field, kind, omits_zero=not field.has_presence)
    return v.present(write, is_required=is_required)


def _repeated(field: Any, kind: pa.DataType) -> Write:
    if not (pa.types.is_map(kind) if is_map(field) else pa.types.is_list(kind)):
        raise v.mismatch(kind, "a map" if is_map(field) else "a repeated field")
    tag = _tag(field, _SIZED)
    if is_map(field):
        writes = [*map(_tagged, field.message_type.fields, (kind.key_type, kind.item_type))]
    else:
        writes = [_single(field, kind.value_type)[1] if field.is_packed else _tagged(field, kind.value_type)]
    parts = [v.present(each, is_required=True) for each in writes]

    def write(values: Values) -> Pieces:
        lengths, items = values.items()
        pieces = [piece for part, each in zip(parts, items, strict=True) for piece in part(each)]
        if len(parts) > 1:
            pieces = [tag, p.varints(p.sizes(pieces, len(items[0]))), *pieces]
        found = p.grouped(pieces, lengths)
        return _unless_empty(tag, [found], len(values)) if field.is_packed else [found]

    return write


def _tag(field: Any, wire: int) -> bytes:
    return bytes(encode_unsigned_varint(field.number << 3 | wire))


def _unless_empty(tag: bytes, pieces: Pieces, count: int) -> Pieces:
    sizes = p.sizes(pieces, count)
    head = [tag, p.varints(sizes[sizes > 0])]
    return [*(head if sizes.all() else [p.grouped(head, sizes > 0)]), *pieces]


def _tagged(field: Any, kind: pa.DataType, *, omits_zero: bool = False) -> Write:
    wire, write = _single(field, kind)
    tag = _tag(field, wire)

    def write_sized(values: Values) -> Pieces:
        pieces = write(values)
        if omits_zero:
            return _unless_empty(tag, pieces, len(values))
        return [tag, p.varints(p.sizes(pieces, len(values))), *pieces]

    def write_number(values: Values) -> Pieces:
        (found,) = write(values)
        if not omits_zero:
            return [tag, found]
        data, edges = p.content(found), p.edges(found)
        is_set = (data[edges[:-1]] if wire == _VARINT else data.view("i8" if wire == _FIXED64 else "i4")) != 0
        return [tag, found] if is_set.all() else [p.grouped([tag, where(found, is_set)], is_set)]

    return write_sized if wire == _SIZED else write_number


def type_name(field: Any) -> str:
    """Return the name of a scalar type, or else ``message``, ``group`` or ``enum``."""
    from google.protobuf.descriptor_pb2 import FieldDescriptorProto

    return str(FieldDescriptorProto.Type.Name(field.type).removeprefix("TYPE_").lower())


def _single(field: Any, kind: pa.DataType) -> tuple[int, Write]:
    """The wire type, and what follows the tag and any length."""
    name = type_name(field)
    if name == "message":
        return _SIZED, _inner(field, kind)
    if name == "string" and v.is_text(kind):
        return _SIZED, lambda values: [v.texts(values)]
    if name == "bytes" and (v.is_bytes(kind) or v.is_text(kind)):
        return _SIZED, lambda values: [values.array.cast(p.BINARY)]
    if name == "bool" and kind == pa.bool_():
        return _VARINT, lambda values: [p.varints(v.booleans(values))]
    if name == "enum" and (v.is_text(kind) or pa.types.is_integer(kind)):
        return _VARINT, lambda values: [p.varints(_enum_numbers(values, field.enum_type))]
    if name in ("float", "double") and v.fits_float(kind):
        size = 4 if name == "float" else 8
        return _FIXED32 if size == 4 else _FIXED64, lambda values: [p.fixed(v.floats(values, size))]
    if name[-2:] in ("32", "64") and v.is_exact(kind):
        return _integers(name, int(name[-2:]))
    raise v.mismatch(kind, field.enum_type.full_name if field.enum_type else name)


def _integers(name: str, bits: int) -> tuple[int, Write]:
    least = 0 if name.startswith(("u", "f")) else -(2 ** (bits - 1))

    def write(values: Values) -> Pieces:
        found = v.integers(values, least, least + 2**bits - 1, name)
        if "fixed" in name:
            return [p.fixed(found.astype(f"<i{bits // 8}"))]
        return [p.zigzags(found) if name.startswith("s") else p.varints(found)]

    return _VARINT if "fixed" not in name else _FIXED32 if bits == 32 else _FIXED64, write


def _enum_numbers(values: Values, enum: Any) -> Int64s:
    """Convert names or integers to an enum's numbers.

    An open enum also takes the number of a value that it does not know, as reading gives it.
    """
    reason, known = f"is not a value of {enum.full_name}", np.array([each.number for each in enum.values], np.int64)
    if not v.is_text(values.array.type):
        found = v.integers(values, -(2**31), 2**31 - 1, enum.full_name)
        values.refuse(~np.isin(found, known) & enum.is_closed, reason)
        return found
    positions = v.positions(values, [each.name for each in enum.values])
    found, is_unknown = known[positions], positions < 0
    if is_unknown.any():
        is_digits = pc.match_substring_regex(values.array.cast(p.BINARY), r"^-?\d{1,10}$")
        is_number = is_digits.to_numpy(zero_copy_only=False)
        values.refuse(is_unknown & ~is_number, reason)
        numbered = values.only(is_number)
        found[is_number] = _enum_numbers(numbered.of(numbered.array.cast(pa.int64())), enum)
    return found


def _inner(field: Any, kind: pa.DataType) -> Write:
    message = field.message_type
    name = message.full_name
    if v.is_text(kind) and is_json(field):
        return _from_json(message)
    if name in WRAPPERS and not pa.types.is_struct(kind):
        return _field(message.fields[0], kind)
    if name == TIMESTAMP and pa.types.is_timestamp(kind) and kind.tz is not None:
        return _of_parts(message, {"seconds": pa.int64(), "nanos": pa.int64()}, _seconds_and_nanos)
    if name == _DATE and kind == pa.date32():
        return _of_parts(message, dict.fromkeys(("year", "month", "day"), pa.int64()), _calendar)
    if is_decimal(field) and (v.is_exact(kind) or v.is_text(kind)):
        parts = {"value": p.BINARY, "scale": pa.int64()}
        return _of_parts(message, parts, lambda values: _unscaled(values, decimal_type(field)))
    return _message(message, kind)


def _of_parts(message: Any, types: dict[str, pa.DataType], split: Callable[[Values], list[Any]]) -> Write:
    """Return the function that writes a well-known message from the fields that `split` makes of each value."""
    write = _message(message, pa.struct(types))
    return lambda values: write(values.of(pa.StructArray.from_arrays(split(values), list(types))))


def _seconds_and_nanos(values: Values) -> list[Any]:
    seconds, micros = np.divmod(v.in_calendar(values), 10**6)
    return [integer_column(each, pa.int64()) for each in (seconds, micros * 1000)]


def _calendar(values: Values) -> list[Any]:
    v.in_calendar(values)
    return [part(values.array) for part in (pc.year, pc.month, pc.day)]


def _unscaled(values: Values, declared: pa.DataType) -> list[Any]:
    """The bytes and the scale of each decimal: the field's own scale, if it declares one."""
    given = values.array.type
    if v.is_text(given):
        kind = pa.struct([("value", p.BINARY), ("scale", pa.int64())])
        return list(values.each(lambda text: _parsed_decimal(text, declared), kind, (b"", 0)).flatten())
    kind = next(each for each in (declared, given, pa.decimal128(19, 0)) if pa.types.is_decimal(each))
    scales = integer_column(np.full(len(values), kind.scale), pa.int64())
    return [p.shortest_integers(v.decimals(values, kind.precision, kind.scale)), scales]


def _parsed_decimal(text: bytes, declared: pa.DataType) -> tuple[bytes, int]:
    is_declared = pa.types.is_decimal(declared)
    traps = [decimal.Inexact, decimal.InvalidOperation, decimal.Overflow]
    context = decimal.Context(declared.precision if is_declared else MAX_DECIMAL_DIGITS, traps=traps)
    try:
        number = context.create_decimal(text.decode())
        if is_declared:
            number = context.quantize(number, decimal.Decimal(f"1E-{declared.scale}"))
        scale = -int(number.as_tuple().exponent)
        unscaled = int(context.scaleb(number, scale))
    except (ArithmeticError, ValueError):
        raise ValueError(f"{text.decode(errors='replace')!r:.60} is not a decimal that fits the field") from None
    return unscaled.to_bytes((~unscaled if unscaled < 0 else unscaled).bit_length() // 8 + 1, signed=True), scale


def _from_json(message: Any) -> Write:
    from google.protobuf import json_format, message_factory

    kind = message_factory.GetMessageClass(message)
    has_only_doubles = message.file.name == "google/protobuf/struct.proto"
    parse_int = (lambda digits: json_double(int(digits))) if has_only_doubles else None
    parse = json.JSONDecoder(parse_float=finite_number, parse_int=parse_int).decode

    def encode(text: bytes) -> bytes:
        try:
            value = parse(text_of(text))
            return serialized(json_format.ParseDict(value, kind(), descriptor_pool=message.file.pool))
        except Exception as error:  # ParseError, EncodeError, and TypeError for a value of the wrong shape
            raise ValueError(f"the JSON text is not a {message.full_name}: {error}") from None

    return lambda values: [values.each(encode)]
