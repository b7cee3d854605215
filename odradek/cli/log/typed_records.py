"""Records whose key starts with a record type, as the JSON of Kafka's dump tool.

Those are the records of share groups and of the consumer protocol in `__consumer_offsets`, and all of
`__share_group_state`.
"""

from __future__ import annotations

import base64
import importlib
from collections.abc import Mapping
from typing import Any, NamedTuple

from odradek.network.protocol import uuids
from odradek.network.protocol.fields import Field
from odradek.network.protocol.message import StoredPayload, payload_version


class RecordType(NamedTuple):
    """The classes of a record's key and value."""

    key: type[StoredPayload]
    value: type[StoredPayload]


def _record_types(*names: str) -> Mapping[int, RecordType]:
    """By type number. `a_b` stands for the messages `a_b_key.ABKey` and `a_b_value.ABValue`."""
    found = [RecordType(_payload(f"{name}_key"), _payload(f"{name}_value")) for name in names]
    return {each.key.MAX_VERSION: each for each in found}


def _payload(name: str) -> type[StoredPayload]:
    module = importlib.import_module(f"odradek.network.protocol.messages.{name}")
    found: type[StoredPayload] = getattr(module, name.title().replace("_", ""))
    return found


GROUP_RECORDS = _record_types(
    "consumer_group_metadata",
    "consumer_group_partition_metadata",
    "consumer_group_member_metadata",
    "consumer_group_target_assignment_metadata",
    "consumer_group_target_assignment_member",
    "consumer_group_current_member_assignment",
    "consumer_group_regular_expression",
    "share_group_member_metadata",
    "share_group_metadata",
    "share_group_target_assignment_metadata",
    "share_group_target_assignment_member",
    "share_group_current_member_assignment",
    "share_group_state_partition_metadata",
)
SHARE_STATE_RECORDS = _record_types("share_snapshot", "share_update")


def as_json(kind: type[StoredPayload], data: bytes) -> dict[str, Any]:
    """The fields of a key or value, without tagged ones that have their default. Raises ProtocolError."""
    return _struct(kind.decode_versioned(data), payload_version(data))


def _struct(struct: Any, version: int) -> dict[str, Any]:
    found = {}
    for field in struct.FIELDS:
        value = getattr(struct, field.name)
        if version in field.versions and (field.tag is None or value != getattr(type(struct)(), field.name)):
            first, *rest = field.name.split("_")
            found[first + "".join(map(str.title, rest))] = _value(field, value, version)
    return found


def _value(field: Field, value: Any, version: int) -> Any:
    if value is None:
        return None
    if field.element is not None:
        return [_value(field.element, each, version) for each in value]
    if field.kind == "struct":
        return _struct(value, version)
    if field.kind == "uuid":
        return uuids.to_text(value)
    return base64.b64encode(value).decode() if field.kind == "bytes" else value
