"""Compiles the decoder of a (message, version): one Python function without calls per field.

The function reads runs of fixed-size fields, with the length or count that follows them, by one struct call; nested
structs are written out in place. Every length is compared with the end of the frame before it is used, an array's
count with the bytes that its smallest elements would need, so a frame cannot make the decoder allocate more than it
brought along.

The methods under "the form" make objects; `rows` replaces them to make tuples.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache, partial
from typing import Any, Final, TypeAlias

from odradek.network.protocol.codec import primitives
from odradek.network.protocol.codec.codegen import (
    FIXED_SIZES,
    Source,
    literal,
    minimum_size,
    present,
    tagged,
    uses_records,
)
from odradek.network.protocol.errors import ProtocolError, TooManyEntriesError
from odradek.network.protocol.fields import FIXED_FORMATS, UNSET, Field, MessageSchema, Schema

Decoder: TypeAlias = Callable[[Any, int, int], tuple[Any, int]]

_HEAD = "def decode(data, p, end):"

COPY_BELOW: Final = 8192
"""Messages with records are decoded from a copy of the frame up to this size: reading bytes is cheaper than reading a
view. The records themselves are views of the original in any case."""


def compile_decoder(message: type[MessageSchema], version: int, form: type[DecoderSource] | None = None) -> Decoder:
    """Compiles a function `(data, position, end) -> (message, position after it)`, by `DecoderSource` or `form`."""
    form = form or DecoderSource
    if not uses_records(message, version):
        return form(message, version).build("if type(data) is not bytes: data = bytes(data)")
    large = form(message, version, views=True)
    small = form(message, version)
    small.env["large"] = large.build("view = data")
    return small.build(
        "view = data if type(data) is memoryview else memoryview(data)",
        f"if end - p > {COPY_BELOW}: return large(view, p, end)",
        "if type(data) is not bytes: data = view.tobytes()",
    )


class DecoderSource(Source):
    def __init__(self, message: type[MessageSchema], version: int, views: bool = False) -> None:
        super().__init__(message, version)
        self.views = views  # whether data is a memoryview, else bytes
        self.run: list[tuple[str, str]] = []  # struct formats read next, and what takes their values
        self.env.update(
            finish=primitives.finish_varint,
            finish_string=primitives.finish_string_length,
            compact_length=primitives.compact_length,
            compact_string_length=primitives.compact_string_length,
            too_long=primitives.too_long,
            bad_length=primitives.bad_length,
            unknown=primitives.decode_unknown_tags,
            tag_header=primitives.tag_header,
            numbers=primitives.decode_numbers,
            skip_tags=primitives.skip_tags,
            ProtocolError=ProtocolError,
            TooManyEntriesError=TooManyEntriesError,
        )

    def build(self, *opening: str) -> Decoder:
        for line in opening:
            self.emit(line)
        self.emit(f"return {self.struct(self.message, self.message.__name__)}, p")
        decoder: Decoder = self.compile(_HEAD)
        return decoder

    # the form

    def begin(self, var: str, cls: type[Schema]) -> None:
        """Make a struct, and give the fields that are not always read their defaults."""
        self.emit(f"{var} = {self.constant('new', _blank(cls))}()")
        self.emit(f"{var}.unknown_tags = None")
        fields = present(cls, self.version)
        for field in cls.FIELDS:
            if field not in fields:
                self.emit(f"{var}.{field.slot} = {self.default(field)}")

    def finished(self, var: str, cls: type[Schema]) -> str:
        """The expression for a struct whose fields have been read."""
        return var

    def text(self, encoded: str) -> str:
        return f"str({encoded}, 'utf-8')" if self.views else f"{encoded}.decode()"

    def count_entries(self, count: str, path: str) -> None:
        """Emit the check that `count` more elements or tagged fields of `path` are allowed.

        This form emits none: it has no bound but the size of the frame.
        """

    def spend(self, left: str, count: str) -> None:
        """Take `count` entries from the variable `left`, for a form that has a bound."""
        with self.block(f"if ({left} := {left} - {count}) < 0:"):
            self.emit("raise TooManyEntriesError")

    def unknown_tag(self, var: str, tag: str, stop: str) -> None:
        with self.block(f"if {var}.unknown_tags is None:"):
            self.emit(f"{var}.unknown_tags = {{}}")
        self.emit(f"{var}.unknown_tags[{tag}] = bytes(data[p:{stop}])")

    def only_unknown_tags(self, var: str, count: str) -> None:
        self.emit(f"{var}.unknown_tags, p = unknown(data, p, {count}, end)")

    # fixed-size runs

    def read(self, letter: str, target: str) -> None:
        self.run.append((letter, target))

    def flush(self) -> None:
        if not self.run:
            return
        letters = "".join(letter for letter, _ in self.run)
        targets = [target for _, target in self.run]
        size = sum(FIXED_SIZES[letter] for letter, _ in self.run)
        self.run = []
        if letters == "B":
            self.emit(f"{targets[0]} = data[p]")
        else:
            reader = self.name("_u")
            self.env[reader] = struct.Struct(">" + letters).unpack_from
            self.emit(f"{', '.join(targets)}{',' if len(targets) == 1 else ''} = {reader}(data, p)")
        self.emit(f"p += {size}")

    # structs

    def struct(self, cls: type[Schema], path: str) -> str:
        """Read a struct, and return the expression for it."""
        var = self.name("o")
        self.begin(var, cls)
        for field in present(cls, self.version):
            self.field(self.place(var, field), field, f"{path}.{field.name}")
        if self.flexible:
            count = self.name("t")
            self.read("B", count)
            self.flush()
            with self.block(f"if {count}:"):
                if known := tagged(cls, self.version, self.flexible):
                    self.tags(var, known, count, path)
                else:
                    self.only_unknown_tags(var, count)
        self.flush()
        return self.finished(var, cls)

    def default(self, field: Field) -> str:
        if field.lazy:
            return "None"
        if field.default is UNSET:
            return "[]"
        if isinstance(field.default, bytes) and field.default:
            return self.constant("D", field.default)
        return literal(field.default)

    def tags(self, var: str, known: list[Field], count: str, path: str) -> None:
        tag, stop = self.name("tag"), self.name("stop")
        with self.block(f"if {count} > 127:"):
            self.emit(f"{count}, p = finish(data, p, {count})")
        with self.times(count):
            self.count_entries("1", path)  # one by one, because their count has not been compared with the frame
            self.emit(f"{tag}, p, {stop} = tag_header(data, p, end)")
            word = "if"
            for field in known:
                with self.block(f"{word} {tag} == {field.tag}:"):
                    self.field(self.place(var, field), field, f"{path}.{field.name}")
                    self.flush()
                    with self.block(f"if p != {stop}:"):
                        self.emit(f"raise ProtocolError('{path}.{field.name} disagrees with its size')")
                word = "elif"
            with self.block("else:"):
                self.unknown_tag(var, tag, stop)
                self.emit(f"p = {stop}")

    @contextmanager
    def times(self, count: str) -> Iterator[None]:
        """Repeat what the body emits. Most counts are small, and for those a `range` costs more than it saves."""
        with self.block(f"while {count}:"):
            self.emit(f"{count} -= 1")
            yield

    # fields

    def field(self, target: str, field: Field, path: str) -> None:
        nullable = self.version in field.nullable
        if field.kind in FIXED_FORMATS:
            self.read(FIXED_FORMATS[field.kind], target)
        elif field.kind == "struct":
            self.nested(target, field, nullable, path)
        else:
            count = self.length(nullable, field.kind, path)
            with self.unless_null(target, nullable, f"{count} < 0"):
                if field.element is None:
                    self.content(target, field.kind, count, path)
                else:
                    self.elements(target, field.element, count, path)

    @contextmanager
    def unless_null(self, target: str, nullable: bool, is_null: str) -> Iterator[None]:
        """Set `target` to None if the condition `is_null` holds; what the body emits is for any other value."""
        if not nullable:
            yield
            return
        with self.block(f"if {is_null}:"):
            self.emit(f"{target} = None")
        with self.block("else:"):
            yield
            self.flush()

    def nested(self, target: str, field: Field, nullable: bool, path: str) -> None:
        assert field.struct is not None
        if not nullable:
            self.emit(f"{target} = {self.struct(field.struct, path)}")
            return
        marker = self.name("n")
        self.read("b", marker)
        self.flush()
        # A tagged field has an unsigned marker, of which 0 is null; elsewhere it is signed, and null -1.
        with self.unless_null(target, nullable, f"{marker} < {0 if field.tag is None else 1}"):
            self.emit(f"{target} = {self.struct(field.struct, path)}")

    def length(self, nullable: bool, kind: str, path: str) -> str:
        """Read a length or count into a name: -1 is null (only if nullable), anything below is refused."""
        count, narrow = self.name("n"), kind == "string"
        if not self.flexible:
            self.read("h" if narrow else "i", count)
            self.flush()
            with self.block(f"if {count} < {-1 if nullable else 0}:"):
                self.emit(f"raise bad_length({path!r}, {count})")
            return count
        self.read("B", count)
        self.flush()
        if nullable and kind == "records":  # whose length has two bytes as a rule
            with self.block(f"if {count} > 127:"):
                with self.block("if (high := data[p]) < 128:"):
                    self.emit(f"{count} += (high - 1) * 128; p += 1")
                with self.block("else:"):
                    self.emit(f"{count}, p = finish(data, p, {count})")
        elif nullable:
            with self.block(f"if {count} > 127:"):
                self.emit(f"{count}, p = {'finish_string' if narrow else 'finish'}(data, p, {count})")
        else:
            reader = "compact_string_length" if narrow else "compact_length"
            with self.block(f"if not 0 < {count} < 128:"):
                self.emit(f"{count}, p = {reader}(data, p, {count}, {path!r})")
        self.emit(f"{count} -= 1")
        return count

    def content(self, target: str, kind: str, count: str, path: str) -> None:
        """Read `count` bytes into `target`, as a string, bytes or records."""
        stop = self.name("q")
        self.emit(f"{stop} = p + {count}")
        with self.block(f"if {stop} > end:"):
            self.emit(f"raise too_long({path!r}, {count}, end - p)")
        if kind == "string":
            self.emit(f"{target} = ({self.text(f'data[p:{stop}]')}) if {count} else ''")
        elif kind == "records":
            self.emit(f"{target} = view[p:{stop}]")
        elif self.views:
            self.emit(f"{target} = bytes(data[p:{stop}])")
        else:
            self.emit(f"{target} = data[p:{stop}]")
        self.emit(f"p = {stop}")

    # arrays

    def elements(self, target: str, element: Field, count: str, path: str) -> None:
        smallest = minimum_size(element, self.version, self.flexible)
        needed = count if smallest == 1 else f"{count} * {smallest}"
        with self.block(f"if {needed} > end - p:"):
            self.emit(f"raise too_long({path!r}, {count}, end - p)")
        self.count_entries(count, path)
        letter = FIXED_FORMATS.get(element.kind)
        if letter is not None and letter != "16s":
            readers = self.constant("numbers", primitives.NUMBER_READERS[letter])
            many = f"numbers(data, p, {count}, {letter!r})"
            self.emit(f"{target} = list({readers}[{count}](data, p)) if {count} < {primitives.FEW} else {many}")
            self.emit(f"p += {needed}")
        else:
            self.each(target, element, count, path)

    def each(self, target: str, element: Field, count: str, path: str) -> None:
        values = self.name("a")
        self.emit(f"{target} = {values} = []")
        with self.times(count):
            if element.struct is not None:
                item = self.struct(element.struct, path)
            else:
                self.field(item := self.name("o"), element, path)
                self.flush()
            self.emit(f"{values}.append({item})")


@cache
def _blank(cls: type[Schema]) -> Any:
    """Makes an instance with empty slots, faster than a call of `object.__new__` would."""
    return partial(object.__new__, cls)
