"""Bugs in what coordinators store and in how brokers treat restarted members and recreated topics."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from odradek.broker.cluster.metadata_cache import MetadataCache
from odradek.broker.coordinators.groups.consumer import changes, membership
from odradek.broker.coordinators.groups.group_offsets import GroupOffsets
from odradek.broker.coordinators.groups.offsets.topic_ids import TopicIds
from odradek.broker.coordinators.groups.records import keys
from odradek.broker.coordinators.transactions import records
from odradek.network.protocol.errors import ApiError, ErrorCode
from tests.simulation.invariants import Invariant
from tests.simulation.planted import Mutations, Patch

MUTATIONS = Mutations()
mutation = MUTATIONS.add


@mutation(Invariant.REPLAY)
def deleted_pending_offsets_get_no_tombstone(patch: Patch) -> None:
    real = GroupOffsets.remove

    def remove(self: GroupOffsets, partitions: Any) -> Any:
        committed = set(self.committed)
        return {partition: value for partition, value in real(self, partitions).items() if partition in committed}

    patch.setattr(GroupOffsets, "remove", remove)


@mutation(Invariant.REPLAY)
def the_transaction_version_is_not_stored(patch: Patch) -> None:
    real = records.encode_value
    patch.setattr(records, "encode_value", lambda values, version: real(values, records.VALUE_VERSION))


@mutation(Invariant.REPLAY)
def instance_ids_are_not_loaded(patch: Patch) -> None:
    real = changes._DECODERS[keys.MEMBER]

    def decode(member_id: str, value: bytes) -> Any:
        return changes.SetMember(member_id, replace(real(member_id, value).subscription, instance_id=None))

    patch.setitem(changes._DECODERS, keys.MEMBER, decode)


@mutation(Invariant.TOPIC_IDENTITY, caught_by="recreation")
def offsets_are_known_by_topic_name(patch: Patch) -> None:
    """They are removed only by a coordinator that sees the deletion."""
    patch.setattr(TopicIds, "review", lambda self, groups, partition, leader_epoch: None)
    patch.setattr(TopicIds, "stale_test", lambda self: lambda partition, value: False)


@mutation(Invariant.KNOWN_TOPICS, caught_by="controller restarts")
def a_starting_broker_knows_no_topics(patch: Patch) -> None:
    patch.setattr(MetadataCache, "add_provisional", lambda self, stored: None)


@mutation(Invariant.STATIC_MEMBERSHIP)
def a_closed_classic_member_keeps_its_instance_id(patch: Patch) -> None:
    real = membership.enter

    def enter(group: Any, update: Any, member_id: str, instance_id: str | None, owned: Any) -> Any:
        known = group.static_members.get(instance_id)
        if known is not None and group.members[known].classic is not None:
            raise ApiError(ErrorCode.UNRELEASED_INSTANCE_ID)
        return real(group, update, member_id, instance_id, owned)

    patch.setattr(membership, "enter", enter)
