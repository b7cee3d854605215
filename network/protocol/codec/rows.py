"""Messages as flat rows: tuples in place of an object for each topic and partition.

A row has all the declared fields of its struct, in their order, and so has the same shape in every version:

- A field that the version or the message lacks has its default. That of an array is `()`, and that of a struct None.
- Tagged fields that the version does not know are skipped.
- Records are slices of the frame, so they are not copied if the frame is a `memoryview`.

The layout and every check are those of `decoding` and `encoding`. This module only says where the values are kept.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import cache
from itertools import groupby, starmap
from typing import Any, Final, TypeAlias

from odradek.network.protocol.codec import primitives
from odradek.network.protocol.codec.codegen import Source, literal, present, tagged, uses_records
from odradek.network.protocol.codec.decoding import DecoderSource
from odradek.network.protocol.codec.encoding import EncoderSource, gather, joined
from odradek.network.protocol.fields import FIXED_FORMATS, UNSET, Buffer, Field, MessageSchema, Schema

Row: TypeAlias = tuple[Any, ...]
Decoder: TypeAlias = Callable[[Buffer, int, int], Row]
Encoder: TypeAlias = Callable[[Row], bytes]
Framer: TypeAlias = Callable[[int, Row], list[Any]]

_FEW: Final = 4
"""So many rows are read sooner one by one than all at once."""

_API_VERSIONS: Final = 18
"""The key of the one response whose header never has tagged fields."""


class PartlyEncoded(list[Row | bytes]):
    """An array of structs with records, in which the bytes from `element_encoder` may stand for a row."""

    def rows(self, parts: list[Any]) -> Iterator[Any]:
        """Yield the rows, and append the bytes between them to `parts`."""
        for kind, alike in groupby(self, type):
            if kind is bytes:
                parts += alike
            else:
                yield from alike


def compile_decoder(message: type[MessageSchema], version: int, is_whole: bool = False) -> Decoder:
    """Compile a function that decodes a message into a flat row.

    Bytes after the message are ignored, unless it must be the whole of the data.
    """
    source = _RowDecoder(message, version, views=True)
    source.emit("view = data; end = len(data)")
    with source.reporting(primitives.BAD_BYTES, primitives.malformed):
        row = source.struct(message, message.__name__)
        if is_whole:
            refusal = source.constant("left_over", primitives.left_over)
            source.emit(f"if p != end: raise {refusal}({message.__name__!r}, {version}, p, end)")
        source.emit(f"return {row}")
    decoder: Decoder = source.compile("def decode_rows(data, p, left):")
    return decoder


def compile_encoder(message: type[MessageSchema], version: int) -> Encoder:
    return element_encoder(message, message, version)


@cache
def element_encoder(message: type[MessageSchema], cls: type[Schema], version: int) -> Encoder:
    """Encodes the row of one struct of a message."""
    source = _RowEncoder(message, version)
    source.env.update(joined=joined)
    with source.with_parts(cls):
        if uses_records(cls, version):
            source.emit("if marks: return joined(parts, marks)")
        source.emit("return b''.join(parts)")
    encoder: Encoder = source.compile("def encode_rows(m):")
    return encoder


def compile_framer(message: type[MessageSchema], version: int) -> Framer:
    source = _RowEncoder(message, version)
    header = struct.Struct(">iix" if source.flexible and message.API_KEY != _API_VERSIONS else ">ii")
    source.env.update(header=header.pack, gather=gather)
    with source.with_parts(message):
        if uses_records(message, version):
            with source.block("if marks:"):
                source.emit("parts = gather(parts, marks)")
                source.emit(f"size = sum(map(records_size, parts)) + {header.size - 4}")
                source.emit("return [header(size, correlation_id) + parts[0], *parts[1:]]")
        source.emit("body = b''.join(parts)")
        source.emit(f"return [header(len(body) + {header.size - 4}, correlation_id) + body]")
    framer: Framer = source.compile("def frame_rows(correlation_id, m):")
    return framer


def _default(field: Field) -> Any:
    return None if field.lazy else () if field.default is UNSET else field.default


def _letters(fields: Iterable[Field]) -> str:
    return "".join(FIXED_FORMATS[field.kind] for field in fields)


class _RowSource(Source):
    """Keeps each field in a local variable."""

    def place(self, var: str, field: Field) -> str:
        return f"{var}_{field.name}"

    @contextmanager
    def reporting(self, errors: object, report: Callable[[str, int, Exception], Exception]) -> Iterator[None]:
        """Turn Python's `errors` into the codec's, without the call that a wrapper would cost."""
        self.env.update(errors=errors, report=report)
        with self.block("try:"):
            yield
        with self.block("except errors as error:"):
            self.emit(f"raise report({self.message.__name__!r}, {self.version}, error) from error")


class _RowDecoder(_RowSource, DecoderSource):
    def begin(self, var: str, cls: type[Schema]) -> None:
        for field in tagged(cls, self.version, self.flexible):
            self.emit(f"{self.place(var, field)} = {literal(_default(field))}")

    def finished(self, var: str, cls: type[Schema]) -> str:
        return self.row(var, cls, present(cls, self.version) + tagged(cls, self.version, self.flexible))

    def row(self, var: str, cls: type[Schema], read: list[Field]) -> str:
        values = [self.place(var, field) if field in read else literal(_default(field)) for field in cls.FIELDS]
        return f"({''.join(value + ', ' for value in values)})"

    def text(self, encoded: str) -> str:
        return f"{encoded}.decode() if type(data) is bytes else {super().text(encoded)}"

    def count_entries(self, count: str, path: str) -> None:
        self.spend("left", count)

    def unknown_tag(self, var: str, tag: str, stop: str) -> None:
        pass

    def only_unknown_tags(self, var: str, count: str) -> None:
        self.emit(f"p, left = skip_tags(data, p, {count}, end, left)")

    def each(self, target: str, element: Field, count: str, path: str) -> None:
        """Read the elements of an array, with one call where they are structs of numbers of equal length.

        They are equally long if their texts are empty and they have no tags.
        """
        fields = present(element.struct, self.version) if element.struct else []
        numbers = [field for field in fields if field.kind in FIXED_FORMATS]
        texts = fields[len(numbers) :]
        if not (element.struct and numbers) or any(field.kind != "string" or field.default != "" for field in texts):
            super().each(target, element, count, path)
            return
        ending = b"\1" * len(texts) + b"\0" if self.flexible else b"\0\0" * len(texts)
        layout = struct.Struct(f">{_letters(numbers)}{len(ending)}x")
        var, stop = self.name("o"), self.name("q")
        conditions = [f"{count} > {_FEW}", f"({stop} := p + {count} * {layout.size})"]
        for at, byte in enumerate(ending, layout.size - len(ending)):
            conditions.append(f"data[p + {at}:{stop}:{layout.size}] == {bytes([byte])!r} * {count}")
        with self.block(f"if {' and '.join(conditions)}:"):
            names = ", ".join(self.place(var, field) for field in numbers)
            unpacked = f"{self.constant('unpack', layout.iter_unpack)}(data[p:{stop}])"
            self.emit(f"{target} = [{self.row(var, element.struct, numbers)} for [{names}] in {unpacked}]")
            self.emit(f"p = {stop}")
        with self.block("else:"):
            super().each(target, element, count, path)


class _RowEncoder(_RowSource, EncoderSource):
    copied = 64 << 10  # copying these takes less time than a system call

    def __init__(self, message: type[MessageSchema], version: int) -> None:
        super().__init__(message, version)
        self.unset: set[str] = set()  # the places that are known to have their defaults

    @contextmanager
    def with_parts(self, cls: type[Schema]) -> Iterator[None]:
        """Encode the row `m` into `parts` and `marks`; what the body emits makes the result of them."""
        self.emit("parts = []; marks = []" if uses_records(cls, self.version) else "parts = []")
        with self.reporting(primitives.BAD_VALUES, primitives.unencodable):
            self.struct("m", cls, "")
            self.flush()
            yield

    def default_struct(self, cls: type[Schema]) -> str:
        return literal(tuple(map(_default, cls.FIELDS)))

    def unknown_tags(self, var: str) -> None:
        return None

    def take_encoded(self, values: str, cls: type[Schema]) -> None:
        if any(field.kind == "records" for field in cls.FIELDS):
            with self.block(f"if type({values}) is {self.constant('PartlyEncoded', PartlyEncoded)}:"):
                self.emit(f"{values} = {values}.rows({self.out})")

    def elements(self, values: str, count: str, element: Field, path: str) -> None:
        """Write the elements of an array. Rows that have only integers, all of which are written, are packed whole."""
        cls = element.struct
        if cls and [field for field in present(cls, self.version) if field.kind.startswith("int")] == [*cls.FIELDS]:
            pack = self.constant("pack", struct.Struct(f">{_letters(cls.FIELDS)}{'x' * self.flexible}").pack)
            self.emit(f"{self.out} += {self.constant('starmap', starmap)}({pack}, {values})")
        else:
            super().elements(values, count, element, path)

    def struct(self, var: str, cls: type[Schema], path: str) -> None:
        """Write the fields of a row.

        The code for an inner struct is emitted twice: in full, and for rows without rare fields, which take fewer
        calls.
        """
        self.emit(f"[{', '.join(self.place(var, field) for field in cls.FIELDS)}] = {var}")
        fields = [*filter(_is_rare, present(cls, self.version)), *tagged(cls, self.version, self.flexible)]
        if not fields or cls is self.message:
            super().struct(var, cls, path)
            return
        rare, run = {self.place(var, field): field for field in fields}, list(self.run)
        with self.block(f"if {' or '.join(self.is_set(*each) for each in rare.items())}:"):
            super().struct(var, cls, path)
            self.flush()
        self.run = run
        self.unset |= rare.keys()
        with self.block("else:"):
            super().struct(var, cls, path)
            self.flush()

    def end_struct(self, var: str, known: list[Field], path: str) -> None:
        super().end_struct(var, [field for field in known if self.place(var, field) not in self.unset], path)

    def field(self, value: str, field: Field, path: str) -> None:
        if value not in self.unset:
            super().field(value, field, path)
        elif field.kind == "string":
            self.write_null(narrow=True)
        elif self.flexible:
            self.write("B", "1")
        else:
            self.write("i", "0")


def _is_rare(field: Field) -> bool:
    """Whether it is a text that is null as a rule, such as an error's, or an array that is empty as a rule."""
    if field.kind == "string":
        return field.default is None and field.nullable.start <= field.versions.start
    return field.kind == "array" and field.ignorable and field.default is UNSET
