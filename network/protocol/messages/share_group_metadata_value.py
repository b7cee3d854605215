"""ShareGroupMetadataValue: a share group."""

from __future__ import annotations

from odradek.network.protocol.fields import int32, int64
from odradek.network.protocol.message import StoredPayload


class ShareGroupMetadataValue(StoredPayload, versions=(0, 0), flexible=0):
    epoch: int = int32()
    metadata_hash: int = int64()
