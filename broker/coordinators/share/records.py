"""The records of `__share_group_state`, in Kafka's format: ShareSnapshot, ShareUpdate, and a snapshot's tombstone."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import lru_cache
from typing import Any, NamedTuple, TypeVar

from odradek.broker.coordinators.share.persister import ShareKey, StateBatch
from odradek.network.protocol.message import payload_version
from odradek.network.protocol.messages import share_snapshot_value, share_update_value
from odradek.network.protocol.messages.share_snapshot_key import ShareSnapshotKey
from odradek.network.protocol.messages.share_update_key import ShareUpdateKey

T = TypeVar("T")

_SHORT = 128
"""Characters of a group id whose encoded keys are cached."""


class Snapshot(NamedTuple):
    """The whole state of a share partition. The timestamps differ in the snapshot of a cold partition."""

    snapshot_epoch: int
    state_epoch: int
    leader_epoch: int
    start_offset: int
    complete_count: int
    create_timestamp: int
    write_timestamp: int
    batches: Sequence[StateBatch]


class Update(NamedTuple):
    """A change since the last snapshot. A leader epoch or start offset of -1 means unchanged."""

    snapshot_epoch: int
    leader_epoch: int
    start_offset: int
    complete_count: int
    batches: Sequence[StateBatch]


Value = Snapshot | Update | None
"""None is a tombstone."""


def to_structs(batches: Iterable[StateBatch], struct: Callable[..., T]) -> list[T]:
    """Batches as the `StateBatch` struct of a record or message."""
    return [
        struct(first_offset=first, last_offset=last, delivery_state=state, delivery_count=count)
        for first, last, state, count in batches
    ]


def from_structs(structs: Iterable[Any]) -> list[StateBatch]:
    """The reverse of `to_structs`."""
    return [StateBatch(s.first_offset, s.last_offset, s.delivery_state, s.delivery_count) for s in structs]


def encode(key: ShareKey, value: Value) -> tuple[bytes, bytes | None]:
    """The key and the value of a record."""
    key_bytes = (_cached_key if len(key.group_id) <= _SHORT else _key)(key, isinstance(value, Update))
    if value is None:
        return key_bytes, None
    if isinstance(value, Update):
        return key_bytes, share_update_value.ShareUpdateValue(
            snapshot_epoch=value.snapshot_epoch,
            leader_epoch=value.leader_epoch,
            start_offset=value.start_offset,
            delivery_complete_count=value.complete_count,
            state_batches=to_structs(value.batches, share_update_value.StateBatch),
        ).encode_versioned()
    return key_bytes, share_snapshot_value.ShareSnapshotValue(
        snapshot_epoch=value.snapshot_epoch,
        state_epoch=value.state_epoch,
        leader_epoch=value.leader_epoch,
        start_offset=value.start_offset,
        delivery_complete_count=value.complete_count,
        create_timestamp=value.create_timestamp,
        write_timestamp=value.write_timestamp,
        state_batches=to_structs(value.batches, share_snapshot_value.StateBatch),
    ).encode_versioned()


def _key(key: ShareKey, is_update: bool) -> bytes:
    key_class = ShareUpdateKey if is_update else ShareSnapshotKey
    return key_class(group_id=key.group_id, topic_id=key.topic_id, partition=key.partition).encode_versioned()


_cached_key = lru_cache(maxsize=4096)(_key)


def decode(key: bytes, value: bytes | None) -> tuple[ShareKey, Value] | None:
    """Read a record; None if its type is unknown. Raises ProtocolError."""
    record_type = payload_version(key)
    stored: ShareSnapshotKey | ShareUpdateKey
    decoded: Value
    if record_type == ShareSnapshotKey.MAX_VERSION:
        stored, decoded = ShareSnapshotKey.decode_versioned(key), None if value is None else _snapshot(value)
    elif record_type == ShareUpdateKey.MAX_VERSION and value is not None:
        stored, decoded = ShareUpdateKey.decode_versioned(key), _update(value)
    else:
        return None
    return ShareKey(stored.group_id, stored.topic_id, stored.partition), decoded


def _snapshot(data: bytes) -> Snapshot:
    value = share_snapshot_value.ShareSnapshotValue.decode_versioned(data)
    return Snapshot(
        value.snapshot_epoch,
        value.state_epoch,
        value.leader_epoch,
        value.start_offset,
        value.delivery_complete_count,
        value.create_timestamp,
        value.write_timestamp,
        from_structs(value.state_batches),
    )


def _update(data: bytes) -> Update:
    value = share_update_value.ShareUpdateValue.decode_versioned(data)
    batches = from_structs(value.state_batches)
    return Update(value.snapshot_epoch, value.leader_epoch, value.start_offset, value.delivery_complete_count, batches)
