"""Columns as JSON. The column's type gives the text, which is then validated as a reader would validate it."""

from __future__ import annotations

import base64
import functools
import json
from collections.abc import Sequence
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from odradek.frames.schemas.columnar.arrays import mask_of, nulled, numbers_of, valid_of
from odradek.frames.schemas.encoding import pieces as p
from odradek.frames.schemas.encoding import values as v
from odradek.frames.schemas.encoding.pieces import Pieces
from odradek.frames.schemas.encoding.values import Values, Write
from odradek.frames.schemas.json_schema.checks import Checks, Kind, no_validator
from odradek.frames.schemas.json_schema.decoder import JsonDecoder
from odradek.frames.schemas.json_schema.plan import json_program
from odradek.frames.schemas.json_schema.readers import ArrayReader, MapReader, Reader, RecordReader
from odradek.frames.schemas.json_schema.shapes import as_text
from odradek.frames.schemas.shapes import FieldError
from odradek.schemas.json_schema.digits import finite_number
from odradek.schemas.json_schema.form import Node
from odradek.schemas.json_schema.translations import kept_validator, translation
from odradek.schemas.registry.client import Schema

_QUOTE, _BACKSLASH, _SPACE = b'"\\ '
_KINDS = {
    Kind.OBJECT: (pa.types.is_struct, pa.types.is_map),
    Kind.ARRAY: (pa.types.is_list,),
    Kind.INTEGER: (pa.types.is_integer,),
    Kind.FLOAT: (pa.types.is_floating, pa.types.is_decimal),
    Kind.BOOLEAN: (pa.types.is_boolean,),
    Kind.NULL: (pa.types.is_null,),
    Kind.STRING: (v.is_text, v.is_bytes, pa.types.is_date32, pa.types.is_timestamp),
}


def json_writer(schema: Schema, kind: pa.DataType) -> Write:
    validate, read = kept_validator(schema), JsonDecoder(schema).convert
    root, compile_part = translation(schema)
    write = _Planner(Checks(compile_part)).value([root], read, kind)
    program = functools.cache(lambda: json_program(root, compile_part, None))

    def check(text: bytes) -> None:
        validate(json.loads(text))

    def write_valid(values: Values) -> Pieces:
        texts = p.joined(write(values), len(values))
        is_left = ~np.isin(values.rows, list(values.faults))
        if (found := program()) is not None:
            edges = p.edges(texts) - p.edges(texts)[0]
            for positions, _ in found.read(p.content(texts), np.column_stack((edges[:-1], edges[1:]))):
                is_left[positions] = False
        values.of(texts).only(is_left).each(check, pa.null(), None)
        return [texts]

    return write_valid


def undeclared_properties(schema: Schema, kind: pa.DataType) -> list[str]:
    """Return the paths of the fields that are written as extra properties of an object that declares others."""
    root, compile_part = translation(schema)
    planner = _Planner(Checks(compile_part))
    planner.value([root], JsonDecoder(schema).convert, kind)
    return planner.undeclared


def as_json(array: pa.Array) -> pa.Array:
    """Encode an array as JSON texts, without a schema, and with ``NaN`` and ``Infinity``. Null stays null."""
    return plain_json(Values(array, np.arange(len(array)), {}))


def plain_json(values: Values) -> pa.Array:
    """Like `as_json`, but the values get a fault where the text is not valid JSON, or not exact."""
    found = p.joined(_plain_writer(values.array.type)(values), len(values))
    return nulled(found, valid_of(values.array))


@functools.lru_cache(maxsize=32)
def _plain_writer(kind: pa.DataType) -> Write:
    return _Planner(Checks(no_validator)).value([], None, kind)


class _Planner:
    """Plans the functions that write columns as JSON.

    A value must meet all its `schemas`. `read` is how a reader takes it, if it does: as JSON text, for one.
    """

    def __init__(self, checks: Checks) -> None:
        self._checks = checks
        self._path: list[str] = []
        self.undeclared: list[str] = []

    def value(self, schemas: Sequence[Node], read: Reader | None, kind: pa.DataType) -> Write:
        """Return the function that writes a column as JSON. Its values may be null."""
        write = v.present(self._plain(schemas, read, kind), is_required=not self._is_nullable(schemas))

        def write_nullable(values: Values) -> Pieces:
            return [*write(values), *([p.where(~valid_of(values.array), b"null")] if values.array.null_count else [])]

        return write_nullable

    def _is_nullable(self, schemas: Sequence[Node]) -> bool:
        applied = self._checks.applied(schemas, Kind.NULL)
        return applied is not None and all(None in each.get("enum", [None]) for each in applied)

    def _plain(self, schemas: Sequence[Node], read: Reader | None, kind: pa.DataType) -> Write:
        if read is as_text and v.is_text(kind):
            return lambda values: [values.each(_checked_text)]
        name = next((name for name, tests in _KINDS.items() if any(test(kind) for test in tests)), None)
        if name is None or (applied := self._checks.applied(schemas, name)) is None:
            types = dict.fromkeys(each for schema in schemas for each in schema.get("type", ()))
            raise v.mismatch(kind, " or ".join(types) or "a value of this JSON schema")
        if pa.types.is_struct(kind):
            return self._object(applied, read, kind)
        if name not in (Kind.OBJECT, Kind.ARRAY):
            return _scalars
        item = read.item if isinstance(read, ArrayReader | MapReader) else None
        if name == Kind.ARRAY:
            own = [each["items"] for each in applied if "items" in each and "prefixItems" not in each]
            return _collection(b"[", self.value(own, item, kind.value_type), b"]")
        if not (v.is_text(kind.key_type) or pa.types.is_integer(kind.key_type)):
            raise v.mismatch(kind, "object")
        own = [found for each in applied if not each.get("properties") for found in _property(each, None)]
        return _collection(b"{", self.value(own, item, kind.item_type), b"}")

    def _object(self, schemas: list[Node], read: Reader | None, kind: pa.DataType) -> Write:
        readers = {name: each for name, _, *each in read.fields} if isinstance(read, RecordReader) else {}
        required = [name for each in schemas for name in each.get("required", ())]
        declared = [name for each in schemas for name in each.get("properties", ())]
        indexes, writes = v.matched(kind, [*declared, *required], is_open=True), {}
        if absent := [name for name in required if name not in indexes]:
            raise FieldError(absent[0], "the column lacks it, and the schema requires it")
        for name, index in indexes.items():
            own = [found for each in schemas for found in _property(each, name)]
            if name not in declared and all(self._checks.applied(own, each) is None for each in _KINDS):
                raise FieldError(name, "the schema lacks it; drop it from the column")
            self._path.append(name)
            if (
                (declared or readers)
                and name not in (*declared, *required, *readers)
                and not _has_pattern(schemas, name)
            ):
                self.undeclared.append(".".join(self._path))
            inner, default = readers.get(name, (None, None))
            # An absent property is read as null, unless it has a default.
            omits_null = not self._is_nullable(own) and name not in required and default is None
            with v.in_field(name):
                if not omits_null:
                    writes[index] = _named(name, self.value(own, inner, kind[index].type))
                elif kind[index].type != pa.null():
                    writes[index] = v.present(
                        _named(name, self._plain(own, inner, kind[index].type)), is_required=False
                    )
            self._path.pop()

        def write(values: Values) -> Pieces:
            first, *rest = [piece for index, each in writes.items() for piece in each(values.field(index))] or [b""]
            if isinstance(first, bytes):
                return [b"{", first[1:], *rest, b"}"]
            return [b"{", pc.binary_replace_slice(p.joined([first, *rest], len(values)), 0, 1, b""), b"}"]

        return write


def _property(schema: Node, name: str | None) -> list[Node]:
    """What the schema says of a property, as far as that is known without a value."""
    if name in schema.get("properties", ()):
        return [schema["properties"][name]]
    is_known = "additionalProperties" in schema and "patternProperties" not in schema
    return [schema["additionalProperties"]] if is_known else []


def _has_pattern(schemas: list[Node], name: str) -> bool:
    from odradek.schemas.json_schema.validation import matcher  # plain JSON must not need the extra `schemas`

    return any(matcher(pattern).search(name) for each in schemas for pattern in each.get("patternProperties", ()))


def _named(name: str, write: Write) -> Write:
    head = f",{json.dumps(name, ensure_ascii=False)}:".encode()
    return lambda values: [head, *write(values)]


def _collection(start: bytes, item: Write, end: bytes) -> Write:
    def write(values: Values) -> Pieces:
        lengths, (*keys, items) = values.items()
        follows = np.ones(len(items), np.bool_)
        follows[(np.cumsum(lengths) - lengths)[lengths > 0]] = False
        names = [piece for each in keys for piece in (*_strings(each.of(each.array.cast(pa.large_string()))), b":")]
        return [start, p.grouped([p.where(follows, b","), *names, *item(items)], lengths), end]

    return write


def _refuse_constant(word: str) -> Any:
    raise ValueError(f"JSON has no {word}")


_STRICT = json.JSONDecoder(parse_float=finite_number, parse_constant=_refuse_constant)


def _checked_text(text: bytes) -> bytes:
    try:
        _STRICT.decode(text.decode())
    except ValueError as error:
        raise ValueError(f"the schema allows several types here, so the string must be JSON text: {error}") from None
    return text


def _scalars(values: Values) -> Pieces:
    array, kind = values.array, values.array.type
    if v.is_text(kind):
        return _strings(values)
    if v.is_bytes(kind):
        return [b'"', values.each(base64.b64encode), b'"']
    if pa.types.is_floating(kind):
        return _floats(values)
    if not pa.types.is_temporal(kind):
        return [_text(array)]
    v.in_calendar(values)
    if kind == pa.date32():
        return [b'"', _text(array), b'"']
    texts = pc.replace_substring(_text(array.view(pa.timestamp(kind.unit))), " ", "T")
    return [b'"', texts, b'Z"' if kind.tz else b'"']


def _text(array: pa.Array) -> pa.Array:
    return array.cast(pa.large_string()).view(p.BINARY)


def _floats(values: Values) -> Pieces:
    """Write floats with the fewest digits that give the same number.

    A whole one keeps a point, without which -0 would be 0.
    """
    numbers, texts = numbers_of(values.array), _text(values.array)
    is_finite = np.isfinite(numbers)
    if not is_finite.all():
        values.refuse(~is_finite, "is not a JSON number")
        texts = pc.replace_substring(pc.replace_substring(texts, "inf", "Infinity"), "nan", "NaN")
    with np.errstate(invalid="ignore"):
        is_whole = is_finite & (numbers == np.floor(numbers))
    if (p.content(texts) == ord("e")).any():
        is_whole &= ~mask_of(pc.match_substring(texts, "e"))
    return [texts, p.where(is_whole, b".0")]


def _strings(values: Values) -> Pieces:
    texts = v.texts(values)
    data = p.content(texts)
    special = set(data[(data < _SPACE) | (data == _QUOTE) | (data == _BACKSLASH)].tobytes())
    for byte in sorted(special, reverse=True):  # the backslash first
        texts = pc.replace_substring(texts, chr(byte), json.dumps(chr(byte))[1:-1])
    return [b'"', texts, b'"']
