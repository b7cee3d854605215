"""ShareGroupTargetAssignmentMetadataKey: a record key; the version is the record type."""

from __future__ import annotations

from odradek.network.protocol.fields import string
from odradek.network.protocol.message import StoredPayload


class ShareGroupTargetAssignmentMetadataKey(StoredPayload, versions=(12, 12)):
    group_id: str = string()
