"""Texts of the records in the internal topics, as Kafka's dump tool prints them.

Records whose key starts with a record type are printed as JSON: those of share groups and of the consumer protocol in
`__consumer_offsets`, and all of `__share_group_state`.
"""

from __future__ import annotations

import base64
import importlib
import json
from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple, Protocol

from odradek.log.records.record import Record
from odradek.network.protocol import uuids
from odradek.network.protocol.errors import ProtocolError
from odradek.network.protocol.fields import Field
from odradek.network.protocol.message import StoredPayload, payload_version
from odradek.network.protocol.messages.consumer_protocol_assignment import ConsumerProtocolAssignment
from odradek.network.protocol.messages.consumer_protocol_subscription import ConsumerProtocolSubscription
from odradek.network.protocol.messages.group_metadata_key import GroupMetadataKey
from odradek.network.protocol.messages.group_metadata_value import GroupMetadataValue, MemberMetadata
from odradek.network.protocol.messages.offset_commit_key import OffsetCommitKey
from odradek.network.protocol.messages.offset_commit_value import OffsetCommitValue
from odradek.network.protocol.messages.transaction_log_key import TransactionLogKey
from odradek.network.protocol.messages.transaction_log_value import TransactionLogValue
from odradek.network.protocol.uuids import ZERO_UUID, to_text

DELETE = "<DELETE>"
_GROUP_KEY = 2
_TRANSACTION_STATES = (
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "CompleteCommit",
    "CompleteAbort",
    "Dead",
    "PrepareEpochFence",
)


def offsets_decoder(record: Record) -> tuple[str | None, str | None]:
    """Key and payload of a record of `__consumer_offsets`."""
    if record.key is None:
        return "<NULL>", None
    try:
        version = payload_version(record.key)
        if version < _GROUP_KEY:
            offset_key = OffsetCommitKey.decode_versioned(record.key)
            data: dict[str, Any] = {
                "group": offset_key.group,
                "topic": offset_key.topic,
                "partition": offset_key.partition,
            }
            value = _offset_value
        elif version == _GROUP_KEY:
            data = {"group": GroupMetadataKey.decode_versioned(record.key).group}
            value = _group_value
        else:
            return _typed(record, _GROUP_RECORDS)
        key = _json({"type": str(version), "data": data})
        if record.value is None:
            return key, DELETE
        return key, _json({"version": str(payload_version(record.value)), "data": value(record.value)})
    except ProtocolError as error:
        return f"<unreadable: {error}>", None


def share_state_decoder(record: Record) -> tuple[str | None, str | None]:
    """Key and payload of a record of `__share_group_state`."""
    return _typed(record, _SHARE_STATE_RECORDS)


def _typed(record: Record, types: Mapping[int, _RecordType]) -> tuple[str | None, str | None]:
    if record.key is None:
        return "<NULL>", None
    try:
        number = payload_version(record.key)
        if number not in types:
            return f"unknown::version={number}", None
        key = _json({"type": str(number), "data": _as_json(types[number].key, record.key)})
        if record.value is None:
            return key, DELETE
        data = _as_json(types[number].value, record.value)
        return key, _json({"version": str(payload_version(record.value)), "data": data})
    except ProtocolError as error:
        return f"<unreadable: {error}>", None


def _offset_value(data: bytes) -> dict[str, Any]:
    version = payload_version(data)
    value = OffsetCommitValue.decode_versioned(data)
    fields: dict[str, Any] = {"offset": value.offset}
    if version >= 3:
        fields["leaderEpoch"] = value.leader_epoch
    fields |= {"metadata": value.metadata, "commitTimestamp": value.commit_timestamp}
    if version == 1:
        fields["expireTimestamp"] = value.expire_timestamp
    if value.topic_id != ZERO_UUID:
        fields["topicId"] = to_text(value.topic_id)
    return fields


def _group_value(data: bytes) -> dict[str, Any]:
    version = payload_version(data)
    value = GroupMetadataValue.decode_versioned(data)
    fields: dict[str, Any] = {
        "protocolType": value.protocol_type,
        "generation": value.generation,
        "protocol": value.protocol,
        "leader": value.leader,
    }
    if version >= 2:
        fields["currentStateTimestamp"] = value.current_state_timestamp
    consumers = value.protocol_type == "consumer"
    fields["members"] = [_member(member, version, consumers) for member in value.members]
    return fields


def _member(member: MemberMetadata, version: int, consumers: bool) -> dict[str, Any]:
    fields: dict[str, Any] = {"memberId": member.member_id}
    if version >= 3:
        fields["groupInstanceId"] = member.group_instance_id
    fields |= {"clientId": member.client_id, "clientHost": member.client_host}
    if version >= 1:
        fields["rebalanceTimeout"] = member.rebalance_timeout
    fields["sessionTimeout"] = member.session_timeout
    subscription, assignment = bytes(member.subscription), bytes(member.assignment)
    try:
        if not consumers:
            raise ProtocolError("not a consumer group")
        fields["subscription"] = _subscription(subscription)
        fields["assignment"] = _assignment(assignment)
    except ProtocolError:
        fields |= {"subscription": _base64(subscription), "assignment": _base64(assignment)}
    return fields


def _subscription(data: bytes) -> dict[str, Any] | str:
    if not data:
        return ""
    value = ConsumerProtocolSubscription.decode_versioned(data)
    return {
        "topics": value.topics,
        "userData": _base64(value.user_data),
        "ownedPartitions": _partitions(value.owned_partitions),
        "generationId": value.generation_id,
        "rackId": value.rack_id or "",
    }


def _assignment(data: bytes) -> dict[str, Any] | str:
    if not data:
        return ""
    value = ConsumerProtocolAssignment.decode_versioned(data)
    return {"assignedPartitions": _partitions(value.assigned_partitions), "userData": _base64(value.user_data)}


class _TopicPartitions(Protocol):
    topic: str
    partitions: list[int]


def _partitions(found: Iterable[_TopicPartitions]) -> list[dict[str, Any]]:
    return [{"topic": one.topic, "partitions": one.partitions} for one in found]


def _base64(data: bytes | memoryview | None) -> str:
    return "" if data is None else base64.b64encode(data).decode()


def transaction_log_decoder(record: Record) -> tuple[str | None, str | None]:
    """Key and payload of a record of `__transaction_state`."""
    if record.key is None:
        return "<NULL>", None
    try:
        if payload_version(record.key) != 0:
            return f"unknown::version={payload_version(record.key)}", None
        key = f"transaction_metadata::transactionalId={TransactionLogKey.decode_versioned(record.key).transactional_id}"
        if record.value is None:
            return key, DELETE
        value = TransactionLogValue.decode_versioned(record.value)
    except ProtocolError as error:
        return f"<unreadable: {error}>", None
    status = value.transaction_status
    state = _TRANSACTION_STATES[status] if 0 <= status < len(_TRANSACTION_STATES) else f"unknown({status})"
    partitions = [
        f"{one.topic}-{partition}" for one in value.transaction_partitions or () for partition in one.partition_ids
    ]
    return key, (
        f"producerId:{value.producer_id},producerEpoch:{value.producer_epoch},state={state},"
        f"partitions=[{','.join(partitions)}],"
        f"txnLastUpdateTimestamp={value.transaction_last_update_timestamp_ms},"
        f"txnTimeoutMs={value.transaction_timeout_ms}"
    )


def _json(value: Any) -> str:
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"))


class _RecordType(NamedTuple):
    """The classes of a record's key and value."""

    key: type[StoredPayload]
    value: type[StoredPayload]


def _record_types(*names: str) -> Mapping[int, _RecordType]:
    """Return the named record types by their numbers. `a_b` stands for `a_b_key.ABKey` and `a_b_value.ABValue`."""
    found = [_RecordType(_payload(f"{name}_key"), _payload(f"{name}_value")) for name in names]
    return {each.key.MAX_VERSION: each for each in found}


def _payload(name: str) -> type[StoredPayload]:
    module = importlib.import_module(f"odradek.network.protocol.messages.{name}")
    found: type[StoredPayload] = getattr(module, name.title().replace("_", ""))
    return found


_GROUP_RECORDS = _record_types(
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
_SHARE_STATE_RECORDS = _record_types("share_snapshot", "share_update")


def _as_json(kind: type[StoredPayload], data: bytes) -> dict[str, Any]:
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
