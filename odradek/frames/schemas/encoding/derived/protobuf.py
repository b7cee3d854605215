"""Derives Protobuf schemas. Readers reject almost nothing: they skip or cut a field of another number or type."""

from __future__ import annotations

import functools
import logging
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Any

import pyarrow as pa

from odradek.frames.schemas.encoding import values as v
from odradek.frames.schemas.encoding.derived.earlier import (
    Earlier,
    agreed,
    binding,
    latest,
    misread,
    parsed,
    within,
)
from odradek.frames.schemas.encoding.derived.names import NAME, SCALARS, identifier, unused
from odradek.frames.schemas.encoding.protobuf import type_name
from odradek.frames.schemas.protobuf.decimals import decimal_type
from odradek.frames.schemas.protobuf.decoder import is_map
from odradek.schemas.protobuf.schema import chosen_message, compile_schema
from odradek.schemas.registry.client import PROTOBUF, Schema

logger = logging.getLogger("frames.schemas.encoding.derived.protobuf")

Descriptors = Sequence[Earlier[Any]]
"""The descriptors of a message or of a field."""

_IMPORTS = {
    "google.protobuf.Timestamp": "google/protobuf/timestamp.proto",
    "google.type.Date": "google/type/date.proto",
    "confluent.type.Decimal": "confluent/type/decimal.proto",
    "(confluent.field_meta)": "confluent/meta.proto",
}
_BUILT_IN = ("google.", "confluent.")
_RESERVED_NUMBERS = range(19_000, 20_000)
_SINGLE, _LIST, _MAP = "a single value", "a list", "a map"
_INTEGERS = {f"{name}{bits}" for name in ("int", "uint", "sint", "fixed", "sfixed") for bits in (32, 64)}
_TAKEN = {**dict.fromkeys(("int32", "int64"), _INTEGERS | {"float", "double"}), "float": {"double"}}
"""The earlier types that a column is written as instead of its own. A value that does not fit them fails."""
_WIDER = {"int32": "int64", "uint32": "int64", "sint32": "sint64"}
"""The types of 64 bits that have the same bytes for every earlier value. A fixed-size type has none."""
_ALIKE = {
    "string": {"bytes": "string"},
    "bytes": {"string": "bytes"},
    "int32": {"enum": "int32"},
    "int64": {"enum": "int32"},
}
"""For a column's type, the earlier types that count as another, because they have the same bytes."""


@dataclass(frozen=True)
class _Message:
    name: str
    fields: list[_Field]
    reserved: list[range]


@dataclass(frozen=True)
class _Field:
    name: str
    number: int
    form: str
    type: str | _Message
    """The type of the value, or of the items of a list or map."""
    key: str | None
    decimal: pa.DataType | None
    has_presence: bool
    oneof: str | None = None


def protobuf_text(kind: pa.DataType, previous: Schema | None) -> str:
    return _text(_numbered(kind, NAME, [Earlier(0, _first_message(previous))] if previous else []))


def next_protobuf(kind: pa.DataType, versions: Sequence[Earlier[Schema]], may_widen: bool) -> Schema:
    """Return a registered version that has the column's fields, or else a new schema that may follow the versions.

    A version is used again even if it reserves other numbers or conflicts with another.
    """
    earlier, schemas = parsed(versions, _first_message), {each.version: each.part for each in versions}

    def registered(message: _Message) -> Schema | None:
        same = (each for each in earlier if not each.is_deleted and _is_same(message, each.part))
        return next((schemas[each.version] for each in same), None)

    own = _numbered(kind, NAME, earlier)
    if found := registered(own):
        return found
    try:
        _check_numbers(own, earlier)
    except ValueError as error:
        # A job that already has a version, as after a rollback, continues with the numbers of the newest readers.
        if not any(_is_same(_numbered(kind, NAME, [each]), each.part) for each in earlier if not each.is_deleted):
            _check_numbers(own, earlier, trusts_latest=True)
        logger.warning("the derived schema has the latest field numbers, but the versions conflict: %s", error)
    return registered(new := _conformed(own, earlier, may_widen)) or Schema(0, PROTOBUF, _text(new))


@functools.lru_cache(maxsize=256)
def _first_message(schema: Schema) -> Any:
    file = compile_schema(schema)
    return file.pool.FindMessageTypeByName(chosen_message(schema, file, None))


def _numbered(kind: pa.DataType, name: str, earlier: Descriptors) -> _Message:
    """Give each field its own type and its latest number. A new field gets a number that no version has used."""
    if not pa.types.is_struct(kind):
        raise v.mismatch(kind, "a Protobuf message", "put it in a struct")
    used = [each.part for each in within(earlier, _used_numbers)]
    free, taken, fields = max((each.stop for each in used), default=1), set(kind.names), []
    for each in kind:
        if numbers := _earlier_numbers(earlier, each.name):
            number = numbers[0].part
        else:
            number = _RESERVED_NUMBERS.stop if free in _RESERVED_NUMBERS else free
            free = number + 1
        with v.in_field(each.name):
            fields.append(_field(each, number, within(earlier, _fields_at, number), taken))
    return _Message(name, fields, _without(used, {each.number for each in fields}))


def _earlier_numbers(earlier: Descriptors, name: str) -> list[Earlier[int]]:
    """Return the numbers that earlier versions have given a field.

    A deleted version has no claim to a number that another field has taken.
    """
    return [
        each
        for each in binding(within(earlier, _numbers_of, name))
        if not each.is_deleted or binding(within(earlier, _fields_at, each.part))[0].part.name == name
    ]


def _field(field: pa.Field, number: int, earlier: Descriptors, taken: set[str]) -> _Field:
    name, kind, form, key = identifier(field.name), field.type, _SINGLE, None
    if pa.types.is_map(kind):
        if not (v.is_text(kind.key_type) or pa.types.is_integer(kind.key_type) or kind.key_type == pa.bool_()):
            raise v.mismatch(kind, "Protobuf")
        form, key, kind = _MAP, SCALARS[kind.key_type][1], kind.item_type
    elif pa.types.is_list(kind):
        form, kind = _LIST, kind.value_type
    single: str | _Message | None
    if pa.types.is_struct(kind):
        single = _numbered(kind, unused(f"{NAME}_{name}", taken), within(earlier, _messages))
    elif pa.types.is_decimal(kind):
        single = "confluent.type.Decimal"
    else:
        single = SCALARS[kind][1] if kind in SCALARS else None
    if single is None:
        raise v.mismatch(field.type, "Protobuf")
    return _Field(name, number, form, single, key, kind if pa.types.is_decimal(kind) else None, form == _SINGLE)


def _without(ranges: Iterable[range], numbers: set[int]) -> list[range]:
    """Return the ranges in order, without overlaps and without the numbers."""
    found, start = [], 0
    for each in sorted(set(ranges), key=lambda each: (each.start, -each.stop)):
        start = max(start, each.start)
        for number in sorted(number for number in numbers if start <= number < each.stop):
            found.append(range(start, number))
            start = number + 1
        found.append(range(start, each.stop))
        start = max(start, each.stop)
    return list(filter(None, found))


def _check_numbers(message: _Message, earlier: Descriptors, *, trusts_latest: bool = False) -> None:
    """Raise ValueError for a field that has different numbers in two versions, unless it trusts the latest one."""
    for field in message.fields:
        with v.in_field(field.name):
            numbers = _earlier_numbers(earlier, field.name)
            if numbers and not (trusts_latest and latest(numbers)):
                agreed(numbers, "number")
            if isinstance(field.type, _Message):
                inner = within(within(earlier, _fields_at, field.number), _messages)
                _check_numbers(field.type, inner, trusts_latest=trusts_latest)


def _conformed(message: _Message, earlier: Descriptors, may_widen: bool) -> _Message:
    """Give each field its type in the latest version, or else the one that all versions read as it was written."""
    fields = []
    for field in message.fields:
        with v.in_field(field.name):
            every = within(earlier, _fields_at, field.number)
            fields.append(_conformed_field(field, every, may_widen) if every else field)
    return replace(message, fields=fields)


def _conformed_field(field: _Field, every: Descriptors, may_widen: bool) -> _Field:
    earlier = latest(every) or binding(every)
    if (newest := earlier[0]).part.name != field.name:
        raise ValueError(f"its number {field.number} belongs to {newest.part.name} in {newest}; rename it")
    for each in earlier:
        if _form(each.part) != field.form:
            raise misread(field.form, each, _form(each.part))
    single: str | _Message
    if isinstance(field.type, _Message):
        for each in earlier:
            if not _reads_struct(_item(each.part).message_type, field.type):
                raise misread("a struct", each, _type(_item(each.part)))
        single = _conformed(field.type, within(every, _messages), may_widen)
    else:
        single = _common_type(field.type, within(earlier, lambda each: [_type(_item(each))]), may_widen)
    return replace(
        field,
        type=single,
        key=field.key and _common_type(field.key, within(earlier, lambda each: [str(_key(each))]), may_widen),
        has_presence=any(each.part.has_presence for each in earlier),
        oneof=_oneof(newest.part),
    )


def _common_type(own: str, earlier: Sequence[Earlier[str]], may_widen: bool) -> str:
    earlier = [replace(each, part=_ALIKE.get(own, {}).get(each.part, each.part)) for each in earlier]
    for each in earlier:
        if each.part != own and each.part not in _TAKEN.get(own, ()):
            raise misread(own, each, each.part)
    if own == "int32" and {each.part for each in earlier} == {"int32", "int64"}:
        return "int64"  # both read every value of the column
    if own == "int64" and may_widen:
        earlier = [each.at(_WIDER.get(each.part, each.part)) for each in earlier]
    return agreed(earlier, "type")


def _reads_struct(descriptor: Any, message: _Message) -> bool:
    """Whether a message of an earlier version can read a struct.

    A built-in message, such as a timestamp, reads a struct with other fields as its zero.
    """
    if descriptor is None:
        return False
    has_all = all(each.name in descriptor.fields_by_name for each in message.fields)
    return has_all or not descriptor.full_name.startswith(_BUILT_IN)


def _is_same(message: _Message, descriptor: Any) -> bool:
    if descriptor is None or (descriptor.name, len(descriptor.fields)) != (message.name, len(message.fields)):
        return False
    return all(_is_same_field(each, descriptor.fields_by_name.get(each.name)) for each in message.fields)


def _is_same_field(field: _Field, other: Any) -> bool:
    own = field.number, field.form, field.key, field.has_presence, field.oneof
    if other is None or own != (other.number, _form(other), _key(other), other.has_presence, _oneof(other)):
        return False
    if isinstance(field.type, _Message):
        return _is_same(field.type, _item(other).message_type)
    return field.type == _type(_item(other)) and field.decimal in (None, decimal_type(other))


def _text(message: _Message) -> str:
    text = "\n".join(_lines(message))
    imports = "".join(f'import "{file}";\n' for name, file in _IMPORTS.items() if name in text)
    return f'syntax = "proto3";\n{imports}\n{text}\n'


def _lines(message: _Message) -> list[str]:
    lines = [f"reserved {each[0]} to {each[-1]};" if each[1:] else f"reserved {each[0]};" for each in message.reserved]
    oneofs: dict[str, list[str]] = {}
    for field in message.fields:
        if isinstance(field.type, _Message):
            lines += _lines(field.type)
        (oneofs.setdefault(field.oneof, []) if field.oneof else lines).append(_declaration(field))
    lines += [f"oneof {name} {{ {' '.join(members)} }}" for name, members in oneofs.items()]
    return [f"message {message.name} {{", *(f"  {line}" for line in lines), "}"]


def _declaration(field: _Field) -> str:
    kind, options = field.type.name if isinstance(field.type, _Message) else field.type, ""
    if field.form != _SINGLE:
        kind = f"repeated {kind}" if field.form == _LIST else f"map<{field.key}, {kind}>"
    elif field.has_presence and not field.oneof and not isinstance(field.type, _Message):
        kind = f"optional {kind}"
    if field.decimal is not None:  # each value carries its scale, so versions may differ in it
        pairs = (f'{{key: "{key}", value: "{getattr(field.decimal, key)}"}}' for key in ("precision", "scale"))
        options = f" [(confluent.field_meta) = {{params: [{', '.join(pairs)}]}}]"
    return f"{kind} {field.name} = {field.number}{options};"


# The remaining functions take the descriptors of earlier versions.


def _used_numbers(message: Any) -> list[range]:
    from google.protobuf import descriptor_pb2

    described = descriptor_pb2.DescriptorProto()
    message.CopyToProto(described)
    reserved = [range(each.start, each.end) for each in described.reserved_range]
    return reserved + [range(each.number, each.number + 1) for each in message.fields]


def _numbers_of(message: Any, name: str) -> list[int]:
    return [message.fields_by_name[name].number] if name in message.fields_by_name else []


def _fields_at(message: Any, number: int) -> list[Any]:
    return [message.fields_by_number[number]] if number in message.fields_by_number else []


def _messages(field: Any) -> list[Any]:
    return list(filter(None, [_item(field).message_type]))


def _form(field: Any) -> str:
    return _MAP if is_map(field) else _LIST if field.is_repeated else _SINGLE


def _key(field: Any) -> str | None:
    return _type(field.message_type.fields[0]) if is_map(field) else None


def _item(field: Any) -> Any:
    return field.message_type.fields[1] if is_map(field) else field


def _type(field: Any) -> str:
    return str(field.message_type.full_name) if field.message_type else type_name(field)


def _oneof(field: Any) -> str | None:
    """Return the name of a field's oneof, or None.

    protoc puts each optional field alone into a oneof whose name has a leading underscore, which does not count.
    """
    oneof = field.containing_oneof
    is_real = oneof is not None and (len(oneof.fields) > 1 or not oneof.name.lstrip("X").startswith("_"))
    return str(oneof.name) if is_real else None
