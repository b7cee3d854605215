"""Protobuf payloads: parsed by the reader's message, which is how Protobuf evolves (by the numbers of fields), and
turned into columns field by field.

The text of a schema is compiled by protoc as grpcio-tools brings it, or is a compiled file in base64. Enums come as
names (as numbers where the reader does not know them), google.protobuf.Timestamp as a timestamp, wrappers as what they
wrap; uint64 as decimal(20,0). Struct, Value, ListValue and a field that leads back to its own message are JSON text.
"""

from __future__ import annotations

import datetime
import functools
import itertools
import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa

from odradek.frames.schemas.carried import MAX_TYPES
from odradek.frames.schemas.columnar.arrays import collection
from odradek.frames.schemas.columnar.program import Program
from odradek.frames.schemas.protobuf.decimals import decimal_converter, decimal_type, is_decimal
from odradek.frames.schemas.protobuf.nanoseconds import UNJOINED
from odradek.frames.schemas.protobuf.plan import has_default, protobuf_program
from odradek.frames.schemas.shapes import ARRAY, JSON_TEXT, MAP, RECORD, SCALAR, Branch, FieldError, Shape
from odradek.schemas.cache import remembered
from odradek.schemas.errors import RecordError, UnsupportedSchemaError
from odradek.schemas.framing import FrameError, message_path, path_bytes
from odradek.schemas.protobuf.meaning import common_fields, is_displaced, is_lossy, misread_symbols, reachable_fields
from odradek.schemas.protobuf.schema import chosen_message, compile_schema, messages_by_path
from odradek.schemas.protobuf.values import message_to_json
from odradek.schemas.registry.client import Schema

_UINT64 = pa.decimal128(20, 0)
_MICROSECONDS = pa.timestamp("us", tz="UTC")
_EPOCH = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)
_WRAPPED = "BoolValue BytesValue DoubleValue FloatValue Int32Value Int64Value StringValue UInt32Value UInt64Value"
WRAPPERS = {f"google.protobuf.{name}" for name in _WRAPPED.split()}
TIMESTAMP = "google.protobuf.Timestamp"
_FIRST_MESSAGE = b"\2\0"
"""Its path, when that is not abbreviated."""
_JSON_VALUES = {f"google.protobuf.{name}" for name in ("Struct", "Value", "ListValue")}


class _Writer(NamedTuple):
    paths: dict[tuple[int, ...], str]
    own_class: Any
    """Its message, if the reader's may read a number as another."""


class ProtobufDecoder:
    """Decodes payloads as one message of the reader schema: the one with that full name, or the file's first.

    If it `is_exact`, the timestamps in its arrays have the type `UNJOINED`.
    """

    def __init__(self, reader: Schema, message: str | None = None, *, is_exact: bool = False) -> None:
        found = compile_schema(reader)
        message = chosen_message(reader, found, message)
        from google.protobuf import message_factory

        self.message = message
        self._class = message_factory.GetMessageClass(found.pool.FindMessageTypeByName(message))
        if _expanded_types(self._class.DESCRIPTOR) > MAX_TYPES:
            raise UnsupportedSchemaError(f"schema {reader.id} expands to more than {MAX_TYPES} types")
        self.arrow_type = _message_type(self._class.DESCRIPTOR, UNJOINED if is_exact else _MICROSECONDS)
        self._as_dict = _message_converter(self._class.DESCRIPTOR)
        self._writers: dict[int, _Writer] = {}

    def read(self, writer: Schema, payload: bytes) -> Any:
        """Parse a payload as the reader's message. Raises RecordError."""
        paths, own_class = remembered(self._writers, writer, self._writer)
        try:
            path, at = message_path(payload)
        except FrameError as error:
            raise RecordError(f"schema {writer.id}: {error}") from None
        name = paths.get(path)
        if name != self.message:
            raise RecordError(f"schema {writer.id}: the record is a {name or f'message {path}'}, not a {self.message}")
        try:
            message = self._class.FromString(payload[at:])
            if own_class is not None:
                _check_values(own_class.FromString(payload[at:]), message)
            return message
        except Exception as error:  # DecodeError, of whichever implementation is there
            raise RecordError(f"schema {writer.id}: {error}") from None

    def to_arrow(self, values: Sequence[Any]) -> pa.Array:
        """One array of the reader's type."""
        return _messages(self._class.DESCRIPTOR, list(values), self.arrow_type)

    def read_plain(self, writer: Schema, payload: bytes) -> Any:
        """The message as Python objects."""
        message = self.read(writer, payload)
        try:
            return self._as_dict(message)
        except FieldError as error:
            raise RecordError(f"schema {writer.id}: {error}") from None

    def shape(self) -> Shape:
        """The shape of the values that `read_plain` returns."""
        return _message_shape(self._class.DESCRIPTOR)

    def program(self, writer: Schema) -> Program | None:
        names, own_class = remembered(self._writers, writer, self._writer)
        if own_class is not None:
            return None
        paths = [path for path, name in names.items() if name == self.message]
        prefixes = [*map(path_bytes, paths), *[_FIRST_MESSAGE] * ((0,) in paths)]
        return protobuf_program(self._class.DESCRIPTOR, self.arrow_type, prefixes, _converter, WRAPPERS)

    def left_out(self, writer: Schema) -> list[tuple[str, ...]]:
        """The paths of the fields that the reader lacks, for a writer that has the reader's message."""
        return list(_left_out(compile_schema(writer).pool.FindMessageTypeByName(self.message), self._class.DESCRIPTOR))

    def _writer(self, schema: Schema) -> _Writer:
        from google.protobuf import message_factory

        file = compile_schema(schema)
        paths = messages_by_path(schema, file)
        own = file.pool.FindMessageTypeByName(self.message) if self.message in paths.values() else None
        is_lossy = own is not None and _may_change_values(own, self._class.DESCRIPTOR)
        return _Writer(paths, message_factory.GetMessageClass(own) if is_lossy else None)


@functools.lru_cache(maxsize=4096)
def _expanded_types(message: Any) -> int:
    """Count the fields of a message and of those within it, counting a message at every use."""
    inner = [each.message_type for each in message.fields if each.message_type is not None and not is_json(each)]
    return len(message.fields) + sum(map(_expanded_types, inner))


@functools.lru_cache(maxsize=4096)
def is_json(field: Any) -> bool:
    """Whether the messages of a field are JSON text."""
    if field.message_type is None:
        return False
    found, left = set(), [field.message_type]
    while left:
        message = left.pop()
        if message is not None and message.full_name not in found:
            found.add(message.full_name)
            left += [each.message_type for each in message.fields]
    return field.message_type.full_name in _JSON_VALUES or field.containing_type.full_name in found


def _message_shape(message: Any) -> Shape:
    return Shape((Branch(RECORD, fields={each.name: _field_shape(each) for each in message.fields}),))


def _field_shape(field: Any) -> Shape:
    if is_map(field):
        key, value = field.message_type.fields
        return Shape((Branch(MAP, _single_type(key), item=_field_shape(value)),))
    kind = _single_type(field)
    if pa.types.is_struct(kind):
        single = _message_shape(field.message_type)
    else:
        single = Shape((Branch(JSON_TEXT) if is_json(field) else Branch(SCALAR, kind),))
    return Shape((Branch(ARRAY, item=single),)) if field.is_repeated else single


def _message_type(message: Any, timestamp: pa.DataType) -> pa.DataType:
    return pa.struct([pa.field(each.name, _field_type(each, timestamp)) for each in message.fields])


def _field_type(field: Any, timestamp: pa.DataType) -> pa.DataType:
    if is_map(field):
        key, value = field.message_type.fields
        return pa.map_(_single_type(key), _single_type(value, timestamp))
    single = _single_type(field, timestamp)
    return pa.list_(single) if field.is_repeated else single


def is_map(field: Any) -> bool:
    return field.message_type is not None and field.message_type.GetOptions().map_entry


def _single_type(field: Any, timestamp: pa.DataType = _MICROSECONDS) -> pa.DataType:
    kinds = {
        field.CPPTYPE_INT32: pa.int32(),
        field.CPPTYPE_INT64: pa.int64(),
        field.CPPTYPE_UINT32: pa.int64(),
        field.CPPTYPE_UINT64: _UINT64,
        field.CPPTYPE_DOUBLE: pa.float64(),
        field.CPPTYPE_FLOAT: pa.float32(),
        field.CPPTYPE_BOOL: pa.bool_(),
        field.CPPTYPE_ENUM: pa.string(),
        field.CPPTYPE_STRING: pa.binary() if field.type == field.TYPE_BYTES else pa.string(),
    }
    if field.cpp_type in kinds:
        return kinds[field.cpp_type]
    if is_json(field):
        return pa.string()
    if is_decimal(field):
        return decimal_type(field)
    name = field.message_type.full_name
    if name == TIMESTAMP:
        return timestamp
    if name in WRAPPERS:
        return _single_type(field.message_type.fields[0])
    return _message_type(field.message_type, timestamp)


def _messages(message: Any, values: list[Any], type_: pa.DataType) -> pa.Array:
    """Messages, None among them, as an array of structs."""
    columns = []
    for number, field in enumerate(message.fields):
        try:
            columns.append(_column(field, values, type_.field(number).type))
        except (ValueError, OverflowError) as error:
            raise FieldError(field.name, error) from None
    nulls = pa.array([each is None for each in values], pa.bool_())
    if not columns:
        return pa.array([None if each is None else {} for each in values], type_)
    return pa.StructArray.from_arrays(columns, fields=list(type_), mask=nulls)


def _column(field: Any, values: list[Any], type_: pa.DataType) -> pa.Array:
    name = field.name
    if not field.is_repeated:
        is_optional = field.has_presence and not has_default(field)
        found = [None if m is None or (is_optional and not m.HasField(name)) else getattr(m, name) for m in values]
        return _singles(field, found, type_)
    groups: list[Any] = [{} if m is None else getattr(m, name) for m in values]
    items = list(itertools.chain.from_iterable(groups))
    if is_map(field):
        key, value = field.message_type.fields
        contents = [group[each] for group in groups for each in group]
        parts = [_singles(key, items, type_.key_type), _singles(value, contents, type_.item_type)]
    else:
        parts = [_singles(field, items, type_.value_type)]
    valid = np.array([m is not None for m in values], np.bool_)
    return collection(type_, valid, np.cumsum([0, *map(len, groups)]), parts)


def _singles(field: Any, values: list[Any], type_: pa.DataType) -> pa.Array:
    if pa.types.is_struct(type_):
        return _messages(field.message_type, values, type_)
    convert = _converter(field)
    return pa.array([None if each is None else convert(each) for each in values], type_)


def _converter(field: Any) -> Callable[[Any], Any]:
    """Return the function from a value of this field to what pyarrow takes."""
    if field.cpp_type == field.CPPTYPE_ENUM:
        names = {each.number: each.name for each in reversed(field.enum_type.values)}  # the first of several names
        return lambda value: names.get(value, str(value))
    if field.message_type is None:
        return lambda value: value
    if is_json(field):
        return _as_json
    if is_decimal(field):
        return decimal_converter(field)
    if field.message_type.full_name == TIMESTAMP:
        return _timestamp
    if field.message_type.full_name in WRAPPERS:
        return lambda value: value.value
    return _message_converter(field.message_type)


def _timestamp(value: Any) -> datetime.datetime:
    if not 0 <= value.nanos < 10**9:
        raise ValueError(f"a timestamp cannot have {value.nanos} nanoseconds")
    return _EPOCH + datetime.timedelta(seconds=value.seconds, microseconds=value.nanos // 1000)


def _message_converter(descriptor: Any) -> Callable[[Any], Any]:
    """Return the function from a message to a dict. It raises FieldError."""
    fields = [(each.name, _plain(each)) for each in descriptor.fields]

    def convert(message: Any) -> dict[str, Any]:
        found = {}
        for name, read in fields:
            try:
                found[name] = read(message)
            except (ValueError, OverflowError) as error:
                raise FieldError(name, error) from None
        return found

    return convert


def _as_json(message: Any) -> str:
    """Return a message as JSON text.

    Keys are sorted, because the order of a Protobuf map differs between processes.
    """
    try:
        return json.dumps(message_to_json(message), ensure_ascii=False, sort_keys=True)
    except Exception as error:  # several types, for well-known messages without a JSON form
        raise ValueError(str(error)) from None


def _plain(field: Any) -> Callable[[Any], Any]:
    """Return the function from a message to the value of this field, as pyarrow takes it."""
    if is_map(field):
        key, value = (_converter(each) for each in field.message_type.fields)
        return lambda message: [(key(k), value(v)) for k, v in getattr(message, field.name).items()]
    convert = _converter(field)
    if field.is_repeated:
        return lambda message: [convert(each) for each in getattr(message, field.name)]
    if field.has_presence and not has_default(field):
        return lambda message: convert(getattr(message, field.name)) if message.HasField(field.name) else None
    return lambda message: convert(getattr(message, field.name))


def _left_out(written: Any, read: Any) -> Iterator[tuple[str, ...]]:
    """Yield the paths for two descriptors of messages. A field that is JSON text counts as a whole."""
    for each in written.fields:
        if _lacks(read, each):
            yield (each.name,)
        elif each.message_type and (own := read.fields_by_number[each.number]).message_type:
            root = each.message_type, own.message_type
            if not (is_json(each) or is_json(own)):
                yield from ((each.name, *path) for path in _left_out(*root))
                continue
            inner = ((one.message_type, other.message_type) for one, other in reachable_fields([root]))
            if any(_lacks(other, field) for one, other in (root, *filter(all, inner)) for field in one.fields):
                yield (each.name,)


def _lacks(message: Any, field: Any) -> bool:
    """Whether a message lacks the number of another version's field, or uses it for another field."""
    own = message.fields_by_number.get(field.number)
    return own is None or (own.name != field.name and own.type != field.type)


def _may_change_values(writer: Any, reader: Any) -> bool:
    """Whether the parser may give the reader other values than were written, for two descriptors of messages."""
    return any(
        is_lossy(*pair) or is_displaced(*pair) or misread_symbols(*pair) or pair[0].is_repeated > pair[1].is_repeated
        for pair in reachable_fields([(writer, reader)])
    )


def _check_values(written: Any, read: Any) -> None:
    """Raise FieldError if one payload, parsed as both messages, has other values for the reader than were written."""
    for one, other in common_fields(written.DESCRIPTOR, read.DESCRIPTOR):
        if one.has_presence and not written.HasField(one.name):
            continue
        before, after = _values(written, one), _values(read, other)
        try:
            _check_field(one, other, before, after)
            if one.message_type and other.message_type:
                if _holds_map(written, one) and _holds_map(read, other):
                    before, after = _same_keys(before, after)
                for pair in zip(before, after, strict=False):
                    _check_values(*pair)
        except ValueError as error:
            raise FieldError(other.name, error) from None


def _check_field(written: Any, read: Any, before: list[Any], after: list[Any]) -> None:
    if len(before) > 1 and not read.is_repeated:
        raise ValueError(f"it has {len(before)} values, and the reader's field holds one")
    if any(before) and is_displaced(written, read):
        raise ValueError(f"its number is that of the writer's {written.name}")
    if any(before) and is_lossy(written, read) and before != after:
        raise ValueError(f"{before[-1]!s:.60} cannot be read as the reader's type")
    if (symbols := misread_symbols(written, read)) and (misread := [symbols[n] for n in before if n in symbols]):
        raise ValueError(f"the number of {misread[0]} has another meaning in the reader's enum")


def _holds_map(message: Any, field: Any) -> bool:
    return isinstance(getattr(message, field.name), Mapping)


def _values(message: Any, field: Any) -> list[Any]:
    """Return a field's values as a list. Those of a map are its entries, as messages."""
    found = getattr(message, field.name)
    if _holds_map(message, field):
        return [found.GetEntryClass()(key=key, value=each) for key, each in found.items()]
    return list(found) if field.is_repeated else [found]


def _same_keys(before: list[Any], after: list[Any]) -> tuple[list[Any], list[Any]]:
    by_key = {each.key: each for each in after}
    if lost := [each.key for each in before if each.key not in by_key]:
        raise ValueError(f"the entry {lost[0]!r:.60} cannot be read as the reader's type")
    return before, [by_key[each.key] for each in before]
