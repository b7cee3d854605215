"""A share group: what its records say. All access is under `lock`.

Nothing sets its state: it is Dead once it is unloaded or deleted, else Stable with members and Empty without.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from enum import Enum
from typing import NamedTuple

from odradek.broker.coordinators.groups.assignment.epoch_group import EpochGroup
from odradek.broker.coordinators.groups.assignment.metadata import ClusterTopics, metadata_of
from odradek.broker.coordinators.groups.group import Group, GroupType
from odradek.broker.coordinators.groups.records import keys
from odradek.broker.coordinators.groups.share.ledger import Ledger, TopicEntry, Topics
from odradek.timer.clock import Clock

INITIAL_EPOCH = 1
"""Of a group of which nothing is stored yet."""


class ShareGroupState(Enum):
    """A state and its name on the wire."""

    EMPTY = "Empty"
    STABLE = "Stable"
    DEAD = "Dead"


class ShareMember(NamedTuple):
    """Who a member is and what it subscribes to."""

    rack_id: str | None = None
    client_id: str = ""
    client_host: str = ""
    topics: frozenset[str] = frozenset()


class ShareGroup(EpochGroup):
    """The members, assignments and ledger of a share group.

    Only the changes of `changes.py` alter what is stored. It never changes its type, and never expires.

    `metadata_hash` stands for the partitions that could be assigned when the epoch began.
    """

    type = GroupType.SHARE

    def __init__(self, group_id: str) -> None:
        super().__init__(group_id)
        self.epoch = self.target_epoch = INITIAL_EPOCH
        self.metadata_hash = 0
        self.target_timestamp = 0
        self.members: dict[str, ShareMember] = {}
        self.ledger = Ledger()
        # Not stored: the running job on the state of its partitions and those that wait, and whether upkeep is due.
        self.jobs: deque[Callable[[], None]] = deque()
        self.is_upkeep_due = False

    @classmethod
    def make(cls, group_id: str, clock: Clock, successor_of: Group | None = None) -> ShareGroup:
        return cls(group_id)

    @property
    def weight(self) -> int:
        return len(self.members) + sum(len(topic.partitions) for topic in self.ledger.initialized.values())

    def subscribed(self, cluster: ClusterTopics) -> Topics:
        """All partitions of the existing topics that a member subscribes to."""
        names = frozenset[str]().union(*{member.topics for member in self.members.values()})
        return {
            topic_id: TopicEntry(name, frozenset(range(count)))
            for name, (topic_id, count) in metadata_of(cluster, sorted(names)).items()
        }

    def record_keys(self) -> list[bytes]:
        group_id = self.group_id
        return [
            *(keys.share(keys.SHARE_CURRENT, group_id, member_id) for member_id in self.assignments),
            *(keys.share(keys.SHARE_TARGET, group_id, member_id) for member_id in self.targets),
            keys.share(keys.SHARE_TARGET_EPOCH, group_id),
            *(keys.share(keys.SHARE_MEMBER, group_id, member_id) for member_id in self.members),
            keys.share(keys.SHARE_PARTITIONS, group_id),
            keys.share(keys.SHARE_EPOCH, group_id),
        ]

    @property
    def state(self) -> ShareGroupState:
        if self.is_dead:
            return ShareGroupState.DEAD
        return ShareGroupState.STABLE if self.members else ShareGroupState.EMPTY

    @property
    def state_name(self) -> str:
        return self.state.value
