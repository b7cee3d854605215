"""ShareGroupTargetAssignmentMetadataValue: the epoch of a share group's target assignment."""

from __future__ import annotations

from odradek.network.protocol.fields import int32, int64
from odradek.network.protocol.message import StoredPayload


class ShareGroupTargetAssignmentMetadataValue(StoredPayload, versions=(0, 0), flexible=0):
    assignment_epoch: int = int32()
    assignment_timestamp: int = int64(tag=0)
