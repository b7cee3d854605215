"""Whether one Protobuf schema reads the messages of another. Messages are matched by name and fields by number."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

from google.protobuf import descriptor_pb2

from odradek.registry.formats.protobuf_schema import ProtobufSchema
from odradek.registry.formats.protobuf_text import oneof_index, type_name
from odradek.registry.formats.values import Reason, below
from odradek.schemas.protobuf.files import MAIN

_Proto = descriptor_pb2.FieldDescriptorProto
_ENCODINGS = {
    **dict.fromkeys(
        (_Proto.TYPE_INT32, _Proto.TYPE_UINT32, _Proto.TYPE_INT64, _Proto.TYPE_UINT64, _Proto.TYPE_BOOL), "varint"
    ),
    _Proto.TYPE_ENUM: "varint",
    **dict.fromkeys((_Proto.TYPE_SINT32, _Proto.TYPE_SINT64), "zigzag"),
    **dict.fromkeys((_Proto.TYPE_FIXED32, _Proto.TYPE_SFIXED32), "fixed32"),
    **dict.fromkeys((_Proto.TYPE_FIXED64, _Proto.TYPE_SFIXED64), "fixed64"),
    **dict.fromkeys((_Proto.TYPE_STRING, _Proto.TYPE_BYTES), "bytes"),
    _Proto.TYPE_FLOAT: "float",
    _Proto.TYPE_DOUBLE: "double",
}
"""Scalar types with the same encoding read each other."""


class _Field(NamedTuple):
    descriptor: Any
    type: str
    oneof: str | None

    @property
    def name(self) -> str:
        return str(self.descriptor.name)

    @property
    def kind(self) -> str:
        message = self.descriptor.message_type
        if message is None:
            return "scalar"
        if message.GetOptions().map_entry:
            return "map"
        return "group" if self.descriptor.type == _Proto.TYPE_GROUP else "message"


def reasons(reader: ProtobufSchema, writer: ProtobufSchema) -> list[Reason]:
    """Why `reader` cannot read every message of `writer`."""
    if reader.file.package != writer.file.package:
        text = f"the reader's package is '{reader.file.package}', the writer's '{writer.file.package}'"
        return [Reason("PACKAGE_CHANGED", "the package", text)]
    found: list[Reason] = []
    pairs: list[tuple[Any, Any]] = []
    readable = messages_of(reader)
    for name, message in messages_of(writer).items():
        if name in readable:
            pairs.append((readable[name], message))
        else:
            found.append(Reason("MESSAGE_REMOVED", name, "the reader does not have this message of the writer"))
    seen = {(read.full_name, written.full_name) for read, written in pairs}
    for read, written in pairs:  # grows by the map entries and imported messages that fields lead to
        inner: list[tuple[Any, Any]] = []
        found += below(read.full_name, list(_message_differences(_fields(read), _fields(written), inner)))
        for pair in inner:
            if (names := (pair[0].full_name, pair[1].full_name)) not in seen:
                seen.add(names)
                pairs.append(pair)
    return found


def messages_of(schema: ProtobufSchema) -> dict[str, Any]:
    """The descriptors of a file's messages, also the nested ones, by full name."""
    return dict(_messages(schema.pool.FindFileByName(MAIN).message_types_by_name.values()))


def _messages(messages: Iterable[Any]) -> Iterator[tuple[str, Any]]:
    for each in messages:
        if not each.GetOptions().map_entry:
            yield each.full_name, each
            yield from _messages(each.nested_types)


def _fields(message: Any) -> dict[int, _Field]:
    proto = descriptor_pb2.DescriptorProto()
    message.CopyToProto(proto)
    return {
        each.number: _Field(
            message.fields_by_number[each.number],
            type_name(each).lstrip("."),
            None if oneof_index(each) is None else proto.oneof_decl[each.oneof_index].name,
        )
        for each in proto.field
    }


def _message_differences(
    reader: dict[int, _Field], writer: dict[int, _Field], inner: list[tuple[Any, Any]]
) -> Iterator[Reason]:
    for number, field in reader.items():
        written = writer.get(number)
        if field.descriptor.is_required and not (written and written.descriptor.is_required):
            text = f"the reader requires field {number}, which the writer may omit"
            yield Reason("REQUIRED_FIELD_ADDED", f".{field.name}", text)
        if written:
            yield from _field_differences(field, written, inner)
    # A oneof lives on under its name or in any of its fields. Only one that is removed as a whole may lose them.
    oneofs = {each.oneof for each in reader.values()} | {each.oneof for n, each in writer.items() if n in reader}
    for number, field in writer.items():
        if field.descriptor.is_required and number not in reader:
            text = f"the reader does not have the writer's required field {number}"
            yield Reason("REQUIRED_FIELD_REMOVED", f".{field.name}", text)
        if field.oneof is not None and field.oneof in oneofs and number not in reader:
            text = f"the reader does not have field {number} of the writer's oneof {field.oneof}"
            yield Reason("ONEOF_FIELD_REMOVED", f".{field.name}", text)
    yield from _moves_into_oneofs(reader, writer)


def _field_differences(reader: _Field, writer: _Field, inner: list[tuple[Any, Any]]) -> Iterator[Reason]:
    read, written, place = reader.descriptor, writer.descriptor, f".{reader.name}"
    types = f"field {read.number} is {reader.type} in the reader and {writer.type} in the writer"
    if reader.kind != writer.kind:
        text = f"field {read.number} is a {reader.kind} in the reader and a {writer.kind} in the writer"
        yield Reason("FIELD_KIND_CHANGED", place, text)
    elif reader.kind == "scalar":
        if _ENCODINGS[read.type] != _ENCODINGS[written.type]:
            yield Reason("FIELD_SCALAR_KIND_CHANGED", place, types)
        elif read.is_repeated != written.is_repeated and _ENCODINGS[read.type] != "bytes":
            text = (
                f"field {read.number} is a number, and only the {'reader' if read.is_repeated else 'writer'} repeats it"
            )
            yield Reason("FIELD_NUMERIC_LABEL_CHANGED", place, text)
    elif reader.kind != "map" and _local_name(read.message_type) != _local_name(written.message_type):
        yield Reason("FIELD_NAMED_TYPE_CHANGED", place, types)
    else:
        inner.append((read.message_type, written.message_type))


def _local_name(message: Any) -> str:
    """The name within the package. A message may move to another file and package; its fields are then compared."""
    return str(message.full_name.removeprefix(f"{message.file.package}."))


def _moves_into_oneofs(reader: dict[int, _Field], writer: dict[int, _Field]) -> Iterator[Reason]:
    """Yield a reason for each of the reader's oneofs that joins fields which the writer has apart.

    A oneof keeps only the last of its fields, so the writer must not be able to set two of them.
    """
    members: dict[str, list[int]] = {}
    for number, field in reader.items():
        if field.oneof is not None and number in writer:
            members.setdefault(field.oneof, []).append(number)
    for oneof, numbers in members.items():
        if len({writer[each].oneof or each for each in numbers}) > 1:
            is_several = sum(writer[each].oneof is None for each in numbers) > 1
            code = "MULTIPLE_FIELDS_MOVED_TO_ONEOF" if is_several else "FIELD_MOVED_TO_EXISTING_ONEOF"
            text = f"the writer can set more than one of {', '.join(reader[each].name for each in numbers)}"
            yield Reason(code, f".{oneof}", text)
