"""Avro's schema resolution, with the verdicts of Java Avro's `SchemaCompatibility`.

The `avro` package's checker is not used: it returns messages and places as two unrelated sets, loses the place inside
a union, fails on the type `error`, and treats aliases differently from Java.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from odradek.registry.formats.avro_schema import CONTENT, AvroSchema, Type, namespace, simple_name
from odradek.registry.formats.values import Reason, below

PROMOTED_FROM = {
    "long": ("int",),
    "float": ("int", "long"),
    "double": ("int", "long", "float"),
    "bytes": ("string",),
    "string": ("bytes",),
}


class _AmbiguousFieldError(Exception):
    """Java gives up the whole comparison, even where another branch of a union would match."""


def reasons(reader: AvroSchema, writer: AvroSchema) -> list[Reason]:
    """Why `reader` cannot read every value of `writer`."""
    try:
        found = _Resolution(reader, writer).compare(reader.root, writer.root)
    except _AmbiguousFieldError as error:
        return list(error.args)
    return below(simple_name(label(expanded(reader, reader.root))), found)


class _Resolution:
    def __init__(self, reader: AvroSchema, writer: AvroSchema) -> None:
        self._reader = reader
        self._writer = writer
        self._results: dict[tuple[object, ...], list[Reason]] = {}
        self._compatible: list[tuple[object, ...]] = []
        """In the order in which they were found."""
        self._reused: set[tuple[object, ...]] = set()

    def compare(self, reader: Type, writer: Type) -> list[Reason]:
        """Return why the reader's type cannot read the writer's. The places are relative to the two types."""
        pair = tuple(each if isinstance(each, str) else id(each) for each in (reader, writer))
        if pair in self._results:
            self._reused.add(pair)
            return self._results[pair]
        earlier = len(self._compatible)
        self._results[pair] = []  # a pair that is met again inside itself counts as compatible
        self._results[pair] = found = below("", list(self._differences(reader, writer)))
        if not found:
            self._compatible.append(pair)
        elif pair in self._reused:  # Java keeps the verdicts that relied on this pair, and so misses a breaking change
            while len(self._compatible) > earlier:
                del self._results[self._compatible.pop()]
        return found

    def _differences(self, reader: Type, writer: Type) -> Iterator[Reason]:
        read, written = expanded(self._reader, reader), expanded(self._writer, writer)
        kind = kind_of(read)
        if isinstance(writer, list):
            for branch in writer:
                yield from self.compare(reader, branch)
        elif isinstance(reader, list):
            if all(self.compare(branch, writer) for branch in reader):
                yield Reason("MISSING_UNION_BRANCH", "", f"no branch of the reader's union reads {label(written)}")
                for branch in reader:
                    if simple_name(label(expanded(self._reader, branch))) == simple_name(label(written)):
                        yield from self.compare(branch, writer)
        elif kind != kind_of(written):
            if kind_of(written) not in PROMOTED_FROM.get(kind, ()):
                yield Reason("TYPE_MISMATCH", "", f"the reader's {kind} cannot read the writer's {kind_of(written)}")
        elif kind in CONTENT:
            content = CONTENT[kind]
            yield from below("[]" if kind == "array" else "{}", self.compare(read[content], written[content]))
        elif "name" in read:
            yield from _named_differences(read, written)
            if kind == "record":
                yield from self._fields(read, written)

    def _fields(self, reader: dict[str, Any], writer: dict[str, Any]) -> Iterator[Reason]:
        written = {each["name"]: each["type"] for each in writer["fields"]}
        for field in reader["fields"]:
            place = f".{field['name']}"
            matches = [name for name in (field["name"], *field.get("aliases", ())) if name in written]
            if len(matches) > 1:
                text = f"the reader's name and aliases match the writer's fields {' and '.join(matches)}"
                raise _AmbiguousFieldError(Reason("AMBIGUOUS_FIELD", simple_name(reader["name"]) + place, text))
            if matches:
                yield from below(place, self.compare(field["type"], written[matches[0]]))
            elif "default" not in field:
                text = "the writer does not have this field, and the reader has no default for it"
                yield Reason("READER_FIELD_MISSING_DEFAULT_VALUE", place, text)
            elif not self._reader.is_value(field["default"], field["type"], exactly=True):
                text = "the writer does not have this field, and the reader's default is not a value of its type"
                yield Reason("READER_FIELD_MISSING_DEFAULT_VALUE", place, text)


def _named_differences(reader: dict[str, Any], writer: dict[str, Any]) -> Iterator[Reason]:
    name = writer["name"]
    # In Java, an alias of a type in a namespace never matches a name without one.
    has_alias = name in reader.get("aliases", ()) and (namespace(name) or not namespace(reader["name"]))
    if simple_name(reader["name"]) != simple_name(name) and not has_alias:
        yield Reason("NAME_MISMATCH", "", f"the reader's {reader['name']} has no alias for the writer's {name}")
    if reader.get("size") != writer.get("size"):
        yield Reason("FIXED_SIZE_MISMATCH", "", f"the reader has {reader['size']} bytes, the writer {writer['size']}")
    if missing := "default" not in reader and sorted({*writer.get("symbols", ())} - {*reader.get("symbols", ())}):
        yield Reason("MISSING_ENUM_SYMBOLS", "", f"the reader's enum has no default and lacks {', '.join(missing)}")


def expanded(schema: AvroSchema, given: Type) -> dict[str, Any]:
    if isinstance(given, str):
        return schema.named.get(given, {"type": given})
    return {"type": "union"} if isinstance(given, list) else given


def kind_of(definition: dict[str, Any]) -> str:
    return "record" if definition["type"] == "error" else str(definition["type"])


def label(definition: dict[str, Any]) -> str:
    return str(definition.get("name", definition["type"]))
