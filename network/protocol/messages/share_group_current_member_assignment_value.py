"""ShareGroupCurrentMemberAssignmentValue: a share group member's current assignment."""

from __future__ import annotations

from odradek.network.protocol.fields import array, int8, int32, uuid
from odradek.network.protocol.message import StoredPayload, Struct


class TopicPartitions(Struct):
    topic_id: bytes = uuid()
    partitions: list[int] = array(int32)


class ShareGroupCurrentMemberAssignmentValue(StoredPayload, versions=(0, 0), flexible=0):
    member_epoch: int = int32()
    previous_member_epoch: int = int32()
    state: int = int8()
    assigned_partitions: list[TopicPartitions] = array(TopicPartitions)
