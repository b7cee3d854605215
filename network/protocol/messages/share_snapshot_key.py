"""ShareSnapshotKey: key of a ShareSnapshotValue; the version is the record type."""

from __future__ import annotations

from odradek.network.protocol.fields import int32, string, uuid
from odradek.network.protocol.message import StoredPayload


class ShareSnapshotKey(StoredPayload, versions=(0, 0)):
    group_id: str = string("0")
    topic_id: bytes = uuid("0")
    partition: int = int32("0")
