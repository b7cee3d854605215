"""The ``.proto`` text of a file descriptor. protoc compiles it back to the same descriptor."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import accumulate, groupby
from typing import Any

from google.protobuf import descriptor_pb2, message_factory, text_encoding, text_format

from odradek.schemas.protobuf.dialect import json_name

_Field = descriptor_pb2.FieldDescriptorProto
_MAX_FIELD_NUMBER = 2**29 - 1
_MAX_ENUM_NUMBER = 2**31 - 1

_Block = tuple[int, list[str]]
"""The lines of a declaration, and its position among the nested messages, which the order of the text decides."""


def proto_text(file: Any, pool: Any) -> str:
    """The text of a FileDescriptorProto. `pool` has the file and its imports, which define its custom options."""
    return "\n".join(_Printer(file, pool).lines()) + "\n"


def normalized(file: Any) -> Any:
    """A copy with sorted imports, fields, enum values and reservations. No message moves: records name it by index."""
    copy = descriptor_pb2.FileDescriptorProto()
    copy.CopyFrom(file)
    copy.dependency.sort()
    for before, after in (
        (file.public_dependency, copy.public_dependency),
        (file.weak_dependency, copy.weak_dependency),
    ):
        after[:] = sorted(list(copy.dependency).index(file.dependency[each]) for each in before)
    _sort_within(copy.message_type, copy.enum_type)
    return copy


def _sort_within(messages: Any, enums: Any) -> None:
    for each in (*messages, *enums):
        each.reserved_name.sort()
        each.reserved_range.sort(key=lambda span: span.start)
    for enum in enums:
        default = enum.value[0].name
        enum.value.sort(key=lambda value, default=default: (value.name != default, value.number))
    for message in messages:
        # A map or a group declares a nested message, which would move with it.
        if not any(each.options.map_entry for each in message.nested_type) and not any(
            each.type == _Field.TYPE_GROUP for each in message.field
        ):
            message.field.sort(key=lambda field: field.number)
        _sort_within(message.nested_type, message.enum_type)


class _Printer:
    def __init__(self, file: Any, pool: Any) -> None:
        self._file = file
        self._pool = pool
        self._syntax = file.syntax or "proto2"
        self._option_names: dict[str, str] = {}

    def lines(self) -> list[str]:
        file = self._file
        head = [f'syntax = "{self._syntax}";']
        if self._syntax == "editions":
            head = [f'edition = "{descriptor_pb2.Edition.Name(file.edition).removeprefix("EDITION_")}";']
        if file.package:
            head.append(f"package {file.package};")
        modifiers = dict.fromkeys(file.public_dependency, "public ") | dict.fromkeys(file.weak_dependency, "weak ")
        imports = [f"import {modifiers.get(n, '')}{_quoted(each)};" for n, each in enumerate(file.dependency)]
        imports += [f"import option {_quoted(each)};" for each in getattr(file, "option_dependency", ())]
        scope = f".{file.package}" if file.package else ""
        return _separated(
            head,
            imports,
            self._option_lines(file),
            *self._members(scope, file, file.message_type, ()),
            *map(self._enum, file.enum_type),
            *map(self._service, file.service),
        )

    def _members(self, scope: str, owner: Any, nested: Any, fields: Any) -> list[list[str]]:
        """The fields, extensions and messages of a file or a message, in the order that keeps the messages' indexes."""
        by_name = {f"{scope}.{each.name}": (index, each) for index, each in enumerate(nested)}
        implied: set[int] = set()

        def blocks(declared: Iterable[Any]) -> Iterator[_Block]:
            position = -1
            for field in declared:
                index, message = by_name.get(field.type_name, (0, None))
                if message is not None and (message.options.map_entry or field.type == _Field.TYPE_GROUP):
                    implied.add(position := index)
                    yield position, self._field(field, message)
                else:
                    yield position, self._field(field, None)

        plain: list[_Block] = []
        for oneof, members in groupby(zip(fields, blocks(fields), strict=True), lambda pair: oneof_index(pair[0])):
            found = [block for _, block in members]
            if oneof is not None:
                declaration = owner.oneof_decl[oneof]
                body = self._option_lines(declaration) + [line for _, lines in found for line in lines]
                found = [(found[-1][0], _braced(f"oneof {declaration.name}", body))]
            plain += found
        others = [
            (position, _braced(f"extend {field.extendee}", lines))
            for field, (position, lines) in zip(owner.extension, blocks(owner.extension), strict=True)
        ]
        others += [
            (index, _braced(f"{_visibility(each)}message {each.name}", self._body(name, each)))
            for name, (index, each) in by_name.items()
            if index not in implied
        ]
        marked = [(*each, True) for each in plain] + [(*each, False) for each in others]
        paragraphs: list[list[str]] = []
        for is_field, run in groupby(sorted(marked, key=lambda each: each[0]), lambda each: each[2]):
            texts = [lines for _, lines, _ in run]
            paragraphs += [[line for lines in texts for line in lines]] if is_field else texts
        return paragraphs

    def _body(self, name: str, message: Any) -> list[str]:
        last = _MAX_ENUM_NUMBER - 1 if message.options.message_set_wire_format else _MAX_FIELD_NUMBER
        ranges = [
            f"extensions {_span(each.start, each.end - 1, last)}{_bracketed(self._options(each))};"
            for each in message.extension_range
        ]
        return _separated(
            self._option_lines(message),
            self._reserved(message, 1, last) + ranges,
            *self._members(name, message, message.nested_type, message.field),
            *map(self._enum, message.enum_type),
        )

    def _field(self, field: Any, implied: Any) -> list[str]:
        """Return the lines that declare a field. `implied` is the message that a map or a group declares."""
        options = self._options(field)
        if field.json_name and field.json_name != json_name(field.name):
            options.insert(0, f"json_name = {_quoted(field.json_name)}")
        if field.HasField("default_value"):
            options.insert(0, f"default = {_default(field)}")
        tail = f"= {field.number}{_bracketed(options)}"
        if implied is None:
            return [f"{self._label(field)}{type_name(field)} {field.name} {tail};"]
        if field.type == _Field.TYPE_GROUP:
            return _braced(f"{self._label(field)}group {implied.name} {tail}", self._body(field.type_name, implied))
        return [f"map<{', '.join(map(type_name, implied.field))}> {field.name} {tail};"]

    def _label(self, field: Any) -> str:
        if field.label == _Field.LABEL_OPTIONAL:
            is_written = field.proto3_optional or (self._syntax == "proto2" and oneof_index(field) is None)
            return "optional " if is_written else ""
        return "repeated " if field.label == _Field.LABEL_REPEATED else "required "

    def _enum(self, enum: Any) -> list[str]:
        values = [f"{each.name} = {each.number}{_bracketed(self._options(each))};" for each in enum.value]
        body = _separated(self._option_lines(enum), self._reserved(enum, 0, _MAX_ENUM_NUMBER), values)
        return _braced(f"{_visibility(enum)}enum {enum.name}", body)

    def _service(self, service: Any) -> list[str]:
        body = self._option_lines(service)
        for each in service.method:
            request = "stream " * each.client_streaming + each.input_type
            response = "stream " * each.server_streaming + each.output_type
            head = f"rpc {each.name}({request}) returns ({response})"
            body += _braced(head, self._option_lines(each)) if each.HasField("options") else [f"{head};"]
        return _braced(f"service {service.name}", body)

    def _reserved(self, owner: Any, past_end: int, last: int) -> list[str]:
        numbers = [_span(each.start, each.end - past_end, last) for each in owner.reserved_range]
        names = [each if self._syntax == "editions" else _quoted(each) for each in owner.reserved_name]
        return [f"reserved {', '.join(each)};" for each in (numbers, names) if each]

    def _option_lines(self, owner: Any) -> list[str]:
        return [f"option {each};" for each in self._options(owner)]

    def _options(self, owner: Any) -> list[str]:
        if not owner.HasField("options"):
            return []
        options = owner.options
        try:
            own = self._pool.FindMessageTypeByName(options.DESCRIPTOR.full_name)
        except KeyError:  # descriptor.proto is not imported, so there are no custom options
            pass
        else:
            options = message_factory.GetMessageClass(own).FromString(options.SerializeToString())
        return [
            f"{self._custom_name(field.full_name) if field.is_extension else field.name} = {self._value(field, each)}"
            for field, value in options.ListFields()
            for each in (value if field.is_repeated else [value])
        ]

    def _custom_name(self, name: str) -> str:
        """Return the printed name of a custom option.

        The leading dot is written only where it is needed, because the text decides a schema's id and GUID.
        """
        if name not in self._option_names:
            self._option_names[name] = f"(.{name})" if self._is_shadowed(name) else f"({name})"
        return self._option_names[name]

    def _is_shadowed(self, name: str) -> bool:
        """Whether protoc would resolve a name without a leading dot to something nearer.

        protoc looks for the first part of a name in the innermost scope first.
        """
        first, dot, _ = name.partition(".")
        pool = self._pool
        files = [pool.FindFileByName(self._file.name)]
        for file in files:
            files += [each for each in file.dependencies if each not in files]
        packages = {package for each in files for package in _packages(each.package)}
        finders = [pool.FindMessageTypeByName, pool.FindEnumTypeByName, pool.FindServiceByName]
        for nearer in (f"{scope}.{first}" for scope in _scopes(self._file)):
            if nearer in packages:
                return True
            for find in finders:
                with suppress(KeyError):
                    return bool(find(nearer))
        # A name without a package is also shadowed by a field, an extension or an enum value.
        return not dot and any(first in _member_names(each, is_root=not each.package) for each in files)

    def _value(self, field: Any, value: Any) -> str:
        if field.message_type is not None:
            text = text_format.MessageToString(value, as_one_line=True, as_utf8=True, descriptor_pool=self._pool)
            return f"{{ {text} }}" if text else "{}"
        if field.enum_type is not None and value in field.enum_type.values_by_number:
            return str(field.enum_type.values_by_number[value].name)
        return _quoted(value) if isinstance(value, (str, bytes)) else str(value).lower()


def oneof_index(field: Any) -> int | None:
    """The index of the declared oneof of a FieldDescriptorProto. The one that stands for `optional` is not declared."""
    return field.oneof_index if field.HasField("oneof_index") and not field.proto3_optional else None


def type_name(field: Any) -> str:
    """The type of a FieldDescriptorProto as the text spells it."""
    return str(field.type_name or _Field.Type.Name(field.type).removeprefix("TYPE_").lower())


def _default(field: Any) -> str:
    if field.type == _Field.TYPE_STRING:
        return _quoted(field.default_value)
    # The descriptor holds bytes escaped already.
    return f'"{field.default_value}"' if field.type == _Field.TYPE_BYTES else str(field.default_value)


def _scopes(file: Any) -> list[str]:
    """The full names of a file's packages, messages and services."""
    found = _packages(file.package)
    level = [(file.package, each) for each in (*file.message_type, *file.service)]
    for outer, each in level:
        found.append(f"{outer}.{each.name}".lstrip("."))
        level += [(found[-1], inner) for inner in getattr(each, "nested_type", ())]
    return found


def _member_names(file: Any, *, is_root: bool) -> set[str]:
    """The simple names of the fields, oneofs, extensions, enum values and methods outside the root scope."""
    owners = [] if is_root else [file]
    level = list(file.message_types_by_name.values())
    for each in level:
        level += each.nested_types
    found = {name for each in level for name in (*each.fields_by_name, *each.oneofs_by_name)}
    found |= {name for each in file.services_by_name.values() for name in each.methods_by_name}
    for each in owners + level:
        found |= {*each.extensions_by_name, *(v.name for enum in each.enum_types_by_name.values() for v in enum.values)}
    return found


def _packages(package: str) -> list[str]:
    return list(accumulate(package.split("."), "{}.{}".format)) if package else []


def _visibility(declaration: Any) -> str:
    return ("", "local ", "export ")[int(getattr(declaration, "visibility", 0))]


def _quoted(value: str | bytes) -> str:
    return f'"{text_encoding.CEscape(value, as_utf8=isinstance(value, str))}"'


def _span(first: int, last: int, highest: int) -> str:
    return str(first) if first == last else f"{first} to {'max' if last == highest else last}"


def _bracketed(options: list[str]) -> str:
    return f" [{', '.join(options)}]" if options else ""


def _braced(head: str, body: list[str]) -> list[str]:
    return [f"{head} {{", *(f"  {line}" if line else "" for line in body), "}"] if body else [f"{head} {{}}"]


def _separated(*paragraphs: list[str]) -> list[str]:
    return [line for each in paragraphs if each for line in ("", *each)][1:]
