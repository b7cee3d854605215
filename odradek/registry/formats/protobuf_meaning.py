"""Finds the changes between two Protobuf schemas that still decode, but give the data another meaning.

A Protobuf payload has only numbers, so a reader applies its own types, names and defaults to them.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from google.protobuf import descriptor_pb2

from odradek.registry.formats.protobuf_rules import messages_of
from odradek.registry.formats.protobuf_schema import ProtobufSchema
from odradek.registry.formats.values import Reason
from odradek.schemas.protobuf.meaning import is_displaced, is_lossy, misread_symbols, reachable_fields


def changes(reader: ProtobufSchema, writer: ProtobufSchema) -> Iterator[Reason]:
    """Yield the fields to which the reader would give another meaning than the writer.

    It covers the messages that both have, and those that their fields lead to.
    """
    readable = messages_of(reader)
    pairs = [(each, readable[name]) for name, each in messages_of(writer).items() if name in readable]
    for written, read in reachable_fields(pairs):
        if (found := _change(read, written)) is not None:
            yield Reason(found[0], read.full_name, f"field {read.number} {found[1]}")


def _change(read: Any, written: Any) -> tuple[str, str] | None:
    """The code, and the text that completes "field N ..."."""
    if is_displaced(written, read):
        return "FIELD_NUMBER_CHANGED", f"is {read.name} in the reader, which would get the writer's {written.name}"
    if is_lossy(written, read):
        return "FIELD_TYPE_NARROWED", f"is {_type(read)} in the reader, which cannot hold every {_type(written)}"
    if written.is_repeated and not read.is_repeated:
        return "FIELD_NO_LONGER_REPEATED", "is repeated only in the writer, so the reader would keep one of its values"
    if symbols := misread_symbols(written, read):
        return "ENUM_VALUE_CHANGED", f"would give the reader another value for {', '.join(symbols.values())}"
    may_be_unset = not (written.is_required or written.is_repeated or read.is_repeated)
    if may_be_unset and (written.has_default_value or read.has_default_value or read.enum_type):
        ours, theirs = _default(read), _default(written)
        if ours != theirs and (ours == ours or theirs == theirs):  # NaN stays NaN
            return "FIELD_DEFAULT_CHANGED", f"is {ours!r} in the reader where the writer has left it at {theirs!r}"
    return None


def _type(field: Any) -> str:
    return str(descriptor_pb2.FieldDescriptorProto.Type.Name(field.type)).removeprefix("TYPE_").lower()


def _default(field: Any) -> object:
    value = field.default_value
    return value.decode(errors="backslashreplace") if isinstance(value, bytes) else value
