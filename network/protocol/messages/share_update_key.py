"""ShareUpdateKey: key of a ShareUpdateValue; the version is the record type."""

from __future__ import annotations

from odradek.network.protocol.fields import int32, string, uuid
from odradek.network.protocol.message import StoredPayload


class ShareUpdateKey(StoredPayload, versions=(1, 1)):
    group_id: str = string()
    topic_id: bytes = uuid()
    partition: int = int32()
