"""The record keys of each type of group, and how its groups are rebuilt from the last value of each key."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from typing import NamedTuple

from odradek.broker.coordinators.groups.assignment.update import E, GroupChange
from odradek.broker.coordinators.groups.consumer import changes as consumer_changes
from odradek.broker.coordinators.groups.consumer.group import ConsumerGroup
from odradek.broker.coordinators.groups.group import Group
from odradek.broker.coordinators.groups.records import keys, values
from odradek.broker.coordinators.groups.share import changes as share_changes
from odradek.broker.coordinators.groups.share.group import ShareGroup
from odradek.timer.clock import Clock


class LiveRecord(NamedTuple):
    """The last record of a key, unless that is a tombstone."""

    offset: int
    key: bytes
    value: bytes


Loaded = Iterator[tuple[int, Group]]
"""Groups, each with the offset of the record that says that it exists."""


class StoredType(NamedTuple):
    """How one type of group is stored. `load` raises ProtocolError."""

    key_versions: Collection[int]
    load: Callable[[Iterable[LiveRecord], Clock], Loaded]


def _load_classic(records: Iterable[LiveRecord], clock: Clock) -> Loaded:
    for offset, key, value in records:
        yield offset, values.decode_group_value(keys.decode_classic_group(key), value, clock)


def _load_consumer(records: Iterable[LiveRecord], clock: Clock) -> Loaded:
    for offset, group in _replay(records, ConsumerGroup, consumer_changes.decode, keys.EPOCH):
        group.forget_strangers()
        yield offset, group


def _load_share(records: Iterable[LiveRecord], clock: Clock) -> Loaded:
    return _replay(records, ShareGroup, share_changes.decode, keys.SHARE_EPOCH)


def _replay(
    records: Iterable[LiveRecord],
    make: Callable[[str], E],
    decode: Callable[[int, str, bytes], GroupChange[E]],
    epoch_version: int,
) -> Iterator[tuple[int, E]]:
    """Records of a group without an epoch are the remains of one that was deleted."""
    epochs: dict[str, int] = {}
    made: dict[str, E] = {}
    for offset, key, value in records:
        version, group_id, second = keys.decode_consumer(key)
        if group_id not in made:
            made[group_id] = make(group_id)
        decode(version, second, value).apply(made[group_id])
        if version == epoch_version:
            epochs[group_id] = offset
    return ((offset, made[group_id]) for group_id, offset in epochs.items())


STORED_TYPES = (
    StoredType(keys.CONSUMER_VERSIONS, _load_consumer),
    StoredType((keys.CLASSIC_GROUP,), _load_classic),
    StoredType(share_changes.KEY_VERSIONS, _load_share),
)
