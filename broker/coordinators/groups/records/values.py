"""Committed offsets as values of `__consumer_offsets`.

Version 3 is written, and with `kafka4` version 4, which has the topic id. An offset with an expire timestamp always has
version 1, and older inter-broker protocol versions write what their brokers can read. Every version is read. The values
of groups are in `classic/stored.py`, `consumer/changes.py` and `share/changes.py`.
"""

from __future__ import annotations

import struct

from odradek.broker.coordinators.groups.group_offsets import OffsetAndMetadata
from odradek.network.protocol.errors import ProtocolError
from odradek.network.protocol.messages.offset_commit_value import OffsetCommitValue
from odradek.network.protocol.uuids import ZERO_UUID

TOPIC_ID_VERSION = 4

_OFFSET_HEAD = struct.Struct(">hqih")
_OFFSET_HEAD_V1 = struct.Struct(">hqh")
_OFFSET_HEAD_V4 = struct.Struct(">hqiB")
_TOPIC_ID_TAG = b"\1\0\x10"
"""The count of tagged fields, and the tag and the size of the topic id."""
_INT64 = struct.Struct(">q")
_INT64_PAIR = struct.Struct(">qq")


def offset_value(value: OffsetAndMetadata, version: int = 3) -> bytes:
    """Value of a committed offset; an expire timestamp makes it version 1."""
    if value.expire_timestamp is not None:
        version = 1
    metadata = value.metadata.encode("utf-8", "surrogatepass")
    if version == TOPIC_ID_VERSION:
        if len(metadata) < 127 and value.topic_id != ZERO_UUID:
            head = _OFFSET_HEAD_V4.pack(version, value.offset, value.leader_epoch, len(metadata) + 1)
            return head + metadata + _INT64.pack(value.commit_timestamp) + _TOPIC_ID_TAG + value.topic_id
        return OffsetCommitValue(
            offset=value.offset,
            leader_epoch=value.leader_epoch,
            metadata=value.metadata,
            commit_timestamp=value.commit_timestamp,
            topic_id=value.topic_id,
        ).encode_versioned(version)
    if version == 3:
        head = _OFFSET_HEAD.pack(3, value.offset, value.leader_epoch, len(metadata))
        return head + metadata + _INT64.pack(value.commit_timestamp)
    head = _OFFSET_HEAD_V1.pack(version, value.offset, len(metadata))
    if version == 2:
        return head + metadata + _INT64.pack(value.commit_timestamp)
    expire = -1 if value.expire_timestamp is None else value.expire_timestamp
    return head + metadata + _INT64_PAIR.pack(value.commit_timestamp, expire)


def decode_offset_value(value: bytes) -> OffsetAndMetadata:
    """Any of the versions 0 to 4. Raises ProtocolError for others, and for what is none."""
    if value[:2] == b"\x00\x03" and len(value) >= 24:
        _, offset, epoch, length = _OFFSET_HEAD.unpack_from(value)
        end = 16 + length
        if length >= 0 and end + 8 == len(value):
            return OffsetAndMetadata(offset, epoch, _text(value[16:end]), _INT64.unpack_from(value, end)[0])
    if value[:2] == b"\x00\x04" and len(value) >= 42:
        _, offset, epoch, length = _OFFSET_HEAD_V4.unpack_from(value)
        end = 14 + length
        if 0 < length < 128 and value[end + 8 : -16] == _TOPIC_ID_TAG:
            (timestamp,) = _INT64.unpack_from(value, end)
            return OffsetAndMetadata(offset, epoch, _text(value[15:end]), timestamp, None, bytes(value[-16:]))
    decoded = OffsetCommitValue.decode_versioned(value)
    expire = decoded.expire_timestamp
    return OffsetAndMetadata(
        decoded.offset,
        decoded.leader_epoch,
        decoded.metadata,
        decoded.commit_timestamp,
        None if expire == -1 else expire,
        bytes(decoded.topic_id),
    )


def _text(metadata: bytes) -> str:
    try:
        return str(metadata, "utf-8")
    except UnicodeDecodeError as error:
        raise ProtocolError(f"the offset metadata is not valid text: {error}") from None
