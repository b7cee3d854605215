"""ShareGroupMetadataKey: key of a ShareGroupMetadataValue; the version is the record type."""

from __future__ import annotations

from odradek.network.protocol.fields import string
from odradek.network.protocol.message import StoredPayload


class ShareGroupMetadataKey(StoredPayload, versions=(11, 11)):
    group_id: str = string()
