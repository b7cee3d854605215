"""ShareGroupMemberMetadataValue: a member of a share group."""

from __future__ import annotations

from odradek.network.protocol.fields import array, string
from odradek.network.protocol.message import StoredPayload


class ShareGroupMemberMetadataValue(StoredPayload, versions=(0, 0), flexible=0):
    rack_id: str | None = string(nullable="0+")
    client_id: str = string()
    client_host: str = string()
    subscribed_topic_names: list[str] = array(string)
