"""ShareGroupCurrentMemberAssignmentKey: a record key; the version is the record type."""

from __future__ import annotations

from odradek.network.protocol.fields import string
from odradek.network.protocol.message import StoredPayload


class ShareGroupCurrentMemberAssignmentKey(StoredPayload, versions=(14, 14)):
    group_id: str = string()
    member_id: str = string()
