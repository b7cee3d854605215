"""Changes of a share group: each is one record of `__consumer_offsets`, and knows how to undo itself."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass

from odradek.broker.coordinators.groups.assignment.assignors.spec import Partitions
from odradek.broker.coordinators.groups.assignment.epoch_group import put_or_remove
from odradek.broker.coordinators.groups.assignment.model import CurrentAssignment, by_topic, from_topics
from odradek.broker.coordinators.groups.assignment.update import GroupChange, GroupUpdate
from odradek.broker.coordinators.groups.records import keys
from odradek.broker.coordinators.groups.records.writer import Entry
from odradek.broker.coordinators.groups.share.group import ShareGroup, ShareMember
from odradek.broker.coordinators.groups.share.ledger import Ledger, TopicEntry, Topics
from odradek.network.protocol.messages import share_group_current_member_assignment_value as current_value
from odradek.network.protocol.messages import share_group_state_partition_metadata_value as ledger_value
from odradek.network.protocol.messages import share_group_target_assignment_member_value as target_value
from odradek.network.protocol.messages.share_group_member_metadata_value import ShareGroupMemberMetadataValue
from odradek.network.protocol.messages.share_group_metadata_value import ShareGroupMetadataValue
from odradek.network.protocol.messages.share_group_target_assignment_metadata_value import (
    ShareGroupTargetAssignmentMetadataValue,
)

VALUE_VERSION = 0

Change = GroupChange[ShareGroup]


class ShareUpdate(GroupUpdate[ShareGroup]):
    """One atomic change of a share group."""

    def _same_epoch(self) -> Change:
        return SetEpoch(self.group.epoch, self.group.metadata_hash)


@dataclass(frozen=True, slots=True)
class SetEpoch:
    """The group's epoch."""

    epoch: int
    metadata_hash: int

    def apply(self, group: ShareGroup) -> Change:
        before = SetEpoch(group.epoch, group.metadata_hash)
        group.epoch, group.metadata_hash = self.epoch, self.metadata_hash
        return before

    def record(self, group_id: str) -> Entry:
        value = ShareGroupMetadataValue(epoch=self.epoch, metadata_hash=self.metadata_hash)
        return keys.share(keys.SHARE_EPOCH, group_id), value.encode_versioned(VALUE_VERSION)


@dataclass(frozen=True, slots=True)
class SetTargetEpoch:
    """The epoch at which the target assignment was made, and when, in ms."""

    epoch: int
    timestamp: int

    def apply(self, group: ShareGroup) -> Change:
        before = SetTargetEpoch(group.target_epoch, group.target_timestamp)
        group.target_epoch, group.target_timestamp = self.epoch, self.timestamp
        return before

    def record(self, group_id: str) -> Entry:
        value = ShareGroupTargetAssignmentMetadataValue(
            assignment_epoch=self.epoch, assignment_timestamp=self.timestamp
        )
        return keys.share(keys.SHARE_TARGET_EPOCH, group_id), value.encode_versioned(VALUE_VERSION)


@dataclass(frozen=True, slots=True)
class SetMember:
    """A member and its subscription; None removes it."""

    member_id: str
    member: ShareMember | None

    def apply(self, group: ShareGroup) -> Change:
        return SetMember(self.member_id, put_or_remove(group.members, self.member_id, self.member))

    def record(self, group_id: str) -> Entry:
        key, member = keys.share(keys.SHARE_MEMBER, group_id, self.member_id), self.member
        if member is None:
            return key, None
        value = ShareGroupMemberMetadataValue(
            rack_id=member.rack_id,
            client_id=member.client_id,
            client_host=member.client_host,
            subscribed_topic_names=sorted(member.topics),
        )
        return key, value.encode_versioned(VALUE_VERSION)


@dataclass(frozen=True, slots=True)
class SetTarget:
    """What a member should have; None forgets it."""

    member_id: str
    target: Partitions | None

    def apply(self, group: ShareGroup) -> Change:
        return SetTarget(self.member_id, put_or_remove(group.targets, self.member_id, self.target))

    def record(self, group_id: str) -> Entry:
        key = keys.share(keys.SHARE_TARGET, group_id, self.member_id)
        if self.target is None:
            return key, None
        value = target_value.ShareGroupTargetAssignmentMemberValue(
            topic_partitions=[
                target_value.TopicPartition(topic_id=topic_id, partitions=partitions)
                for topic_id, partitions in by_topic(self.target).items()
            ]
        )
        return key, value.encode_versioned(VALUE_VERSION)


@dataclass(frozen=True, slots=True)
class SetCurrent:
    """What a member has; None forgets it."""

    member_id: str
    current: CurrentAssignment | None

    def apply(self, group: ShareGroup) -> Change:
        return SetCurrent(self.member_id, put_or_remove(group.assignments, self.member_id, self.current))

    def record(self, group_id: str) -> Entry:
        key, current = keys.share(keys.SHARE_CURRENT, group_id, self.member_id), self.current
        if current is None:
            return key, None
        value = current_value.ShareGroupCurrentMemberAssignmentValue(
            member_epoch=current.epoch,
            previous_member_epoch=current.previous_epoch,
            state=current.state,
            assigned_partitions=[
                current_value.TopicPartitions(topic_id=topic_id, partitions=partitions)
                for topic_id, partitions in by_topic(current.assigned).items()
            ],
        )
        return key, value.encode_versioned(VALUE_VERSION)


@dataclass(frozen=True, slots=True)
class SetLedger:
    """Which partitions have state. The next heartbeat looks at what can be assigned."""

    ledger: Ledger

    def apply(self, group: ShareGroup) -> Change:
        before, group.ledger = group.ledger, self.ledger
        group.seen_layout = None
        return SetLedger(before)

    def record(self, group_id: str) -> Entry:
        value = ledger_value.ShareGroupStatePartitionMetadataValue(
            initializing_topics=_stored(self.ledger.initializing),
            initialized_topics=_stored(self.ledger.initialized),
            deleting_topics=[
                ledger_value.TopicInfo(topic_id=topic_id, topic_name=name)
                for topic_id, name in self.ledger.deleting.items()
            ],
        )
        return keys.share(keys.SHARE_PARTITIONS, group_id), value.encode_versioned(VALUE_VERSION)


def decode(version: int, member_id: str, value: bytes) -> Change:
    """The change of a stored record, by the version of its key. Raises ProtocolError."""
    return _DECODERS[version](member_id, value)


def _stored(topics: Topics) -> list[ledger_value.TopicPartitionsInfo]:
    return [
        ledger_value.TopicPartitionsInfo(topic_id=topic_id, topic_name=name, partitions=sorted(partitions))
        for topic_id, (name, partitions) in topics.items()
    ]


def _topics(stored: Iterable[ledger_value.TopicPartitionsInfo]) -> Topics:
    return {each.topic_id: TopicEntry(each.topic_name, frozenset(each.partitions)) for each in stored}


def _decode_epoch(_: str, value: bytes) -> Change:
    stored = ShareGroupMetadataValue.decode_versioned(value)
    return SetEpoch(stored.epoch, stored.metadata_hash)


def _decode_target_epoch(_: str, value: bytes) -> Change:
    stored = ShareGroupTargetAssignmentMetadataValue.decode_versioned(value)
    return SetTargetEpoch(stored.assignment_epoch, stored.assignment_timestamp)


def _decode_member(member_id: str, value: bytes) -> Change:
    stored = ShareGroupMemberMetadataValue.decode_versioned(value)
    topics = frozenset(stored.subscribed_topic_names)
    return SetMember(member_id, ShareMember(stored.rack_id, stored.client_id, stored.client_host, topics))


def _decode_target(member_id: str, value: bytes) -> Change:
    stored = target_value.ShareGroupTargetAssignmentMemberValue.decode_versioned(value)
    return SetTarget(member_id, from_topics(stored.topic_partitions))


def _decode_current(member_id: str, value: bytes) -> Change:
    stored = current_value.ShareGroupCurrentMemberAssignmentValue.decode_versioned(value)
    assigned = from_topics(stored.assigned_partitions)
    return SetCurrent(
        member_id, CurrentAssignment(stored.member_epoch, stored.previous_member_epoch, assigned=assigned)
    )


def _decode_ledger(_: str, value: bytes) -> Change:
    stored = ledger_value.ShareGroupStatePartitionMetadataValue.decode_versioned(value)
    deleting = {each.topic_id: each.topic_name for each in stored.deleting_topics}
    return SetLedger(Ledger(_topics(stored.initializing_topics), _topics(stored.initialized_topics), deleting))


_DECODERS: dict[int, Callable[[str, bytes], Change]] = {
    keys.SHARE_MEMBER: _decode_member,
    keys.SHARE_EPOCH: _decode_epoch,
    keys.SHARE_TARGET_EPOCH: _decode_target_epoch,
    keys.SHARE_TARGET: _decode_target,
    keys.SHARE_CURRENT: _decode_current,
    keys.SHARE_PARTITIONS: _decode_ledger,
}
KEY_VERSIONS = frozenset(_DECODERS)
