"""ShareGroupTargetAssignmentMemberValue: a share group member's target assignment."""

from __future__ import annotations

from odradek.network.protocol.fields import array, int32, uuid
from odradek.network.protocol.message import StoredPayload, Struct


class TopicPartition(Struct):
    topic_id: bytes = uuid()
    partitions: list[int] = array(int32)


class ShareGroupTargetAssignmentMemberValue(StoredPayload, versions=(0, 0), flexible=0):
    topic_partitions: list[TopicPartition] = array(TopicPartition)
