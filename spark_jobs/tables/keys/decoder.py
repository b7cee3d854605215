"""Decodes keys, and gives each record an identity that does not depend on how it is encoded. Spark is not involved."""

from __future__ import annotations

import base64
import decimal
import functools
import json
import re
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any, NamedTuple

from odradek.network.inputs.json_text import parse_json
from odradek.schemas.avro.scalars import scalar_from_json, scalar_to_json
from odradek.schemas.avro.schema import parse_avro
from odradek.schemas.avro.tree import NO_DEFAULT, SCALARS, AvroType, avro_type
from odradek.schemas.cache import remembered
from odradek.schemas.errors import MissingPackageError, RecordError, UnknownSchemaError, UnsupportedSchemaError
from odradek.schemas.framing import message_path
from odradek.schemas.identity import Headers, framed, head, schema_header, split
from odradek.schemas.protobuf.schema import compile_schema, messages_by_path
from odradek.schemas.registry.client import AVRO, PROTOBUF, Registry, Schema
from odradek.schemas.values import ValueDecoder, ValueEncoder
from odradek.spark_jobs.tables.keys.contract import DOUBTFUL, OPTIONAL, SURE, UNKNOWN, KeyShape

AUTO, BYTES, STRING, JSON, REGISTRY = KEY_FORMATS = ("auto", "bytes", "string", "json", "registry")
NO_KEY = "the record has no key, which --upsert needs"
_INTEGER = re.compile(r"0|-?[1-9][0-9]{0,19}")
_LONG_BYTES = 8


@dataclass(frozen=True)
class KeyRule:
    """What identifies a row. `has_json_values` says that values are plain JSON."""

    key_format: str = AUTO
    id_columns: tuple[str, ...] = ()
    registry: Registry | None = None
    has_json_values: bool = False

    @property
    def is_bytes(self) -> bool:
        """Whether the key's bytes are the identity, so that nothing is decoded."""
        return not self.id_columns and (self.key_format == BYTES or (self.key_format == AUTO and not self.registry))


class Key(NamedTuple):
    """A record's identity, and its key as JSON if that was decoded."""

    identity: str
    json: str | None
    shape: KeyShape | None = None
    certainty: str | None = None
    """Set if ``auto`` has decoded the key."""


class Lookups:
    """A registry for one task, which asks for an unknown id once and not for each record that has it."""

    def __init__(self, registry: Registry) -> None:
        self.place = registry.place
        self._registry = registry
        self._unknown: dict[int, str] = {}

    def by_id(self, number: int) -> Schema:
        if number not in self._unknown:
            try:
                return self._registry.by_id(number)
            except UnknownSchemaError as error:
                self._unknown[number] = str(error)
        raise UnknownSchemaError(self._unknown[number])

    def by_subject(self, subject: str, version: str) -> Schema:
        return self._registry.by_subject(subject, version)


class KeyReader:
    """Gives each record its identity and its decoded key, by a `KeyRule`.

    `defaults` has, for each field of an Avro key, the default that it had when the table first saw it. A field with
    that value is left out of the identity, so a key equals its form from before the field was added. Fields that
    `defaults` lacks are collected in `unseen`; the identities are valid only if there are none. `renames` and
    `has_numbers` are those of the `KeyContract`.
    """

    def __init__(self, rule: KeyRule, defaults: Mapping[str, Any], renames: Mapping[str, str] | None = None) -> None:
        self._renames = renames or {}
        self._rule = rule
        self._defaults = defaults
        self._lookups = None if rule.registry is None else Lookups(rule.registry)
        self._decoder = None if self._lookups is None else ValueDecoder(self._lookups)
        self._compiled: dict[int, Any] = {}
        self._encoders: dict[int, ValueEncoder] = {}
        self.unseen: dict[str, Any] = {}

    def read(self, key: bytes | None, value: bytes | None, headers: Headers = (), *, has_numbers: bool = False) -> Key:
        """Return a record's identity and decoded key.

        Raises RecordError, and RegistryError or MissingPackageError if the record is not at fault.
        """
        try:
            is_auto = self._rule.key_format == AUTO
            is_doubtful = is_auto and len(key or b"") == _LONG_BYTES and schema_header(headers, "key") is None
            is_number = is_doubtful and has_numbers
            decoded = None if is_number else self._key(key, headers)
            text = None if decoded is None else _json(decoded.value)
            if self._rule.id_columns:
                return Key(self._of_columns(decoded, value, headers), text, self._shape_of_columns(decoded))
            if key is None:
                raise RecordError(NO_KEY)
            if decoded is None:
                is_unknown = is_auto and not is_number and self._names_unknown_schema(key)
                return Key(f"0x{key.hex()}", None, UNKNOWN if is_unknown else None)
            essence, shape = self._essence(decoded)
            return Key(identity_text(essence), text, shape, (DOUBTFUL if is_doubtful else SURE) if is_auto else None)
        except RecursionError:
            raise RecordError("the key is nested too deeply") from None

    def _key(self, key: bytes | None, headers: Headers) -> _Decoded | None:
        form = self._rule.key_format
        if key is None or form == BYTES or (form == AUTO and self._decoder is None):
            return None
        is_guess = form == AUTO and schema_header(headers, "key") is None
        try:
            if form in (STRING, JSON):
                return _Decoded(key.decode() if form == STRING else parse_json(key))
            return self._guessed(key) if is_guess else self._registered(framed(key, headers, "key"))
        except MissingPackageError:
            raise
        except (ValueError, UnsupportedSchemaError) as error:
            if is_guess:
                return None
            raise RecordError(f"the key cannot be decoded: {error}") from None

    def _guessed(self, key: bytes) -> _Decoded | None:
        """Decode a key that seems to name a schema. An 8-byte key counts only if it encodes back to the same bytes.

        A 64-bit number begins like a schema id, and a decoder may ignore the bytes that tell two numbers apart.
        """
        found = self._registered(key) if head(key) else None
        if found is None or len(key) != _LONG_BYTES:
            return found
        assert found.schema is not None
        assert self._rule.registry is not None
        encoder = remembered(self._encoders, found.schema, functools.partial(ValueEncoder, self._rule.registry))
        return found if encoder.encode(found.value) == key else None

    def _names_unknown_schema(self, key: bytes) -> bool:
        """Whether a key begins with a schema id that the registry lacks.

        The id 0 does not count: registries count from 1, and binary keys often begin with zeros.
        """
        if self._lookups is not None and head(key) and (number := split(key)[0]):
            try:
                self._lookups.by_id(number)
            except UnknownSchemaError:
                return True
        return False

    def _registered(self, data: bytes) -> _Decoded:
        assert self._decoder is not None
        assert self._rule.registry is not None
        value = self._decoder.decode(data).value
        number, payload = split(data)
        schema = self._rule.registry.by_id(number)
        return _Decoded(value, schema, payload)

    def _of_columns(self, key: _Decoded | None, value: bytes | None, headers: Headers) -> str:
        """Return the identity that the id columns give.

        Each id column comes from the key if that has it, so that a tombstone finds its row.
        """
        names = self._rule.id_columns
        fields = {} if key is None else renamed(key.fields(), self._renames)
        if not fields.keys() >= set(names) and value is not None:
            fields = renamed(self._value(value, headers).fields(), self._renames) | fields
        for name in names:
            if name not in fields:
                where = "the decoded key" if value is None else "the decoded key or in the value"
                raise RecordError(f"the id column {name} has no value in {where}")
        return identity_text({name: fields[name] for name in names})

    def _shape_of_columns(self, key: _Decoded | None) -> KeyShape | None:
        """Return the shape of the id columns, or None unless the key has them all and is not Protobuf.

        The value does not count, since it may yet be rejected. In Protobuf, "7" and 7 have one identity.
        """
        if key is None or (key.schema is not None and key.schema.kind == PROTOBUF):
            return None
        fields, names = renamed(key.fields(), self._renames), self._rule.id_columns
        return shape_of({name: fields[name] for name in names}) if fields.keys() >= set(names) else None

    def _value(self, value: bytes, headers: Headers) -> _Decoded:
        try:
            if self._decoder is not None:
                return self._registered(framed(value, headers, "value"))
            return _Decoded(parse_json(value) if self._rule.has_json_values else None)
        except MissingPackageError:
            raise
        except (ValueError, UnsupportedSchemaError) as error:
            raise RecordError(str(error)) from None

    def _essence(self, key: _Decoded) -> tuple[Any, KeyShape]:
        """The key without what a compatible schema may add. A record keeps its name: a topic may have several."""
        kind = None if key.schema is None else key.schema.kind
        compiled = remembered(self._compiled, key.schema, _compile) if key.schema and kind in (AVRO, PROTOBUF) else None
        kinds: dict[str, str | None]
        if compiled is not None and kind == PROTOBUF:
            message = compiled[message_path(key.payload)[0]]
            name, kept = message.name, _integers(_without_zeros(message, key.value))
            if not isinstance(kept, dict):  # a well-known type
                return {name: kept}, KeyShape(name, ())
            kinds = {each.name: None if kept.get(each.name) is None else OPTIONAL for each in message.fields}
        elif compiled is not None and (root := _optional(compiled)).fields:
            name = root.name.rpartition(".")[2]
            if (kept := self._without_defaults(root, key.value, name)) is None:
                return {}, KeyShape(name, ())
            marks = {each.name: "" if each.default is NO_DEFAULT else OPTIONAL for each in root.fields}
            kinds = {each.name: _avro_kind(each.type, key.value[each.name]) for each in root.fields}
            kinds = {each: found + marks[each] if found and each in kept else None for each, found in kinds.items()}
        elif compiled is not None and root.kind in SCALARS:
            return key.value, KeyShape("", (("", _avro_kind(root, key.value)),))
        else:
            value = renamed(key.value, self._renames) if isinstance(key.value, dict) else key.value
            return value, shape_of(value)
        return {name: renamed(kept, self._renames)}, KeyShape(
            name, tuple(sorted(renamed(kinds, self._renames).items()))
        )

    def _without_defaults(self, avro: AvroType, value: Any, path: str) -> Any:
        if not avro.fields or not isinstance(value, dict):
            return value
        kept = {}
        for field in avro.fields:
            inner, kind = f"{path}.{field.name}", _optional(field.type)
            if inner not in self._defaults and inner not in self.unseen:
                self.unseen[inner] = _default(kind, field.default)
            each, default = self._without_defaults(kind, value[field.name], inner), self._defaults.get(inner)
            if each != default:
                kept[field.name] = [] if each is None else each  # a null that is not the default must not vanish
        return kept


class _Decoded(NamedTuple):
    value: Any
    schema: Schema | None = None
    payload: bytes = b""

    def fields(self) -> dict[str, Any]:
        """Return the top-level fields that are not null."""
        value = _integers(self.value) if self.schema and self.schema.kind == PROTOBUF else self.value
        return {name: each for name, each in value.items() if each is not None} if isinstance(value, dict) else {}


def renamed(fields: Mapping[str, Any], renames: Mapping[str, str]) -> dict[str, Any]:
    """The fields under their names in identities. One that has such a name itself keeps it."""
    return {name if renames.get(name) in fields else renames.get(name, name): each for name, each in fields.items()}


def shape_of(value: Any) -> KeyShape:
    """The shape of a key that has neither a name nor defaults."""
    fields = value if isinstance(value, dict) else {"": value}
    return KeyShape("", tuple((name, _kind(fields[name])) for name in sorted(fields)))


def _kind(value: Any) -> str | None:
    if isinstance(value, int | float | decimal.Decimal) and not isinstance(value, bool):
        return "number"
    if isinstance(value, datetime) and value.tzinfo is not None:
        return "instant"
    return None if value is None else "string" if isinstance(value, str) else type(value).__name__


def _avro_kind(avro: AvroType, value: Any) -> str | None:
    """Return the kind of an Avro value for a key's shape.

    Bytes, times and decimals are decoded to text, which depends on their type.
    """
    avro = _optional(avro)
    if value is None or not (avro.logical or avro.kind in ("bytes", "fixed")) or avro.kind == "string":
        return _kind(value)
    return f"decimal({avro.attributes.get('scale', 0)})" if avro.logical == "decimal" else avro.logical or "bytes"


def identity_text(value: Any) -> str:
    """JSON in which the order of fields, null fields and the form of a number make no difference."""
    return _json(_normal(value), sort_keys=True)


def _json(value: Any, sort_keys: bool = False) -> str:
    text = json.dumps(value, ensure_ascii=False, separators=(",", ":"), sort_keys=sort_keys, default=str)
    return text.encode(errors="backslashreplace").decode()


def _normal(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: _normal(each) for name, each in value.items() if each is not None}
    if isinstance(value, list | tuple):
        return list(map(_normal, value))
    if isinstance(value, decimal.Decimal):
        text = format(value, "f")
        text = text.rstrip("0").rstrip(".") if "." in text else text
        return int(text) if _INTEGER.fullmatch(text) else text
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    return int(value) if isinstance(value, float) and value.is_integer() else value


def _compile(schema: Schema) -> Any:
    """An Avro schema's tree, or a Protobuf schema's messages by their paths."""
    if schema.kind == AVRO:
        return avro_type(*parse_avro(schema))
    file = compile_schema(schema)
    return {path: file.pool.FindMessageTypeByName(name) for path, name in messages_by_path(schema, file).items()}


def _optional(avro: AvroType) -> AvroType:
    return avro.members[0] if avro.kind == "union" and len(avro.members) == 1 else avro


def _default(avro: AvroType, default: Any) -> Any:
    """A scalar field's default in the form of its decoded values; None if it has no valid one."""
    if default is NO_DEFAULT or avro.kind not in SCALARS:
        return None
    try:
        value = scalar_from_json(avro, default, is_default=True)
        return value if avro.kind == "enum" else scalar_to_json(avro, value)
    except ValueError:
        return None


def _without_zeros(message: Any, value: Any) -> Any:
    """A message without the fields that its encoding leaves out, which the decoded form has with zero values."""
    if message is None or not isinstance(value, dict) or message.full_name.startswith("google.protobuf."):
        return value
    kept = dict(value)
    for field in message.fields:
        if field.name not in value:
            continue
        if field.has_presence:
            kept[field.name] = _without_zeros(field.message_type, value[field.name])
        elif not value[field.name] or value[field.name] == _zero_text(field):
            del kept[field.name]
    return kept


def _zero_text(field: Any) -> str | None:
    if field.enum_type is not None:
        return str(field.enum_type.values[0].name)
    return "0" if field.cpp_type in (field.CPPTYPE_INT64, field.CPPTYPE_UINT64) else None


def _integers(value: Any) -> Any:
    """Return a value with every string of an integer as a number.

    Protobuf's JSON has 64-bit integers as text, and 32-bit ones as numbers.
    """
    if isinstance(value, dict):
        return {name: _integers(each) for name, each in value.items()}
    if isinstance(value, list):
        return list(map(_integers, value))
    return int(value) if isinstance(value, str) and _INTEGER.fullmatch(value) else value
