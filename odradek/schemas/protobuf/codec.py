"""Protobuf payloads to and from Protobuf's own JSON mapping, with the field names of the schema.

Python's serializer counts maps in a record's message indexes, and Java's does not. Odradek writes as Java does, and
tries that first when it reads.
"""

from __future__ import annotations

import re
from typing import Any

from odradek.schemas.errors import RecordError, UnsupportedSchemaError
from odradek.schemas.framing import message_path, path_bytes
from odradek.schemas.protobuf.schema import chosen_message, compile_schema, message_paths, messages_by_path
from odradek.schemas.protobuf.values import message_to_json, serialized
from odradek.schemas.registry.client import Schema

_FIELD = re.compile(r"Failed to parse (\S+) field: ")
_UNKNOWN_FIELD = re.compile(
    r'Message type "(\S+)" has no field named (".*") at "\S*"\.\s+Available Fields\(except extensions\): "\[(.*)\]"'
)
_PYTHON_REASONS = {
    r"invalid literal for int\(\) with base 10: (.*)": r"expected an integer, got \1",
    r"expected string or bytes-like object, got '\w+'": "expected a string",
    r"'\w+' object is not iterable": "expected an object",
}


def _reason(text: str) -> str:
    """The library's nested message as ``path.to.field: reason``, the form of the Avro errors."""
    path, at = [], 0
    while found := _FIELD.match(text, at):
        path.append(found[1])
        at = found.end()
    reason = text[at:].rstrip(".")
    if found := _UNKNOWN_FIELD.fullmatch(reason):
        fields = found[3].replace("'", "") or "none"
        reason = f"{found[1]} has no field named {found[2]} (its fields: {fields})"
    for pattern, plain in _PYTHON_REASONS.items():
        if found := re.fullmatch(pattern, reason):
            reason = found.expand(plain)
    return f"{'.'.join(path)}: {reason}" if path else reason


class ProtobufCodec:
    """Decodes any message of one schema, and encodes `message`, by default the first. Raises UnsupportedSchemaError."""

    def __init__(self, schema: Schema, message: str | None = None) -> None:
        self._schema = schema
        try:
            self._file = compile_schema(schema)
        except (OSError, ValueError, RecursionError) as error:  # protoc reads the texts from temporary files
            raise UnsupportedSchemaError(f"schema {schema.id} cannot be compiled: {error}") from None
        self._paths = message_paths(schema, self._file)
        self._names = messages_by_path(schema, self._file)
        self._message = chosen_message(schema, self._file, message)
        self._classes: dict[str, Any] = {}

    def decode(self, payload: bytes) -> Any:
        """The payload starts with the message path. Raises RecordError."""
        try:
            path, at = message_path(payload)
            if path not in self._names:
                raise ValueError(f"there is no message with the indexes {list(path)} in the Protobuf schema")
            message = self._class(self._names[path]).FromString(payload[at:])
            return message_to_json(message)
        except Exception as error:  # DecodeError, and several types for well-known messages without a JSON form
            raise RecordError(f"schema {self._schema.id}: {error}") from None

    def encode(self, value: Any) -> bytes:
        """The message path and the message. Raises RecordError."""
        from google.protobuf import json_format

        # ParseDict takes an empty list or string for an empty message.
        if not isinstance(value, dict) and not self._message.startswith("google.protobuf."):
            raise RecordError(f"expected an object for the message {self._message}")
        try:
            message = json_format.ParseDict(value, self._class(self._message)(), descriptor_pool=self._file.pool)
            payload = serialized(message)
        except Exception as error:  # ParseError, EncodeError, and TypeError for a value of the wrong shape
            raise RecordError(_reason(str(error))) from None
        return path_bytes(self._paths[self._message]) + payload

    def _class(self, name: str) -> Any:
        if name not in self._classes:
            from google.protobuf import message_factory

            self._classes[name] = message_factory.GetMessageClass(self._file.pool.FindMessageTypeByName(name))
        return self._classes[name]
