"""A group of the consumer protocol: what its records say. All access is under `lock`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from enum import Enum

from odradek.broker.coordinators.groups.assignment.assignors.spec import Partitions, TopicIdPartition
from odradek.broker.coordinators.groups.assignment.epoch_group import EpochGroup, put_or_remove
from odradek.broker.coordinators.groups.assignment.model import (
    CurrentAssignment,
    MemberState,
    ResolvedRegex,
    Subscription,
    TopicMetadata,
)
from odradek.broker.coordinators.groups.group import Group, GroupBase, GroupType
from odradek.broker.coordinators.groups.group_offsets import Committer, commit_timestamp
from odradek.broker.coordinators.groups.records import keys
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.timer.clock import Clock


class ConsumerGroupState(Enum):
    """A state and its name on the wire.

    Nothing sets them: each follows from what the group holds, the first row that fits.

    | state | when |
    |---|---|
    | Dead | unloaded, deleted or replaced |
    | Empty | no members |
    | Assigning | the group's epoch is ahead of the target assignment's |
    | Reconciling | a member is not STABLE at the epoch of the target assignment |
    | Stable | else |
    """

    EMPTY = "Empty"
    ASSIGNING = "Assigning"
    RECONCILING = "Reconciling"
    STABLE = "Stable"
    DEAD = "Dead"


class ConsumerGroup(GroupBase, EpochGroup):
    """The members, subscriptions and assignments of a group of the consumer protocol.

    Only the changes of `changes.py` alter what is stored; they go through the `put_` methods.

    `owners` tells who holds a partition, assigned or not given up yet.
    """

    type = GroupType.CONSUMER

    def __init__(self, group_id: str, successor_of: Group | None = None) -> None:
        super().__init__(group_id, successor_of)
        self.topics: Mapping[str, TopicMetadata] = {}
        self.members: dict[str, Subscription] = {}
        self.static_members: dict[str, str] = {}
        self.regexes: dict[str, ResolvedRegex] = {}
        self.owners: dict[TopicIdPartition, str] = {}
        # Not stored: whether a record of the classic group that it was is still to be deleted.
        self.classic_record_stands = successor_of is not None and bool(successor_of.record_keys())
        # Not stored: the version of the ACLs that the regexes were matched under, and when they are due again.
        self.seen_acls = 0
        self.regex_refresh_ms = 0
        self._subscribers: Counter[str] = Counter()
        self._regex_users: Counter[str] = Counter()
        self._votes: Counter[str] = Counter()

    @classmethod
    def make(cls, group_id: str, clock: Clock, successor_of: Group | None = None) -> ConsumerGroup:
        return cls(group_id, successor_of)

    # --- what is stored ---

    def put_member(self, member_id: str, subscription: Subscription | None) -> Subscription | None:
        """Set (or with None remove) who a member is; returns what was there."""
        before = put_or_remove(self.members, member_id, subscription)
        if before is not None:
            _uncount(self._subscribers, before.topics)
            _uncount(self._regex_users, [before.regex] if before.regex else ())
            _uncount(self._votes, [before.assignor] if before.assignor else ())
            if before.instance_id is not None and self.static_members.get(before.instance_id) == member_id:
                del self.static_members[before.instance_id]
        if subscription is None:
            return before
        self._subscribers.update(subscription.topics)
        if subscription.regex:
            self._regex_users[subscription.regex] += 1
        if subscription.assignor:
            self._votes[subscription.assignor] += 1
        if subscription.instance_id is not None:
            self.static_members[subscription.instance_id] = member_id
        return before

    def put_current(self, member_id: str, current: CurrentAssignment | None) -> CurrentAssignment | None:
        """Set what a member has; returns what was there."""
        before = put_or_remove(self.assignments, member_id, current)
        for partition in before.held if before is not None else ():
            if self.owners.get(partition) == member_id:
                del self.owners[partition]
        for partition in current.held if current is not None else ():
            self.owners[partition] = member_id
        return before

    def put_target(self, member_id: str, target: Partitions | None) -> Partitions | None:
        """Set what a member should have; returns what was there."""
        return put_or_remove(self.targets, member_id, target)

    def put_regex(self, regex: str, resolved: ResolvedRegex | None) -> ResolvedRegex | None:
        """Set the topics of a regular expression; returns what was there."""
        return put_or_remove(self.regexes, regex, resolved)

    def record_keys(self) -> list[bytes]:
        group_id = self.group_id
        if not self.epoch:
            return [keys.classic_group(group_id)] if self.classic_record_stands else []
        return [
            *(keys.current(group_id, member_id) for member_id in self.assignments),
            *(keys.target(group_id, member_id) for member_id in self.targets),
            keys.target_epoch(group_id),
            *(keys.member(group_id, member_id) for member_id in self.members),
            *(keys.regex(group_id, regex) for regex in self.regexes),
            keys.topics(group_id),
            keys.epoch(group_id),
        ]

    def forget_strangers(self) -> None:
        """Drop what is known of ids that are not members: remains of members whose tombstones are incomplete."""
        for member_id in self.targets.keys() - self.members.keys():
            self.put_target(member_id, None)
        for member_id in self.assignments.keys() - self.members.keys():
            self.put_current(member_id, None)

    # --- what follows from it ---

    def is_free(self, partition: TopicIdPartition) -> bool:
        """Whether nobody holds the partition."""
        return partition not in self.owners

    def is_reconciled(self, member_id: str) -> bool:
        """Whether a member has what it should have."""
        current = self.current(member_id)
        return current.state is MemberState.STABLE and current.epoch == self.target_epoch

    @property
    def weight(self) -> int:
        return len(self.members) + sum(topic.partitions for topic in self.topics.values())

    def uses_regex(self, regex: str) -> bool:
        return regex in self._regex_users

    @property
    def regexes_in_use(self) -> list[str]:
        return list(self._regex_users)

    def topics_of(self, member_id: str) -> frozenset[str]:
        """Names that a member subscribes to, those that its regular expression matches included."""
        subscription = self.members[member_id]
        resolved = self.regexes.get(subscription.regex) if subscription.regex else None
        return subscription.topics if resolved is None else subscription.topics | resolved.topics

    def topic_ids_of(self, member_id: str) -> frozenset[bytes]:
        """Those of `topics_of` that exist."""
        return frozenset(self.topics[name].topic_id for name in self.topics_of(member_id) if name in self.topics)

    def subscribed_topics(self) -> set[str]:
        """Names that any member subscribes to, whether they exist or not."""
        names = set(self._subscribers)
        for regex in self._regex_users:
            resolved = self.regexes.get(regex)
            if resolved is not None:
                names |= resolved.topics
        return names

    def is_subscribed_to(self, topic: str) -> bool:
        if topic in self._subscribers:
            return True
        return any(topic in self.regexes[regex].topics for regex in self._regex_users if regex in self.regexes)

    def preferred_assignor(self, default: str) -> str:
        """The assignor that most members name; of several the first by name."""
        votes = self._votes
        return min(votes, key=lambda name: (-votes[name], name)) if votes else default

    @property
    def state(self) -> ConsumerGroupState:
        if self._is_dead:
            return ConsumerGroupState.DEAD
        if not self.members:
            return ConsumerGroupState.EMPTY
        if self.epoch > self.target_epoch:
            return ConsumerGroupState.ASSIGNING
        if all(map(self.is_reconciled, self.members)):
            return ConsumerGroupState.STABLE
        return ConsumerGroupState.RECONCILING

    @property
    def state_name(self) -> str:
        return self.state.value

    def supersede(self, older: Group) -> None:
        self.classic_record_stands |= older.type is GroupType.CLASSIC

    # --- offsets ---

    def commit_error(self, committer: Committer) -> ErrorCode:
        """The error for an OffsetCommit, or NONE.

        A member commits at its epoch. A commit without an epoch is allowed only while the group is empty.
        """
        member_id, epoch = committer.member_id, committer.generation_id
        if self._is_dead:
            return ErrorCode.COORDINATOR_NOT_AVAILABLE
        if epoch < 0 and not self.members:
            return ErrorCode.NONE
        member = self.members.get(member_id)
        if member is None:
            return ErrorCode.UNKNOWN_MEMBER_ID
        if member.classic is None and not committer.knows_epochs:
            return ErrorCode.UNSUPPORTED_VERSION
        return self._epoch_error(member_id, epoch)

    def transactional_commit_error(self, committer: Committer) -> ErrorCode:
        """The error for a TxnOffsetCommit, or NONE. Unlike in `commit_error`, an anonymous commit is always allowed."""
        member_id, epoch = committer.member_id, committer.generation_id
        if self._is_dead:
            return ErrorCode.COORDINATOR_NOT_AVAILABLE
        if committer.is_anonymous or (epoch < 0 and not self.members):
            return ErrorCode.NONE
        if member_id not in self.members:
            return ErrorCode.UNKNOWN_MEMBER_ID
        if committer.knows_epochs:
            return self._epoch_error(member_id, epoch)
        # Its answers have no STALE_MEMBER_EPOCH.
        return ErrorCode.NONE if epoch == self.current(member_id).epoch else ErrorCode.ILLEGAL_GENERATION

    def allows_late_commit(self, committer: Committer, partitions: Iterable[TopicPartition]) -> bool:
        """Whether a commit at an earlier epoch is safe: the member has held each of its partitions since (KIP-1251)."""
        current = self.current(committer.member_id)

        def is_held_since(partition: TopicPartition) -> bool:
            topic = self.topics.get(partition.topic)
            if topic is None:
                return False
            by_id = TopicIdPartition(topic.topic_id, partition.partition)
            return self.owners.get(by_id) == committer.member_id and current.assigned_at(by_id) <= epoch

        epoch = committer.generation_id
        return epoch < current.epoch and all(map(is_held_since, partitions))

    def fetch_error(self, member_id: str | None, member_epoch: int) -> ErrorCode:
        """The error for an OffsetFetch, or NONE. A request that names no member and no epoch is always allowed."""
        if member_id is None and member_epoch < 0:
            return ErrorCode.NONE
        if member_id is None or member_id not in self.members:
            return ErrorCode.UNKNOWN_MEMBER_ID
        return self._epoch_error(member_id, member_epoch)

    def _epoch_error(self, member_id: str, epoch: int) -> ErrorCode:
        if epoch == self.current(member_id).epoch:
            return ErrorCode.NONE
        is_classic = self.members[member_id].classic is not None
        return ErrorCode.ILLEGAL_GENERATION if is_classic else ErrorCode.STALE_MEMBER_EPOCH

    @property
    def has_subscriptions(self) -> bool:
        return True

    def expired_offsets(self, now_ms: int, retention_ms: int) -> list[TopicPartition]:
        """The partitions whose last commit is older than the retention, except those of subscribed topics."""
        return self.offsets.expired(now_ms, retention_ms, commit_timestamp, self.is_subscribed_to)


def _uncount(counter: Counter[str], names: frozenset[str] | list[str] | tuple[()]) -> None:
    for name in names:
        counter[name] -= 1
        if not counter[name]:
            del counter[name]
