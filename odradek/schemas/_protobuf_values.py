"""The JSON form of a Protobuf message, which the command line and Spark share."""

from __future__ import annotations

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
