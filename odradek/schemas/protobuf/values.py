"""The JSON form of a Protobuf message, which the command line and Spark share."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any


def message_to_json(message: Any) -> Any:
    """Protobuf's JSON mapping with the schema's field names. Raises whatever the library does."""
    from google.protobuf import json_format

    return json_format.MessageToDict(
        message,
        always_print_fields_with_no_presence=True,
        preserving_proto_field_name=True,
        descriptor_pool=message.DESCRIPTOR.file.pool,
    )


def serialized(message: Any) -> bytes:
    """Serialize a message deterministically. Raises ValueError if required fields are missing.

    They are looked up here, because the library can crash the process while it names them.
    """
    if not message.IsInitialized():
        missing = ",".join(_missing(message))
        raise ValueError(f"Message {message.DESCRIPTOR.full_name} is missing required fields: {missing}")
    return bytes(message.SerializeToString(deterministic=True))


def _missing(message: Any) -> Iterator[str]:
    yield from (each.name for each in message.DESCRIPTOR.fields if each.is_required and not message.HasField(each.name))
    for field, value in message.ListFields():
        for each in value.values() if isinstance(value, Mapping) else value if field.is_repeated else [value]:
            if hasattr(each, "IsInitialized"):
                yield from (f"{field.name}.{name}" for name in _missing(each))
