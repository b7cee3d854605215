"""Committed offsets as values of `__consumer_offsets`.

Version 3 is written, and with `kafka4` version 4, which has the topic id (others: `topic_id_headers.py`).
An offset with an expire timestamp always has version 1. Every version is read. The values of groups are in
`classic/stored.py`, `consumer/changes.py` and `share/changes.py`.
"""

from __future__ import annotations

from odradek.broker.coordinators.groups.group_offsets import OffsetAndMetadata
from odradek.network.protocol.messages.offset_commit_value import OffsetCommitValue

PLAIN_VERSION, TOPIC_ID_VERSION = 3, 4

_new = tuple.__new__  # a third of the time of a named tuple's constructor


def offset_value(value: OffsetAndMetadata, version: int = PLAIN_VERSION) -> bytes:
    """Value of a committed offset; an expire timestamp makes it version 1."""
    offset, leader_epoch, metadata, committed, expires, topic_id = value
    version, expires = (version, -1) if expires is None else (1, expires)
    row = offset, leader_epoch, metadata, committed, expires, topic_id
    return version.to_bytes(2) + OffsetCommitValue.encode_rows[version](row)


def decode_offset_value(value: bytes) -> OffsetAndMetadata:
    """Decode a committed offset of version 0 to 4. Raises ProtocolError for other versions and malformed values."""
    offset, leader_epoch, metadata, committed, expires, topic_id = OffsetCommitValue.row_of_versioned(value)
    fields = offset, leader_epoch, metadata, committed, None if expires == -1 else expires, topic_id
    return _new(OffsetAndMetadata, fields)
