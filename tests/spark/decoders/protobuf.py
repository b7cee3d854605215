"""Protobuf schemas with their evolutions, and payloads in any order, packed or not."""

import base64
import copy
import struct

from google.protobuf import descriptor_pb2

from odradek.schemas.registry.client import PROTOBUF
from tests.spark.decoders.values import FLOATS, integer, text, varint

KIND = PROTOBUF
_Field = descriptor_pb2.FieldDescriptorProto
_KEYS = ["int32", "int64", "uint32", "uint64", "sint32", "sint64", "fixed32", "fixed64", "sfixed32", "bool", "string"]
_SCALARS = [*_KEYS, "sfixed64", "float", "double", "bytes", "string", "enum", "enum"]
# A message is a dict from a field's number to its label and type.
_KNOWN = {
    "Timestamp": {1: ("", "int64"), 2: ("", "int32")},
    "StringValue": {1: ("", "string")},
    "UInt64Value": {1: ("", "uint64")},
    "FloatValue": {1: ("", "float")},
    "Value": {3: ("", "string")},
}


def versions(rng, count):
    """The text of each version, with a function that makes one of its payloads."""
    syntax, message = rng.choice(["proto2", "proto3", "proto3"]), _message(rng, 2)
    for _ in range(count):
        yield _text(syntax, message), lambda m=message: rng.choice([b"\0"] * 9 + [b"\2\0"]) + _encoded(rng, m, m, 3)
        message = _evolved(rng, copy.deepcopy(message))


def _message(rng, depth):
    return {number: _field(rng, depth) for number in rng.sample([*range(1, 20), 2**29 - 1], rng.randint(0, 6))}


def _field(rng, depth):
    kind = rng.choice(["scalar"] * 5 + ["known", "known", "self"] + ["message"] * 2 * depth)
    kind = {"scalar": rng.choice(_SCALARS), "known": rng.choice(list(_KNOWN))}.get(kind, kind)
    label = rng.choice(
        ["", "", "", "optional", "required", "repeated", "repeated", "oneof", "oneof", rng.choice(_KEYS)]
    )
    return label, _message(rng, depth - 1) if kind == "message" else kind


def _evolved(rng, message):
    for number, (label, kind) in list(message.items()):
        if rng.random() < 0.1:
            del message[number]
        elif isinstance(kind, dict):
            _evolved(rng, kind)
        elif rng.random() < 0.15:
            message[number] = rng.choice([label, label, "repeated"]), rng.choice(_SCALARS)
    return {rng.randint(20, 30): _field(rng, 1), **message}


def _text(syntax, root):
    """A serialized descriptor, which needs no protoc."""
    imports = [f"google/protobuf/{name}.proto" for name in ("timestamp", "wrappers", "struct")]
    file = descriptor_pb2.FileDescriptorProto(name="m.proto", syntax=syntax, dependency=imports)
    enum = file.enum_type.add(name="E")
    for number in (0, 1, 2, -1):
        enum.value.add(name=f"E{number % 9}", number=number)

    def typed(kind):
        if isinstance(kind, dict):
            return {"type": _Field.TYPE_MESSAGE, "type_name": add(kind)}
        if kind == "self" or kind in _KNOWN:
            return {"type": _Field.TYPE_MESSAGE, "type_name": ".M0" if kind == "self" else f".google.protobuf.{kind}"}
        return {"type": f"TYPE_{kind.upper()}", **({"type_name": ".E"} if kind == "enum" else {})}

    def add(message):
        described = file.message_type.add(name=f"M{len(file.message_type)}")
        if any(label == "oneof" for label, _ in message.values()):
            described.oneof_decl.add(name="choice")
        for number, (label, kind) in sorted(message.items(), key=lambda each: each[1][0] == "oneof"):
            field = described.field.add(name=f"f{number}", number=number, label=_Field.LABEL_OPTIONAL)
            field.MergeFrom(_Field(**typed(kind)))
            if label in _KEYS:
                entry = described.nested_type.add(name=f"F{number}Entry", options={"map_entry": True})
                entry.field.add(name="key", number=1, label=_Field.LABEL_OPTIONAL, **typed(label))
                entry.field.add(name="value", number=2, label=_Field.LABEL_OPTIONAL, type=field.type)
                if field.type_name:
                    entry.field[1].type_name = field.type_name
                field.type, field.type_name = _Field.TYPE_MESSAGE, f".{described.name}.{entry.name}"
            if label == "repeated" or label in _KEYS:
                field.label = _Field.LABEL_REPEATED
            elif label == "required" and syntax == "proto2":
                field.label = _Field.LABEL_REQUIRED
            elif label == "oneof":
                field.oneof_index = 0
            elif label == "optional" and syntax == "proto3":
                field.proto3_optional, field.oneof_index = True, len(described.oneof_decl)
                described.oneof_decl.add(name=f"_f{number}")
        return f".{described.name}"

    add(root)
    return base64.b64encode(file.SerializeToString()).decode()


def _sized(data):
    return 2, varint(len(data)) + data


def _encoded(rng, root, message, depth):
    parts, chosen = [], rng.choice([n for n, (label, _) in message.items() if label == "oneof"] or [0])
    for number, (label, kind) in message.items():
        if rng.random() < (0.97 if label == "oneof" and number != chosen else 0.15) or (kind == "self" and depth <= 0):
            continue
        kind = {1: ("", label), 2: ("", kind)} if label in _KEYS else kind
        count = rng.randint(1, 3) if label == "repeated" or label in _KEYS or rng.random() < 0.02 else 1
        values = [_value(rng, root, kind, depth) for _ in range(count)]
        if label == "repeated" and values[0][0] != 2 and rng.random() < 0.6:
            values = [_sized(b"".join(data for _, data in values))]
        parts += [varint(number << 3 | wire) + data for wire, data in values]
    return b"".join(rng.sample(parts, len(parts)) if rng.random() < 0.3 else parts)


def _value(rng, root, kind, depth):
    """The wire type and the bytes."""
    if isinstance(kind, dict) or kind == "self" or kind in _KNOWN:
        inner = kind if isinstance(kind, dict) else _KNOWN.get(kind, root)
        return _sized(_encoded(rng, root, inner, depth - 1 - (kind == "self")))
    if kind in ("string", "bytes"):
        return _sized(text(rng).encode())
    if kind == "double":
        return 1, struct.pack("<d", rng.choice(FLOATS))
    if kind == "float" or "fixed" in kind:
        return (1, rng.randbytes(8)) if "64" in kind else (5, rng.randbytes(4))
    return 0, varint(rng.choice([0, 1, 2, -1] * 5 + [7, 2**32 + 1]) if kind in ("enum", "bool") else integer(rng, 64))
