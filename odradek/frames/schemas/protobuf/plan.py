"""The program that reads Protobuf payloads as the reader's message, whichever schema wrote them."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import numpy as np
import pyarrow as pa

from odradek.frames.records.columns import Int64s
from odradek.frames.schemas.columnar import arrays
from odradek.frames.schemas.columnar import nodes as ops
from odradek.frames.schemas.columnar.nodes import RECORDS, UNKEPT, Nodes, NoProgramError
from odradek.frames.schemas.columnar.payload_loops import ProtobufLoop
from odradek.frames.schemas.columnar.program import Build, Cells, Program
from odradek.frames.schemas.protobuf.nanoseconds import SECONDS

# By the numbers of `FieldDescriptorProto.Type`.
_DOUBLE, _FLOAT, _UINT64, _FIXED64, _FIXED32, _STRING, _GROUP, _MESSAGE, _BYTES = 1, 2, 4, 6, 7, 9, 10, 11, 12
_UINT32, _ENUM, _SFIXED32, _SFIXED64, _SINT32, _SINT64 = range(13, 19)
_OPS = {
    **dict.fromkeys((_DOUBLE, _FIXED64, _SFIXED64), ops.FIXED64),
    **dict.fromkeys((_FLOAT, _FIXED32, _SFIXED32), ops.FIXED32),
    _STRING: ops.STRING,
    _BYTES: ops.BYTES,
    _MESSAGE: ops.RECORD,
    _GROUP: ops.GROUP,
}
_FIRST_SECOND, _LAST_SECOND = SECONDS["us"]

Converter = Callable[[Any], Callable[[Any], Any]]


def has_default(field: Any) -> bool:
    """Whether an absent field has the value that its schema declares. Of a oneof, only the chosen field has a value."""
    return bool(field.has_default_value) and field.containing_oneof is None


def protobuf_program(
    message: Any, kind: pa.DataType, paths: list[bytes], converter: Converter, wrappers: set[str]
) -> Program | None:
    """Plan the program that reads payloads as `message`; None if only the row decoder can.

    `paths` name the message in the writer's payloads, `converter` gives the row decoder's function for a field's
    values, and `wrappers` are read as what they wrap.
    """

    def plan(nodes: Nodes) -> tuple[int, Build]:
        root = nodes.add(ops.RECORD, RECORDS)
        return root, _Planner(nodes, converter, wrappers).struct(root, message, RECORDS, kind)

    return Program.planned(ProtobufLoop, plan, prefixes=paths)


class _Planner:
    def __init__(self, nodes: Nodes, converter: Converter, wrappers: set[str]) -> None:
        self._nodes, self._converter, self._wrappers = nodes, converter, wrappers
        self._unkept: dict[str, int] = {}

    def struct(self, node: int, message: Any, scope: int, kind: pa.DataType) -> Build:
        fields = self._fields(node, message, scope, [each.type for each in kind])
        return lambda cells: arrays.assembled(kind, cells.written(node), children=arrays.each_built(fields, cells))

    def _fields(self, node: int, message: Any, scope: int, kinds: list[pa.DataType]) -> list[Build]:
        if len(kinds) != len(message.fields):  # a message that only has the name of a well-known one
            raise NoProgramError
        is_entry = message.GetOptions().map_entry
        # A parser sets an entry with unknown fields aside, and parses the extensions that it knows.
        self._nodes.set(node, is_closed=is_entry or bool(message.extension_ranges))
        oneofs = {each.name: self._nodes.add(0, scope) for each in message.oneofs if len(each.fields) > 1}
        children, builds = [], []
        for field, kind in zip(message.fields, kinds, strict=True):
            if field.is_repeated:
                child, build = self._repeated(field, scope, kind)
            else:
                child, build = self._single(field, scope, kind, is_optional=field.has_presence)
                if field.is_required or (is_entry and field.has_presence):
                    build = _required(node, child, build)
                elif has_default(field):
                    build = _with_default(build, self._converter(field)(field.default_value), kind)
            oneof = oneofs.get(field.containing_oneof.name, 0) if field.containing_oneof else 0
            self._nodes.set(child, number=field.number, oneof=oneof)
            children.append(child)
            builds.append(build)
        self._nodes.link(node, children)
        return builds

    def _repeated(self, field: Any, scope: int, kind: pa.DataType) -> tuple[int, Build]:
        node = self._nodes.add(ops.REPEATED, scope)
        if pa.types.is_map(kind):
            item = self._nodes.add(ops.RECORD, node)
            parts = self._fields(item, field.message_type, node, [kind.key_type, kind.item_type])
        else:
            item, build = self._single(field, node, kind.value_type, is_optional=False)
            parts = [build]
        self._nodes.link(node, [item])
        return node, lambda cells: cells.collection(node, kind, parts, np.ones(cells.count(node), np.bool_))

    def _single(self, field: Any, scope: int, kind: pa.DataType, *, is_optional: bool) -> tuple[int, Build]:
        """Plan one value of a field. An absent value is null if `is_optional`, and otherwise zero or empty."""
        node = self._nodes.add(_OPS.get(field.type, ops.VARINT), scope)
        if field.message_type is not None:
            return node, self._message(node, field, scope, kind)
        names = self._names(field) if field.type == _ENUM else None

        def build(cells: Cells) -> pa.Array:
            valid = cells.written(node) if is_optional else np.ones(cells.count(node), np.bool_)
            if field.type in (_STRING, _BYTES):
                return cells.binary(node, kind, valid)
            if names is not None:
                return arrays.each_value(arrays.numbers(pa.int32(), valid, cells.values(node)), names, kind)
            if field.type in (_UINT64, _FIXED64):
                words = np.column_stack((cells.values(node), np.zeros(len(valid), np.int64)))
                return arrays.assembled(kind, valid, [words])
            return arrays.numbers(kind, valid, _numbers(field.type, cells.values(node)))

        return node, build

    def _names(self, field: Any) -> Callable[[int], str]:
        convert, enum = self._converter(field), field.enum_type

        def name(number: int) -> str:
            if enum.is_closed and number not in enum.values_by_number:
                raise ValueError("a parser sets the value aside")
            return str(convert(number))

        return name

    def _message(self, node: int, field: Any, scope: int, kind: pa.DataType) -> Build:
        message = field.message_type
        if pa.types.is_struct(kind):
            return self.struct(node, message, scope, kind)
        is_plain = not any(each.has_presence or each.is_repeated for each in message.fields)
        if is_plain and pa.types.is_timestamp(kind):
            return _timestamps(node, *self._fields(node, message, scope, [pa.int64(), pa.int32()]), kind=kind)
        if is_plain and message.full_name in self._wrappers:
            (build,) = self._fields(node, message, scope, [kind])
            wrapper = pa.struct([("value", kind)])
            return lambda cells: arrays.assembled(wrapper, cells.written(node), children=[build(cells)]).flatten()[0]
        self._nodes.set(node, child=self._unkept_fields(message))
        parse, convert = _parser(message), self._converter(field)
        return lambda cells: arrays.each_value(cells.binary(node, pa.binary()), lambda data: convert(parse(data)), kind)

    def _unkept_fields(self, message: Any) -> int:
        """The first of the nodes by which the loop finds how deeply a message nests; 0 if it cannot."""
        if message.extension_ranges:
            raise NoProgramError
        if message.full_name not in self._unkept:
            inner = [each for each in message.fields if each.message_type is not None]
            children = [self._nodes.add(ops.RECORD, UNKEPT, number=each.number) for each in inner]
            self._nodes.link(self._nodes.add(0, UNKEPT), children)
            self._unkept[message.full_name] = children[0] if children else 0
            for child, each in zip(children, inner, strict=True):
                self._nodes.set(child, child=self._unkept_fields(each.message_type))
        return self._unkept[message.full_name]


def _parser(message: Any) -> Callable[[bytes], Any]:
    from google.protobuf import message_factory

    kind = message_factory.GetMessageClass(message)

    def parse(data: bytes) -> Any:
        try:
            return kind.FromString(data)
        except Exception as error:  # DecodeError, of whichever implementation is there
            raise ValueError(str(error)) from None

    return parse


def _required(message: int, field: int, build: Build) -> Build:
    def checked(cells: Cells) -> pa.Array:
        arrays.refuse(cells.written(message) & ~cells.written(field))
        return build(cells)

    return checked


def _with_default(build: Build, value: Any, kind: pa.DataType) -> Build:
    if (default := arrays.constant(value, kind)) is None:
        raise NoProgramError
    return lambda cells: build(cells).fill_null(default[0])


def _numbers(kind: int, bits: Int64s) -> Any:
    if kind in (_FLOAT, _DOUBLE):
        return arrays.floats(bits, 4 if kind == _FLOAT else 8)
    if kind in (_UINT32, _SINT32):
        bits = bits & 0xFFFFFFFF
    return (bits >> 1 & 2**63 - 1) ^ -(bits & 1) if kind in (_SINT32, _SINT64) else bits


def _timestamps(node: int, *parts: Build, kind: pa.DataType) -> Build:
    def build(cells: Cells) -> pa.Array:
        seconds, nanos = (arrays.integers_of(each(cells)) for each in parts)
        arrays.refuse((seconds < _FIRST_SECOND) | (seconds > _LAST_SECOND) | (nanos < 0) | (nanos >= 10**9))
        return arrays.numbers(kind, cells.written(node), seconds * 10**6 + nanos // 1000)

    return build
