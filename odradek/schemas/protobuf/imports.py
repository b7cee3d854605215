"""The Protobuf files that a registered schema may import without a reference, because the registry has them built in.

``google/protobuf/*`` comes from the protobuf package and ``google/type/*`` from googleapis-common-protos. Confluent's
files are a few fields each and are built here from their field numbers.
"""

from __future__ import annotations

import importlib
import importlib.util
import re
from typing import Any

from odradek.schemas.errors import missing

DECIMAL_FILE = "odradek/confluent_decimal.proto"
"""Defines the built-in confluent.type.Decimal, which tells it from a schema's own message of that name."""

_META = "confluent/meta.proto"
_VARIANT = "confluent/type/variant.proto"
# Older releases of Confluent's Python client use the second name.
_DECIMAL_NAMES = ("confluent/type/decimal.proto", "confluent/types/decimal.proto")
_GOOGLE = re.compile(r"google/(protobuf|protobuf/compiler|type)/\w+\.proto")
_META_EXTENSION = 1088
_META_EXTENDS = {
    "file_meta": "FileOptions",
    "message_meta": "MessageOptions",
    "field_meta": "FieldOptions",
    "enum_meta": "EnumOptions",
    "enum_value_meta": "EnumValueOptions",
}


def built_in(name: str) -> Any:
    """The FileDescriptorProto for an import, or None if it is not built in. Raises MissingPackageError."""
    from google.protobuf import descriptor_pb2

    if _GOOGLE.fullmatch(name):
        return _google(name)
    file = descriptor_pb2.FileDescriptorProto(name=name, package="confluent.type", syntax="proto3")
    if name in _DECIMAL_NAMES:
        file.dependency.append(DECIMAL_FILE)
        file.public_dependency.append(0)
    elif name == DECIMAL_FILE:
        _add_message(file.message_type, "Decimal", value="bytes", precision="uint32", scale="int32")
    elif name == _VARIANT:
        _add_message(file.message_type, "Variant", metadata="bytes", value="bytes")
    elif name == _META:
        _fill_meta(file)
    else:
        return None
    return file


def _google(name: str) -> Any:
    from google.protobuf import descriptor_pb2

    if name.startswith("google/type/") and importlib.util.find_spec("google.type") is None:
        raise missing("googleapis-common-protos")
    module = name.removesuffix(".proto").replace("/", ".") + "_pb2"
    if importlib.util.find_spec(module) is None:
        return None
    return descriptor_pb2.FileDescriptorProto.FromString(importlib.import_module(module).DESCRIPTOR.serialized_pb)


def _fill_meta(file: Any) -> None:
    file.package = "confluent"
    file.dependency.append("google/protobuf/descriptor.proto")
    fields = {"doc": "string", "params": ".confluent.Meta.ParamsEntry", "tags": "string", "rules": ".confluent.Rule"}
    meta = _add_message(file.message_type, "Meta", **fields)
    for each in meta.field[1:]:
        each.label = each.LABEL_REPEATED
    _add_message(meta.nested_type, "ParamsEntry", key="string", value="string").options.map_entry = True
    _add_message(file.message_type, "Rule", name="string", doc="string", expr="string", sql="string")
    for name, options in _META_EXTENDS.items():
        _add_field(file.extension, name, _META_EXTENSION, ".confluent.Meta").extendee = f".google.protobuf.{options}"


def _add_message(messages: Any, name: str, /, **fields: str) -> Any:
    """Add a message with these fields. Fields are numbered from 1 in the order given."""
    message = messages.add(name=name)
    for number, (field, kind) in enumerate(fields.items(), 1):
        _add_field(message.field, field, number, kind)
    return message


def _add_field(fields: Any, name: str, number: int, kind: str) -> Any:
    if kind.startswith("."):
        return fields.add(name=name, number=number, label="LABEL_OPTIONAL", type="TYPE_MESSAGE", type_name=kind)
    return fields.add(name=name, number=number, label="LABEL_OPTIONAL", type=f"TYPE_{kind.upper()}")
