"""ShareGroupStatePartitionMetadataKey: a record key; the version is the record type."""

from __future__ import annotations

from odradek.network.protocol.fields import string
from odradek.network.protocol.message import StoredPayload


class ShareGroupStatePartitionMetadataKey(StoredPayload, versions=(15, 15)):
    group_id: str = string()
