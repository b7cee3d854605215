"""Reads Avro's binary encoding by a schema that somebody gives, as the specification of Avro 1.12 describes it.

Values that a schema registry's serializer has written begin with a zero byte and the schema's number: both are passed
over, and the given schema is taken for the right one.

Not fastavro, which Spark's side uses: this runs inside the broker on whatever somebody has written, and fastavro has no
bounds. Five bytes that announce a hundred million nulls take it 2.7 s of CPU and 0.8 GB, and a record that is nested
5,000 deep ends the process (fastavro 1.13.1). Here both are errors, by `MAX_ITEMS` and `MAX_DEPTH`.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from typing import Any

from odradek.broker.console.records.json_pieces import SHORT_BYTES, Utf8
from odradek.network.inputs.json_text import parse_json
from odradek.reporting.plurals import counted
from odradek.schemas.decimals import decimal_text

MAX_DEPTH = 64
MAX_ITEMS = 100_000
"""Array items, map entries and record fields in one value: any of them may take no byte at all."""
MAX_SCHEMA_TEXT = 4_000_000
"""Characters of field names and enum symbols in one value: its JSON text repeats them at every use."""
MAX_NAME = 1024
"""Characters of a type's full name, which repeats its namespace."""
_REGISTRY_HEAD = 5
_MAX_DECIMAL_DIGITS = 2000
_MAX_VARINT_BYTES = 10

Read = Callable[["_Reader", int], Any]


class AvroError(ValueError):
    """The schema is none, or the bytes do not fit it."""


class AvroSchema:
    """A schema, made of its JSON text. Raises `AvroError` for what is no schema."""

    def __init__(self, text: str) -> None:
        try:
            parsed = parse_json(text)
        except ValueError:
            raise AvroError("Avro: the schema is not valid JSON") from None
        self._names: dict[str, Read] = {}
        try:
            self._read = self._of(parsed, "", 0)
        except AvroError:
            raise
        except (KeyError, TypeError, AttributeError, ValueError, OverflowError, RecursionError) as error:
            raise AvroError(f"Avro: the schema has a missing or malformed attribute: {error}") from None

    def decode(self, data: bytes, *, is_lazy: bool = False) -> Any:
        """The value that all of `data` is, with or without a registry's head. Raises `AvroError`.

        With `is_lazy`, long strings are `Utf8` objects for `write_json`.
        """
        if len(data) > _REGISTRY_HEAD and data[0] == 0:
            try:
                return self._whole(_Reader(data, _REGISTRY_HEAD, is_lazy), len(data))
            except AvroError:
                pass
        return self._whole(_Reader(data, 0, is_lazy), len(data))

    def _whole(self, reader: _Reader, size: int) -> Any:
        value = self._read(reader, 0)
        if reader.position != size:
            raise AvroError(f"Avro: {counted(size - reader.position, 'byte')} left over after the value")
        return value

    def _of(self, schema: Any, space: str, depth: int) -> Read:
        if depth > MAX_DEPTH:
            raise AvroError("Avro: the schema is nested too deeply")
        if isinstance(schema, list):
            if any(map(_is_union, schema)):
                raise AvroError("Avro: the schema has a union directly inside a union")
            return _union([self._of(each, space, depth + 1) for each in schema])
        if isinstance(schema, str):
            return _PRIMITIVES.get(schema) or self._named(schema, space)
        kind = schema["type"]
        if kind in ("record", "error"):
            return self._record(schema, space, depth)
        if kind == "enum":
            return self._define(schema, space, _enum([str(symbol) for symbol in schema["symbols"]]))
        if kind == "fixed":
            size = int(schema["size"])
            return self._define(schema, space, _with_decimal(schema, lambda reader, _: reader.take(size)))
        if kind == "bytes":
            return _with_decimal(schema, _PRIMITIVES[kind])
        if kind == "array":
            return _blocks(self._of(schema["items"], space, depth + 1), named=False)
        if kind == "map":
            return _blocks(self._of(schema["values"], space, depth + 1), named=True)
        return self._of(kind, space, depth + 1)

    def _record(self, schema: Any, space: str, depth: int) -> Read:
        fields: list[tuple[str, Read]] = []

        def read(reader: _Reader, level: int) -> Any:
            if level > MAX_DEPTH:
                raise AvroError("Avro: nested too deeply to decode")
            reader.charge(len(fields), names_size)
            return {name: field(reader, level + 1) for name, field in fields}

        self._define(schema, space, read)
        inner = _full_name(schema, space).rpartition(".")[0]
        for field in schema["fields"]:
            fields.append((str(field["name"]), self._of(field["type"], inner, depth + 1)))
        names_size = sum(len(name) for name, _ in fields)
        return read

    def _define(self, schema: Any, space: str, read: Read) -> Read:
        self._names[_full_name(schema, space)] = read
        return read

    def _named(self, name: str, space: str) -> Read:
        found = self._names.get(f"{space}.{name}" if space and "." not in name else name) or self._names.get(name)
        if found is None:
            raise AvroError(f"Avro: the schema names {name!r} and does not define it")
        return found


def _is_union(schema: Any) -> bool:
    while isinstance(schema, dict):
        schema = schema["type"]
    return isinstance(schema, list)


def _full_name(schema: Any, space: str) -> str:
    name = str(schema["name"])
    space = str(schema.get("namespace", space) or "")
    full = name if "." in name or not space else f"{space}.{name}"
    if len(full) > MAX_NAME:
        raise AvroError(f"Avro: the name {full[:40]!r}... has more than {MAX_NAME} characters")
    return full


class _Reader:
    def __init__(self, data: bytes, position: int, is_lazy: bool) -> None:
        self._data = data
        self._is_lazy = is_lazy
        self.position = position
        self._items_left = MAX_ITEMS
        self._text_left = MAX_SCHEMA_TEXT

    def charge(self, items: int, characters: int = 0) -> None:
        """Count output that the size of the data does not bound, before it is built."""
        self._items_left -= items
        self._text_left -= characters
        if self._items_left < 0:
            raise AvroError(f"Avro: more than {MAX_ITEMS} items and fields in one value")
        if self._text_left < 0:
            raise AvroError(f"Avro: more than {MAX_SCHEMA_TEXT} characters of field names and symbols")

    def take(self, size: int) -> bytes:
        end = self.position + size
        if size < 0 or end > len(self._data):
            raise AvroError("Avro: the data ends inside a value")
        found = self._data[self.position : end]
        self.position = end
        return found

    def long(self) -> int:
        value = shift = 0
        for _ in range(_MAX_VARINT_BYTES):
            (byte,) = self.take(1)
            value |= (byte & 0x7F) << shift
            if value >> 64:
                break
            if byte < 0x80:
                return (value >> 1) ^ -(value & 1)
            shift += 7
        raise AvroError("Avro: a number is too long")

    def string(self) -> str | Utf8:
        data = self.bytes()
        return Utf8(memoryview(data)) if self._is_lazy and len(data) > SHORT_BYTES else data.decode("utf-8", "replace")

    def bytes(self) -> bytes:
        return self.take(self.long())


def _with_decimal(schema: Any, read_bytes: Read) -> Read:
    """Wrap the reader of bytes so that a decimal is read as a string of its digits.

    An invalid logical type is ignored, as Avro's specification says.
    """
    precision, scale = schema.get("precision"), schema.get("scale", 0)
    is_valid = type(precision) is int and type(scale) is int and 0 <= scale <= precision <= _MAX_DECIMAL_DIGITS
    if schema.get("logicalType") != "decimal" or not is_valid:
        return read_bytes

    def read(reader: _Reader, level: int) -> Any:
        unscaled = read_bytes(reader, level)
        if 2 * len(unscaled) > _MAX_DECIMAL_DIGITS:
            raise AvroError(f"Avro: a decimal of {len(unscaled)} bytes is too long")
        reader.charge(0, scale)
        return decimal_text(unscaled, scale)

    return read


def _union(branches: list[Read]) -> Read:
    def read(reader: _Reader, level: int) -> Any:
        place = reader.long()
        if not 0 <= place < len(branches):
            raise AvroError(f"Avro: a union has no branch {place} (branch count: {len(branches)})")
        return branches[place](reader, level)

    return read


def _enum(symbols: list[str]) -> Read:
    def read(reader: _Reader, _level: int) -> Any:
        place = reader.long()
        if not 0 <= place < len(symbols):
            raise AvroError(f"Avro: an enum has no symbol {place} (symbol count: {len(symbols)})")
        reader.charge(0, len(symbols[place]))
        return symbols[place]

    return read


def _blocks(item: Read, *, named: bool) -> Read:
    """Return the reader of an array or, if `named`, a map.

    Both are blocks of items, the last of none. A negative count has the block's size behind it.
    """

    def read(reader: _Reader, level: int) -> Any:
        if level > MAX_DEPTH:
            raise AvroError("Avro: nested too deeply to decode")
        entries: list[tuple[str | Utf8, Any]] = []
        while count := reader.long():
            if count < 0:
                count = -count
                reader.long()
            reader.charge(count)
            for _ in range(count):
                key = reader.string() if named else ""
                entries.append((key, item(reader, level + 1)))
        return dict(entries) if named else [value for _, value in entries]

    return read


def _boolean(reader: _Reader, _level: int) -> bool:
    (byte,) = reader.take(1)
    if byte > 1:
        raise AvroError("Avro: a boolean is neither 0 nor 1")
    return bool(byte)


_PRIMITIVES: dict[str, Read] = {
    "null": lambda reader, level: None,
    "boolean": _boolean,
    "int": lambda reader, level: reader.long(),
    "long": lambda reader, level: reader.long(),
    "float": lambda reader, level: struct.unpack("<f", reader.take(4))[0],
    "double": lambda reader, level: struct.unpack("<d", reader.take(8))[0],
    "bytes": lambda reader, level: reader.bytes(),
    "string": lambda reader, level: reader.string(),
}
