"""ShareGroupMemberMetadataKey: key of a ShareGroupMemberMetadataValue; the version is the record type."""

from __future__ import annotations

from odradek.network.protocol.fields import string
from odradek.network.protocol.message import StoredPayload


class ShareGroupMemberMetadataKey(StoredPayload, versions=(10, 10)):
    group_id: str = string()
    member_id: str = string()
