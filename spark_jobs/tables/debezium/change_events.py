"""Reads Debezium's change events, whichever converter wrote them. Spark is not involved."""

from __future__ import annotations

import base64
import decimal
import functools
import hashlib
import json
import uuid
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from odradek.schemas.avro.schema import parse_avro, read_payload
from odradek.schemas.avro.tree import avro_type
from odradek.schemas.cache import remembered
from odradek.schemas.errors import MissingPackageError, RecordError, UnknownSchemaError, UnsupportedSchemaError
from odradek.schemas.identity import Headers, framed, head, split
from odradek.schemas.registry.client import AVRO, JSON, Registry, Schema
from odradek.spark_jobs.tables.debezium.connect_columns import Column, Type, column, column_name, inferred
from odradek.spark_jobs.tables.debezium.connect_schemas import (
    ConnectSchema,
    from_avro,
    from_json_converter,
    from_json_schema,
)
from odradek.spark_jobs.tables.keys.contract import KeyShape
from odradek.spark_jobs.tables.keys.decoder import NO_KEY, Lookups, identity_text, renamed, shape_of

SNAPSHOT, CREATE, UPDATE, DELETE, TRUNCATE = "r", "c", "u", "d", "t"
REJECTED = "x"
"""In place of the operation of an event that was not applied."""
PLACEHOLDER = "__debezium_unavailable_value"
_MALFORMED = (ValueError, TypeError, LookupError, AttributeError, ArithmeticError, RecursionError)
_NOT_AN_EVENT = (
    "the value is not a Debezium change event with op, source, before and after; read only the topics of tables, "
    "without the ExtractNewRecordState transformation"
)
_MAX_TIME_MS = 253_402_300_799_999
_DECODER = json.JSONDecoder(parse_float=decimal.Decimal)
_Identity = tuple[str, KeyShape]
_SCHEMA_START, _PAYLOAD_START = '{"schema":', ',"payload":'


class Event(NamedTuple):
    """A change of one row, or a truncate. A tombstone is a delete that has only an `identity`."""

    op: str
    identity: str | None
    table: str | None = None
    position: str | None = None
    """The place in the database's log, as text that sorts in the log's order."""
    time_ms: int | None = None
    types: tuple[tuple[str, Type], ...] = ()
    row: Mapping[str, Any] = {}
    unavailable: tuple[str, ...] = ()
    """The columns for which the event has Debezium's placeholder. They are not in `row`."""
    key_shape: KeyShape | None = None


class RejectedEventError(RecordError):
    """The row of an event cannot be stored. `event` has the rest."""

    def __init__(self, reason: str, event: Event) -> None:
        super().__init__(reason)
        self.event = event


class _Struct:
    """The columns of a key, an envelope or a row. Without a schema, each value gives its own type."""

    def __init__(self, schema: ConnectSchema | None) -> None:
        self._schema = schema

    @functools.cached_property
    def before(self) -> _Struct:
        return _Struct(self._schema and self._schema.children["before"])

    @functools.cached_property
    def after(self) -> _Struct:
        return _Struct(self._schema and self._schema.children["after"])

    @functools.cached_property
    def _columns(self) -> dict[str, Column]:
        fields = self._schema.children if self._schema else {}
        return {_name(name): _in_column(name, column, each) for name, each in fields.items()}

    def columns(self, values: Mapping[str, Any]) -> dict[str, Column]:
        if self._schema is None:
            return {_name(name): inferred(each) for name, each in values.items() if each is not None}
        if unknown := values.keys() - self._columns.keys():
            raise RecordError(f"the field {min(unknown)} is not in the schema")
        return self._columns


class EventReader:
    """Reads records as Debezium's change events.

    `id_columns` replace the key's fields as the identity. `placeholder` is ``unavailable.value.placeholder``.
    """

    def __init__(
        self,
        registry: Registry | None,
        id_columns: tuple[str, ...] = (),
        placeholder: str = PLACEHOLDER,
        renames: Mapping[str, str] | None = None,
    ) -> None:
        self._renames = renames or {}
        self._registry = None if registry is None else Lookups(registry)
        self._id_columns = id_columns
        self._placeholders = _placeholders(placeholder)
        self._registered: dict[int, tuple[_Struct, Callable[[bytes], Any]]] = {}
        self._recent: dict[str, tuple[str, _Struct]] = {}

    def read(self, key: bytes | None, value: bytes | None, headers: Headers = ()) -> Event:
        """Decode a record as a change event.

        Raises RecordError, and RegistryError or MissingPackageError if the record is not at fault.
        """
        try:
            return self._event(key, value, headers)
        except (RecordError, MissingPackageError):
            raise
        except (UnknownSchemaError, UnsupportedSchemaError) as error:
            raise RecordError(str(error)) from None
        except _MALFORMED as error:
            raise RecordError(f"the change event is malformed: {type(error).__name__} {error}") from None

    def outline(self, error: RecordError, key: bytes | None, headers: Headers) -> Event:
        """As much as is known of a record for which `read` has raised this error."""
        if isinstance(error, RejectedEventError):
            return error.event._replace(op=REJECTED)
        try:
            return Event(REJECTED, self.read(key, None, headers).identity)
        except RecordError:
            return Event(REJECTED, None)

    def _event(self, key: bytes | None, value: bytes | None, headers: Headers) -> Event:
        struct, envelope = (_Struct(None), None) if value is None else self._parse(value, headers, "value")
        if value is None or (envelope is None and key is not None):
            identity, shape = self._key_identity(key, headers)
            return Event(DELETE, identity, key_shape=shape)
        if not isinstance(envelope, dict) or "op" not in envelope or not isinstance(envelope.get("source"), dict):
            raise RecordError(_NOT_AN_EVENT)
        op, (table, position, time_ms) = envelope["op"], _origin(envelope["source"])
        if op == TRUNCATE:
            if position is None:
                raise RecordError("the truncate has no known position in the database's log, so it cannot be ordered")
            return Event(op, None, table, position, time_ms)
        if op not in (SNAPSHOT, CREATE, UPDATE, DELETE):
            raise RecordError(f"the operation {op!r} is not a change of a table")
        after: Any = envelope.get("after")
        if op != DELETE and not isinstance(after, dict):
            raise RecordError("the event has no row in `after`; only relational databases are supported")
        identity, shape = self._row_identity(struct, envelope) if key is None else self._key_identity(key, headers)
        event = Event(op, identity, table, position, time_ms, key_shape=shape)
        if op == DELETE:
            return event
        unavailable = tuple(_name(name) for name, each in after.items() if each in self._placeholders)
        after = after | dict.fromkeys(unavailable)
        try:
            columns = struct.after.columns(after)
            row = {name: _in_column(name, each, after.get(name)) for name, each in columns.items()}
        except RecordError as error:
            raise RejectedEventError(str(error), event._replace(unavailable=unavailable)) from None
        types = tuple((name, each.type) for name, each in columns.items())
        return event._replace(types=types, row=row, unavailable=unavailable)

    def _key_identity(self, key: bytes | None, headers: Headers) -> _Identity:
        if key is None:
            raise RecordError(NO_KEY)
        if not head(framed(key, headers, "key")) and not key.lstrip().startswith(b"{") and not self._id_columns:
            # StringConverter, or a transformation that extracts the key's only field
            return f"0x{key.hex()}", KeyShape("", (("", "bytes"),))
        struct, values = self._parse(key, headers, "key")
        if not isinstance(values, dict):
            if self._id_columns or values is None:
                raise RecordError("the key has no fields")
            return identity_text(values), shape_of(values)
        return self._identity(struct, values, "the key")

    def _row_identity(self, struct: _Struct, envelope: Mapping[str, Any]) -> _Identity:
        op = envelope["op"]
        if not self._id_columns:
            raise RecordError("the event has no key; give the table a primary key, or use --id-columns")
        found = set()
        for part in {UPDATE: ("before", "after"), DELETE: ("before",)}.get(op, ("after",)):
            if not isinstance(envelope.get(part), dict):
                raise RecordError("the event has neither a key nor the old row; set REPLICA IDENTITY FULL")
            found.add(self._identity(getattr(struct, part), envelope[part], "the row"))
        if len({identity for identity, _ in found}) > 1:
            raise RecordError("the update changes an id column; name these columns in Debezium's message.key.columns")
        return found.pop()

    def _identity(self, struct: _Struct, values: Mapping[str, Any], subject: str) -> _Identity:
        columns, values = renamed(struct.columns(values), self._renames), renamed(values, self._renames)
        found, rests = {}, {}
        for name in self._id_columns or columns:
            if values.get(name) in self._placeholders or (self._id_columns and values.get(name) is None):
                raise RecordError(f"{subject} has no value for the id column {name}")
            found[name] = _in_column(name, columns[name], values.get(name))
            if found[name] is not None and (nanos := columns[name].rest(values[name])):
                rests[name] = [found[name], nanos]
        return identity_text(found | rests), shape_of(dict.fromkeys(() if self._id_columns else values) | found)

    def _parse(self, data: bytes, headers: Headers, part: str) -> tuple[_Struct, Any]:
        data = framed(data, headers, part)
        if head(data):
            if self._registry is None:
                raise RecordError(f"the {part} is in a schema registry's format; add --registry")
            number, payload = split(data)
            struct, read = remembered(self._registered, self._registry.by_id(number), _registered)
            return struct, read(payload)
        try:
            text = data.decode()
            start, struct = self._recent.get(part, ("", _Struct(None)))
            if start and text.startswith(start) and text.endswith("}"):
                # The schema is most of each record, and rarely changes.
                return struct, _DECODER.decode(text[len(start) : -1])
            value = _DECODER.decode(text)
        except ValueError as error:
            raise RecordError(f"the {part} is neither JSON nor in a schema registry's format: {error}") from None
        if not isinstance(value, dict) or value.keys() != {"schema", "payload"}:
            return _Struct(None), value
        if value["schema"] is not None and not isinstance(value["schema"], dict):
            return _Struct(None), value  # a key whose columns have these names
        struct = _Struct(from_json_converter(value["schema"]) if value["schema"] else None)
        if text.startswith(_SCHEMA_START):
            end = _DECODER.raw_decode(text, text.index("{", 1))[1] if value["schema"] else 0
            if text.startswith(_PAYLOAD_START, end):
                self._recent[part] = text[: end + len(_PAYLOAD_START)], struct
        return struct, value["payload"]


def _registered(schema: Schema) -> tuple[_Struct, Callable[[bytes], Any]]:
    """The columns of a registered schema, and the function that reads its payloads."""
    if schema.kind == JSON:
        root = json.loads(schema.text)
        return _Struct(from_json_schema(root, root)), lambda payload: _DECODER.decode(payload.decode())
    if schema.kind != AVRO:
        raise RecordError(
            f"schema {schema.id} is {schema.kind}, which does not keep Debezium's types; use an Avro or JSON converter"
        )
    struct = _Struct(from_avro(avro_type(*parse_avro(schema))))
    references = tuple((name, _physical(text)) for name, text in schema.references)
    parsed, _ = parse_avro(schema._replace(text=_physical(schema.text), references=references))
    return struct, lambda payload: read_payload(schema.id, parsed, payload, None)


def _physical(text: str) -> str:
    """An Avro schema without logical types, so that its values are read as Connect has them."""
    return json.dumps(json.loads(text, object_hook=lambda each: {k: v for k, v in each.items() if k != "logicalType"}))


def _name(name: str) -> str:
    return str(_in_column(name, column_name, name))


def _in_column(name: str, function: Callable[[Any], Any], argument: Any) -> Any:
    try:
        return function(argument)
    except _MALFORMED as error:
        raise RecordError(f"column {name}: {error}") from None


def _origin(source: Mapping[str, Any]) -> tuple[str, str | None, int]:
    """The table, position and time of an event."""
    table = ".".join(str(source[part]) for part in ("db", "schema", "table") if source.get(part))
    table = table.encode(errors="replace").decode()
    time_ms = source.get("ts_ms")
    if type(time_ms) is not int or not 0 <= time_ms <= _MAX_TIME_MS:
        raise RecordError("the event has no valid source.ts_ms")
    if source.get("commit_lsn"):  # SQL Server, in hexadecimal digits of a fixed width
        return (
            table,
            f"{source['commit_lsn']}/{source.get('change_lsn') or ''}".encode(errors="replace").decode(),
            time_ms,
        )
    if source.get("file"):  # MySQL and MariaDB
        numbers = [str(source["file"]).rpartition(".")[2], source.get("pos"), source.get("row")]
    else:
        numbers = [source.get("lsn", source.get("scn"))]  # PostgreSQL, Oracle
    is_known = all(str(each).isascii() and str(each).isdigit() for each in numbers)
    return table, ".".join(str(each).zfill(20) for each in numbers) if is_known else None, time_ms


def _placeholders(text: str) -> list[Any]:
    """The forms of the placeholder in columns of each type, as JSON and Avro have them."""
    raw = bytes.fromhex(text[4:]) if text.startswith("hex:") else text.encode()
    text = raw.decode(errors="replace")
    encoded = [base64.b64encode(raw).decode(), base64.urlsafe_b64encode(raw).decode(), raw.hex()]
    as_uuid = str(uuid.UUID(bytes=hashlib.md5(raw, usedforsecurity=False).digest(), version=3))
    signed = [each - 256 * (each > 127) for each in raw]
    scalars = [text, raw, *encoded]
    pair = json.dumps({text: text}, separators=(",", ":"))
    return [*scalars, *([each] for each in scalars), [as_uuid], signed, {text: text}, pair]
