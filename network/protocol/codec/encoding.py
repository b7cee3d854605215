"""Compiles the encoder of a (message, version): one Python function that appends pieces to a list.

Fixed-size fields, and the length or count that follows them, are packed by one struct call. Records are appended as
they are and marked, so that `gather` can pass them on without a copy. Values are not checked one by one:
a wrong one makes Python raise, and `diagnosis` then finds it.

The methods under "the form" take objects apart; `rows` replaces them to take tuples.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache
from typing import Any, Final, TypeAlias

from odradek.network.protocol.codec import primitives
from odradek.network.protocol.codec.codegen import Source, literal, present, tagged
from odradek.network.protocol.codec.primitives import BUFFERS, SEQUENCES, as_buffer
from odradek.network.protocol.fields import FIXED_FORMATS, UNSET, Field, MessageSchema, Schema

Encoder: TypeAlias = Callable[[Any, list[Any], list[int]], None]

_HEAD = "def encode(m, parts, marks):"

COPY_BELOW: Final = 4096
"""Record buffers up to this many bytes are copied into the piece around them: cheaper than a piece of their own."""


class Encoded(list[Any]):
    """A list of elements that are already encoded: `parts` has their bytes in the version of the response.

    The encoder takes those instead. Only the arrays of structs named in `ELEMENTS` are checked for it, so that no other
    message pays for the check.
    """

    ELEMENTS = frozenset({"MetadataResponseTopic"})
    parts: list[bytes]


def compile_encoder(message: type[MessageSchema], version: int) -> Encoder:
    """A function `(message, parts, marks)`; see `Message.encode_into`."""
    return EncoderSource(message, version).build()


def joined(parts: list[Any], marks: list[int]) -> bytes:
    """All pieces as one. Records that are no buffers are read."""
    for index in marks:
        parts[index] = as_buffer(parts[index])
    return b"".join(parts)


def gather(parts: list[Any], marks: list[int]) -> list[Any]:
    """Join the pieces between records; records (at the indexes `marks`) stay as they are unless they are small."""
    out: list[Any] = []
    start = 0
    for index in marks:
        part = parts[index]
        if isinstance(part, SEQUENCES):
            pieces = part
        elif isinstance(part, BUFFERS) and len(part) <= COPY_BELOW:
            continue
        else:
            pieces = (part,)
        if start < index:
            out.append(b"".join(parts[start:index]))
        out.extend(memoryview(piece) if isinstance(piece, bytearray) else piece for piece in pieces)
        start = index + 1
    if start < len(parts):
        out.append(b"".join(parts[start:]))
    return out


class EncoderSource(Source):
    copied = COPY_BELOW
    """Records in `bytes` or a `bytearray` up to this size are a piece like any other."""

    def __init__(self, message: type[MessageSchema], version: int) -> None:
        super().__init__(message, version)
        self.run: list[tuple[str, str]] = []  # struct formats written next, and their values
        self.out = "parts"
        self.env.update(
            long_string=primitives.long_string,
            BYTES=primitives.BYTES,
            varints=primitives.UNSIGNED,
            varint=primitives.encode_unsigned_varint,
            numbers=primitives.encode_numbers,
            records_size=primitives.records_size,
            encode_tags=primitives.encode_tags,
            no_such_field=primitives.no_such_field,
            check_uuid=primitives.check_uuid,
        )

    def build(self) -> Encoder:
        self.struct("m", self.message, "")
        self.flush()
        if not self.lines:
            self.emit("pass")
        encoder: Encoder = self.compile(_HEAD)
        return encoder

    # the form

    def default_struct(self, cls: type[Schema]) -> str:
        return self.constant("D", _default_struct(cls))

    def unknown_tags(self, var: str) -> str | None:
        return f"{var}.unknown_tags"

    def take_encoded(self, values: str, cls: type[Schema]) -> None:
        """Write those of the elements `values` that come encoded, and leave the others in `values`."""
        if cls.__name__ in Encoded.ELEMENTS:
            with self.block(f"if type({values}) is {self.constant('Encoded', Encoded)}:"):
                self.emit(f"{self.out} += {values}.parts")
                self.emit(f"{values} = ()")

    # fixed-size runs

    def write(self, letter: str, value: str) -> None:
        self.run.append((letter, value))

    def packed(self, run: list[tuple[str, str]]) -> str:
        letters = "".join(letter for letter, _ in run)
        if set(letters) <= {"x"}:
            return repr(bytes(len(letters)))
        packer = self.name("_p")
        self.env[packer] = struct.Struct(">" + letters).pack
        return f"{packer}({', '.join(value for letter, value in run if letter != 'x')})"

    def flush(self) -> None:
        run, self.run = self.run, []
        if run:
            self.emit(f"{self.out}.append({self.packed(run)})")

    def flush_compact(self, count: str, slow: str) -> None:
        """Write the run and the unsigned varint `count`, which is one byte as a rule; `slow` encodes it otherwise."""
        run, self.run = self.run, []
        varint = f"varints[{count}] if {count} < {len(primitives.UNSIGNED)} else {slow}({count})"
        if not run:
            self.emit(f"{self.out}.append({varint})")
            return
        with self.block(f"if {count} < 128:"):
            self.emit(f"{self.out}.append({self.packed([*run, ('B', count)])})")
        with self.block("else:"):
            self.emit(f"{self.out}.append({self.packed(run)})")
            self.emit(f"{self.out}.append({varint})")

    # structs

    def struct(self, var: str, cls: type[Schema], path: str) -> None:
        fields = present(cls, self.version)
        known = tagged(cls, self.version, self.flexible)
        for field in cls.FIELDS:
            if field not in fields and field not in known and not field.ignorable:
                self.refuse_unless_default(var, field, path)
        for field in fields:
            self.field(self.place(var, field), field, path + field.name)
        if self.flexible:
            self.end_struct(var, known, path)

    def end_struct(self, var: str, known: list[Field], path: str) -> None:
        conditions = [f"not ({self.is_set(self.place(var, each), each)})" for each in known]
        if unknown := self.unknown_tags(var):
            conditions.append(f"{unknown} is None")
        if not conditions:
            self.write("x", "")
            return
        run = list(self.run)
        with self.block(f"if {' and '.join(conditions)}:"):
            self.write("x", "")  # no tagged fields
            self.flush()
        self.run = run
        with self.block("else:"):
            self.flush()
            self.tags(var, known, path)

    def is_set(self, value: str, field: Field) -> str:
        """A condition: the field has a value that is not its default."""
        if field.lazy:
            assert field.struct is not None
            return f"{value} is not None and {value} != {self.default_struct(field.struct)}"
        if field.default is None:
            return f"{value} is not None"
        if field.default is UNSET or not field.default:
            return f"({value} is None or {value})" if field.nullable else value
        return f"{value} != {literal(field.default)}"

    def refuse_unless_default(self, var: str, field: Field, path: str) -> None:
        value = self.place(var, field)
        with self.block(f"if {self.is_set(value, field)}:"):
            name, message = path + field.name, self.message.__name__
            self.emit(f"raise no_such_field({message!r}, {self.version}, {name!r}, {value})")

    def tags(self, var: str, known: list[Field], path: str) -> None:
        """The tagged-field section when there is something in it."""
        entries = self.name("tags")
        self.emit(f"{entries} = []")
        out = self.out
        for field in known:
            with self.block(f"if {self.is_set(self.place(var, field), field)}:"):
                self.out = self.name("tag")
                self.emit(f"{self.out} = []")
                self.field(self.place(var, field), field, path + field.name)
                self.flush()
                self.emit(f"{entries}.append(({field.tag}, b''.join({self.out})))")
        self.out = out
        self.emit(f"{out}.append(encode_tags({entries}, {self.unknown_tags(var)}))")

    # fields

    def field(self, value: str, field: Field, path: str) -> None:
        nullable = self.version in field.nullable
        if field.kind == "uuid":
            self.write("16s", f"{value} if len({value}) == 16 else check_uuid({value})")
        elif field.kind in FIXED_FORMATS:
            self.write(FIXED_FORMATS[field.kind], value)
        elif field.kind == "struct":
            self.nested(value, field, nullable, path)
        elif field.kind == "array":
            self.array(value, field, nullable, path)
        else:
            self.sized(value, field, nullable, path)

    def nested(self, value: str, field: Field, nullable: bool, path: str) -> None:
        assert field.struct is not None
        inner = self.name("o")
        self.emit(f"{inner} = {value}")
        if not nullable:
            if field.lazy:
                with self.block(f"if {inner} is None:"):
                    self.emit(f"{inner} = {self.default_struct(field.struct)}")
            self.struct(inner, field.struct, path + ".")
            return
        self.flush()
        with self.block(f"if {inner} is None:"):
            self.emit(f"{self.out}.append(b'\\xff')")
        with self.block("else:"):
            self.write("b", "1")
            self.struct(inner, field.struct, path + ".")
            self.flush()

    def length(self, count: str, narrow: bool) -> None:
        """Write `count`, which is the length + 1 in flexible versions."""
        if self.flexible:
            self.flush_compact(count, "long_string" if narrow else "varint")
        else:
            self.write("h" if narrow else "i", count)
            self.flush()

    def write_null(self, narrow: bool) -> None:
        if self.flexible:
            self.write("x", "")
        else:
            self.write("h" if narrow else "i", "-1")

    @contextmanager
    def unless_null(self, value: str, nullable: bool, narrow: bool) -> Iterator[None]:
        """Write the null length if `value` is None; what the body emits is for any other value."""
        if not nullable:
            yield
            return
        run = list(self.run)
        with self.block(f"if {value} is None:"):
            self.write_null(narrow)
            self.flush()
        self.run = run
        with self.block("else:"):
            yield

    def sized(self, value: str, field: Field, nullable: bool, path: str) -> None:
        """Write a string, bytes or records value with its length."""
        content, count = self.name("s"), self.name("n")
        size = f"len({content})"
        if field.kind == "records":
            size = f"(len({content}) if (is_bytes := type({content}) in BYTES) else records_size({content}))"
        self.emit(f"{content} = {value}")
        with self.unless_null(content, nullable, field.kind == "string"):
            if field.kind == "string":
                self.emit(f"{content} = {content}.encode()")
            elif field.kind == "bytes":
                with self.block(f"if type({content}) is not bytes:"):
                    self.emit(f"{content} = bytes(memoryview({content}))")
            self.emit(f"{count} = {size}{' + 1' if self.flexible else ''}")
            self.length(count, field.kind == "string")
            if field.kind == "records":
                with self.block(f"if not is_bytes or {count} > {self.copied}:"):
                    self.emit(f"marks.append(len({self.out}))")
            self.emit(f"{self.out}.append({content})")

    def array(self, value: str, field: Field, nullable: bool, path: str) -> None:
        assert field.element is not None
        values, count = self.name("a"), self.name("n")
        self.emit(f"{values} = {value}")
        with self.unless_null(values, nullable, narrow=False):
            self.emit(f"{count} = len({values}){' + 1' if self.flexible else ''}")
            self.length(count, narrow=False)
            self.elements(values, count, field.element, path)

    def elements(self, values: str, count: str, element: Field, path: str) -> None:
        letter = FIXED_FORMATS.get(element.kind)
        if letter is not None and letter != "16s":
            with self.block(f"if {values}:"):
                size = f"{count} - 1" if self.flexible else count
                writers = self.constant("numbers", primitives.NUMBER_WRITERS[letter])
                few = f"{writers}[{size}](*{values})"
                self.emit(f"{self.out}.append({few} if {size} < {primitives.FEW} else numbers({values}, {letter!r}))")
            return
        if element.struct is not None:
            self.take_encoded(values, element.struct)
        item = self.name("o")
        with self.block(f"for {item} in {values}:"):
            if element.kind == "struct":
                assert element.struct is not None
                self.struct(item, element.struct, path + ".")
            else:
                self.field(item, element, path)
            self.flush()


@cache
def _default_struct(cls: type[Schema]) -> Schema:
    """A shared instance of defaults, only ever compared with."""
    return cls()
