"""ShareUpdateValue: a change to the state of a share partition."""

from __future__ import annotations

from odradek.network.protocol.fields import array, int8, int16, int32, int64
from odradek.network.protocol.message import StoredPayload, Struct


class StateBatch(Struct):
    first_offset: int = int64()
    last_offset: int = int64()
    delivery_state: int = int8()
    delivery_count: int = int16()


class ShareUpdateValue(StoredPayload, versions=(0, 0), flexible=0):
    snapshot_epoch: int = int32()
    leader_epoch: int = int32()
    start_offset: int = int64()
    delivery_complete_count: int = int32(default=-1, tag=0)
    state_batches: list[StateBatch] = array(StateBatch)
