"""Keys and values in Confluent's wire format, to and from the JSON form of docs/command-line/schemas.md."""

from __future__ import annotations

from typing import Any, NamedTuple, Protocol

from odradek.schemas.avro.codec import AvroCodec
from odradek.schemas.cache import remembered
from odradek.schemas.errors import (
    MissingPackageError,
    RecordError,
    UnknownSchemaError,
    UnsupportedSchemaError,
)
from odradek.schemas.framing import MAX_SCHEMA_ID, frame_head
from odradek.schemas.identity import Headers, framed, split
from odradek.schemas.json_schema.codec import JsonCodec
from odradek.schemas.json_schema.schema import describes_arrays, parse_json_schema
from odradek.schemas.protobuf.codec import ProtobufCodec
from odradek.schemas.registry.client import AVRO, PROTOBUF, Registry, Schema
from odradek.schemas.registry.subjects import subject_and_version


class Decoded(NamedTuple):
    """A value that ``json.dumps`` accepts with ``allow_nan=False``, and the schema that it was written with."""

    value: Any
    schema_id: int
    """For a schema that is named by its GUID, ``str`` of it is the GUID."""
    kind: str
    """AVRO, PROTOBUF or JSON."""


class _Codec(Protocol):
    def decode(self, payload: bytes) -> Any: ...

    def encode(self, value: Any) -> bytes: ...


class ValueDecoder:
    """Decodes each value by the schema that its frame names. Not thread-safe, and not bounded in time or memory."""

    def __init__(self, registry: Registry) -> None:
        self._registry = registry
        self._codecs: dict[int, _Codec | str] = {}

    def decode(self, data: bytes, headers: Headers = (), part: str = "value") -> Decoded:
        """Decode the `part` ("key" or "value") of a record. A schema header among `headers` replaces the frame.

        Raises RecordError (also for an id that the registry lacks), RegistryError and UnsupportedSchemaError.
        """
        number, payload = split(framed(data, headers, part))
        try:
            schema = self._registry.by_id(number)
        except UnknownSchemaError:
            raise RecordError(f"the registry has no schema {number}") from None
        codec = remembered(self._codecs, schema, _codec_or_reason)
        if isinstance(codec, str):
            raise UnsupportedSchemaError(codec)
        return Decoded(codec.decode(payload), number, schema.kind)


class ValueEncoder:
    """Encodes values with one registered schema. Raises RegistryError and UnsupportedSchemaError.

    `schema` is a Schema, an id, or ``SUBJECT[:VERSION]``. `message` is the full name of a Protobuf message; the default
    is the first of the file.
    """

    def __init__(self, registry: Registry, schema: Schema | int | str, message: str | None = None) -> None:
        if isinstance(schema, int):
            schema = registry.by_id(schema)
        elif isinstance(schema, str):
            schema = registry.by_subject(*subject_and_version(schema))
        if not 0 <= schema.id <= MAX_SCHEMA_ID:
            raise UnsupportedSchemaError(f"the schema id {schema.id} does not fit in four bytes")
        self.schema = schema
        self._codec = _codec(schema, message)
        self._head = frame_head(schema.id)

    def describes_arrays(self) -> bool:
        """Whether the schema says that a whole value may be an array."""
        if isinstance(self._codec, AvroCodec):
            return self._codec.takes_arrays
        return self.schema.kind != PROTOBUF and describes_arrays(parse_json_schema(self.schema))

    def encode(self, value: Any) -> bytes:
        """The frame and the payload. Raises RecordError, whose message starts with "does not match schema N"."""
        try:
            return self._head + self._codec.encode(value)
        except RecordError as error:
            raise RecordError(f"does not match schema {self.schema.id}: {error}") from None


def _codec(schema: Schema, message: str | None) -> _Codec:
    schema.check_kind(message)
    if schema.kind == PROTOBUF:
        return ProtobufCodec(schema, message)
    return AvroCodec(schema) if schema.kind == AVRO else JsonCodec(schema)


def _codec_or_reason(schema: Schema) -> _Codec | str:
    """Return a schema's codec, or the reason why it has none.

    A failure is cached too, so that a bad schema is not compiled again for every record.
    """
    try:
        return _codec(schema, None)
    except MissingPackageError:
        raise
    except UnsupportedSchemaError as error:
        return str(error)
